//! Fences every transactional producer that began before the present epoch, unless `switchover` has given it an alias.
//!
//! The problem: only the cluster that a producer began on knows whether a successor has fenced it. A broker that does
//! not verify transactions even takes the records of a producer that no coordinator knows, and the transaction hangs.
//! The idea: the producer id that a client gets carries the epoch. The gate removes that tag for the brokers, and
//! refuses an id with the tag of another epoch.

use crate::connection::Connection;
use crate::held::HeldCommit;
use crate::ids::{self, ProducerTag};
use crate::message::{Message, refuse};
use crate::requests::Request;
use crate::session::Session;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    ApiKey, EndTxnRequest, EndTxnResponse, InitProducerIdRequest, InitProducerIdResponse, ProducerId,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::Encodable;
use primacy_base::CollectOrdered;
use primacy_kafka::hold::Ends;
use primacy_runtime::now;
use std::io;
use std::sync::Arc;

/// The error of a fenced producer that clients of every version know.
pub(crate) fn fenced() -> i16 {
    ResponseError::InvalidProducerEpoch.code()
}

/// How much an `EndTxn` of this version raises the epoch of its producer (KIP-890).
pub(crate) fn epoch_step(version: i16) -> i16 {
    i16::from(version >= 5)
}

/// Whether the request names a producer. Only brokers send later versions of `AddPartitionsToTxn`.
pub(crate) fn names_producer(request: &Request) -> bool {
    matches!(
        (request.key, request.version),
        (ApiKey::InitProducerId | ApiKey::AddOffsetsToTxn | ApiKey::EndTxn | ApiKey::TxnOffsetCommit, _)
            | (ApiKey::AddPartitionsToTxn, ..=3)
    )
}

/// The new frame of a request that names a producer.
pub(crate) fn request(
    mut message: Message,
    request: &mut Request,
    connection: &Connection<'_>,
) -> io::Result<Vec<u8>> {
    let (session, scope) = (connection.session, request.scope.clone());
    let seen = &session.transactions;
    let end = |id: &str| seen.end(id, Arc::downgrade(&connection.awaited));
    let mut untag = |id: &mut ProducerId| match ids::untag(session.epoch, id.0) {
        ProducerTag::No => true,
        ProducerTag::Present(real) => {
            (id.0, request.is_tagged) = (real, true);
            true
        }
        ProducerTag::Stale => false,
    };
    match message.key() {
        ApiKey::InitProducerId => {
            let mut body: InitProducerIdRequest = message.body()?;
            let passes = untag(&mut body.producer_id);
            request.end = body.transactional_id.as_ref().map(|id| end(id));
            request.is_transactional = body.transactional_id.is_some();
            let refusal = InitProducerIdResponse::default().with_error_code(fenced()).with_producer_epoch(-1);
            pass_if(passes, message, &body, request, &refusal)
        }
        ApiKey::AddOffsetsToTxn => {
            let mut body: AddOffsetsToTxnRequest = message.body()?;
            let refusal = AddOffsetsToTxnResponse::default().with_error_code(fenced());
            let passes = untag(&mut body.producer_id);
            seen.note_offsets(
                &body.transactional_id,
                (body.producer_id.0, body.producer_epoch),
                &body.group_id,
                Ends::new(),
            );
            pass_if(passes, message, &body, request, &refusal)
        }
        ApiKey::EndTxn => {
            let mut body: EndTxnRequest = message.body()?;
            // The client has not had the answer of the former cluster.
            if request.is_committed && body.committed {
                let epoch = body.producer_epoch.wrapping_add(epoch_step(request.version));
                let success =
                    EndTxnResponse::default().with_producer_id(body.producer_id).with_producer_epoch(epoch);
                return refuse(request, &success);
            }
            let refusal = EndTxnResponse::default().with_error_code(fenced());
            let passes = untag(&mut body.producer_id);
            let end = request.end.insert(end(&body.transactional_id));
            if !passes && body.committed {
                session.gate.refused_commits.lock().note(
                    &session.options.group,
                    &body.transactional_id,
                    now(),
                );
            }
            if passes && body.committed {
                let seen = end.seen((body.producer_id.0, body.producer_epoch), request.version);
                request.commit = Some(Box::new(HeldCommit::new(
                    body.transactional_id.to_string(),
                    body.producer_id.0,
                    seen,
                )));
            }
            pass_if(passes, message, &body, request, &refusal)
        }
        ApiKey::TxnOffsetCommit => {
            let mut body: TxnOffsetCommitRequest = message.body()?;
            let passes = untag(&mut body.producer_id);
            seen.note_offsets(
                &body.transactional_id,
                (body.producer_id.0, body.producer_epoch),
                &body.group_id,
                offsets(&body),
            );
            pass_if(passes, message, &body, request, &refused_offsets(&body))
        }
        _ => {
            let mut body: AddPartitionsToTxnRequest = message.body()?;
            // The end of the transaction would write a marker to each of these partitions.
            let is_outside = |name: &str| scope.as_ref().is_some_and(|scope| !scope.has_topic(name));
            if body.v3_and_below_topics.iter().any(|topic| is_outside(&topic.name)) {
                return refuse(request, &refused_partitions(&body, crate::scope::denied()));
            }
            for topic in &body.v3_and_below_topics {
                seen.note_topic(&body.v3_and_below_transactional_id, &topic.name);
            }
            pass_if(
                untag(&mut body.v3_and_below_producer_id),
                message,
                &body,
                request,
                &refused_partitions(&body, fenced()),
            )
        }
    }
}

/// The new frame of the answer to `InitProducerId` or `EndTxn`.
pub(crate) fn answer(message: Message, request: &Request, session: &Session) -> io::Result<Vec<u8>> {
    let tag = |id: &mut ProducerId| id.0 = ids::tag(session.epoch, id.0);
    if request.key == ApiKey::EndTxn {
        return message.change(|body: &mut EndTxnResponse| tag(&mut body.producer_id));
    }
    message.change(|body: &mut InitProducerIdResponse| match body.error_code {
        0 if !request.is_transactional => body.producer_id = ProducerId(ids::new_producer_id()),
        0 => tag(&mut body.producer_id),
        _ => {}
    })
}

fn pass_if(
    passes: bool,
    message: Message,
    body: &impl Encodable,
    request: &mut Request,
    refusal: &impl Encodable,
) -> io::Result<Vec<u8>> {
    if passes { message.with(body) } else { refuse(request, refusal) }
}

fn offsets(request: &TxnOffsetCommitRequest) -> Ends {
    let all = request.topics.iter().flat_map(|topic| {
        let name = Arc::<str>::from(topic.name.as_str());
        topic.partitions.iter().map(move |p| ((name.clone(), p.partition_index), p.committed_offset))
    });
    all.collect_ordered()
}

fn refused_offsets(request: &TxnOffsetCommitRequest) -> TxnOffsetCommitResponse {
    let partition = TxnOffsetCommitResponsePartition::default().with_error_code(fenced());
    let topics = request.topics.iter().map(|topic| {
        let partitions =
            topic.partitions.iter().map(|p| partition.clone().with_partition_index(p.partition_index));
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}

fn refused_partitions(request: &AddPartitionsToTxnRequest, code: i16) -> AddPartitionsToTxnResponse {
    let partition = AddPartitionsToTxnPartitionResult::default().with_partition_error_code(code);
    let topics = request.v3_and_below_topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|index| partition.clone().with_partition_index(*index));
        let result = AddPartitionsToTxnTopicResult::default().with_name(topic.name.clone());
        result.with_results_by_partition(partitions.collect())
    });
    AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(topics.collect())
}
