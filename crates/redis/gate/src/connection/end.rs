//! Ends a connection: when its client is done, when the gate stops, or after too long a wait.

use super::links::{Links, Upstream};
use super::{Connection, LOOK_EVERY, Life, Member, Mode};
use crate::request::Request;
use primacy_relay::add;

impl Connection {
    /// Closes the connection against the will of both sides.
    pub(super) fn cut(&mut self, life: Life) {
        add(&self.shared.counters.cut, usize::from(self.life == Life::Open));
        self.close(life);
    }

    /// Closes a connection that cannot go on at the next primary.
    pub(super) fn cut_for_switch(&mut self) {
        if let Some(next) = self.view.primary.as_ref().filter(|_| self.life == Life::Open) {
            next.first_cut.call_once(|| {
                tracing::info!(
                    gate = self.shared.options.name,
                    epoch = next.epoch.0,
                    "the gate closes connections that cannot move, such as subscribers that may have missed a message \
                     and writes with an unknown outcome; `primacy clients GROUP --closed` lists them"
                );
            });
        }
        self.cut(Life::Flushing);
    }

    pub(super) fn close(&mut self, life: Life) {
        // A message behind a gap must not pass.
        self.life = self.life.max(if self.subscriber.is_moving() { Life::Flushing } else { life });
        self.links = Links::default();
        self.give_up_share();
        self.sent.clear();
        self.replies.abandon_frame();
        self.replies.show_refusals();
        self.cover_probed(None);
        self.forget_subscriber();
        self.turn.repeat();
    }

    /// Ends a connection that is done, or has waited for too long.
    pub(super) fn end_when_due(&mut self) {
        let has_all = self.client.waiting.is_empty() && self.is_answered();
        let is_over = match self.life {
            // Only the server knows the end of the replies.
            Life::Open if self.mode != Mode::Paired && self.links.open().is_some() => {
                has_all && self.view.is_draining
            }
            Life::Open => has_all && (self.client.has_left() || self.is_drained()),
            Life::Closing => self.replies.held.is_empty(),
            Life::Flushing => return,
        };
        if is_over {
            return self.close(Life::Flushing);
        }
        // A client that sends a long pipeline before it reads would wait for the gate, and the gate for the client.
        if !self.released().is_empty()
            && (self.life, self.mode) == (Life::Open, Mode::Paired)
            && !self.has_request_room()
            && !self.has_reply_room()
        {
            self.lose_standby();
            self.stop_following();
        }
        if self.is_overdue() {
            self.cut(Life::Flushing);
        }
    }

    fn is_overdue(&mut self) -> bool {
        let (wait_max, now) = (self.shared.options.wait_max, self.turn.now);
        let is_under_way = !self.sent.is_empty() || !self.replies.held.is_empty();
        let since = self.view.without_primary_since().filter(|_| !(self.view.awaits_sent && is_under_way));
        if since.is_some_and(|since| self.turn.has_come(since.after(wait_max))) {
            let needs_primary = self.session.outlook.needs_primary()
                || (self.sent_to == Member::Primary && !self.sent.is_empty());
            if needs_primary || !self.shared.may_serve(&self.view, now) {
                return true;
            }
        }
        let is_failing =
            || self.primary.as_ref().is_some_and(|primary| primary.durability.failing_since().is_some());
        if matches!(self.links.primary, Upstream::Ended { .. }) && !is_failing() {
            self.turn.has_come(now.after(LOOK_EVERY));
        }
        let is_holding = !self.replies.held.is_empty();
        let is_waiting = self.sent.is_empty()
            && !self.replies.is_inside_reply()
            && !self.client.waiting.is_empty()
            && !self.awaits_departed();
        if !is_holding && !is_waiting {
            let is_repeated =
                |first: &Request| first.sent_at < Some(first.sent_last_at) && !first.class.blocks;
            self.client.stalled_since.take_if(|_| !self.sent.iter().take(2).any(is_repeated));
            return false;
        }
        let patience = self.primary.as_ref().filter(|_| is_holding).map(|primary| primary.patience);
        let since = *self.client.stalled_since.get_or_insert(now);
        self.turn.has_come(since.after(patience.unwrap_or(wait_max)))
    }
}
