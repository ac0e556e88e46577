//! Tries whether a reply would pass the gates of a Redis group.
//!
//! The problem: a lease says who the primary is, and not that this node reaches it or hears of the copy. A gate that has
//! only a lease keeps its clients waiting, although they have a second gate. The idea: while clients send requests, and
//! after a failure, do twice a second what a reply needs.

use crate::ports::{PortState, state_of};
use parking_lot::Mutex;
use primacy_core::Moment;
use primacy_runtime::{now, sleep};
use std::time::Duration;

pub(super) const TRY_EVERY: Duration = Duration::from_millis(500);
/// The leader is told after so many of these times without a reply.
const REPORTED_AFTER: u32 = 3;
/// The gates take no more requests after so many. A script keeps a server silent for five seconds.
const CLOSES_AFTER: u32 = 17;

/// A trial that takes long.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stall {
    pub(super) since: Moment,
    /// Counted by a timer, so that a pause of this process does not count.
    ticks: u32,
    /// Whether the trial waits for the primary's answer, and not for the copy or the lease.
    awaits_primary: bool,
    /// Whether the primary's port accepts connections.
    is_reachable: bool,
    /// When the wait for the primary's answer began, if that was long and has ended.
    earlier_since: Option<Moment>,
}

impl Stall {
    fn begin(awaits_primary: bool) -> Stall {
        Stall { since: now(), ticks: 0, awaits_primary, is_reachable: true, earlier_since: None }
    }

    /// Whether the primary may work on a long command.
    pub(super) fn may_be_busy(self) -> bool {
        self.awaits_primary && self.is_reachable
    }

    pub(super) fn closes(self) -> bool {
        self.ticks >= CLOSES_AFTER
    }
}

/// The trials under one epoch. They outlast a change of what replies wait for.
#[derive(Default)]
pub(super) struct Trials(Mutex<Option<Stall>>);

impl Trials {
    /// Whether a trial has begun and not passed.
    pub(super) fn is_pending(&self) -> bool {
        self.0.lock().is_some()
    }

    /// None unless the present trial takes long.
    pub(super) fn stall(&self) -> Option<Stall> {
        self.0.lock().filter(|stall| stall.ticks >= REPORTED_AFTER)
    }

    /// Since when no reply has passed, if that is long. An answer of the primary does not end that time.
    pub(super) fn failing_since(&self) -> Option<Moment> {
        let earlier_since = self.0.lock().and_then(|stall| stall.earlier_since);
        earlier_since.or_else(|| Some(self.stall()?.since))
    }

    /// Waits for the primary's `answer`, and then until its reply has passed. Calls `tell` while either takes long, and when
    /// that ends.
    pub(super) async fn run<Passed: Future<Output = ()>>(
        &self,
        answer: impl Future<Output = Passed>,
        primary: &str,
        tell: &(impl Fn() + Sync),
    ) {
        self.0.lock().get_or_insert(Stall::begin(true));
        let reply = async {
            let passed = answer.await;
            // The reply to a long command gets its own time to pass.
            if self.0.lock().is_some_and(|stall| stall.awaits_primary) {
                self.replace(
                    Some(Stall { earlier_since: self.failing_since(), ..Stall::begin(false) }),
                    tell,
                );
            }
            passed.await;
        };
        let count = async {
            loop {
                sleep(TRY_EVERY).await;
                self.change(|stall| stall.ticks += 1);
                self.stall().inspect(|_| tell());
            }
        };
        let knock = async {
            loop {
                sleep(TRY_EVERY * REPORTED_AFTER).await;
                let is_reachable = state_of(primary).await == PortState::Open;
                self.change(|stall| stall.is_reachable = is_reachable);
            }
        };
        tokio::select! {
            biased;
            () = reply => {}
            () = count => {}
            () = knock => {}
        }
        self.replace(None, tell);
    }

    fn replace(&self, next: Option<Stall>, tell: &impl Fn()) {
        let was_long = self.failing_since().is_some();
        *self.0.lock() = next;
        if was_long {
            tell();
        }
    }

    fn change(&self, change: impl FnOnce(&mut Stall)) {
        self.0.lock().as_mut().map(change);
    }
}
