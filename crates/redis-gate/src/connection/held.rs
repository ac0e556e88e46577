//! A reply that waits in the gate.

use crate::durability::Handover;
use crate::reply::{Outcome, Refusal};
use crate::request::{Part, Request};
use primacy_core::Moment;

/// A reply or a push that has not passed yet.
pub(super) struct Held {
    /// None for a push.
    pub(super) request: Option<Request>,
    pub(super) bytes: usize,
    pub(super) outcome: Outcome,
    /// Set while the gate means to send the request again.
    pub(super) refusal: Option<Refusal>,
    /// Whether its bytes were dropped, so that it cannot pass.
    pub(super) is_dropped: bool,
    /// Whether it counts as refused if its probe shows a replica: a message that reached no subscriber, or the `READONLY` of a script.
    pub(super) is_redone_at_replica: bool,
    /// Whether its request has run at the primary, and touched data. Only such replies wait to become durable.
    pub(super) shows_data: bool,
    /// The end of the stream after it, and before it. The latter is the maximum if the server was a replica by then.
    pub(super) offset: Option<u64>,
    pub(super) offset_before: Option<u64>,
    pub(super) generation: Option<u64>,
    pub(super) read_at: Moment,
}

impl Held {
    /// A push that may pass at once.
    pub(super) fn push(bytes: usize) -> Held {
        Held {
            request: None,
            bytes,
            outcome: Outcome::Done,
            refusal: None,
            is_dropped: false,
            is_redone_at_replica: false,
            shows_data: false,
            offset: None,
            offset_before: None,
            generation: None,
            read_at: Moment::default(),
        }
    }

    /// Whether its request certainly had no effect.
    pub(super) fn is_repeatable(&self, handover: Option<Handover>) -> bool {
        self.request.as_ref().is_none_or(|request| {
            let is_harmless = request.class.kind.is_repeatable() || !self.shows_data;
            request.part == Part::Whole
                && (is_harmless || self.refusal.is_some() || is_void(self.offset_before, handover))
        })
    }
}

/// Whether a request that ran behind this offset changed nothing that the next primary has.
pub(super) fn is_void(offset_before: Option<u64>, handover: Option<Handover>) -> bool {
    let end_bytes = handover.filter(|handover| handover.is_complete).and_then(|handover| handover.end_bytes);
    offset_before >= Some(end_bytes.unwrap_or(u64::MAX))
}
