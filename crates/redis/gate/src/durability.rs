//! Decides when the replies of one primary may pass.
//!
//! A reply whose offset is known passes once the stream is durable up to there. Any other reply joins a generation.
//! When a generation ends, a barrier asks the primary for its offset, which covers every reply that was read before.
//! One barrier is in flight at a time. Without a lease only generations pass, each after all standbys have confirmed
//! it (ADR 0065).

use crate::route::Route;
use crate::tracker::{DurabilityTracker, EXPECT_EVERY, StreamEnd};
use futures::future::{BoxFuture, OptionFuture};
use parking_lot::{Mutex, RwLock};
use primacy_core::{Epoch, Moment};
use primacy_relay::{Counters, add};
use primacy_runtime::{now, sleep, watch};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use std::time::Duration;
use tokio::sync::Notify;

/// The pause after a barrier or a confirmation that failed.
const PAUSE: Duration = Duration::from_millis(50);
/// Two pings to the replicas. A message or a write takes more of the stream.
const PINGS_BYTES: u64 = 28;

pub(crate) struct Durability {
    source: RwLock<Source>,
    holds_replies: AtomicBool,
    state: Mutex<State>,
    work: Notify,
    /// The last generation whose barrier was answered, and the offset in that answer.
    answered: AtomicU64,
    answered_bytes: AtomicU64,
    /// The highest offset that the node's probes have found in this primary's stream.
    probed_bytes: AtomicU64,
    /// The offset of the promotion, and the last generation whose barrier found nothing but pings behind it.
    start_bytes: u64,
    unused: AtomicU64,
    /// The last generation that may pass.
    released: AtomicU64,
    /// The highest offset that a connection has asked the tracker for.
    fetched_bytes: AtomicU64,
    /// When the tracker must hear again that replies are expected.
    expected_until_us: AtomicU64,
    /// Since when barriers fail; 0 while they do not.
    failing_since_us: AtomicU64,
    handover: OnceLock<Handover>,
}

struct Source {
    tracker: Arc<dyn DurabilityTracker>,
    covered: watch::Receiver<u64>,
}

/// What the next primary has of this one's stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Handover {
    /// None if its lineage does not continue this one.
    pub(crate) end_bytes: Option<u64>,
    pub(crate) successor: Option<Epoch>,
    /// Whether this primary accepted no write behind that.
    pub(crate) is_complete: bool,
    /// The last generation whose writes it has.
    pub(crate) generation: u64,
}

/// What a connection waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wait {
    /// The promoted process answers the barrier of this generation as a primary.
    Answered(u64),
    /// This generation may pass.
    Released(u64),
    /// The stream is durable up to this offset.
    Covered(u64),
}

/// What the held replies need next.
pub(crate) struct Needs {
    /// The generation of a barrier that must be sent now.
    pub(crate) barrier: Option<u64>,
    /// A generation and its offset, which all standbys must confirm.
    pub(crate) confirmation: Option<(u64, u64)>,
    /// The stream must become durable up to here.
    pub(crate) covered_bytes: Option<u64>,
}

type WaitFor = fn(u64) -> Wait;

#[derive(Default)]
struct State {
    /// The last generation that has ended, and the last one that needs a barrier.
    ended: u64,
    wanted: u64,
    /// Whether the barrier of the last generation is in flight.
    is_asking: bool,
    /// Generations with their offsets, from the answer until the release.
    unreleased: VecDeque<(u64, u64)>,
    /// The connections that wait, by what they wait for and by their id.
    waiting: BTreeMap<(Wait, u64), Waker>,
    wanted_bytes: u64,
}

impl Durability {
    pub(crate) fn new(tracker: Arc<dyn DurabilityTracker>, start_bytes: u64) -> Durability {
        Durability {
            source: RwLock::new(Source { covered: tracker.covered(), tracker }),
            holds_replies: AtomicBool::new(true),
            state: Mutex::default(),
            work: Notify::new(),
            answered: AtomicU64::new(0),
            answered_bytes: AtomicU64::new(0),
            probed_bytes: AtomicU64::new(start_bytes),
            start_bytes,
            unused: AtomicU64::new(0),
            released: AtomicU64::new(0),
            fetched_bytes: AtomicU64::new(0),
            expected_until_us: AtomicU64::new(0),
            failing_since_us: AtomicU64::new(0),
            handover: OnceLock::new(),
        }
    }

    /// Returns whether anything has changed.
    pub(crate) fn renew(&self, tracker: Option<&Arc<dyn DurabilityTracker>>, holds_replies: bool) -> bool {
        let another = tracker.filter(|tracker| !Arc::ptr_eq(tracker, &self.tracker()));
        if let Some(tracker) = another {
            *self.source.write() = Source { tracker: tracker.clone(), covered: tracker.covered() };
        }
        let has_changed =
            self.holds_replies.swap(holds_replies, Ordering::SeqCst) != holds_replies || another.is_some();
        if has_changed {
            self.work.notify_one();
        }
        has_changed
    }

    pub(crate) fn tracker(&self) -> Arc<dyn DurabilityTracker> {
        self.source.read().tracker.clone()
    }

    pub(crate) fn holds_replies(&self) -> bool {
        self.holds_replies.load(Ordering::SeqCst)
    }

    /// Whether an offset alone can release a reply now.
    pub(crate) fn releases_offsets(&self) -> bool {
        !self.holds_replies() || self.source.read().tracker.is_leased()
    }

    /// Since when the promoted process is gone, or no primary.
    pub(crate) fn failing_since(&self) -> Option<Moment> {
        Some(Moment(self.failing_since_us.load(Ordering::SeqCst))).filter(|since| since.0 > 0)
    }

    /// The highest offset that a barrier has found.
    pub(crate) fn answered_bytes(&self) -> u64 {
        self.answered_bytes.load(Ordering::SeqCst)
    }

    pub(crate) fn note_probed(&self, offset: u64) {
        self.probed_bytes.fetch_max(offset, Ordering::SeqCst);
    }

    /// The highest offset that a barrier, a probe or the copy of the stream has shown.
    pub(crate) fn reached_bytes(&self) -> u64 {
        let covered_bytes = *self.source.read().covered.borrow();
        covered_bytes.max(self.answered_bytes()).max(self.probed_bytes.load(Ordering::SeqCst))
    }

    /// Whether the primary had taken no write and no message when it answered the barrier of this generation.
    pub(crate) fn was_unused(&self, generation: u64) -> bool {
        generation <= self.unused.load(Ordering::SeqCst)
    }

    /// Asks for a barrier that is sent after this call, and returns its generation.
    pub(crate) fn enlist(&self) -> u64 {
        let mut state = self.state.lock();
        if state.wanted <= state.ended {
            state.wanted = state.ended + 1;
            self.work.notify_one();
        }
        state.wanted
    }

    pub(crate) fn has_passed(&self, wait: Wait) -> bool {
        match wait {
            Wait::Answered(generation) => generation <= self.answered.load(Ordering::SeqCst),
            Wait::Released(generation) => generation <= self.released.load(Ordering::SeqCst),
            Wait::Covered(_) if !self.holds_replies() => true,
            Wait::Covered(offset) => {
                let source = self.source.read();
                let is_covered = offset <= *source.covered.borrow();
                is_covered && source.tracker.is_leased() && self.handover().is_none()
            }
        }
    }

    /// Notes that a request is under way. Returns when to call this again, if it still is.
    pub(crate) fn expect_reply(&self, at: Moment) -> Moment {
        let until = Moment(self.expected_until_us.load(Ordering::Relaxed));
        if at < until {
            return until;
        }
        self.expected_until_us.store(at.after(EXPECT_EVERY).0, Ordering::Relaxed);
        self.source.read().tracker.expect_replies();
        at.after(EXPECT_EVERY)
    }

    /// Has the stream copied up to `offset`. A witness of this node does that within the call, so that no thread is woken.
    pub(crate) fn fetch(&self, offset: u64) {
        if offset > self.fetched_bytes.load(Ordering::Relaxed) && self.holds_replies() {
            self.fetched_bytes.store(offset, Ordering::Relaxed);
            self.source.read().tracker.want(offset);
        }
    }

    /// Wakes a connection when `wait` may have passed.
    pub(crate) fn wake_at(&self, wait: Wait, connection: u64, waker: &Waker) {
        let mut state = self.state.lock();
        state.waiting.entry((wait, connection)).or_insert_with(|| waker.clone());
        if let Wait::Covered(offset) = wait {
            // Between these the task waits for the copy already, and it runs on another thread.
            if offset > state.wanted_bytes || offset <= *self.source.read().covered.borrow() {
                state.wanted_bytes = state.wanted_bytes.max(offset);
                self.work.notify_one();
            }
        } else if self.has_passed(wait) {
            waker.wake_by_ref();
        }
    }

    /// Set once another member is the primary. Nothing more is released then.
    pub(crate) fn handover(&self) -> Option<Handover> {
        self.handover.get().copied()
    }

    /// `next` is none if its lineage does not continue this one.
    pub(crate) fn hand_over(&self, next: Option<&Route>) {
        let (end_bytes, successor) = next.map(|next| (next.lineage.start.offset_bytes, next.epoch)).unzip();
        let is_complete = next.is_some_and(|next| next.has_all);
        let state = self.state.lock();
        let saved = state.unreleased.iter().rfind(|(_, offset)| Some(*offset) <= end_bytes);
        let generation = saved.map_or(self.released.load(Ordering::SeqCst), |(generation, _)| *generation);
        self.handover.get_or_init(|| Handover { end_bytes, successor, is_complete, generation });
    }

    /// Sends barriers and releases generations, until it is dropped.
    pub(crate) async fn run(&self, counters: &Counters) {
        loop {
            self.follow(self.tracker(), counters).await;
            self.state.lock().is_asking = false;
        }
    }

    /// Returns when there is another tracker.
    async fn follow(&self, tracker: Arc<dyn DurabilityTracker>, counters: &Counters) {
        let (mut covered, mut told_bytes) = (tracker.covered(), 0);
        let mut barrier: Option<BoxFuture<'static, (u64, io::Result<StreamEnd>)>> = None;
        let mut confirmation: Option<BoxFuture<'static, Option<u64>>> = None;
        while Arc::ptr_eq(&tracker, &self.tracker()) {
            let covered_bytes = *covered.borrow_and_update();
            let needs = self.settle(&*tracker, covered_bytes);
            if let Some(generation) = needs.barrier {
                add(&counters.barriers, 1);
                barrier = Some(Box::pin(ask(tracker.clone(), generation)));
            }
            if let Some((generation, offset)) = needs.confirmation.filter(|_| confirmation.is_none()) {
                confirmation = Some(Box::pin(confirm(tracker.clone(), generation, offset)));
            }
            if let Some(wanted) = needs.covered_bytes.filter(|wanted| *wanted > told_bytes) {
                tracker.want(wanted);
                told_bytes = wanted;
            }
            tokio::select! {
                biased;
                Some((generation, answer)) = OptionFuture::from(barrier.as_mut()) => {
                    barrier = None;
                    add(&counters.barriers_failed, usize::from(answer.is_err() && self.failing_since().is_none()));
                    self.note_answer(generation, answer.ok(), now());
                }
                Some(confirmed) = OptionFuture::from(confirmation.as_mut()) => {
                    confirmation = None;
                    confirmed.inspect(|generation| self.note_confirmed(*generation));
                }
                Ok(()) = covered.changed(), if needs.covered_bytes.is_some() => {}
                () = self.work.notified() => {}
            }
        }
    }

    /// Releases what is durable, and wakes its connections.
    pub(crate) fn settle(&self, tracker: &dyn DurabilityTracker, covered_bytes: u64) -> Needs {
        let (is_leased, holds) = (tracker.is_leased(), self.holds_replies());
        let mut state = self.state.lock();
        self.release(&mut state, |_, offset| !holds || (is_leased && offset <= covered_bytes));
        self.wake(&mut state, covered_bytes);
        let asks = !state.is_asking && !self.has_passed(Wait::Answered(state.wanted));
        state.ended += u64::from(asks);
        state.is_asking |= asks;
        Needs {
            barrier: asks.then_some(state.ended),
            confirmation: state.unreleased.back().copied().filter(|_| !is_leased),
            covered_bytes: Some(state.wanted_bytes).filter(|wanted| holds && *wanted > covered_bytes),
        }
    }

    pub(crate) fn note_confirmed(&self, confirmed: u64) {
        self.release(&mut self.state.lock(), |generation, _| generation <= confirmed);
    }

    /// `answer` is none if the barrier has failed.
    pub(crate) fn note_answer(&self, generation: u64, answer: Option<StreamEnd>, at: Moment) {
        let since = answer.is_none().then(|| self.failing_since().unwrap_or(at));
        self.failing_since_us.store(since.map_or(0, |since| since.0), Ordering::SeqCst);
        let mut state = self.state.lock();
        state.is_asking = false;
        let Some(StreamEnd::At(offset)) = answer else { return };
        if offset <= self.start_bytes + PINGS_BYTES {
            self.unused.store(generation, Ordering::SeqCst);
        }
        state.unreleased.push_back((generation, offset));
        state.wanted_bytes = state.wanted_bytes.max(offset);
        self.answered_bytes.store(offset, Ordering::SeqCst);
        self.answered.store(generation, Ordering::SeqCst);
    }

    fn release(&self, state: &mut State, may_pass: impl Fn(u64, u64) -> bool) {
        while self.handover().is_none()
            && let Some((generation, _)) = state.unreleased.pop_front_if(|front| may_pass(front.0, front.1))
        {
            self.released.store(generation, Ordering::SeqCst);
        }
    }

    fn wake(&self, state: &mut State, covered_bytes: u64) {
        let reached: [(WaitFor, u64); 3] = [
            (Wait::Answered, self.answered.load(Ordering::SeqCst)),
            (Wait::Released, self.released.load(Ordering::SeqCst)),
            (Wait::Covered, covered_bytes),
        ];
        for (wait, value) in reached {
            let over = state.waiting.extract_if((wait(0), 0)..=(wait(value), u64::MAX), |_, _| true);
            over.for_each(|(_, waker)| waker.wake());
        }
    }
}

async fn ask(tracker: Arc<dyn DurabilityTracker>, generation: u64) -> (u64, io::Result<StreamEnd>) {
    let answer = tracker.barrier().await;
    if !matches!(answer, Ok(StreamEnd::At(_))) {
        sleep(PAUSE).await;
    }
    (generation, answer)
}

async fn confirm(tracker: Arc<dyn DurabilityTracker>, generation: u64, offset: u64) -> Option<u64> {
    if tracker.confirm(offset).await.is_ok() {
        return Some(generation);
    }
    sleep(PAUSE).await;
    None
}
