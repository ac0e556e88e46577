//! Valid messages of Kafka: those that a gate reads or changes.

use bytes::Bytes;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, ApiKey, ApiVersionsRequest, ConsumerGroupHeartbeatRequest, EndTxnRequest,
    FetchRequest, FetchResponse, FindCoordinatorRequest, InitProducerIdRequest, ListOffsetsRequest,
    MetadataRequest, MetadataResponse, OffsetCommitRequest, OffsetFetchRequest, ProduceRequest,
    RequestHeader, ResponseHeader, TxnOffsetCommitRequest, fetch_request, fetch_response,
    list_offsets_request, metadata_response, offset_commit_request, produce_request,
};
use kafka_protocol::protocol::{Encodable, Request};
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};

/// The id of a transactional producer from another epoch than the gate's.
const STALE_ID: i64 = 1 << 60;

/// Requests, each with an answer.
pub(crate) fn dialogues() -> Vec<(Vec<u8>, Vec<u8>)> {
    let records = || Some(Bytes::from(batch(false)));
    let produced = produce_request::PartitionProduceData::default().with_records(records());
    let produced = produce_request::TopicProduceData::default().with_partition_data(vec![produced]);
    let asked = fetch_request::FetchTopic::default().with_partitions(one());
    let fetched = fetch_response::PartitionData::default().with_records(records());
    let fetched = fetch_response::FetchableTopicResponse::default().with_partitions(vec![fetched; 2]);
    let topic = metadata_response::MetadataResponseTopic::default().with_partitions(one());
    let listed = list_offsets_request::ListOffsetsTopic::default().with_partitions(one());
    let committed = offset_commit_request::OffsetCommitRequestTopic::default().with_partitions(one());
    vec![
        plain(&ProduceRequest::default().with_acks(1).with_topic_data(vec![produced]), 12),
        dialogue(
            &FetchRequest::default().with_topics(vec![asked]),
            &FetchResponse::default().with_responses(vec![fetched]),
            11,
        ),
        dialogue(
            &MetadataRequest::default().with_topics(Some(one())),
            &MetadataResponse::default().with_brokers(one()).with_topics(vec![topic]),
            13,
        ),
        plain(&ApiVersionsRequest::default(), 3),
        plain(&FindCoordinatorRequest::default(), 3),
        plain(&ListOffsetsRequest::default().with_topics(vec![listed]), 5),
        plain(&OffsetCommitRequest::default().with_topics(vec![committed]), 9),
        plain(&OffsetFetchRequest::default().with_groups(one()), 9),
        plain(&ConsumerGroupHeartbeatRequest::default().with_topic_partitions(Some(one())), 1),
        plain(&InitProducerIdRequest::default(), 5),
        plain(&AddPartitionsToTxnRequest::default().with_v3_and_below_topics(one()), 2),
        plain(&TxnOffsetCommitRequest::default().with_producer_id(STALE_ID.into()).with_topics(one()), 5),
        plain(&EndTxnRequest::default().with_producer_id(STALE_ID.into()), 5),
    ]
}

/// A batch of the mirror with a filler between two records.
pub(crate) fn batch(is_compressed: bool) -> Vec<u8> {
    let record = |offset: i32, key: &'static str, value: Option<&'static str>| Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: 0,
        producer_id: 1 << 61,
        producer_epoch: 1,
        timestamp_type: TimestampType::Creation,
        offset: offset.into(),
        sequence: offset,
        timestamp: 1,
        key: Some(key.into()),
        value: value.map(Bytes::from),
        headers: std::iter::empty().collect(),
    };
    let records = [
        record(0, "a", Some("1")),
        record(1, "primacy-filler-9f3c1d7a5e42", None),
        record(2, "b", Some("2")),
    ];
    let compression = if is_compressed { Compression::Lz4 } else { Compression::None };
    let mut batch = bytes::BytesMut::new();
    RecordBatchEncoder::encode(&mut batch, &records, &RecordEncodeOptions { version: 2, compression })
        .unwrap();
    batch.to_vec()
}

fn one<T: Default>() -> Vec<T> {
    vec![T::default()]
}

fn plain<R: Request<Response: Default>>(request: &R, version: i16) -> (Vec<u8>, Vec<u8>) {
    dialogue(request, &R::Response::default(), version)
}

fn dialogue<R: Request>(request: &R, answer: &R::Response, version: i16) -> (Vec<u8>, Vec<u8>) {
    let key = ApiKey::try_from(R::KEY).unwrap();
    let header = RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
    (
        frame(&header, key.request_header_version(version), request, version),
        frame(&ResponseHeader::default(), key.response_header_version(version), answer, version),
    )
}

fn frame(header: &impl Encodable, header_version: i16, body: &impl Encodable, version: i16) -> Vec<u8> {
    let mut frame = Vec::new();
    header.encode(&mut frame, header_version).unwrap();
    body.encode(&mut frame, version).unwrap();
    [&(frame.len() as u32).to_be_bytes(), frame.as_slice()].concat()
}
