//! One connection of a shared link, as a state machine without sockets and clocks.
//!
//! In each turn a driver reports what the socket has done, calls [`Multiplexer::advance`], and writes. At the end it resets
//! the socket, and then drops the multiplexer.

use super::link::{Intake, PendingBatch, State};
use super::{BatchEnd, BatchReplies, SharedCount, SharedLink};
use crate::buffer::Buffer;
use crate::connection::{LOOK_EVERY, Next, ROLE};
use crate::defect::Defect;
use crate::departures::Progress;
use crate::link::{CONNECT_WITHIN, Failure, Fit, Link, LinkId};
use crate::reply::ProbeAnswer;
use crate::shared::{Job, QUOTA_BYTES, Shared};
use primacy_core::Moment;
use primacy_relay::add;
use primacy_resp::Scanner;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::Duration;

/// Requests without a reply. The least `client-query-buffer-limit` is twice as much.
const REQUEST_BYTES_MAX: usize = 512 << 10;
/// What the replies to a batch of reads may take beyond [`QUOTA_BYTES`] for each client. Above that the link ends, and its
/// clients read again on their own.
const EXCESS_BYTES_MAX: usize = 1 << 20;
/// An idle link ends before a server's `timeout` could meet a write. The shortest is a second.
const IDLE_FOR: Duration = Duration::from_millis(500);
/// No request joins a link whose first batch is so late.
const LATE_AFTER: Duration = Duration::from_millis(100);
/// How long the write of a client that has left may hold up all others: before the gate tries a write of its own, and
/// again after the server has run that.
const DEPARTED_WITHIN: Duration = Duration::from_secs(3);
const PAUSE_AFTER_LOSS: Duration = Duration::from_secs(1);
const PROOF_PAUSE: Duration = Duration::from_millis(2);

pub(crate) struct Multiplexer {
    shared: Arc<Shared>,
    of: Arc<SharedLink>,
    pub(crate) link: Link,
    waker: Waker,
    now: Moment,
    step: Step,
    sent: VecDeque<PendingBatch>,
    /// The replies of the first batch in `sent`.
    replies: BatchReplies,
    scanner: Scanner,
    patience: Option<Patience>,
}

enum Step {
    Connecting,
    /// The answer to this question shows that the link leads to the process which the gate knows.
    Proving {
        source: SocketAddr,
        question: u64,
    },
    Open,
    Idle,
    Overflowed,
    Failed(Failure),
}

/// The wait for the first batch, while it holds up later writes. A reset closes each client with a write on the link. So
/// it follows only if the server runs a write on another connection: a server that is paused or frozen will still answer.
enum Patience {
    TriesAt(Moment),
    /// The gate learns here whether the server has run its write.
    Tried(Arc<OnceLock<bool>>),
    EndsAt(Moment),
}

impl Multiplexer {
    pub(crate) fn new(shared: Arc<Shared>, of: Arc<SharedLink>, waker: Waker, now: Moment) -> Multiplexer {
        Multiplexer {
            link: Link::new(LinkId::default(), of.target.address(), now),
            shared,
            of,
            waker,
            now,
            step: Step::Connecting,
            sent: VecDeque::new(),
            replies: BatchReplies::default(),
            scanner: Scanner::default(),
            patience: None,
        }
    }

    /// `source` is the address of the gate's end.
    pub(crate) fn note_connected(&mut self, source: SocketAddr, at: Moment) {
        self.link.note_connected(at);
        self.step = Step::Proving { source, question: self.of.target.ask() };
    }

    /// Whether the driver should read.
    pub(crate) fn wants_replies(&self) -> bool {
        matches!(self.step, Step::Proving { .. } | Step::Open)
    }

    /// No bytes: the connection has ended, or could not be opened.
    pub(crate) fn take_replies(&mut self, read: &[u8]) {
        let taken = if read.is_empty() {
            Err(Failure::Ended)
        } else if self.sent.is_empty() {
            self.link.take_answers(read, |_| true)
        } else {
            self.take_frames(read).ok_or(Failure::Ended)
        };
        if let Err(failure) = taken {
            self.step = Step::Failed(failure);
        }
    }

    /// Notes that the socket has taken so many of the unsent bytes.
    pub(crate) fn note_sent(&mut self, count: usize) {
        self.link.unsent.consume(count);
        add(&self.shared.counters.sent_bytes, count);
    }

    /// Takes every step that is possible now.
    pub(crate) fn advance(&mut self, now: Moment) -> Next {
        self.now = now;
        let until = match self.step {
            Step::Connecting | Step::Proving { .. } => self.open(),
            Step::Open => self.serve(),
            Step::Idle | Step::Overflowed | Step::Failed(_) => None,
        };
        until.map_or(Next::Close, |until| Next::Wait(Some(until)))
    }

    /// Returns when the next turn is due; none if the connection ends.
    fn open(&mut self) -> Option<Moment> {
        let fit = self.link.fit(&self.of.settings, self.now);
        let until = Some(self.link.written_at.after(CONNECT_WITHIN)).filter(|until| self.now < *until)?;
        let (Step::Proving { source, question }, Fit::Ready) = (&self.step, fit) else { return Some(until) };
        if !self.of.target.has_answered(*question) {
            return Some(self.now.after(self.now.since(self.link.written_at).clamp(PROOF_PAUSE, LOOK_EVERY)));
        }
        *self.of.state.lock() = State::Open(Box::new(Intake {
            multiplexer: self.waker.clone(),
            source: *source,
            takes_until: Moment::default(),
            room_bytes: 0,
            requests: Buffer::default(),
            next: None,
            tickets: Vec::new(),
        }));
        self.step = Step::Open;
        self.serve()
    }

    /// Serves an open link. Returns when the next turn is due; none if the connection ends.
    fn serve(&mut self) -> Option<Moment> {
        let (of, is_current) = (self.of.clone(), self.of.target.is_in(&self.shared.view()));
        let State::Open(intake) = &mut *of.state.lock() else { return None };
        // A write at a primary that was replaced cannot follow one at its successor.
        for (_, ticket) in intake.tickets.extract_if(.., |(batch, _)| !is_current || batch.get().is_some()) {
            self.shared.departures.note(ticket, Progress::Answered);
        }
        if let Some(next) = intake.next.take() {
            self.send(next, &mut intake.requests);
        }
        let sent_bytes: usize = self.sent.iter().map(|sent| sent.request_bytes).sum();
        intake.room_bytes = REQUEST_BYTES_MAX - sent_bytes;
        let Some(first) = self.sent.front() else {
            intake.takes_until = self.link.written_at.after(IDLE_FOR);
            if is_current && self.now < intake.takes_until {
                return Some(intake.takes_until);
            }
            (self.step, intake.takes_until) = (Step::Idle, Moment::default());
            return None;
        };
        intake.takes_until = first.begun_at.after(LATE_AFTER + 2 * self.link.round_trip);
        let is_awaited = self.sent.iter().any(|sent| Arc::strong_count(&sent.batch) > 1);
        let goes_on = (is_awaited || (is_current && self.now < intake.takes_until))
            && (intake.tickets.is_empty() || self.is_patient());
        goes_on.then(|| self.now.after(LOOK_EVERY))
    }

    fn send(&mut self, batch: PendingBatch, requests: &mut Buffer) {
        if self.link.unsent.is_empty() {
            std::mem::swap(&mut self.link.unsent, requests);
        }
        self.link.send(requests, self.now);
        requests.consume(requests.len());
        if batch.is_probed {
            self.link.send(ROLE, self.now);
        }
        self.count(SharedCount::Requests, batch.requests);
        self.count(SharedCount::Batches, 1);
        self.sent.push_back(batch);
    }

    fn is_patient(&mut self) -> bool {
        let later = self.now.after(DEPARTED_WITHIN);
        let patience = self.patience.get_or_insert(Patience::TriesAt(later));
        match patience {
            Patience::TriesAt(at) if self.now >= *at => {
                let has_run = Arc::<OnceLock<bool>>::default();
                self.shared.start(Job::TryWrite(has_run.clone()));
                *patience = Patience::Tried(has_run);
            }
            Patience::TriesAt(_) => {}
            Patience::Tried(has_run) => match has_run.get() {
                Some(false) if !Defect::ResetsPausedLink.is_on() => *patience = Patience::TriesAt(later),
                Some(_) => *patience = Patience::EndsAt(later),
                None => {}
            },
            Patience::EndsAt(at) => return self.now < *at,
        }
        true
    }

    /// None if these bytes are no replies to its requests.
    fn take_frames(&mut self, mut read: &[u8]) -> Option<()> {
        while !read.is_empty() {
            let (first, replies) = (self.sent.front()?, &mut self.replies);
            let (frames, mut taken, mut has_push) = (first.requests + usize::from(first.is_probed), 0, false);
            replies.ends.reserve(frames - replies.ends.len());
            while taken < read.len() && replies.ends.len() < frames {
                let end = self.scanner.scan(&read[taken..], |line| {
                    replies.has_errors |= matches!(line, [b'-' | b'!', ..]);
                    has_push |= line.starts_with(b">");
                });
                let end = end.ok().filter(|_| !has_push)?;
                taken = end.map_or(read.len(), |end| taken + end);
                replies.ends.extend(end.map(|_| replies.bytes.len() + taken));
            }
            replies.bytes.extend_from_slice(&read[..taken]);
            read = &read[taken..];
            let bytes_max = first.clients.len() * QUOTA_BYTES + self.shared.quota(EXCESS_BYTES_MAX);
            if replies.ends.len() == frames {
                let probe = replies.get(first.requests..first.requests + 1).map(ProbeAnswer::of);
                self.end_first(BatchEnd::Answered(probe));
            } else if replies.bytes.len() > bytes_max && !self.of.kind.has_effect() {
                self.step = Step::Overflowed;
            }
        }
        Some(())
    }

    fn end_first(&mut self, end: BatchEnd) {
        let Some(first) = self.sent.pop_front() else { return };
        first.batch.get_or_init(|| (std::mem::take(&mut self.replies), end));
        first.clients.into_iter().for_each(Waker::wake);
        self.patience = None;
    }

    fn count(&self, what: SharedCount, by: usize) {
        add(&self.shared.links.totals[what as usize], by);
    }
}

impl Drop for Multiplexer {
    fn drop(&mut self) {
        let later = self.now.after(PAUSE_AFTER_LOSS);
        let closed = match &self.step {
            Step::Idle | Step::Overflowed => State::Closed { retry_at: self.now },
            // A server that has reached `maxclients` answers so.
            Step::Failed(Failure::Refused(code)) if code != "ERR" => State::Refused { until: later },
            Step::Connecting | Step::Proving { .. } | Step::Open | Step::Failed(_) => {
                State::Closed { retry_at: later }
            }
        };
        self.count(SharedCount::Lost, usize::from(!matches!(self.step, Step::Idle)));
        self.shared.links.open.fetch_sub(1, Ordering::Relaxed);
        let State::Open(intake) = std::mem::replace(&mut *self.of.state.lock(), closed) else { return };
        while !self.sent.is_empty() {
            self.end_first(BatchEnd::Lost);
        }
        self.sent.extend(intake.next);
        self.end_first(BatchEnd::Unsent);
        for (_, ticket) in intake.tickets {
            self.shared.departures.note(ticket, Progress::Answered);
        }
    }
}
