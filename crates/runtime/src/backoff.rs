//! The pauses between the attempts at something that fails.

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use std::time::Duration;

/// After so many failures, even pauses that began with a microsecond have reached the longest.
const DOUBLINGS_MAX: u32 = 64;

/// Pauses that double from the first to the longest, without end. They have no jitter, so a simulation repeats them.
#[derive(Debug)]
pub struct Backoff {
    pauses: ExponentialBackoff,
    longest: Duration,
}

impl Backoff {
    /// Pauses that begin with `first`, and never exceed `longest`.
    pub fn new(first: Duration, longest: Duration) -> Backoff {
        let pauses = ExponentialBuilder::new().with_min_delay(first).with_max_delay(longest);
        Backoff { pauses: pauses.without_max_times().build(), longest }
    }

    /// The pause after one more failure, in whole microseconds.
    pub fn next_pause(&mut self) -> Duration {
        // `backon` multiplies in `f32`, so twice 10 ms would be 19,999 µs on the clock.
        let rounded = |pause: Duration| Duration::from_micros(((pause.as_nanos() + 500) / 1_000) as u64);
        self.pauses.next().map_or(self.longest, rounded)
    }

    /// Sleeps for the next pause.
    pub async fn wait(&mut self) {
        crate::sleep(self.next_pause()).await;
    }

    /// The pause after so many failures in a row, for a caller that counts them. Zero if there was none.
    pub fn pause_after(mut self, failures: u32) -> Duration {
        (0..failures.min(DOUBLINGS_MAX)).fold(Duration::ZERO, |_, _| self.next_pause())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backoff() -> Backoff {
        Backoff::new(Duration::from_millis(10), Duration::from_millis(500))
    }

    #[test]
    fn pauses_double_up_to_the_longest() {
        let mut backoff = backoff();
        let expected = [10, 20, 40, 80, 160, 320, 500, 500].map(Duration::from_millis);
        assert_eq!(expected.map(|_| backoff.next_pause()), expected);
    }

    #[test]
    fn a_count_of_failures_gives_the_same_pauses() {
        let pauses = [0, 1, 3, u32::MAX].map(|failures| backoff().pause_after(failures));
        assert_eq!(pauses, [0, 10, 40, 500].map(Duration::from_millis));
    }
}
