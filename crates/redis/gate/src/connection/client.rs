//! Reads the requests of a client, and decides what becomes of them when it leaves.
//!
//! A client that has given up must not have its writes run later. One that sends and then closes its side must be served.
//! Both look the same, except for how long they have waited.

use super::{Connection, Life, Mode, QUOTA_BYTES, REQUEST_BYTES_MAX};
use crate::commands::Verb;
use crate::defect::Defect;
use crate::departures::{Progress, Ticket};
use crate::reader::{RequestReader, Size};
use crate::request::Request;
use crate::session::Watch;
use primacy_core::Moment;
use std::collections::VecDeque;
use std::time::Duration;

/// A client that has waited so long before it closed has given up.
const GIVES_UP_AFTER: Duration = Duration::from_millis(100);
/// Like `GIVES_UP_AFTER`, during a switchover, which outlasts the shortest timeouts of applications.
const GIVES_UP_IN_PAUSE_AFTER: Duration = Duration::from_millis(30);
/// How long the writes of a client that has left may hold up those of all others. A switchover is shorter.
const DEPARTED_WITHIN: Duration = Duration::from_secs(3);
/// A client that closes sooner than this has not waited for a reply.
const CLOSES_AT_ONCE_WITHIN: Duration = Duration::from_millis(10);
/// A server reads so much of a client at once.
const SERVER_READ_BYTES: usize = 16 << 10;
/// How long writes wait for a primary while the gate has no room to read on, and so cannot see their client leave.
const UNREAD_WITHIN: Duration = Duration::from_secs(1);
/// A large request that stops for so long goes to the server, which may refuse its length: right behind that, or elsewhere.
const LENGTH_JUDGED_AFTER: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(5));

#[derive(Default)]
pub(super) struct Client {
    pub(super) reader: RequestReader,
    /// What came behind the last request of a gate that drains. The gate reads on only to see its client leave.
    unread: Vec<u8>,
    pub(super) waiting: VecDeque<Request>,
    /// The weight of the requests in all three queues.
    pub(super) request_bytes: usize,
    pub(super) presence: Presence,
    /// Since when the gate would read, and gets nothing.
    silent_since: Option<Moment>,
    /// Since when requests wait, while none is sent.
    pub(super) waits_since: Option<Moment>,
    /// Since when requests or replies wait for the gate, while none has passed.
    pub(super) stalled_since: Option<Moment>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Presence {
    #[default]
    Present,
    /// The client's waiting writes stay behind those of departed clients with tickets before this one.
    Behind(Ticket),
    /// The gate has read the end of the client's connection in this turn.
    Leaving,
    /// The client has left with writes waiting, which the gate serves.
    Served {
        ticket: Ticket,
        left_at: Moment,
        waited: Duration,
        /// What a later client that leaves too waits for.
        ahead_once: Progress,
    },
    Left,
}

impl Client {
    pub(super) fn has_left(&self) -> bool {
        !matches!(self.presence, Presence::Present | Presence::Behind(_))
    }

    /// Called when requests wait again.
    pub(super) fn judge_anew(&mut self) {
        if self.presence == Presence::Left {
            self.presence = Presence::Leaving;
        }
    }

    fn read(&mut self, read: impl FnOnce(&mut RequestReader, &mut VecDeque<Request>)) {
        let known = self.waiting.len();
        read(&mut self.reader, &mut self.waiting);
        self.request_bytes += self.waiting.range(known..).map(Request::weight_bytes).sum::<usize>();
    }
}

impl Connection {
    /// Whether the driver should read from the client.
    pub(crate) fn wants_requests(&self) -> bool {
        self.life == Life::Open
            && !self.client.has_left()
            && self.client.unread.len() < QUOTA_BYTES
            && self.has_request_room()
    }

    /// Whether requests wait for the gate.
    pub(crate) fn is_stalled(&self) -> bool {
        self.client.waits_since.is_some() || self.view.closed_since.is_some() || self.links.open().is_none()
    }

    /// No bytes: the client has closed its side, or is gone.
    pub(crate) fn take_requests(&mut self, read: &[u8]) {
        self.turn.has_new_requests = true;
        if read.is_empty() {
            (self.client.presence, self.client.unread) = (Presence::Leaving, Vec::new());
            return self.keep_share_ahead();
        }
        if self.is_drained() || !self.client.unread.is_empty() {
            return self.client.unread.extend_from_slice(read);
        }
        let kept_bytes_max = self.shared.quota(REQUEST_BYTES_MAX) / 2;
        self.client.read(|reader, to| reader.take(read, &self.view.commands, kept_bytes_max, to));
        (self.client.presence, self.client.silent_since) = (Presence::Present, None);
    }

    /// Whether a gate that stops has read its last request here. One that is not read is not carried out.
    pub(super) fn is_drained(&self) -> bool {
        self.view.is_draining
            && self.client.reader.is_between_requests()
            && self.session.outlook.transaction.is_none()
    }

    /// A gate that drains still takes the rest of a transaction that it has begun.
    pub(super) fn take_unread(&mut self) {
        if !self.client.unread.is_empty() && !self.is_drained() {
            let unread = std::mem::take(&mut self.client.unread);
            self.take_requests(&unread);
        }
    }

    pub(super) fn note_silence(&mut self) {
        if !self.wants_requests() {
            return;
        }
        let since = *self.client.silent_since.get_or_insert(self.turn.now);
        let limit =
            if self.session.seen.greatest.is_some() { Size::CERTAIN_MAX } else { Size::BEFORE_LOGIN_MAX };
        let reader = &self.client.reader;
        let pause = || if reader.is_behind_length() { LENGTH_JUDGED_AFTER.0 } else { LENGTH_JUDGED_AFTER.1 };
        if reader.has_begun_above(limit) && self.turn.has_come(since.after(pause())) {
            self.client.read(|reader, to| reader.pass_begun(&self.view.commands, to));
        }
    }

    /// Bounds the wait of requests that fill their room. The end of their client may lie behind the unread bytes.
    pub(super) fn note_waiting(&mut self) {
        if self.client.waiting.is_empty() {
            self.client.waits_since = None;
            return;
        }
        let since = *self.client.waits_since.get_or_insert(self.turn.now);
        if self.wants_requests() || self.client.has_left() {
            return;
        }
        if !self.has_primary() {
            if self.turn.has_come(since.after(UNREAD_WITHIN))
                && self.client.waiting.iter().any(Request::has_effect)
            {
                self.cut(Life::Closing);
            }
        } else if self.mode == Mode::Paired
            && self.is_blocked()
            && self.turn.has_come(since.after(GIVES_UP_AFTER))
        {
            self.stop_following();
        }
    }

    /// Relays bytes from the next waiting request on.
    pub(super) fn stop_following(&mut self) {
        if self.session.outlook.watch == Watch::Lost {
            // The server would run the transaction although a key may have changed.
            return self.cut(Life::Closing);
        }
        self.client.read(RequestReader::give_up);
        let is_monitor =
            self.client.waiting.front().is_some_and(|next| next.class.verb == Some(Verb::Monitor));
        self.mode = if is_monitor { Mode::MonitorRequested } else { Mode::Raw };
        self.client.waiting.iter_mut().for_each(Request::make_raw);
        self.turn.repeat();
    }

    /// Drops the waiting requests of a client that has left, unless they can run before any later write.
    pub(super) fn serve_departed(&mut self) {
        let (client, now) = (&mut self.client, self.turn.now);
        if client.presence == Presence::Leaving {
            let since = client.waits_since.into_iter().chain(client.silent_since).min();
            let waited = since.map_or(Duration::ZERO, |since| now.since(since));
            let is_brief = waited < CLOSES_AT_ONCE_WITHIN && client.request_bytes < SERVER_READ_BYTES;
            let ahead_once = if is_brief { Progress::Sent } else { Progress::Answered };
            let is_sending = self.links.unsent_bytes() > 0 && self.sent.iter().any(Request::has_effect);
            let has_writes = is_sending || client.waiting.iter().any(Request::has_effect);
            client.presence = if has_writes && !Defect::RunsAbandonedWrites.is_on() {
                Presence::Served {
                    ticket: self.shared.departures.take_ticket(),
                    left_at: now,
                    waited,
                    ahead_once,
                }
            } else {
                Presence::Left
            };
        }
        let Presence::Served { left_at, waited, .. } = client.presence else { return };
        if self.turn.has_come(left_at.after(DEPARTED_WITHIN)) {
            self.cut(Life::Closing);
        } else if !self.client.waiting.is_empty() && !self.may_serve_departed(waited) {
            let dropped = self.client.waiting.drain(..);
            self.client.request_bytes -= dropped.map(|request| request.weight_bytes()).sum::<usize>();
            primacy_relay::add(&self.shared.counters.cut, 1);
        }
    }

    fn may_serve_departed(&self, waited: Duration) -> bool {
        let (waiting, now) = (&self.client.waiting, self.turn.now);
        if waited >= GIVES_UP_AFTER
            || waiting.iter().any(|request| request.sent_at.is_some() && request.has_effect())
        {
            return false;
        }
        let is_switchover = self.view.switchover_at.is_some_and(|at| now.since(at) < DEPARTED_WITHIN);
        // An element that a blocking command takes after the pause would reach no client.
        self.has_primary()
            || (is_switchover
                && waited < GIVES_UP_IN_PAUSE_AFTER
                && !waiting.iter().any(|request| request.class.blocks))
    }

    /// Whether no write of a client that has left could run after one that is sent now.
    pub(super) fn is_behind_departed(&mut self) -> bool {
        let (departures, id, waker) = (&self.shared.departures, self.identity.id, &self.turn.waker);
        if self.client.presence == Presence::Present {
            self.client.presence = departures.end().map_or(Presence::Present, Presence::Behind);
        }
        match self.client.presence {
            Presence::Behind(place) => departures.have_reached(Progress::Answered, place, id, waker),
            Presence::Served { ticket, .. } => departures.have_reached(Progress::Sent, ticket, id, waker),
            Presence::Present | Presence::Leaving | Presence::Left => true,
        }
    }

    /// Whether the next request waits for the write of a client that has left. A server that has paused that write would
    /// pause this one too, so the gate sets no limit.
    pub(super) fn awaits_departed(&mut self) -> bool {
        matches!(self.client.presence, Presence::Behind(_))
            && self.has_primary()
            && !self.is_behind_departed()
    }

    pub(super) fn settle_ticket(&mut self) {
        let Presence::Served { ticket, ahead_once, .. } = self.client.presence else { return };
        let is_sent = !self.client.waiting.iter().any(Request::has_effect) && self.links.unsent_bytes() == 0;
        let is_answered = is_sent && self.mode == Mode::Paired && !self.sent.iter().any(Request::has_effect);
        if is_answered || self.life != Life::Open {
            self.return_ticket();
        } else if is_sent && ahead_once == Progress::Sent {
            self.shared.departures.note(ticket, Progress::Sent);
        }
    }

    pub(super) fn return_ticket(&mut self) {
        if let Presence::Served { ticket, .. } = self.client.presence {
            self.shared.departures.note(ticket, Progress::Answered);
            self.client.presence = Presence::Left;
        }
    }
}
