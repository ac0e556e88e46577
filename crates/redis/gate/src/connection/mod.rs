//! One client and its connections to members, as a state machine without sockets and clocks.
//!
//! A request passes three queues. It is `waiting` until a member can take it, `sent` until its reply is read, and `held`
//! until that reply may pass. `send.rs`, `receive.rs` and `release.rs` move it forward, and `recover.rs` back. All sent
//! requests are on one link, the client's own or a shared one (`share.rs`), so replies come in the order of the requests.
//!
//! A driver repeats this turn, as `sockets.rs` does, until nothing more happens:
//!
//! 1. It gives the client's bytes to [`Connection::take_requests`], and then calls [`Connection::begin_turn`].
//! 2. It reports what the sockets of the [`Connection::links`] have done, and calls [`Connection::advance`].
//! 3. It opens and closes sockets so that they match the links, writes, and calls [`Connection::end_turn`].
//!    If it has read from the client, it reads again before it waits.

mod client;
mod end;
mod fence_check;
mod held;
mod identity;
mod links;
mod receive;
mod recover;
mod release;
mod replies;
mod resend;
mod send;
mod shard;
mod share;
mod stop;
mod subscriber;
mod wait;

use crate::primary::Primary;
use crate::request::Request;
use crate::session::{Outlook, Session};
use crate::shared::{QUOTA_BYTES, Shared};
use crate::view::View;
use client::Client;
use identity::Identity;
use links::Links;
use primacy_core::Moment;
use primacy_relay::add;
use replies::Replies;
pub(crate) use send::ROLE;
use share::Sharer;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;
use std::time::Duration;
use subscriber::Subscriber;

/// What one connection may keep of requests, and of replies. A single request may take half.
const REQUEST_BYTES_MAX: usize = 16 << 20;
const REPLY_BYTES_MAX: usize = 4 << 20;
/// The higher limit where a lower one could cost the connection: in a switch, and for a reply that is translated.
/// Redis itself keeps 32 MiB for a slow subscriber.
const RARE_BYTES_MAX: usize = 64 << 20;
/// How often a connection looks whether the member that it waits for still answers.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(100);
/// An idle connection keeps room for so many entries in each queue.
const IDLE_ENTRIES_MAX: usize = 32;

/// What a driver does after a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    Turn,
    /// The driver waits for a socket, for the waker, or until this moment.
    Wait(Option<Moment>),
    /// The driver drops the connection, and closes its sockets.
    Close,
}

pub(crate) struct Connection {
    shared: Arc<Shared>,
    view: Arc<View>,
    turn: Turn,
    life: Life,
    mode: Mode,
    identity: Identity,
    client: Client,
    sent: VecDeque<Request>,
    sent_to: Member,
    replies: Replies,
    session: Sessions,
    /// The primary that the link and the held replies belong to. It may be replaced already.
    primary: Option<Arc<Primary>>,
    links: Links,
    sharer: Sharer,
    subscriber: Subscriber,
    /// Whether the primary has ended a sharded subscription by itself.
    was_unsubscribed: bool,
    /// What the gate's counters have of this connection: all its memory, and its replies.
    counted_bytes: (usize, usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Member {
    Primary,
    Standby,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Life {
    Open,
    /// Nothing more is sent or received. Held replies still pass when they may.
    Closing,
    /// Only what is released is still written.
    Flushing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// Each reply is paired with its request. In the other modes the gate relays bytes, and the session cannot move.
    Paired,
    Raw,
    /// The first of these bytes are `MONITOR`, which has no reply yet.
    MonitorRequested,
    Monitor,
}

/// The session after the last reply that passed, the last that was read, and the last request that was sent.
#[derive(Default)]
struct Sessions {
    told: Session,
    seen: Session,
    outlook: Outlook,
}

struct Turn {
    now: Moment,
    /// The version of the view.
    version: u64,
    next: Next,
    /// New requests cause another turn, unless a shared link to the primary takes them.
    has_new_requests: bool,
    /// The counted commands that it has sent.
    writes: usize,
    waker: Waker,
}

impl Turn {
    /// Notes that a step has done something which an earlier one may follow up.
    fn repeat(&mut self) {
        self.next = Next::Turn;
    }

    /// Whether `at` has come. Otherwise there is another turn then.
    fn has_come(&mut self, at: Moment) -> bool {
        if let Next::Wait(until) = &mut self.next
            && self.now < at
        {
            *until = Some(until.map_or(at, |other| other.min(at)));
        }
        self.now >= at
    }
}

impl Connection {
    /// `waker` asks for a turn when something that connections share has changed.
    pub(crate) fn new(
        shared: Arc<Shared>,
        id: u64,
        [from, via]: [SocketAddr; 2],
        waker: Waker,
        now: Moment,
    ) -> Connection {
        shared.clients.lock().open(id, from, waker.clone(), now);
        Connection {
            turn: Turn {
                now,
                version: shared.version(),
                next: Next::Wait(None),
                has_new_requests: false,
                writes: 0,
                waker,
            },
            view: shared.view(),
            identity: Identity::new(id, via, &shared),
            shared,
            life: Life::Open,
            mode: Mode::Paired,
            client: Client::default(),
            sent: VecDeque::new(),
            sent_to: Member::Primary,
            replies: Replies::default(),
            session: Sessions::default(),
            primary: None,
            links: Links::default(),
            sharer: Sharer::default(),
            subscriber: Subscriber::None,
            was_unsubscribed: false,
            counted_bytes: (0, 0),
        }
    }

    /// `now` lies after the read: a request must not go by a route that was over when its client sent it.
    pub(crate) fn begin_turn(&mut self, now: Moment) {
        self.turn.now = now;
        if self.turn.version != self.shared.version() {
            (self.turn.version, self.view) = (self.shared.version(), self.shared.view());
        }
    }

    /// Takes every step that is possible now.
    pub(crate) fn advance(&mut self) {
        self.note_silence();
        self.take_share();
        self.limit_replies();
        self.release();
        self.recover();
        if self.life == Life::Open {
            self.connect();
            self.serve_departed();
            self.send();
            self.take_unread();
            self.note_waiting();
            self.follow_subscriber();
        }
        if self.turn.writes > 0 {
            self.shared.traffic.note_writes(std::mem::take(&mut self.turn.writes) as u64);
        }
    }

    /// The bytes that the client may have.
    pub(crate) fn released(&self) -> &[u8] {
        self.replies.released()
    }

    /// Notes that the client has got so many of them, or can never get them.
    pub(crate) fn note_delivered(&mut self, count: usize) {
        if !self.has_reply_room() {
            self.turn.repeat();
        }
        self.replies.drop_released(count);
        add(&self.shared.counters.received_bytes, count);
    }

    pub(crate) fn end_turn(&mut self) -> Next {
        self.end_when_due();
        self.settle_ticket();
        if self.view.stopping.is_some() && !self.has_request_under_way() {
            self.shared.note_stopped(&self.view, self.identity.id);
        }
        self.count_memory();
        if std::mem::take(&mut self.turn.has_new_requests) {
            self.turn.repeat();
        }
        let next = std::mem::replace(&mut self.turn.next, Next::Wait(None));
        let is_over = self.view.is_ended || (self.life == Life::Flushing && self.released().is_empty());
        if is_over { Next::Close } else { next }
    }

    /// Whether `self.primary` is the primary of the group, as far as the gate knows.
    fn is_current(&self) -> bool {
        self.primary.as_ref().map(Arc::as_ptr) == self.view.primary.as_ref().map(Arc::as_ptr)
    }

    fn has_request_room(&self) -> bool {
        let (client, unsent_bytes) = (&self.client, self.links.unsent_bytes());
        if client.reader.is_streaming() && client.waiting.is_empty() {
            return unsent_bytes < QUOTA_BYTES;
        }
        // Nothing else would make room for a request that is alone.
        let others_bytes = client.request_bytes + unsent_bytes;
        let bytes_max = if self.view.closed_since.is_some() { RARE_BYTES_MAX } else { REQUEST_BYTES_MAX };
        others_bytes == 0 || others_bytes + client.reader.begun_bytes() < self.shared.quota(bytes_max)
    }

    fn has_reply_room(&self) -> bool {
        let is_moving = self.view.left.is_some() || !self.is_current();
        let is_last = is_moving && self.mode == Mode::Paired;
        self.replies.len() < if is_last { self.shared.quota(RARE_BYTES_MAX) } else { self.reply_bytes_max() }
    }

    /// A longer reply passes on before its end is read.
    fn reply_bytes_max(&self) -> usize {
        self.shared.quota(if self.session.seen.queued_handles().is_empty() {
            REPLY_BYTES_MAX
        } else {
            RARE_BYTES_MAX
        })
    }

    fn count_memory(&mut self) {
        let requests =
            self.client.request_bytes + self.client.reader.begun_bytes() + self.links.unsent_bytes();
        let all = requests + self.session.seen.weight_bytes() + self.replies.len();
        self.count(all & !(QUOTA_BYTES / 16 - 1), self.replies.len());
        if self.client.request_bytes == 0 && self.replies.held.is_empty() {
            self.client.waiting.shrink_to(IDLE_ENTRIES_MAX);
            self.sent.shrink_to(IDLE_ENTRIES_MAX);
            self.replies.held.shrink_to(IDLE_ENTRIES_MAX);
        }
    }

    fn count(&mut self, all: usize, replies: usize) {
        let before = std::mem::replace(&mut self.counted_bytes, (all, replies));
        if all != before.0 {
            self.shared.memory_bytes.fetch_add(all.wrapping_sub(before.0), Ordering::Relaxed);
        }
        if replies != before.1 {
            add(&self.shared.counters.held_bytes, replies.wrapping_sub(before.1));
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.count(0, 0);
        self.give_up_share();
        self.return_ticket();
        self.identity.end(&self.shared, self.turn.now);
        self.shared.note_stopped(&self.shared.view(), self.identity.id);
    }
}
