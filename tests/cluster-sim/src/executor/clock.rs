//! The clocks of the nodes, each with its own start value and speed, and timers in true time.

use super::Executor;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

/// A monotonic clock. All values are in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Clock {
    /// The true time at which the process began.
    pub(crate) began_us: u64,
    /// The value that the clock had then.
    pub(crate) first_us: u64,
    /// How much faster than true time the clock runs, in millionths.
    pub(crate) fast_ppm: i64,
}

const MILLION: i128 = 1_000_000;

impl Clock {
    /// The value of the clock at the true time `now_us`.
    pub(crate) fn shows(&self, now_us: u64) -> u64 {
        let passed = i128::from(now_us.saturating_sub(self.began_us));
        self.first_us + (passed * (MILLION + i128::from(self.fast_ppm)) / MILLION) as u64
    }

    /// The earliest true time at which the clock has the value `at_us`.
    pub(crate) fn reaches(&self, at_us: u64) -> u64 {
        let shown = i128::from(at_us.saturating_sub(self.first_us));
        let pace = MILLION + i128::from(self.fast_ppm);
        let passed = (shown * MILLION + pace - 1) / pace;
        self.began_us.saturating_add(u64::try_from(passed).unwrap_or(u64::MAX))
    }
}

/// A timer.
pub(crate) struct SleepUntil {
    executor: Executor,
    at_us: u64,
    /// The key of the timer, once it is set.
    key: Option<(u64, u64)>,
}

impl SleepUntil {
    pub(super) fn new(executor: Executor, at_us: u64) -> Self {
        Self { executor, at_us, key: None }
    }
}

impl Future for SleepUntil {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let mut inner = self.executor.0.inner.lock();
        if let Some(key) = self.key {
            inner.timers.remove(&key);
        }
        if inner.now_us >= self.at_us {
            drop(inner);
            self.key = None;
            return Poll::Ready(());
        }
        let key = self.key.unwrap_or_else(|| {
            inner.timers_set += 1;
            (self.at_us, inner.timers_set)
        });
        inner.timers.insert(key, cx.waker().clone());
        drop(inner);
        self.key = Some(key);
        Poll::Pending
    }
}

impl Drop for SleepUntil {
    fn drop(&mut self) {
        if let Some(key) = self.key {
            let waker = self.executor.0.inner.lock().timers.remove(&key);
            drop(waker);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reaches_is_the_first_time_at_which_a_clock_shows_a_value() {
        for fast_ppm in [-4_000, -1, 0, 3, 4_000] {
            let clock = Clock { began_us: 5_000, first_us: 77, fast_ppm };
            for at_us in [77, 78, 1_000, 123_456_789] {
                let reached = clock.reaches(at_us);
                assert!(clock.shows(reached) >= at_us, "{fast_ppm} {at_us}");
                assert!(at_us == 77 || clock.shows(reached - 1) < at_us, "{fast_ppm} {at_us}");
            }
        }
    }
}
