//! The pauses between attempts. This crate does not depend on the runtime of a node, and so not on its `Backoff`.

use backon::{BackoffBuilder, ExponentialBuilder};
use std::time::Duration;

/// After so many doublings, even pauses that began with a microsecond have reached the longest.
const DOUBLINGS_MAX: u32 = 64;

/// Pauses that double from `first` to `longest`, without end.
pub(crate) fn pauses(first: Duration, longest: Duration) -> ExponentialBuilder {
    ExponentialBuilder::new().with_min_delay(first).with_max_delay(longest).without_max_times()
}

/// One of those pauses, counted from 0.
pub(crate) fn nth_pause(first: Duration, longest: Duration, number: u32) -> Duration {
    pauses(first, longest).build().nth(number.min(DOUBLINGS_MAX) as usize).unwrap_or(longest)
}
