//! Measures for how long the standby has lacked records.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// For how long the oldest missing record has been known. No clock but this node's is needed.
#[derive(Debug, Default)]
pub(super) struct LagClock {
    /// Ends of the source's log beyond what the target had, in order, and when each was first reported.
    marks: VecDeque<(Instant, i64)>,
}

impl LagClock {
    const MARKS_MAX: usize = 64;

    pub(super) fn note_source_end(&mut self, end: i64, reached: i64, now: Instant) {
        if end <= reached || self.marks.back().is_some_and(|(_, last)| *last >= end) {
            return;
        }
        let full = self.marks.len() >= Self::MARKS_MAX;
        match self.marks.back_mut() {
            Some((_, last)) if full => *last = end,
            _ => self.marks.push_back((now, end)),
        }
    }

    pub(super) fn reached(&mut self, offset: i64) {
        while self.marks.front().is_some_and(|(_, end)| *end <= offset) {
            self.marks.pop_front();
        }
    }

    pub(super) fn age(&self, now: Instant) -> Duration {
        self.marks.front().map_or(Duration::ZERO, |(since, _)| now.saturating_duration_since(*since))
    }
}
