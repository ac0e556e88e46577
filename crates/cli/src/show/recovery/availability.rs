//! A = MTBF / (MTBF + MTTR), from stretches of time that may overlap.

use crate::show::ms;
use serde::Serialize;
use std::ops::Range;

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct AvailabilityReport {
    /// The time in which it is known to have served.
    pub(crate) up_ms: f64,
    /// The time of unplanned outages.
    pub(crate) down_ms: f64,
    /// The time without writes in planned changes.
    pub(crate) planned_ms: f64,
    /// The time in which no leader watched. It is in no ratio.
    pub(crate) unknown_ms: f64,
    /// The number of unplanned outages.
    pub(crate) failures: usize,
    /// `up_ms` / `failures`. `null` without a failure.
    pub(crate) mtbf_ms: Option<f64>,
    /// `down_ms` / `failures`. `null` without a failure.
    pub(crate) mttr_ms: Option<f64>,
    /// MTBF / (MTBF + MTTR). `null` if no time is known.
    pub(crate) ratio: Option<f64>,
    /// The same with planned time counted as down.
    pub(crate) ratio_with_planned: Option<f64>,
}

/// Microseconds, in order and apart from each other.
pub(super) struct Spans(Vec<Range<u64>>);

impl Spans {
    /// A stretch that ends before it begins is dropped: the clock has stepped back.
    pub(super) fn of(all: impl IntoIterator<Item = Range<u64>>) -> Spans {
        let mut all: Vec<Range<u64>> = all.into_iter().filter(|span| !span.is_empty()).collect();
        all.sort_by_key(|span| span.start);
        all.dedup_by(|next, last| {
            let touches = next.start <= last.end;
            last.end = if touches { last.end.max(next.end) } else { last.end };
            touches
        });
        Spans(all)
    }

    pub(super) fn within(&self, other: &Spans) -> Spans {
        Spans::of(other.0.iter().flat_map(|b| self.0.iter().map(|a| a.start.max(b.start)..a.end.min(b.end))))
    }

    fn and(&self, other: &Spans) -> Spans {
        Spans::of(self.0.iter().chain(&other.0).cloned())
    }

    fn us(&self) -> u64 {
        self.0.iter().map(|span| span.end - span.start).sum()
    }
}

impl AvailabilityReport {
    /// Where they overlap, an outage counts before a planned change, and that before unwatched time.
    pub(super) fn of(
        managed: &Spans,
        down: &Spans,
        planned: &Spans,
        unwatched: &Spans,
    ) -> AvailabilityReport {
        let down = down.within(managed);
        let not_serving = down.and(planned).within(managed);
        let not_up = not_serving.and(unwatched).within(managed);
        let (up_ms, down_ms, failures) = (ms(managed.us() - not_up.us()), ms(down.us()), down.0.len());
        let share = |part: f64, whole: f64| (whole > 0.0).then(|| part / whole);
        AvailabilityReport {
            up_ms,
            down_ms,
            planned_ms: ms(not_serving.us() - down.us()),
            unknown_ms: ms(not_up.us() - not_serving.us()),
            failures,
            mtbf_ms: share(up_ms, failures as f64),
            mttr_ms: share(down_ms, failures as f64),
            ratio: share(up_ms, up_ms + down_ms),
            ratio_with_planned: share(up_ms, up_ms + ms(not_serving.us())),
        }
    }
}
