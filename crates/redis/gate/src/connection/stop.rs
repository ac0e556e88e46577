//! When a connection has stopped for a switchover, so that the leader may fence the primary.

use super::held::{Held, Hold};
use super::{Connection, Life, Mode, QUOTA_BYTES};
use crate::commands::Verb;
use crate::defect::Defect;
use crate::request::{Origin, Request};
use std::time::Duration;

/// How long a switchover waits for a client that is slow to send a long request, or to read. One such client must not have it
/// rolled back.
const SLOW_CLIENT_WITHIN: Duration = Duration::from_millis(400);

impl Connection {
    /// Whether a fence now could leave the outcome of a request unknown, and waiting would prevent that.
    pub(super) fn has_request_under_way(&mut self) -> bool {
        if Defect::StopsEarly.is_on() || self.life == Life::Flushing || !self.is_current() {
            return false;
        }
        let Some(primary) = &self.primary else { return false };
        if let Some(open) = self.links.open().filter(|_| self.mode != Mode::Paired) {
            return !self.turn.has_come(open.link.written_at.after(self.links.answers_within()));
        }
        let is_late =
            self.view.switchover_at.is_none_or(|at| self.turn.has_come(at.after(SLOW_CLIENT_WITHIN)));
        let unread_bytes = self.released().len();
        if (unread_bytes > 0 && !self.has_reply_room()) || (unread_bytes > QUOTA_BYTES && is_late) {
            return false;
        }
        let is_unproven = |held: &Held| match held.hold {
            Hold::Until(cover) if !primary.durability.has_passed(cover.proof()) => {
                primary.durability.wake_at(cover.proof(), self.identity.id, &self.turn.waker);
                true
            }
            Hold::Until(_) => held.request.as_ref().is_some_and(|request| !request.is_leased),
            Hold::Probed => true,
            Hold::None | Hold::Refused(_) | Hold::Unknown => false,
        };
        let must_end = |request: &Request| {
            (request.has_effect() && !request.class.blocks)
                || request.class.verb == Some(Verb::ScriptLoad)
                || matches!(
                    request.origin,
                    Origin::LastEntry
                        | Origin::Restore
                        | Origin::Message
                        | Origin::EmptyWrite
                        | Origin::Silent
                )
        };
        // These requests could not be sent again, nor could a read before them.
        let cannot_move = |request: &Request| request.class.changes_pushes() || self.client.has_left();
        let mut requests =
            self.replies.held.iter().filter_map(|held| held.request.as_ref()).chain(&self.sent);
        self.sent.iter().any(must_end)
            || self.replies.held.iter().filter(|held| held.needs_proof()).any(is_unproven)
            || (!is_late
                && (self.links.is_inside_request() || (!self.is_blocked() && requests.any(cannot_move))))
    }
}
