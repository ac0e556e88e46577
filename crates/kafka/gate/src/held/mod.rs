//! Holds the answers that tell a client of records, until the synchronous standby has these records.
//!
//! The gate remembers nothing beyond one request. What an answer waits for is decided when the answer arrives, so a
//! request that passed under earlier keys of its group waits too.

mod write;

pub(crate) use write::HeldWrite;

use crate::message::Message;
use crate::pipe::LENGTH_BYTES;
use crate::requests::Request;
use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{ApiKey, EndTxnResponse, ListOffsetsResponse};
use primacy_base::CollectOrdered;
use primacy_kafka::Cluster;
use primacy_kafka::hold::{CopyQuestion, Ends, Hold, Waiter};
use std::sync::Arc;
use std::{fmt, io};

/// What the answers of a gate wait for.
pub struct GateHold {
    /// The records that wait, and the way to the standby.
    pub hold: Hold,
    /// The active cluster, as the node's own user.
    pub active: Cluster,
}

impl fmt::Debug for GateHold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.hold.fmt(f)
    }
}

impl GateHold {
    /// Set if consumers wait too.
    pub(crate) fn for_readers(&self) -> Option<&Hold> {
        Some(&self.hold).filter(|hold| hold.lag.is_none())
    }
}

/// Narrows what a commit will wait for to the partitions of its transaction. Call it before the broker gets the request.
pub(crate) async fn before_commit(request: &mut Request, gate: Option<Arc<GateHold>>) {
    if let (Some(gate), Some(CopyQuestion { waiter: Waiter::Commit { id, producer_id }, .. })) =
        (gate, &request.commit)
    {
        request.commit = gate.hold.before_commit(&gate.active, id, *producer_id).await;
    }
}

/// An answer that waits.
pub(crate) struct HeldAnswer {
    gate: Option<Arc<GateHold>>,
    key: ApiKey,
    version: i16,
    write: HeldWrite,
    commit: Option<CopyQuestion>,
}

impl HeldAnswer {
    /// None if the answer to this request passes at once.
    pub(crate) fn of(request: &mut Request, gate: Option<Arc<GateHold>>) -> Option<HeldAnswer> {
        let waits = gate.as_ref().is_some_and(|gate| match request.key {
            ApiKey::Produce => !request.write.is_transactional,
            ApiKey::ListOffsets => request.version >= 1 && gate.for_readers().is_some(),
            _ => request.commit.is_some(),
        });
        (request.refusal.is_none() && (waits || request.write.is_refused)).then(|| HeldAnswer {
            gate: gate.filter(|_| waits),
            key: request.key,
            version: request.version,
            write: std::mem::take(&mut request.write),
            commit: request.commit.take(),
        })
    }

    /// The frame for the client, with an error for what the standby did not get in time. Both frames begin with room
    /// for their length.
    pub(crate) async fn released(self, frame: Vec<u8>) -> io::Result<Vec<u8>> {
        let mut message = Message::answer(&Bytes::from(frame).slice(LENGTH_BYTES..), self.key, self.version)?;
        match (self.gate.as_ref().map(|gate| &gate.hold), self.commit) {
            (Some(hold), Some(question)) => {
                let mut body: EndTxnResponse = message.body()?;
                // Every client repeats the request after this error.
                if body.error_code == 0 && hold.standby.confirm(question).await.obstacle.is_some() {
                    body = EndTxnResponse::default()
                        .with_error_code(ResponseError::CoordinatorLoadInProgress.code());
                }
                message.with(&body)
            }
            (Some(hold), None) if self.key == ApiKey::ListOffsets => {
                let mut body = message.body()?;
                limit_offsets(&mut body, hold).await;
                message.with(&body)
            }
            (hold, _) => {
                let mut body = message.body()?;
                self.write.release(&mut body, hold).await;
                message.with(&body)
            }
        }
    }
}

/// A consumer that starts at the end must not start beyond the end of the standby.
async fn limit_offsets(body: &mut ListOffsetsResponse, hold: &Hold) {
    let held = body.topics.iter_mut().filter(|topic| hold.has_topic(&topic.name)).flat_map(|topic| {
        let name = Arc::<str>::from(topic.name.as_str());
        let found = topic.partitions.iter_mut().filter(|found| found.error_code == 0 && found.offset > 0);
        found.map(move |found| ((name.clone(), found.partition_index), found))
    });
    let held: Vec<_> = held.collect();
    let ends: Ends = held.iter().map(|(place, found)| (place.clone(), found.offset)).collect_ordered();
    if ends.is_empty() {
        return;
    }
    let answer = hold.standby.confirm(CopyQuestion { waiter: Waiter::Read, ends }).await;
    for (place, found) in held {
        if let Some(end) = answer.end_of(&place) {
            found.offset = found.offset.min(end);
        } else {
            (found.error_code, found.offset) = (ResponseError::LeaderNotAvailable.code(), -1);
        }
    }
}
