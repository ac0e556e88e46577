//! Takes requests back after a refusal, a lost connection or a switch. Closes the connection where that is not safe.
//!
//! A request is sent again only if it certainly had no effect: it writes nothing, the server refused it, or it ran behind
//! the end of the stream that the next primary has. The one exception is a command that was blocked (ADR 0066).

use super::held::{Held, is_void};
use super::links::PrimaryLink;
use super::receive::{Course, Frame};
use super::{Connection, LOOK_EVERY, Life, Member};
use crate::commands::Verb;
use crate::durability::{Handover, Wait};
use crate::request::{Origin, Part, Request};
use primacy_core::Moment;
use primacy_gate::add;
use primacy_resp::command;
use std::task::Context;
use std::time::Duration;

/// How long a replaced primary may take for its last replies. Its fence delays scripts for two seconds at most.
const LAST_REPLIES_WITHIN: Duration = Duration::from_secs(3);
/// The shortest and the longest pause before a refused request is sent again.
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(100));
/// A command without a reply for this long, and for two round trips, is blocked.
const BLOCKED_AFTER: Duration = Duration::from_millis(20);

impl Connection {
    pub(super) fn recover(&mut self, cx: &Context<'_>) {
        if self.life == Life::Flushing {
            return;
        }
        if self.sent_to == Member::Standby && !(self.sent.is_empty() && self.held.is_empty()) {
            return self.recover_at_standby();
        }
        let Some(primary) = &self.primary else {
            self.primary.clone_from(&self.view.primary);
            self.has_progressed |= self.primary.is_some();
            return;
        };
        if let Some(handover) = primary.durability.handover() {
            // The view follows the handover in a moment, and wakes the connection.
            if !self.is_current() {
                self.leave(handover);
            }
        } else if let Some(generation) = self.link.ended_before.filter(|_| self.life == Life::Open) {
            if !primary.durability.has_passed(Wait::Answered(generation)) {
                primary.durability.wake_at(Wait::Answered(generation), self.id, cx.waker());
                if self.held.is_empty() && !self.sent.is_empty() {
                    self.take_back(true);
                }
            } else if self.sent_to == Member::Standby {
                // A client that only reads looks idle to the primary, which may have a `timeout`.
                (self.link, self.retry_at) = (PrimaryLink::default(), self.now.after(RETRY_PAUSES.1));
            } else {
                // The server is well, and has closed this connection: by `CLIENT KILL`, `timeout` or a limit.
                self.pass_refusals();
                self.life = self.life.max(Life::Closing);
            }
        } else if self.held.front().is_some_and(|held| held.refusal.is_some()) && self.life == Life::Open {
            self.retry();
        }
    }

    fn recover_at_standby(&mut self) {
        let is_answering = self.view.standby.as_ref().is_some_and(|standby| standby.is_answering());
        if !is_answering && self.frame.course == Course::Collected {
            self.note_end(Member::Standby);
        } else if self.is_refused && self.sent.is_empty() && self.frame.course == Course::Collected {
            self.ask_primary_instead();
        } else {
            self.has_come(self.now.after(LOOK_EVERY));
        }
    }

    fn ask_primary_instead(&mut self) {
        let count = self.held.len() + self.sent.len();
        self.take_back(false);
        self.waiting.iter_mut().take(count).for_each(|request| request.needs_primary = true);
    }

    /// Notes that the connection to a member has ended.
    pub(super) fn note_end(&mut self, member: Member) {
        self.has_progressed = true;
        let is_in_use = member == self.sent_to || (member == Member::Primary && self.sent.is_empty());
        if is_in_use && !self.abandon_frame() {
            return self.cut(Life::Closing);
        }
        if member == Member::Standby {
            self.standby_link.fail(self.now);
            self.release_standby_replies();
            return self.ask_primary_instead();
        }
        self.link.link = None;
        self.ask_barrier();
        self.link.ended_before = self.primary.as_ref().map(|primary| primary.durability.enlist());
        if self.has_client_ended || self.seen.has_quit {
            self.life = Life::Closing;
        } else if !self.can_move() || (is_in_use && !self.can_repeat_sent(None, true)) {
            self.cut(Life::Closing);
        }
    }

    fn release_standby_replies(&mut self) {
        while self.held.front().is_some_and(|held| held.refusal.is_none()) {
            self.pass_first(0);
        }
    }

    /// Drops the reply that is being read. Returns false if the client may have its beginning.
    fn abandon_frame(&mut self) -> bool {
        self.drop_reply();
        std::mem::take(&mut self.frame).course != Course::Streamed
    }

    fn can_move(&self) -> bool {
        !self.is_raw && !self.link.is_inside_request && self.told.can_move()
    }

    /// The first held reply is a refusal of a primary that is not known to be replaced.
    fn retry(&mut self) {
        let is_stuck =
            self.sent.iter().any(|request| request.class.blocks) && self.can_repeat_sent(None, false);
        if (!self.sent.is_empty() || self.frame.course != Course::Collected) && !is_stuck {
            return;
        }
        let changes_session = self.told.outlook().transaction.is_some()
            || self.told.outlook().is_caching
            || self
                .held
                .iter()
                .filter_map(|held| held.request.as_ref())
                .any(|request| request.class.is_followed());
        let needs_link = is_stuck || changes_session || self.link.is_demoted();
        let is_repeatable = self.held.iter().all(|held| held.is_repeatable(None))
            && !self.link.is_inside_request
            && !self.is_raw
            && (!needs_link || self.told.can_move());
        // A subscriber stays until the handover, so that it misses no message.
        let awaits_handover = self.link.is_demoted() || self.view.closed_since.is_some();
        if awaits_handover && (!is_repeatable || self.seen.is_subscribed()) {
            return;
        }
        if !is_repeatable {
            return self.pass_refusals();
        }
        if needs_link && !self.abandon_frame() {
            return self.cut(Life::Closing);
        }
        let waited = self.stalled_since.map_or(Duration::ZERO, |since| self.now.since(since));
        self.retry_at = self.now.after(waited.clamp(RETRY_PAUSES.0, RETRY_PAUSES.1));
        self.take_back(needs_link);
        if needs_link {
            self.link = PrimaryLink::default();
        }
    }

    /// Lets the client see the refusals, because a request behind them had an effect.
    fn pass_refusals(&mut self) {
        if self.held.iter().any(|held| held.is_dropped) {
            return self.cut(Life::Closing);
        }
        self.held.iter_mut().for_each(|held| held.refusal = None);
        (self.is_refused, self.has_progressed) = (false, true);
    }

    /// Moves to the successor of the primary.
    fn leave(&mut self, handover: Handover) {
        if handover.is_complete && self.life == Life::Open && self.awaits_last_replies(handover) {
            return;
        }
        let holds = self.primary.as_ref().is_some_and(|primary| primary.durability.holds_replies());
        for _ in 0..self.count_saved(handover, handover.is_complete || !holds) {
            self.pass_first(u64::MAX);
        }
        let is_whole = self.frame.course != Course::Streamed
            || self.held.back().is_some_and(|held| held.request.is_some());
        let can_move = self.life == Life::Open
            && is_whole
            && self.can_move()
            && self.held.iter().all(|held| held.is_repeatable(Some(handover)))
            && self.can_repeat_sent(Some(handover), !handover.is_complete || self.link.link.is_none());
        if !can_move {
            return self.cut(Life::Flushing);
        }
        if !handover.is_complete && holds {
            // A message may tell of a write that the next primary lacks.
            self.held.iter_mut().for_each(|held| held.is_dropped = true);
        }
        self.drop_reply();
        self.frame = Frame::default();
        self.take_back(true);
        self.waiting.iter_mut().for_each(|request| request.mark = None);
        (self.link, self.mark, self.retry_at) = (PrimaryLink::default(), 0, Moment::default());
        self.primary.clone_from(&self.view.primary);
        add(&self.shared.moved, 1);
    }

    /// How many held replies pass at a handover: those up to the last write that the next primary has. A read behind that
    /// may have run after the next primary took its first write, so it is sent again.
    fn count_saved(&self, handover: Handover, has_all: bool) -> usize {
        let Some(durability) = self.primary.as_ref().map(|primary| &primary.durability) else { return 0 };
        let is_proven = self.link.proven_by.is_some_and(|proof| durability.has_passed(Wait::Answered(proof)));
        let is_saved = |held: &&Held| {
            let by_offset = is_proven && held.offset.is_some() && held.offset <= handover.end_bytes;
            let by_barrier = held.generation.is_some_and(|generation| generation <= handover.generation);
            !held.is_dropped && (has_all || !held.shows_data || by_offset || by_barrier)
        };
        let passes_raw = self.is_raw && durability.releases_offsets();
        let mut saved = self.held.range(..self.held.iter().take_while(is_saved).count());
        saved.rposition(|held| passes_raw || !held.is_repeatable(Some(handover))).map_or(0, |last| last + 1)
    }

    /// Whether the old primary may still tell what became of a write, or send a message.
    fn awaits_last_replies(&mut self, handover: Handover) -> bool {
        if !self.link.is_open() {
            return false;
        }
        let is_subscriber = self.seen.is_subscribed() && !self.is_raw && !self.link.is_inside_request;
        if self.link.left_at.is_none() && is_subscriber {
            self.send_own(Request::own(command(&["PING"]), Origin::Silent));
        }
        let until = self.link.left_at.get_or_insert(self.now).after(LAST_REPLIES_WITHIN);
        let is_probing =
            self.held.iter().filter_map(|held| held.request.as_ref()).any(|request| request.is_probed);
        let is_expected = self.is_raw
            || self.frame.course == Course::Streamed
            || (!self.sent.is_empty() && (is_subscriber || is_probing))
            || !self.can_repeat_sent(Some(handover), false);
        is_expected && !self.has_come(until)
    }

    /// Whether no request without a reply can have had an effect. `counts_blocked`: one that was blocked has had none.
    fn can_repeat_sent(&self, handover: Option<Handover>, counts_blocked: bool) -> bool {
        if self.sent.iter().any(|request| request.part != Part::Whole) {
            return false;
        }
        let mut is_queued = self.seen.is_in_transaction();
        let blocked_since = self.now.before(BLOCKED_AFTER + 2 * self.link.round_trip);
        let mut requests = self.sent.iter().filter(|request| request.is_of_client()).enumerate();
        is_void(self.link.offset, handover)
            || requests.all(|(at, request)| {
                is_queued &= !matches!(request.class.verb, Some(Verb::Exec | Verb::Discard | Verb::Reset));
                let was_blocked = at == 0 && request.class.blocks && request.sent_last_at <= blocked_since;
                request.class.kind.is_repeatable() || is_queued || (counts_blocked && was_blocked)
            })
    }

    /// Puts all held and sent requests back. Pushes stay, unless they are dropped. `leaves_link`: the session will be
    /// restored on another connection to the primary.
    fn take_back(&mut self, leaves_link: bool) {
        let unreleased = self.replies[self.released_bytes..].to_vec();
        self.replies.drop_last(unreleased.len());
        let (mut at, mut requests) = (0, Vec::new());
        for mut held in std::mem::take(&mut self.held) {
            let bytes = &unreleased[at..at + held.bytes];
            at += held.bytes;
            if let Some(request) = held.request.take() {
                requests.push(request);
            } else if !held.is_dropped {
                self.replies.append(bytes);
                self.held.push_back(held);
            }
        }
        // The beginning of a push.
        self.replies.append(&unreleased[at..]);
        requests.extend(self.sent.drain(..));
        for request in requests.into_iter().rev().filter(Request::is_of_client) {
            self.waiting.push_front(request);
        }
        if leaves_link {
            while !self.held.is_empty() && !self.is_current() {
                self.pass_first(0);
            }
            let invalidation = self.told.leave();
            self.replies.append(invalidation);
            self.held.extend((!invalidation.is_empty()).then(|| Held::push(invalidation.len())));
        }
        if self.seen.version != self.told.version {
            self.standby_link.link = None;
        }
        self.seen = self.told.clone();
        (self.is_refused, self.has_progressed) = (false, true);
    }
}
