//! Decides which writes of unknown outcome a failover sends again (ADR 0122).
//!
//! The problem: a primary that has fallen silent may still run the writes that it was sent. The idea: a write can only lie
//! behind each offset that the stream had reached before it was sent. If the successor's copy of the stream ends at or before
//! such an offset, the successor lacks the write, and the old primary drops it when it follows.
//!
//! This module must not know the time, or what the old primary has answered.

use super::Connection;
use crate::commands::Kind;
use crate::defect::Defect;
use crate::durability::Handover;
use crate::primary::Primary;
use crate::request::{Part, Request, Resend};

/// What one short write takes of the stream, for [`Defect::ResendsLastWrite`].
const WRITE_BYTES: u64 = 64;

impl Connection {
    /// The highest offset that the primary's stream is known to have reached. None if this gate sends no write again: without
    /// leases it may miss changes of the primary, and a slot that moves carries writes out of a shard.
    pub(super) fn reached_bytes(&self) -> Option<u64> {
        let durability = &self.primary.as_ref()?.durability;
        (durability.holds_replies() && self.shared.shard.is_none()).then(|| durability.reached_bytes())
    }

    /// Where the stream of `old` ends in the primary that the connection moves to, if a failover has made that its direct
    /// successor. A server that succeeds itself could still read a write from the former link.
    pub(super) fn fork_bytes(&self, old: &Primary, handover: Handover) -> Option<u64> {
        let next = self.view.primary.as_ref().filter(|next| Some(next.epoch) == handover.successor)?;
        let is_other = next.server.address() != old.server.address() && next.run_id != old.run_id;
        let slack_bytes = if Defect::ResendsLastWrite.is_on() { WRITE_BYTES } else { 0 };
        let fork_bytes = handover.end_bytes?.saturating_sub(slack_bytes);
        (is_other && !handover.is_complete && next.durability.holds_replies()).then_some(fork_bytes)
    }

    /// Marks the open writes that are about to be sent again although they may have run.
    pub(super) fn spend_resends(&mut self) {
        let held = self.replies.held.iter_mut().filter(|held| !held.is_repeatable());
        for request in held.filter_map(|held| held.request.as_mut()).chain(&mut self.sent) {
            if let Resend::Behind(_) = request.resend {
                request.resend = Resend::Spent;
            }
        }
    }

    /// Whether an earlier failover has taken an open write back. A later primary may have the first run of that write.
    pub(super) fn has_spent_resend(&self) -> bool {
        let held = self.replies.held.iter().filter_map(|held| held.request.as_ref());
        held.chain(&self.sent).chain(&self.client.waiting).any(|request| request.resend == Resend::Spent)
    }
}

/// Notes the offset with a request that goes to the primary now. A blocking command may stay open through many switches, and
/// has its own rule in `recover.rs`.
pub(super) fn note_offset(request: &mut Request, reached_bytes: Option<u64>) {
    let is_in_stream =
        request.class.kind == Kind::Write && request.part == Part::Whole && !request.class.blocks;
    if request.resend != Resend::Spent {
        request.resend = reached_bytes.filter(|_| is_in_stream).map_or(Resend::Never, Resend::Behind);
    }
}
