//! The pauses between attempts to follow a stream.
//!
//! After a promotion the stream, its copy and the gates become ready one after another, while replies wait. So the first
//! pauses are short.

use std::time::Duration;

const PAUSE_MIN: Duration = Duration::from_millis(4);
pub(super) const PAUSE_MAX: Duration = Duration::from_millis(50);

pub(super) struct Pauses(Duration);

impl Pauses {
    pub(super) fn new() -> Pauses {
        Pauses(PAUSE_MIN)
    }

    pub(super) fn are_short(&self) -> bool {
        self.0 < PAUSE_MAX / 2
    }

    pub(super) fn take(&mut self) -> Duration {
        let next = (self.0 * 5 / 4).min(PAUSE_MAX);
        std::mem::replace(&mut self.0, next)
    }
}
