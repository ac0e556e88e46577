//! Finds the transactional producer in the first bytes of a request, and replaces it.

use crate::fields::Fields;
use crate::pipe::LENGTH_BYTES;
use crate::produce::is_transactional;
use kafka_protocol::messages::ApiKey;
use primacy_kafka::MARK_BYTES;
use primacy_kafka::handover::ProducerEpoch;

/// The id of a producer and its epoch follow each other, in requests and in batches.
const PRODUCER_BYTES: usize = 10;

/// Where the producer is in a batch.
pub(super) const PRODUCER: usize = MARK_BYTES - PRODUCER_BYTES;

/// A request of a transactional producer.
pub(super) struct TransactionalRequest {
    pub(super) key: ApiKey,
    pub(super) version: i16,
    pub(super) id: String,
    pub(super) producer: ProducerEpoch,
    /// Where the producer is in the frame.
    position: usize,
}

impl TransactionalRequest {
    /// None for any other request, and if the producer lies behind `start`. That begins with the length of the frame.
    pub(super) fn read(start: &[u8]) -> Option<TransactionalRequest> {
        let ((key, version), mut fields) = (kind(start)?, Fields(start.get(LENGTH_BYTES + 4..)?));
        let flexible = key.request_header_version(version) >= 2;
        let (_correlation_id, _client_id) = (fields.take::<4>()?, fields.classic_string()?);
        fields.skip_tags(flexible)?;
        let id = fields.string(flexible).filter(|id| !id.is_empty())?.to_owned();
        skip_to_producer(&mut fields, key, flexible)?;
        let position = start.len() - fields.0.len();
        let producer = (i64::from_be_bytes(fields.take()?), i16::from_be_bytes(fields.take()?));
        Some(TransactionalRequest { key, version, id, producer, position })
    }

    /// Whether the producer has no open transaction afterwards.
    pub(super) fn ends_transaction(&self) -> bool {
        matches!(self.key, ApiKey::EndTxn | ApiKey::InitProducerId)
    }

    /// Replaces the producer in the bytes that a request without batches was read from.
    pub(super) fn rename(&self, start: &mut [u8], to: ProducerEpoch) {
        start[self.position..][..PRODUCER_BYTES].copy_from_slice(&encoded(to));
    }
}

/// The key and the version of a request that may name a transactional producer.
pub(super) fn kind(start: &[u8]) -> Option<(ApiKey, i16)> {
    let mut fields = Fields(start.get(LENGTH_BYTES..)?);
    let kind =
        (ApiKey::try_from(i16::from_be_bytes(fields.take()?)).ok()?, i16::from_be_bytes(fields.take()?));
    match kind {
        (ApiKey::Produce | ApiKey::InitProducerId, 3..)
        | (ApiKey::AddPartitionsToTxn, ..=3)
        | (ApiKey::AddOffsetsToTxn | ApiKey::TxnOffsetCommit | ApiKey::EndTxn, _) => Some(kind),
        _ => None,
    }
}

fn skip_to_producer(fields: &mut Fields<'_>, key: ApiKey, flexible: bool) -> Option<()> {
    match key {
        // The timeout of transactions.
        ApiKey::InitProducerId => fields.take::<4>().map(drop),
        // The consumer group.
        ApiKey::TxnOffsetCommit => fields.string(flexible).map(drop),
        ApiKey::Produce => {
            // The acks and the timeout; then the first topic, its first partition and that batch.
            fields.take::<6>()?;
            fields.skip_length(flexible)?;
            fields.string(flexible)?;
            fields.skip_length(flexible)?;
            fields.take::<4>()?;
            fields.skip_length(flexible)?;
            fields.0.first_chunk().filter(|header| is_transactional(header))?;
            fields.take::<PRODUCER>().map(drop)
        }
        _ => Some(()),
    }
}

pub(super) fn encoded((id, epoch): ProducerEpoch) -> [u8; PRODUCER_BYTES] {
    let mut bytes = [0; PRODUCER_BYTES];
    bytes[..8].copy_from_slice(&id.to_be_bytes());
    bytes[8..].copy_from_slice(&epoch.to_be_bytes());
    bytes
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::tests::messages::transactional;
    use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
    use kafka_protocol::messages::{self as m, ProducerId, RequestHeader, TransactionalId};
    use kafka_protocol::protocol::Request;

    fn is_found<R: Request>(body: &R, versions: std::ops::RangeInclusive<i16>) {
        for version in versions {
            let header =
                RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
            let mut frame = vec![0; LENGTH_BYTES];
            kafka_protocol::protocol::encode_request_header_into_buffer(&mut frame, &header).unwrap();
            body.encode(&mut frame, version).unwrap();
            let found = TransactionalRequest::read(&frame).unwrap();
            assert_eq!(
                (found.id.as_str(), found.producer.0),
                ("billing", 7),
                "{} in version {version}",
                R::KEY
            );
        }
    }

    #[test]
    fn the_producer_is_found_in_every_version() {
        let (id, producer) = (|| TransactionalId("billing".into()), ProducerId(7));
        let records = Some(transactional(7).into());
        let topic = TopicProduceData::default()
            .with_partition_data(vec![PartitionProduceData::default().with_records(records)]);
        is_found(
            &m::ProduceRequest::default().with_transactional_id(Some(id())).with_topic_data(vec![topic]),
            3..=12,
        );
        is_found(
            &m::InitProducerIdRequest::default().with_transactional_id(Some(id())).with_producer_id(producer),
            3..=5,
        );
        is_found(
            &m::TxnOffsetCommitRequest::default().with_transactional_id(id()).with_producer_id(producer),
            0..=5,
        );
        is_found(
            &m::AddOffsetsToTxnRequest::default().with_transactional_id(id()).with_producer_id(producer),
            0..=4,
        );
        is_found(&m::EndTxnRequest::default().with_transactional_id(id()).with_producer_id(producer), 0..=5);
        let adding = m::AddPartitionsToTxnRequest::default().with_v3_and_below_transactional_id(id());
        is_found(&adding.with_v3_and_below_producer_id(producer), 0..=3);
    }
}
