//! What the gate notes of a Produce request that streams through, and how it then changes the answer.

use super::GateHold;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::ProduceResponse;
use primacy_kafka::MARK_BYTES;
use primacy_kafka::hold::{CopyQuestion, Ends, Hold, PRESENT_END, Waiter};
use std::sync::Arc;

/// Where the last offset delta begins in a batch.
const LAST_OFFSET_DELTA: usize = 23;

/// No topic has a partition with this bit, so the broker appends nothing.
const REFUSED_BIT: i32 = 1 << 30;

const REFUSED: &str = "no standby at another site keeps up; see `primacy status`";

#[derive(Debug, Default)]
pub(crate) struct HeldWrite {
    gate: Option<Arc<GateHold>>,
    /// The mirror copies the records of a transaction only after its end, so the commit waits instead.
    pub(crate) is_transactional: bool,
    pub(super) is_refused: bool,
    /// The partition at the cursor, if its topic is held.
    place: Option<(Arc<str>, i32)>,
    /// How many offsets each partition gets.
    counts: Ends,
}

impl HeldWrite {
    pub(crate) fn new(gate: Option<Arc<GateHold>>) -> HeldWrite {
        HeldWrite { gate, ..HeldWrite::default() }
    }

    /// A new leader may cut off what `acks=1` has acknowledged, and use its offsets again. So that becomes `all`.
    pub(crate) fn note_acks(&mut self, acks: &mut [u8; 2]) {
        self.gate.take_if(|_| *acks == [0, 0]);
        let Some(gate) = &self.gate else { return };
        self.is_refused = gate.hold.standby.refuses();
        if *acks == [0, 1] {
            *acks = (-1_i16).to_be_bytes();
        }
    }

    pub(crate) fn note_topic(&mut self, name: Option<&str>) {
        let Some(gate) = &self.gate else { return };
        self.place = name.filter(|name| gate.hold.has_topic(name)).map(|name| (name.into(), 0));
    }

    pub(crate) fn note_partition(&mut self, number: &mut [u8; 4]) {
        let Some((_, partition)) = &mut self.place else { return };
        *partition = i32::from_be_bytes(*number);
        if self.is_refused {
            *number = (*partition | REFUSED_BIT).to_be_bytes();
        }
    }

    pub(crate) fn note_batch(&mut self, header: &[u8; MARK_BYTES]) {
        if let Some((place, delta)) = self.place.clone().zip(header[LAST_OFFSET_DELTA..].first_chunk()) {
            *self.counts.entry(place).or_default() += i64::from(i32::from_be_bytes(*delta)) + 1;
        }
    }

    /// Waits for the standby. Both errors are those of a broker that lacks replicas, and producers retry after them.
    pub(super) async fn release(&self, body: &mut ProduceResponse, hold: Option<&Hold>) {
        let (mut held, mut ends) = (Vec::new(), Ends::new());
        for topic in &mut body.responses {
            let name = hold
                .filter(|hold| hold.has_topic(&topic.name))
                .map(|_| Arc::<str>::from(topic.name.as_str()));
            for result in &mut topic.partition_responses {
                if self.is_refused && result.index & REFUSED_BIT != 0 {
                    result.index &= !REFUSED_BIT;
                    (result.error_code, result.error_message) =
                        (ResponseError::NotEnoughReplicas.code(), Some(REFUSED.into()));
                }
                // Producers take a duplicate for a success.
                let is_success =
                    [0, ResponseError::DuplicateSequenceNumber.code()].contains(&result.error_code);
                let Some(place) = name.clone().filter(|_| is_success).map(|name| (name, result.index)) else {
                    continue;
                };
                let count = self.counts.get(&place).filter(|count| result.base_offset >= 0 && **count > 0);
                ends.insert(
                    place.clone(),
                    count.map_or(PRESENT_END, |count| result.base_offset.saturating_add(*count)),
                );
                held.push((place, result));
            }
        }
        let Some(hold) = hold.filter(|_| !ends.is_empty()) else { return };
        let answer = hold.standby.confirm(CopyQuestion { waiter: Waiter::Write, ends }).await;
        for (_, result) in held.into_iter().filter(|(place, _)| answer.end_of(place).is_none()) {
            (result.error_code, result.base_offset) =
                (ResponseError::NotEnoughReplicasAfterAppend.code(), -1);
            result.error_message = answer.obstacle.clone().map(Into::into);
        }
    }
}
