//! Writes that the usual libraries do not send, or not at a moment that a test can choose.

use anyhow::{Context, Result, ensure};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, EndTxnRequest, GroupId, InitProducerIdRequest, ProduceRequest, TopicName,
    TransactionalId,
};
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};

use super::call;
use crate::programs::now_ms;

/// Writes a record to partition 0, outside any transaction, in a request that has a transactional id.
pub async fn write_with_transactional_id(address: &str, topic: &'static str) -> Result<()> {
    write(address, topic, Some("unused"), -1, -1, -1).await.map(drop)
}

/// Writes a record to partition 0 as an idempotent producer with this id. Returns the offset that the answer names.
pub async fn write_with_sequence(
    address: &str,
    topic: &'static str,
    producer_id: i64,
    sequence: i32,
) -> Result<i64> {
    write(address, topic, None, producer_id, 0, sequence).await
}

/// A transaction whose commit can be repeated.
#[derive(Debug)]
pub struct RawTransaction(EndTxnRequest);

impl RawTransaction {
    /// Begins one as a new producer. `address` must lead to the coordinator of `id`.
    pub async fn begin(address: &str, id: &'static str) -> Result<RawTransaction> {
        let id = TransactionalId(id.into());
        let init = InitProducerIdRequest::default().with_transactional_id(Some(id.clone()));
        let producer = call(address, 4, &init.with_transaction_timeout_ms(60_000)).await?;
        let add = AddOffsetsToTxnRequest::default()
            .with_transactional_id(id.clone())
            .with_producer_id(producer.producer_id)
            .with_producer_epoch(producer.producer_epoch)
            .with_group_id(GroupId("readers".into()));
        let added = call(address, 3, &add).await?;
        ensure!(added.error_code == 0, "{producer:?} {added:?}");
        let end = EndTxnRequest::default().with_transactional_id(id).with_committed(true);
        Ok(RawTransaction(
            end.with_producer_id(producer.producer_id).with_producer_epoch(producer.producer_epoch),
        ))
    }

    /// Sends the commit in this version of `EndTxn`, and returns the error code.
    pub async fn commit(&self, address: &str, version: i16) -> Result<i16> {
        Ok(call(address, version, &self.0).await?.error_code)
    }
}

async fn write(
    address: &str,
    topic: &'static str,
    transactional_id: Option<&'static str>,
    producer_id: i64,
    producer_epoch: i16,
    sequence: i32,
) -> Result<i64> {
    let record = Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id,
        producer_epoch,
        timestamp_type: TimestampType::Creation,
        offset: 0,
        sequence,
        timestamp: now_ms().cast_signed(),
        key: None,
        value: Some("plain".into()),
        headers: std::iter::empty().collect(),
    };
    let mut batch = Vec::new();
    RecordBatchEncoder::encode(
        &mut batch,
        [&record],
        &RecordEncodeOptions { version: 2, compression: Compression::None },
    )?;
    let data = vec![PartitionProduceData::default().with_records(Some(batch.into()))];
    let request = ProduceRequest::default()
        .with_transactional_id(transactional_id.map(|id| TransactionalId(id.into())))
        .with_acks(-1)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![
            TopicProduceData::default().with_name(TopicName(topic.into())).with_partition_data(data),
        ]);
    let answer = call(address, 9, &request).await?;
    let mut results = answer.responses.iter().flat_map(|topic| &topic.partition_responses);
    let appended = results.find(|result| (result.index, result.error_code) == (0, 0));
    appended.map(|result| result.base_offset).with_context(|| format!("{answer:?}"))
}
