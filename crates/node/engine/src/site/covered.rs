//! The durable offset of one epoch's stream: how far the node that replies rely on has a copy.
//!
//! The problem: this node's own witness leaves the stream in the kernel's buffers while no reply waits for
//! it, and a held reply needs it at once. The idea: the gate tells this module which offset its replies wait
//! for, and the module passes that on to the tail that it follows. If the copy stalls, the standbys raise the offset.

use parking_lot::{Mutex, MutexGuard};
use primacy_core::Moment;
use primacy_redis::Tail;
use primacy_redis_gate::EXPECT_EVERY;
use primacy_runtime::{now, timeout, watch};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// How often a tail is looked at while each reply finds its offset there at once.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The durable offset, which never falls.
pub(super) struct DurableOffset {
    to: watch::Sender<u64>,
    /// The offset that the copy has reached, without the confirmations of the standbys.
    copied: AtomicU64,
    counts_copy: AtomicBool,
    waiting: Mutex<Waiters>,
    wanted_more: Notify,
    /// Wakes the task that follows the copy.
    needs_copy: Notify,
    /// Wakes the task that tries replies.
    has_clients: Notify,
}

#[derive(Default)]
struct Waiters {
    /// The highest offset that a reply waited for.
    wanted: u64,
    /// When a gate last had a request under way.
    expected_at: Moment,
    /// The followed tail, while that is a tail of this node.
    tail: Option<Tail>,
}

impl DurableOffset {
    pub(super) fn new() -> Self {
        DurableOffset {
            to: watch::channel(0).0,
            copied: AtomicU64::new(0),
            counts_copy: AtomicBool::new(true),
            waiting: Mutex::new(Waiters { expected_at: now(), ..Waiters::default() }),
            needs_copy: Notify::new(),
            has_clients: Notify::new(),
            wanted_more: Notify::new(),
        }
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<u64> {
        self.to.subscribe()
    }

    pub(super) fn raise(&self, to: u64) {
        self.copied.fetch_max(to, Ordering::SeqCst);
        if self.counts_copy.load(Ordering::SeqCst) {
            self.raise_by_standbys(to);
        }
    }

    /// Sets whether the copy makes the stream durable. It does not while no standby could continue from it.
    pub(super) fn count_copy(&self, counts: bool) {
        self.counts_copy.store(counts, Ordering::SeqCst);
        self.raise(self.copied.load(Ordering::SeqCst));
    }

    /// Whether the stream is durable up to `offset` without the word of the standbys.
    pub(super) fn is_copied(&self, offset: u64) -> bool {
        self.copied.load(Ordering::Relaxed) >= offset
    }

    /// Waits until a reply waits for an offset that is not durable, and returns the highest one. For one caller.
    pub(super) async fn lacking(&self) -> u64 {
        loop {
            let wanted = self.waiting().wanted;
            if wanted > *self.to.borrow() {
                return wanted;
            }
            self.wanted_more.notified().await;
        }
    }

    pub(super) fn raise_by_standbys(&self, to: u64) {
        self.to.send_if_modified(|at| {
            let news = to > *at;
            *at = to.max(*at);
            news
        });
    }

    /// Has the stream copied up to `offset` as soon as possible.
    pub(super) fn want(&self, offset: u64) {
        let mut waiting = self.waiting();
        waiting.wanted = waiting.wanted.max(offset);
        let tail = waiting.tail.clone();
        drop(waiting);
        if let Some(tail) = tail {
            tail.want(offset);
            self.raise(tail.end());
        }
        if offset > *self.to.borrow() {
            self.wanted_more.notify_one();
        }
        if !self.is_copied(offset) {
            self.needs_copy.notify_one();
        }
    }

    /// Notes that a gate has a request under way.
    pub(super) fn expect_replies(&self) {
        let at = now();
        if at.since(std::mem::replace(&mut self.waiting().expected_at, at)) >= EXPECT_EVERY {
            self.needs_copy.notify_one();
            self.has_clients.notify_one();
        }
    }

    /// Waits until a gate has had a request under way lately. For one caller.
    pub(super) async fn until_expected(&self) {
        while !self.is_expected() {
            self.has_clients.notified().await;
        }
    }

    fn is_expected(&self) -> bool {
        now().since(self.waiting().expected_at) < 3 * EXPECT_EVERY
    }

    /// Whether a reply waits for the copy, or soon will.
    pub(super) fn is_needed(&self) -> bool {
        let wanted = self.waiting().wanted;
        !self.is_copied(wanted) || self.is_expected()
    }

    /// Waits until a reply needs the copy. The task that follows the copy calls this.
    pub(super) async fn until_needed(&self) {
        while !self.is_needed() {
            self.needs_copy.notified().await;
        }
    }

    /// Follows a tail of this node until it is sealed. Another tail may go on from there.
    pub(super) async fn follow(&self, tail: Tail) {
        let mut progress = tail.progress();
        let _until_it_ends = Registration::begin(self, &tail);
        loop {
            let ended = tail.sealed();
            self.raise(*progress.borrow_and_update());
            let wanted = self.waiting().wanted;
            if !ended && self.is_copied(wanted) {
                // Without this wait, each batch of a gate would wake this task, on another thread.
                let _ = timeout(LOOK_EVERY, self.needs_copy.notified()).await;
            }
            if ended || progress.changed().await.is_err() {
                return;
            }
        }
    }

    fn waiting(&self) -> MutexGuard<'_, Waiters> {
        self.waiting.lock()
    }
}

/// Registers a tail, so that it is told which offset replies wait for. Dropping this unregisters it.
struct Registration<'a>(&'a DurableOffset);

impl<'a> Registration<'a> {
    fn begin(covered: &'a DurableOffset, tail: &Tail) -> Self {
        let mut waiting = covered.waiting();
        waiting.tail = Some(tail.clone());
        let wanted = waiting.wanted;
        drop(waiting);
        tail.want(wanted);
        Registration(covered)
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.0.waiting().tail = None;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_copy_that_no_standby_could_use_covers_nothing() {
        let covered = DurableOffset::new();
        covered.count_copy(false);
        covered.raise(9);
        covered.raise_by_standbys(4);
        assert_eq!(*covered.subscribe().borrow(), 4);
        covered.count_copy(true);
        assert_eq!(*covered.subscribe().borrow(), 9);
    }

    #[tokio::test]
    async fn the_copy_is_needed_only_while_a_reply_waits_or_is_expected() {
        let covered = DurableOffset::new();
        for need in [DurableOffset::expect_replies, |covered: &DurableOffset| covered.want(1)] {
            covered.waiting().expected_at = Moment::default();
            assert!(!covered.is_needed());
            futures::join!(covered.until_needed(), async { need(&covered) });
        }
        covered.raise(1);
        assert!(!covered.is_needed());
    }

    #[tokio::test]
    async fn a_tail_is_followed_until_it_is_sealed() {
        let (covered, tail) = (DurableOffset::new(), Tail::new("h".to_owned(), 0, 1 << 20));
        let feed = async {
            tail.append(0, b"abc").unwrap();
            let mut known = covered.subscribe();
            known.wait_for(|to| *to == 3).await.unwrap();
            tail.append(3, b"d").unwrap();
            tail.seal();
        };
        futures::join!(covered.follow(tail.clone()), feed);
        assert_eq!(*covered.subscribe().borrow(), 4, "the last byte counts as well");
    }
}
