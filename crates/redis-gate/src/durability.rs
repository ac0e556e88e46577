//! Decides when the replies of one primary may pass.
//!
//! A reply whose offset is known passes once the stream is durable up to there. Any other reply joins a generation.
//! When a generation ends, a barrier asks the primary for its offset, which covers every reply that was read before.
//! One barrier is in flight at a time. Without a lease only generations pass, each after all standbys have confirmed
//! it (ADR 0065).

use futures::future::{BoxFuture, OptionFuture};
use parking_lot::{Mutex, RwLock};
use primacy_core::Moment;
use primacy_gate::{Counters, DurabilityTracker, StreamEnd, add};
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

pub(crate) struct Durability {
    source: RwLock<Source>,
    holds_replies: AtomicBool,
    state: Mutex<State>,
    work: Notify,
    /// The last generation whose barrier was answered, and the offset in that answer.
    answered: AtomicU64,
    answered_bytes: AtomicU64,
    /// The last generation that may pass.
    released: AtomicU64,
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

type WaitFor = fn(u64) -> Wait;

#[derive(Default)]
struct State {
    /// The last generation that has ended, and the last one that needs a barrier.
    ended: u64,
    wanted: u64,
    /// Generations with their offsets, from the answer until the release.
    unreleased: VecDeque<(u64, u64)>,
    /// By the id of the connection.
    waiting: BTreeMap<(Wait, u64), Waker>,
    wanted_bytes: u64,
}

impl Durability {
    pub(crate) fn new(tracker: Arc<dyn DurabilityTracker>) -> Durability {
        Durability {
            source: RwLock::new(Source { covered: tracker.covered(), tracker }),
            holds_replies: AtomicBool::new(true),
            state: Mutex::default(),
            work: Notify::new(),
            answered: AtomicU64::new(0),
            answered_bytes: AtomicU64::new(0),
            released: AtomicU64::new(0),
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

    /// Wakes a connection when `wait` may have passed.
    pub(crate) fn wake_at(&self, wait: Wait, connection: u64, waker: &Waker) {
        let mut state = self.state.lock();
        state.waiting.entry((wait, connection)).or_insert_with(|| waker.clone());
        if let Wait::Covered(offset) = wait {
            state.wanted_bytes = state.wanted_bytes.max(offset);
            self.work.notify_one();
        } else if self.has_passed(wait) {
            waker.wake_by_ref();
        }
    }

    /// Set once another member is the primary. Nothing more is released then.
    pub(crate) fn handover(&self) -> Option<Handover> {
        self.handover.get().copied()
    }

    pub(crate) fn hand_over(&self, end_bytes: Option<u64>, is_complete: bool) {
        let state = self.state.lock();
        let saved = state.unreleased.iter().rfind(|(_, offset)| Some(*offset) <= end_bytes);
        let generation = saved.map_or(self.released.load(Ordering::SeqCst), |(generation, _)| *generation);
        self.handover.get_or_init(|| Handover { end_bytes, is_complete, generation });
    }

    /// Sends barriers and releases generations, until it is dropped.
    pub(crate) async fn run(&self, counters: &Counters) {
        loop {
            self.follow(self.tracker(), counters).await;
        }
    }

    /// Returns when there is another tracker.
    async fn follow(&self, tracker: Arc<dyn DurabilityTracker>, counters: &Counters) {
        let (mut covered, mut told_bytes) = (tracker.covered(), 0);
        let mut barrier: Option<BoxFuture<'static, (u64, io::Result<StreamEnd>)>> = None;
        let mut confirmation: Option<BoxFuture<'static, Option<u64>>> = None;
        while Arc::ptr_eq(&tracker, &self.tracker()) {
            let covered_bytes = *covered.borrow_and_update();
            let (is_leased, holds) = (tracker.is_leased(), self.holds_replies());
            let wanted_bytes = {
                let mut state = self.state.lock();
                self.release(&mut state, |_, offset| !holds || (is_leased && offset <= covered_bytes));
                self.wake(&mut state, covered_bytes);
                if barrier.is_none() && !self.has_passed(Wait::Answered(state.wanted)) {
                    state.ended += 1;
                    add(&counters.barriers, 1);
                    barrier = Some(Box::pin(ask(tracker.clone(), state.ended)));
                }
                if let Some(last) = state.unreleased.back().filter(|_| !is_leased && confirmation.is_none()) {
                    confirmation = Some(Box::pin(confirm(tracker.clone(), *last)));
                }
                Some(state.wanted_bytes).filter(|wanted| holds && *wanted > covered_bytes)
            };
            if let Some(wanted) = wanted_bytes.filter(|wanted| *wanted > told_bytes) {
                tracker.want(wanted);
                told_bytes = wanted;
            }
            tokio::select! {
                biased;
                Some((generation, answer)) = OptionFuture::from(barrier.as_mut()) => {
                    barrier = None;
                    add(&counters.barriers_failed, usize::from(answer.is_err() && self.failing_since().is_none()));
                    let since = answer.is_err().then(|| self.failing_since().unwrap_or_else(now));
                    self.failing_since_us.store(since.map_or(0, |since| since.0), Ordering::SeqCst);
                    if let Ok(StreamEnd::At(offset)) = answer {
                        self.note_answer(generation, offset);
                    }
                }
                Some(confirmed) = OptionFuture::from(confirmation.as_mut()) => {
                    confirmation = None;
                    self.release(&mut self.state.lock(), |generation, _| Some(generation) <= confirmed);
                }
                Ok(()) = covered.changed(), if wanted_bytes.is_some() => {}
                () = self.work.notified() => {}
            }
        }
    }

    fn note_answer(&self, generation: u64, offset: u64) {
        let mut state = self.state.lock();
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

async fn confirm(tracker: Arc<dyn DurabilityTracker>, (generation, offset): (u64, u64)) -> Option<u64> {
    if tracker.confirm(offset).await.is_ok() {
        return Some(generation);
    }
    sleep(PAUSE).await;
    None
}
