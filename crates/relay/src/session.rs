//! A period in which a gate leads to one target under one epoch, and the connections that live in it.

use crate::held_replies::HeldReplies;
use crate::scanner::{NewScanner, Scanner};
use crate::stats::{Counters, add};
use crate::upstream::{RelayMode, Upstream};
use parking_lot::{Mutex, MutexGuard};
use primacy_base::{Address, Epoch, Moment};
use primacy_runtime::{Task, now, spawn};
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Waker};
use std::time::Duration;
use tokio::sync::Notify;

/// [`UpstreamSession::until_us`] of an upstream that needs no lease.
const NEVER_US: u64 = u64::MAX;
/// How long the connections of a replaced target may take to pass on its last replies.
const FINISHING_MAX: Duration = Duration::from_millis(500);
/// How long held replies may wait until the next primary is known to have their writes.
const CLOSING_MAX: Duration = Duration::from_secs(3);

/// What passes in a session. After any stage but the first, the next session may replace this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Stage {
    /// Requests and replies.
    Serving,
    /// Replies alone, while the target is being replaced. Connections stay open until the next target is
    /// known.
    Draining,
    /// The last replies of a target that was replaced. All of them are durable, and a connection ends with
    /// its last one.
    Finishing,
    /// Held replies of a lost target, once they are durable. Nothing more is read from the target.
    Closing,
}

impl Stage {
    fn of(passing: RelayMode) -> Stage {
        match passing {
            RelayMode::All => Stage::Serving,
            RelayMode::Replies => Stage::Draining,
            RelayMode::HeldReplies => Stage::Closing,
        }
    }
}

/// The primary after the end of a session.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum NextPrimary {
    Same,
    Another,
}

pub(crate) struct UpstreamSession {
    epoch: Epoch,
    target: Address,
    scanner: Option<NewScanner>,
    until_us: AtomicU64,
    stage: AtomicU8,
    /// Another target is the primary now.
    replaced: AtomicBool,
    ended: AtomicBool,
    /// Set when the gate stops: see [`crate::Gate::drain`].
    quiet: OnceLock<Duration>,
    hold: Option<Arc<HeldReplies>>,
    counters: Arc<Counters>,
    failed: Arc<Notify>,
    tasks: Mutex<Tasks>,
}

/// The tasks of a session. Dropping a task ends it and closes the sockets of its connection.
#[derive(Default)]
struct Tasks {
    ended: bool,
    next: u64,
    connections: BTreeMap<u64, Task<()>>,
    hold: Option<Task<()>>,
    /// Wake the relays when the stage changes.
    wakers: BTreeMap<u64, Waker>,
    /// Whether this session's connections were added to the counter `cut`.
    counted: bool,
}

impl UpstreamSession {
    /// Begins a session for `upstream`. `failed` is notified when the session fails by itself.
    pub(crate) fn new(upstream: Upstream, counters: Arc<Counters>, failed: Arc<Notify>) -> Arc<Self> {
        let (hold, covers) = upstream.hold.map(|tracker| HeldReplies::new(tracker, counters.clone())).unzip();
        let session = Arc::new(UpstreamSession {
            epoch: upstream.epoch,
            target: upstream.target,
            scanner: upstream.scanner,
            until_us: AtomicU64::new(in_us(upstream.until)),
            stage: AtomicU8::new(Stage::Serving as u8),
            replaced: AtomicBool::new(false),
            ended: AtomicBool::new(false),
            quiet: OnceLock::new(),
            hold: hold.map(Arc::new),
            counters,
            failed,
            tasks: Mutex::default(),
        });
        if let (Some(hold), Some(covers)) = (&session.hold, covers) {
            session.tasks().hold = Some(spawn(hold.clone().run(covers, session.clone())));
        }
        session
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.epoch
    }

    pub(crate) fn target(&self) -> &Address {
        &self.target
    }

    /// The scanner for a new connection.
    pub(crate) fn scanner(&self) -> Scanner {
        Scanner::new(self.scanner)
    }

    pub(crate) fn hold(&self) -> Option<&Arc<HeldReplies>> {
        self.hold.as_ref()
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Whether bytes may pass now. The relays check this right before each write, because the process can
    /// freeze at any other point.
    pub(crate) fn is_open(&self) -> bool {
        if self.ended.load(Ordering::SeqCst) {
            return false;
        }
        let until_us = self.until_us.load(Ordering::SeqCst);
        until_us == NEVER_US || now() < Moment(until_us)
    }

    /// [`UpstreamSession::is_open`] as an error.
    pub(crate) fn check(&self) -> io::Result<()> {
        if self.is_open() { Ok(()) } else { Err(io::Error::other("the gate's session has ended")) }
    }

    pub(crate) fn stage(&self) -> Stage {
        match self.stage.load(Ordering::SeqCst) {
            0 => Stage::Serving,
            1 => Stage::Draining,
            2 => Stage::Finishing,
            _ => Stage::Closing,
        }
    }

    /// Whether another target is known to be the primary. Replies that are not durable by then never will be.
    pub(crate) fn is_replaced(&self) -> bool {
        self.replaced.load(Ordering::SeqCst)
    }

    /// Whether `upstream` only renews this session.
    pub(crate) fn continues(&self, upstream: &Upstream) -> bool {
        let goes_on = match self.stage() {
            Stage::Serving | Stage::Draining => true,
            Stage::Finishing | Stage::Closing => upstream.passing == RelayMode::HeldReplies,
        };
        goes_on
            && !self.ended.load(Ordering::SeqCst)
            && self.epoch == upstream.epoch
            && self.target == upstream.target
            && self.hold.is_some() == upstream.hold.is_some()
    }

    /// Copies the end of the lease, the tracker and the value of `passing` from `upstream`.
    pub(crate) fn renew(&self, upstream: &Upstream) {
        self.until_us.store(in_us(upstream.until), Ordering::SeqCst);
        if let (Some(hold), Some(tracker)) = (&self.hold, &upstream.hold) {
            hold.replace_tracker(tracker);
        }
        self.turn_to(Stage::of(upstream.passing));
    }

    /// Ends the session, except for replies that may still pass. Returns until when they may.
    pub(crate) fn retire(&self, next: NextPrimary) -> Option<Moment> {
        let replaced = next == NextPrimary::Another;
        let hold = self.hold.as_ref().filter(|_| self.is_open())?;
        self.replaced.fetch_or(replaced, Ordering::SeqCst);
        let (stage, within) = if replaced && hold.covers_everything() {
            (Stage::Finishing, FINISHING_MAX)
        } else {
            (Stage::Closing, CLOSING_MAX)
        };
        self.turn_to(stage);
        // Even if the stage did not change, the task that waits for the durable offset must look at
        // `replaced`.
        hold.turned();
        Some(now().after(within))
    }

    fn turn_to(&self, stage: Stage) {
        if self.stage.swap(stage as u8, Ordering::SeqCst) == stage as u8 {
            return;
        }
        if matches!(stage, Stage::Finishing | Stage::Closing) {
            self.count_as_cut(&mut self.tasks());
        }
        if let Some(hold) = &self.hold {
            hold.turned();
        }
        self.wake_all();
    }

    pub(crate) fn drain(&self, quiet: Duration) {
        self.quiet.get_or_init(|| quiet);
        self.wake_all();
    }

    /// How long the target must be quiet before a connection ends; none unless the gate stops.
    pub(crate) fn quiet(&self) -> Option<Duration> {
        self.quiet.get().copied()
    }

    /// Wakes every relay, so that it checks the stage.
    pub(crate) fn wake_all(&self) {
        let wakers: Vec<Waker> = self.tasks().wakers.values().cloned().collect();
        wakers.into_iter().for_each(Waker::wake);
    }

    fn count_as_cut(&self, tasks: &mut Tasks) {
        if !std::mem::replace(&mut tasks.counted, true) {
            add(&self.counters.cut, tasks.connections.len());
        }
    }

    /// Whether no connection is left.
    pub(crate) fn is_empty(&self) -> bool {
        self.tasks().connections.is_empty()
    }

    /// Runs `connection` until the connection or the session ends. Does nothing if the session has ended
    /// already.
    pub(crate) fn run(self: &Arc<Self>, connection: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.tasks();
        if tasks.ended {
            return;
        }
        let key = tasks.next;
        tasks.next += 1;
        let session = self.clone();
        // Spawned under the lock, so that the connection cannot end before it is in the table.
        let task = spawn(async move {
            connection.await;
            let own = session.tasks().connections.remove(&key);
            // The task drops its own handle here. The abort does no harm, because the task is at its end.
            drop(own);
        });
        tasks.connections.insert(key, task);
    }

    /// When this returns, no byte passes any more and every connection is being closed. Returns the number of
    /// connections.
    pub(crate) fn end(&self) -> usize {
        self.ended.store(true, Ordering::SeqCst);
        let (connections, hold) = {
            let mut tasks = self.tasks();
            tasks.ended = true;
            self.count_as_cut(&mut tasks);
            (std::mem::take(&mut tasks.connections), tasks.hold.take())
        };
        drop(hold);
        connections.len()
    }

    /// Stops serving clients because the held replies cannot become durable, and asks the controller for a
    /// new session.
    pub(crate) fn fail(&self) {
        self.turn_to(Stage::Closing);
        self.failed.notify_one();
    }

    /// Subscribes one relay to the changes of the stage.
    pub(crate) fn follow(self: &Arc<Self>) -> StageWatcher {
        let mut tasks = self.tasks();
        let key = tasks.next;
        tasks.next += 1;
        StageWatcher { session: self.clone(), key, waker: None }
    }

    fn tasks(&self) -> MutexGuard<'_, Tasks> {
        self.tasks.lock()
    }
}

/// Wakes a relay when the stage changes.
pub(crate) struct StageWatcher {
    session: Arc<UpstreamSession>,
    key: u64,
    waker: Option<Waker>,
}

impl StageWatcher {
    /// The current stage. Each later change wakes the task of `cx`.
    pub(crate) fn stage(&mut self, cx: &Context<'_>) -> Stage {
        if !self.waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            self.waker = Some(cx.waker().clone());
            self.session.tasks().wakers.insert(self.key, cx.waker().clone());
        }
        self.session.stage()
    }
}

impl Drop for StageWatcher {
    fn drop(&mut self) {
        self.session.tasks().wakers.remove(&self.key);
    }
}

fn in_us(until: Option<Moment>) -> u64 {
    until.map_or(NEVER_US, |until| until.0)
}
