//! Ends a connection: when its client is done, when the gate stops, or after too long a wait.

use super::receive::Course;
use super::{Connection, LOOK_EVERY, Life, Member, may_serve};
use crate::request::Request;
use primacy_gate::add;

impl Connection {
    /// Closes the connection against the will of both sides.
    pub(super) fn cut(&mut self, life: Life) {
        add(&self.shared.counters.cut, usize::from(self.life == Life::Open));
        (self.life, self.has_progressed) = (self.life.max(life), true);
        self.subscriber = None;
        self.ask_barrier();
    }

    /// Ends a connection that is done, or has waited for too long. `is_client_slow`: it does not take its replies.
    pub(super) fn end_when_due(&mut self, is_client_slow: bool) {
        let is_idle = self.waiting.is_empty() && self.sent.is_empty() && self.held.is_empty();
        let has_all = is_idle && self.frame.course == Course::Collected;
        let is_over = match self.life {
            Life::Open if self.is_raw => self.view.is_draining && has_all,
            Life::Open => has_all && (self.has_client_ended || self.is_drained()),
            Life::Closing => self.held.front().is_none_or(|held| held.refusal.is_some() || held.is_dropped),
            Life::Flushing => false,
        };
        if is_over {
            (self.life, self.has_progressed) = (Life::Flushing, true);
        }
        if self.life != Life::Open {
            (self.link.link, self.standby_link.link, self.next_link) = (None, None, None);
        }
        // A client that sends a long pipeline before it reads would wait for the gate, and the gate for the client.
        if is_client_slow
            && self.life == Life::Open
            && !self.is_raw
            && !self.has_request_room()
            && !self.has_reply_room()
        {
            if self.sent_to == Member::Standby && !self.sent.is_empty() {
                self.note_end(Member::Standby);
            }
            self.stop_following();
        }
        if self.life != Life::Flushing && self.is_overdue() {
            self.cut(Life::Flushing);
        }
    }

    fn is_overdue(&mut self) -> bool {
        let wait_max = self.shared.options.wait_max;
        let is_stalled = !self.held.is_empty() || (self.sent.is_empty() && !self.waiting.is_empty());
        if let Some(since) = self.view.without_primary_since() {
            // An element that a blocking command takes now would reach no client.
            if self.has_client_ended && self.waiting.iter().any(|request| request.class.blocks) {
                return true;
            }
            if self.has_come(since.after(wait_max)) {
                let needs_primary = self.outlook.needs_primary()
                    || (self.sent_to == Member::Primary && !self.sent.is_empty());
                if needs_primary || !may_serve(&self.view, &self.shared.options, self.now) {
                    return true;
                }
            }
        }
        let is_failing =
            || self.primary.as_ref().is_some_and(|primary| primary.durability.failing_since().is_some());
        if self.link.ended_before.is_some() && !is_failing() {
            self.has_come(self.now.after(LOOK_EVERY));
        }
        if !is_stalled {
            let is_repeated =
                |first: &Request| first.sent_at < Some(first.sent_last_at) && !first.class.blocks;
            self.stalled_since = self.stalled_since.filter(|_| self.sent.iter().take(2).any(is_repeated));
            return false;
        }
        let patience =
            self.primary.as_ref().filter(|_| !self.held.is_empty()).map(|primary| primary.patience);
        let since = *self.stalled_since.get_or_insert(self.now);
        self.has_come(since.after(patience.unwrap_or(wait_max)))
    }
}
