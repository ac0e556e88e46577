//! Decides when held replies are released.
//!
//! The problem: a reply says that a write is done, but the write is safe only once the nodes that keep a copy
//! of the replication stream have it, and a reply does not say where in the stream its write is. The idea: a
//! barrier, which is a request for the primary's replication offset. Replies are grouped into generations by
//! the time at which they were read. When a generation ends, the gate sends a barrier. The offset in its
//! answer includes every write that was answered before the barrier, so the generation is released once the
//! offset is durable ("covered"). Only one barrier is in flight at a time: the next generation lasts as long
//! as the answer takes.
//!
//! A covered offset counts only under a lease. Without one, all standbys must confirm the offset after the barrier:
//! one confirmation is in flight at a time, for all generations that wait.
//!
//! This module must not know what the bytes mean. It holds the replies of transactions, scripts,
//! subscriptions and reads alike. Holding a read is right, too: it may show a write that is not yet safe.
//!
//! A target that is busy with one command reports no offset. It runs no other command meanwhile, so what it
//! sends then acknowledges no write. Replies that it sent before it was busy are released after [`BUSY_FOR`],
//! which gives their writes time to reach the copies. That needs a lease, too.

use crate::queue::Queue;
use crate::session::{Stage, UpstreamSession};
use crate::stats::{Counters, add};
use crate::upstream::{DurabilityTracker, EVERYTHING, StreamEnd};
use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use primacy_base::Moment;
use primacy_runtime::{now, sleep, sleep_until, watch};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::Notify;

/// The most bytes that are held for one connection.
const CONNECTION_BYTES_MAX: usize = 1024 * 1024;
/// The most bytes that are held for all connections. Above it, each connection may still hold
/// [`SHARE_BYTES`].
const GATE_BYTES_MAX: usize = 256 * 1024 * 1024;
/// What each connection may always hold, so that slow clients do not stop the others.
const SHARE_BYTES: usize = 16 * 1024;
/// After so many connections the task yields, so that other tasks can run.
const RELEASES_AT_ONCE: usize = 128;

/// The pause before the next barrier to a busy target, and to a target that echoes barriers to its clients. Also the
/// pause after a confirmation has failed.
const PAUSE: Duration = Duration::from_millis(20);
/// How often the lease is looked at while replies wait and nothing else happens.
const LEASE_LOOK_EVERY: Duration = Duration::from_millis(50);
/// How long a target must have been busy before its remaining replies are released: several times what the
/// stream takes to another site.
const BUSY_FOR: Duration = Duration::from_millis(500);
/// After so many barriers in a row without a client's request between them, each barrier waits for [`PAUSE`].
const ECHOES_MAX: u32 = 64;
/// Held replies count as echoes of barriers only below this size.
const ECHO_BYTES_MAX: u64 = 4 * 1024;
/// Two busy answers that are further apart may be about two commands, with other commands between them.
const BUSY_GAP_MAX: Duration = Duration::from_millis(200);

pub(crate) struct HeldReplies {
    present: Mutex<Generation>,
    begun: Notify,
    turned: Notify,
    covers: watch::Sender<Arc<dyn DurabilityTracker>>,
    /// Interprets the target's bytes, in the same way for each tracker.
    protocol: Arc<dyn DurabilityTracker>,
    /// Generations below this number may still become durable, even if the target is lost.
    awaited_before: AtomicU64,
    counters: Arc<Counters>,
}

/// The connections with replies that were read since the last barrier was sent.
#[derive(Default)]
struct Generation {
    number: u64,
    queues: Vec<Arc<Queue>>,
    /// When the first reply of the generation was read.
    began_at: Moment,
}

/// A generation whose barrier has been answered with this offset.
struct AnsweredBarrier {
    generation: Generation,
    offset: u64,
}

impl HeldReplies {
    pub(crate) fn new(
        tracker: Arc<dyn DurabilityTracker>,
        counters: Arc<Counters>,
    ) -> (Self, watch::Receiver<Arc<dyn DurabilityTracker>>) {
        let protocol = tracker.clone();
        let (covers, receiver) = watch::channel(tracker);
        let hold = Self {
            present: Mutex::default(),
            begun: Notify::new(),
            turned: Notify::new(),
            covers,
            protocol,
            awaited_before: AtomicU64::new(0),
            counters,
        };
        (hold, receiver)
    }

    /// Interprets the target's bytes.
    pub(crate) fn protocol(&self) -> &dyn DurabilityTracker {
        &*self.protocol
    }

    /// Whether everything that the target has sent and will send is durable.
    pub(crate) fn covers_everything(&self) -> bool {
        let tracker = self.covers.borrow().clone();
        let covered_to = *tracker.covered().borrow();
        covered_to == EVERYTHING && tracker.is_leased()
    }

    /// Notes that a client waits for the target.
    pub(crate) fn expect_replies(&self) {
        self.covers.borrow().expect_replies();
    }

    /// Notes that the session has entered another stage.
    pub(crate) fn turned(&self) {
        self.turned.notify_one();
    }

    /// Whether replies of `generation` may still become durable when the target sends nothing more.
    pub(crate) fn awaits(&self, generation: u64) -> bool {
        generation < self.awaited_before.load(Ordering::SeqCst)
    }

    /// Asks `tracker` from now on, for replies that are held already as well.
    pub(crate) fn replace_tracker(&self, tracker: &Arc<dyn DurabilityTracker>) {
        self.covers.send_if_modified(|held| {
            let another = !Arc::ptr_eq(held, tracker);
            if another {
                *held = tracker.clone();
            }
            another
        });
    }

    /// Registers `queue` with the current generation, which will release it. `enlisted` is the generation in
    /// which the queue was registered last.
    pub(crate) fn enlist(&self, queue: &Arc<Queue>, enlisted: Option<u64>) -> u64 {
        let mut present = self.present();
        if enlisted != Some(present.number) {
            present.queues.push(queue.clone());
            if present.queues.len() == 1 {
                present.began_at = now();
                self.begun.notify_one();
            }
        }
        present.number
    }

    /// How many bytes a connection that holds `own_bytes` may read.
    pub(crate) fn room(&self, own_bytes: usize) -> usize {
        room(own_bytes, self.counters.held_bytes.load(Ordering::Relaxed) as usize)
    }

    pub(crate) fn remember(&self, bytes: usize) {
        add(&self.counters.held_bytes, bytes);
    }

    pub(crate) fn forget(&self, bytes: usize) {
        let held = self.counters.held_bytes.fetch_sub(bytes as u64, Ordering::Relaxed);
        debug_assert!(held >= bytes as u64, "more bytes are released than were held");
    }

    /// Sends barriers and releases the replies that they cover, until the session ends or no held reply can
    /// become durable any more.
    pub(crate) async fn run(
        self: Arc<Self>,
        covers: watch::Receiver<Arc<dyn DurabilityTracker>>,
        session: Arc<UpstreamSession>,
    ) {
        if let Err(error) = self.release_what_is_covered(covers, &session).await {
            self.fail(&error, &session);
        }
        self.awaited_before.store(0, Ordering::SeqCst);
        session.wake_all();
    }

    fn fail(&self, error: &io::Error, session: &UpstreamSession) {
        add(&self.counters.barriers_failed, 1);
        tracing::warn!(epoch = session.epoch().0, %error, "held replies cannot become durable; the gate cuts its connections");
        session.fail();
    }

    async fn release_what_is_covered(
        &self,
        mut covers: watch::Receiver<Arc<dyn DurabilityTracker>>,
        session: &UpstreamSession,
    ) -> io::Result<()> {
        let mut tracker = covers.borrow_and_update().clone();
        let mut covered = tracker.covered();
        let mut asked: Option<PendingBarrier> = None;
        let mut answered: VecDeque<AnsweredBarrier> = VecDeque::new();
        let mut confirming = Confirmation::default();
        let mut busy = BusyPeriod::default();
        let mut echo = EchoDetector::default();
        // The generation whose barrier failed while the target was being replaced.
        let mut unanswered: Option<Generation> = None;
        let mut is_fenced = false;
        // When the durable offset last advanced, or the oldest reply began to wait.
        let mut moved = now();
        loop {
            // Read before the durable offset: once the target is replaced, that offset is final.
            let is_replaced = session.is_replaced();
            let covered_to = *covered.borrow_and_update();
            let is_leased = tracker.is_leased();
            while let Some(front) = answered
                .pop_front_if(|front| (is_leased && front.offset <= covered_to) || confirming.includes(front))
            {
                self.release(front.generation, session).await;
            }
            if let Some(last) = answered.back().filter(|_| !is_leased) {
                confirming.begin(&*tracker, last);
            }
            let stage = session.stage();
            match stage {
                // The connections pass on the remaining replies by themselves.
                Stage::Finishing => return Ok(()),
                Stage::Closing if answered.is_empty() || is_replaced => return Ok(()),
                Stage::Closing => asked = None,
                Stage::Serving | Stage::Draining => {
                    let again = unanswered.take_if(|_| stage == Stage::Serving);
                    if asked.is_none()
                        && unanswered.is_none()
                        && let Some(generation) = again.or_else(|| self.end_generation())
                    {
                        add(&self.counters.barriers, 1);
                        let barrier =
                            if echo.is_heard() { ask_later(tracker.clone()) } else { tracker.barrier() };
                        asked = Some((generation, barrier));
                        is_fenced = false;
                    }
                    is_fenced |= stage == Stage::Draining;
                }
            }
            tokio::select! {
                biased;
                (generation, answer) = answer(&mut asked) => match answer {
                    Ok(StreamEnd::At(offset)) if answered.back().is_some_and(|last| offset < last.offset) => {
                        return Err(io::Error::other("the primary's stream went back"));
                    }
                    Ok(StreamEnd::At(offset)) => {
                        busy = BusyPeriod::default();
                        echo.note(&self.counters, offset);
                        tracker.want(offset);
                        if answered.is_empty() {
                            moved = now();
                        }
                        self.awaited_before.store(generation.number + 1, Ordering::SeqCst);
                        debug_assert!(answered.back().is_none_or(|last| last.generation.number < generation.number), "replies overtake each other");
                        answered.push_back(AnsweredBarrier { generation, offset });
                    }
                    Ok(StreamEnd::Busy) => {
                        if busy.for_long(now()) && answered.is_empty() && tracker.is_leased() {
                            self.release(generation, session).await;
                        } else {
                            asked = Some((generation, ask_later(tracker.clone())));
                        }
                    }
                    Err(_) if is_fenced => unanswered = Some(generation),
                    Err(error) if answered.is_empty() => return Err(error),
                    Err(error) => self.fail(&error, session),
                },
                changed = covered.changed(), if !answered.is_empty() => {
                    if changed.is_err() {
                        return Err(io::Error::other("the source of the durable offset is gone"));
                    }
                    moved = now();
                }
                is_confirmed = confirming.ended() => if is_confirmed {
                    moved = now();
                },
                // Cannot fail: `self` owns the sender.
                _ = covers.changed() => {
                    tracker = covers.borrow_and_update().clone();
                    covered = tracker.covered();
                    moved = now();
                    for waiting in &answered {
                        tracker.want(waiting.offset);
                    }
                }
                () = self.turned.notified() => {}
                () = self.begun.notified(), if asked.is_none() => {}
                () = sleep_until(moved.after(tracker.patience())), if !answered.is_empty() => {
                    let patience = tracker.patience();
                    return Err(io::Error::other(format!("the durable offset has not advanced for {patience:?}")));
                }
                // Nothing tells when a lease ends or comes back.
                () = sleep(LEASE_LOOK_EVERY), if !answered.is_empty() => {}
            }
        }
    }

    /// Ends the current generation and returns it, unless nothing was read in it. Later reads belong to the
    /// next one.
    fn end_generation(&self) -> Option<Generation> {
        let mut present = self.present();
        if present.queues.is_empty() {
            return None;
        }
        let next = Generation { number: present.number + 1, ..Generation::default() };
        Some(std::mem::replace(&mut *present, next))
    }

    async fn release(&self, generation: Generation, session: &UpstreamSession) {
        self.counters.note_hold(now().since(generation.began_at));
        for queues in generation.queues.chunks(RELEASES_AT_ONCE) {
            for queue in queues {
                queue.release(generation.number, self, session);
            }
            if queues.len() == RELEASES_AT_ONCE {
                yield_to_others().await;
            }
        }
    }

    fn present(&self) -> MutexGuard<'_, Generation> {
        self.present.lock()
    }
}

/// A generation that has ended, and the pending barrier for it.
type PendingBarrier = (Generation, BoxFuture<'static, io::Result<StreamEnd>>);

/// Waits for the pending barrier. Never returns while there is none.
async fn answer(asked: &mut Option<PendingBarrier>) -> (Generation, io::Result<StreamEnd>) {
    let Some((_, barrier)) = asked else { return std::future::pending().await };
    let end = barrier.await;
    // Always `Some`: `asked` was set before the wait.
    let Some((generation, _)) = asked.take() else { return std::future::pending().await };
    (generation, end)
}

fn ask_later(tracker: Arc<dyn DurabilityTracker>) -> BoxFuture<'static, io::Result<StreamEnd>> {
    Box::pin(async move {
        sleep(PAUSE).await;
        tracker.barrier().await
    })
}

/// The confirmations of the standbys, which release replies while there is no lease.
#[derive(Default)]
struct Confirmation {
    /// The generations below this number are confirmed.
    confirmed_before: u64,
    /// The last generation whose barrier was answered before the pending confirmation began, and its outcome.
    pending: Option<(u64, BoxFuture<'static, bool>)>,
}

impl Confirmation {
    fn includes(&self, answered: &AnsweredBarrier) -> bool {
        answered.generation.number < self.confirmed_before
    }

    /// Asks for `last` and all generations before it, unless a confirmation is pending.
    fn begin(&mut self, tracker: &dyn DurabilityTracker, last: &AnsweredBarrier) {
        self.pending.get_or_insert_with(|| {
            let confirm = tracker.confirm(last.offset);
            let outcome = async move {
                let Err(error) = confirm.await else { return true };
                tracing::debug!(%error, "held replies have neither a lease nor a confirmation");
                sleep(PAUSE).await;
                false
            };
            (last.generation.number, Box::pin(outcome))
        });
    }

    /// Waits for the pending confirmation, and returns whether it succeeded. Never returns while there is none.
    async fn ended(&mut self) -> bool {
        let Some((last, outcome)) = &mut self.pending else { return std::future::pending().await };
        let is_confirmed = outcome.await;
        if is_confirmed {
            self.confirmed_before = *last + 1;
        }
        self.pending = None;
        is_confirmed
    }
}

/// Detects replies that only echo the gate's own barriers, as when a client runs `MONITOR`: no request passes
/// and the stream does not grow, yet each barrier causes a new reply that needs the next barrier.
#[derive(Default)]
struct EchoDetector {
    questions: u32,
    sent_bytes: u64,
    end: u64,
}

impl EchoDetector {
    fn note(&mut self, counters: &Counters, end: u64) {
        let sent_bytes = counters.sent_bytes.load(Ordering::Relaxed);
        let is_idle = (sent_bytes, end) == (self.sent_bytes, self.end)
            && counters.held_bytes.load(Ordering::Relaxed) <= ECHO_BYTES_MAX;
        self.questions = if is_idle { self.questions.saturating_add(1) } else { 0 };
        (self.sent_bytes, self.end) = (sent_bytes, end);
    }

    fn is_heard(&self) -> bool {
        self.questions >= ECHOES_MAX
    }
}

/// How long the target has been busy with one command, judged by its answers.
#[derive(Default)]
struct BusyPeriod {
    since: Option<Moment>,
    last: Moment,
}

impl BusyPeriod {
    /// Notes another busy answer. Returns whether the target has been busy for [`BUSY_FOR`].
    fn for_long(&mut self, at: Moment) -> bool {
        if at.since(self.last) > BUSY_GAP_MAX {
            self.since = None;
        }
        self.last = at;
        at.since(*self.since.get_or_insert(at)) >= BUSY_FOR
    }
}

/// Lets other ready tasks run first.
async fn yield_to_others() {
    let mut given = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut given, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

fn room(own_bytes: usize, all_bytes: usize) -> usize {
    let max = if all_bytes < GATE_BYTES_MAX { CONNECTION_BYTES_MAX } else { SHARE_BYTES };
    max.saturating_sub(own_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_reads_up_to_its_limit_and_a_full_gate_leaves_each_its_share() {
        assert_eq!(room(0, 0), CONNECTION_BYTES_MAX);
        assert_eq!(room(CONNECTION_BYTES_MAX - 1, CONNECTION_BYTES_MAX), 1);
        assert_eq!(room(CONNECTION_BYTES_MAX, CONNECTION_BYTES_MAX), 0);
        assert_eq!(room(0, GATE_BYTES_MAX), SHARE_BYTES);
        assert_eq!(room(SHARE_BYTES, GATE_BYTES_MAX), 0);
    }
}
