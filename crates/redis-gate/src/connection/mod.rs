//! One client, and its connections to members.
//!
//! A request passes three queues. It is `waiting` until a member can take it, `sent` until its reply is read, and `held`
//! until that reply may pass. Up to then the gate can take it back, and send it again. `send.rs`, `receive.rs` and
//! `release.rs` move it forward, and `recover.rs` back.
//!
//! All sent requests are at one member, so replies come in the order of the requests.

mod end;
mod held;
mod links;
mod receive;
mod recover;
mod release;
mod send;

use crate::buffer::{Buffer, poll_read};
use crate::link::Link;
use crate::primary::Primary;
use crate::request::{Request, RequestReader};
use crate::route::RedisGateOptions;
use crate::session::{Outlook, Session};
use crate::shared::{Shared, View};
use held::Held;
use links::{PrimaryLink, StandbyLink};
use primacy_core::Moment;
use primacy_gate::{ConnectionSlot, add};
use primacy_runtime::{Sleep, Stream, keep_alive, now, sleep_until, timeout};
use primacy_tls::explained;
use receive::Frame;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

/// What one connection may keep of requests, and of replies. A single request may take half.
const REQUEST_BYTES_MAX: usize = 16 << 20;
const REPLY_BYTES_MAX: usize = 4 << 20;
/// Above this for all connections, each may keep [`SHARE_BYTES`] of either.
const GATE_BYTES_MAX: usize = 256 << 20;
const SHARE_BYTES: usize = 64 << 10;
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// How long the gate reads on after its last reply. Unread bytes would cause a reset, which may overtake that reply.
const LINGER: Duration = Duration::from_millis(200);
/// How often a connection looks whether the member that it waits for still answers.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// An idle connection keeps room for so many entries in each queue.
const IDLE_ENTRIES_MAX: usize = 32;

/// Whether a request could get an answer, now or after a short wait.
pub(crate) fn may_serve(view: &View, options: &RedisGateOptions, at: Moment) -> bool {
    let is_overdue = view.without_primary_since().is_some_and(|since| at.since(since) >= options.wait_max);
    !view.is_ended && (!is_overdue || view.standby.as_ref().is_some_and(|standby| standby.check(at).is_ok()))
}

/// Serves a client until either side ends the connection.
pub(crate) async fn serve(socket: TcpStream, shared: Arc<Shared>, id: u64, _slot: ConnectionSlot) {
    let tls = shared.tls.lock().clients.clone();
    let mut client: Box<dyn Stream> = match (keep_alive(&socket), tls) {
        (Err(_), _) => return,
        (Ok(()), None) => Box::new(socket),
        (Ok(()), Some(tls)) => {
            match timeout(HANDSHAKE_WITHIN, explained(TlsAcceptor::from(tls).accept(socket))).await {
                Ok(Ok(stream)) => Box::new(stream),
                Ok(Err(error)) => {
                    return tracing::debug!(gate = shared.options.name, %error, "a TLS handshake failed");
                }
                Err(_) => return,
            }
        }
    };
    poll_fn(|cx| Poll::Ready(shared.wakers.lock().insert(id, cx.waker().clone()))).await;
    let mut connection = Connection::new(shared, id);
    poll_fn(|cx| connection.poll(cx, &mut *client)).await;
    drop(connection);
    let linger = async {
        if client.shutdown().await.is_ok() {
            while poll_fn(|cx| poll_read(cx, &mut *client, |read| !read.is_empty())).await {}
        }
    };
    // A pool leaves its connections open.
    let _ = timeout(LINGER, linger).await;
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

struct Connection {
    id: u64,
    shared: Arc<Shared>,
    view: Arc<View>,
    version: u64,
    now: Moment,
    life: Life,
    /// Whether a step has done something that another one may follow up.
    has_progressed: bool,
    /// The earliest time that a step waits for, and the timer.
    wake_at: Option<Moment>,
    alarm: Option<(Moment, Sleep)>,

    reader: RequestReader,
    has_client_ended: bool,
    waiting: VecDeque<Request>,
    sent: VecDeque<Request>,
    sent_to: Member,
    held: VecDeque<Held>,
    /// The weight of the requests in all three.
    request_bytes: usize,
    /// The released bytes, then those of `held`, then those of `frame`.
    replies: Buffer,
    released_bytes: usize,
    frame: Frame,
    /// What the gate's counters have of this connection: all its memory, and its replies.
    counted_bytes: (usize, usize),

    /// The session after the last reply that passed, the last that was read, and the last request that was sent.
    told: Session,
    seen: Session,
    outlook: Outlook,
    /// Whether the gate has stopped following the session, and relays bytes.
    is_raw: bool,
    has_written: bool,

    /// The primary that `link`, `held` and `mark` belong to. It may be replaced already.
    primary: Option<Arc<Primary>>,
    link: PrimaryLink,
    standby_link: StandbyLink,
    /// To the candidate of a switch.
    next_link: Option<Link>,
    has_tried_next: bool,
    /// See [`Primary::subscribers`].
    subscriber: Option<Arc<()>>,
    /// An offset that covers each reply of the primary that has passed.
    mark: u64,
    /// Whether `held` has a refusal. Nothing is sent then.
    is_refused: bool,
    /// Nothing is sent to the primary before this.
    retry_at: Moment,
    /// Since when requests or replies wait for the gate, while none has passed.
    stalled_since: Option<Moment>,
}

impl Connection {
    fn new(shared: Arc<Shared>, id: u64) -> Connection {
        Connection {
            id,
            version: shared.version(),
            view: shared.view(),
            shared,
            now: now(),
            life: Life::Open,
            has_progressed: false,
            wake_at: None,
            alarm: None,
            reader: RequestReader::default(),
            has_client_ended: false,
            waiting: VecDeque::new(),
            sent: VecDeque::new(),
            sent_to: Member::Primary,
            held: VecDeque::new(),
            request_bytes: 0,
            replies: Buffer::default(),
            released_bytes: 0,
            frame: Frame::default(),
            counted_bytes: (0, 0),
            told: Session::default(),
            seen: Session::default(),
            outlook: Outlook::default(),
            is_raw: false,
            has_written: false,
            primary: None,
            link: PrimaryLink::default(),
            standby_link: StandbyLink::default(),
            next_link: None,
            has_tried_next: false,
            subscriber: None,
            mark: 0,
            is_refused: false,
            retry_at: Moment::default(),
            stalled_since: None,
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>, client: &mut dyn Stream) -> Poll<()> {
        loop {
            self.wake_at = None;
            self.read_requests(cx, client);
            // After the read: a request must not go by a route that was over when its client sent it.
            self.now = now();
            if self.version != self.shared.version() {
                (self.version, self.view) = (self.shared.version(), self.shared.view());
            }
            self.receive(cx);
            self.release(cx);
            self.recover(cx);
            self.send(cx);
            let written = self.write_replies(cx, client);
            self.end_when_due(written.is_pending());
            self.count_memory();
            let has_written_all = written.is_ready() && self.released_bytes == 0;
            if written == Poll::Ready(false)
                || self.view.is_ended
                || (self.life == Life::Flushing && has_written_all)
            {
                return Poll::Ready(());
            }
            if !std::mem::take(&mut self.has_progressed) && self.poll_alarm(cx).is_pending() {
                return Poll::Pending;
            }
        }
    }

    fn read_requests(&mut self, cx: &mut Context<'_>, client: &mut dyn Stream) {
        if self.life != Life::Open || self.has_client_ended || self.is_drained() || !self.has_request_room() {
            return;
        }
        let (known, kept_bytes_max) = (self.waiting.len(), self.share_of(REQUEST_BYTES_MAX) / 2);
        let read = poll_read(cx, client, |read| {
            self.has_client_ended = read.is_empty();
            self.reader.take(read, &self.view.commands, kept_bytes_max, &mut self.waiting);
        });
        self.has_progressed |= read.is_ready();
        self.request_bytes += self.waiting.range(known..).map(Request::weight_bytes).sum::<usize>();
    }

    /// Ready with false if the client is gone.
    fn write_replies(&mut self, cx: &mut Context<'_>, client: &mut dyn Stream) -> Poll<bool> {
        let (before, had_room) = (self.released_bytes, self.has_reply_room());
        let written = self.replies.poll_write(cx, client, &mut self.released_bytes);
        if before > self.released_bytes {
            add(&self.shared.counters.received_bytes, before - self.released_bytes);
            self.has_progressed |= !had_room;
        }
        written.map(|written| written.is_ok())
    }

    /// Whether a gate that stops has read its last request here. One that is not read is not carried out.
    fn is_drained(&self) -> bool {
        self.view.is_draining && self.reader.is_between_requests() && self.outlook.transaction.is_none()
    }

    fn has_request_room(&self) -> bool {
        let unsent_bytes = self.link.unsent_bytes();
        if self.reader.is_streaming() {
            return self.waiting.is_empty() && unsent_bytes < SHARE_BYTES;
        }
        // Nothing else would make room for a request that is alone.
        let others_bytes = self.request_bytes + unsent_bytes;
        others_bytes == 0 || others_bytes + self.reader.begun_bytes() < self.share_of(REQUEST_BYTES_MAX)
    }

    fn has_reply_room(&self) -> bool {
        self.replies.len() < self.share_of(REPLY_BYTES_MAX)
    }

    fn share_of(&self, bytes_max: usize) -> usize {
        if self.shared.memory_bytes.load(Ordering::Relaxed) < GATE_BYTES_MAX {
            bytes_max
        } else {
            SHARE_BYTES
        }
    }

    fn count_memory(&mut self) {
        let requests = self.request_bytes + self.reader.begun_bytes() + self.link.unsent_bytes();
        let all = requests + self.seen.weight_bytes() + self.replies.len();
        self.count((all & !(SHARE_BYTES / 16 - 1), self.replies.len()));
        if self.request_bytes == 0 && self.held.is_empty() {
            self.waiting.shrink_to(IDLE_ENTRIES_MAX);
            self.sent.shrink_to(IDLE_ENTRIES_MAX);
            self.held.shrink_to(IDLE_ENTRIES_MAX);
        }
    }

    fn count(&mut self, (all, replies): (usize, usize)) {
        let before = std::mem::replace(&mut self.counted_bytes, (all, replies));
        if all != before.0 {
            self.shared.memory_bytes.fetch_add(all.wrapping_sub(before.0), Ordering::Relaxed);
        }
        if replies != before.1 {
            add(&self.shared.counters.held_bytes, replies.wrapping_sub(before.1));
        }
    }

    /// Whether `at` has come. Otherwise the connection is polled again then.
    fn has_come(&mut self, at: Moment) -> bool {
        if self.now < at {
            self.wake_at = Some(self.wake_at.map_or(at, |other| other.min(at)));
        }
        self.now >= at
    }

    /// A timer that is too early only causes a poll. So most requests set none.
    fn poll_alarm(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(at) = self.wake_at else { return Poll::Pending };
        self.alarm.take_if(|(set, _)| *set > at);
        let (_, timer) = self.alarm.get_or_insert_with(|| (at, sleep_until(at)));
        Pin::new(timer).poll(cx).map(|()| self.alarm = None)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.count((0, 0));
        self.shared.wakers.lock().remove(&self.id);
    }
}
