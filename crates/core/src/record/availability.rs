//! What the record proves: A = MTBF / (MTBF + MTTR), and each recovery beside its objectives.

use super::outage;
use crate::{Cause, Period, PeriodKind, Policy, Transition, WallTime};
use std::ops::Range;

/// How a group has spent a stretch of time, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Availability {
    /// It is known to have served.
    pub up_us: u64,
    /// Unplanned outages.
    pub down_us: u64,
    /// Without writes in planned changes.
    pub planned_us: u64,
    /// No leader watched. This is in no ratio.
    pub unknown_us: u64,
    /// The number of unplanned outages.
    pub failures: usize,
}

impl Availability {
    /// By the transitions of a group, its periods, and those of all groups. Where they overlap, an outage counts before
    /// a planned change, and that before unwatched time.
    pub fn of(window: &Range<WallTime>, transitions: &[&Transition], periods: &[&Period]) -> Availability {
        let of_kind = |kind| {
            let periods = periods.iter().filter(move |period| period.kind == kind);
            periods.map(|period| period.from.0..period.to.unwrap_or(window.end).0)
        };
        let changes = |planned| {
            let changes = transitions
                .iter()
                .filter(move |t| t.cause != Cause::Initial && outage::is_planned(t) == planned);
            changes.map(|t| outage::of_transition(t)).map(|span| span.start.0..span.end.0)
        };
        let managed =
            Spans::of(of_kind(PeriodKind::Managed)).within(&Spans::of(Some(window.start.0..window.end.0)));
        let down = Spans::of(changes(false).chain(of_kind(PeriodKind::Outage))).within(&managed);
        let not_serving = down.and(&Spans::of(changes(true))).within(&managed);
        let not_up = not_serving.and(&Spans::of(of_kind(PeriodKind::Unwatched))).within(&managed);
        Availability {
            up_us: managed.us() - not_up.us(),
            down_us: down.us(),
            planned_us: not_serving.us() - down.us(),
            unknown_us: not_up.us() - not_serving.us(),
            failures: down.0.len(),
        }
    }

    /// MTBF / (MTBF + MTTR); none if no time is known.
    pub fn ratio(self) -> Option<f64> {
        quotient(self.up_us, self.up_us + self.down_us)
    }

    /// The same with planned time counted as down.
    pub fn ratio_with_planned(self) -> Option<f64> {
        quotient(self.up_us, self.up_us + self.down_us + self.planned_us)
    }

    /// The mean time between failures; none without a failure.
    pub fn mtbf_us(self) -> Option<f64> {
        quotient(self.up_us, self.failures as u64)
    }

    /// The mean time to recovery; none without a failure.
    pub fn mttr_us(self) -> Option<f64> {
        quotient(self.down_us, self.failures as u64)
    }
}

fn quotient(part: u64, whole: u64) -> Option<f64> {
    (whole > 0).then(|| part as f64 / whole as f64)
}

/// A change of primary beside the objectives of its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Incident {
    /// From the fault, or from the begin of a planned outage, until writes were accepted.
    pub recovery_us: u64,
    /// None without an objective.
    pub rto_met: Option<bool>,
    /// None without an objective, or if only a bound above it is known.
    pub rpo_met: Option<bool>,
}

impl Incident {
    /// None for the first primary of a group, and for a change that ended before `since`. `at_risk_ms` is the delay of
    /// the link before the change.
    pub fn of(
        t: &Transition,
        objectives: &Policy,
        at_risk_ms: Option<u64>,
        since: WallTime,
    ) -> Option<Incident> {
        let span =
            Some(outage::of_transition(t)).filter(|span| t.cause != Cause::Initial && span.end >= since)?;
        let recovery_us = span.end.0.saturating_sub(span.start.0);
        // An idle link says nothing about the age of writes that were lost all the same.
        let at_risk_ms = at_risk_ms.filter(|ms| *ms > 0);
        let rpo_met = objectives.rpo.and_then(|rpo| rpo.allows(t.lost.bytes(), t.lost.records(), at_risk_ms));
        Some(Incident {
            recovery_us,
            rto_met: objectives.rto_ms.map(|rto_ms| recovery_us <= rto_ms.saturating_mul(1_000)),
            rpo_met: rpo_met.filter(|met| *met || t.lost.exact()),
        })
    }
}

/// Microseconds, in order and apart from each other.
struct Spans(Vec<Range<u64>>);

impl Spans {
    /// A stretch that ends before it begins is dropped: the clock has stepped back.
    fn of(all: impl IntoIterator<Item = Range<u64>>) -> Spans {
        let mut all: Vec<Range<u64>> = all.into_iter().filter(|span| !span.is_empty()).collect();
        all.sort_by_key(|span| span.start);
        all.dedup_by(|next, last| {
            let touches = next.start <= last.end;
            last.end = if touches { last.end.max(next.end) } else { last.end };
            touches
        });
        Spans(all)
    }

    fn within(&self, other: &Spans) -> Spans {
        Spans::of(other.0.iter().flat_map(|b| self.0.iter().map(|a| a.start.max(b.start)..a.end.min(b.end))))
    }

    fn and(&self, other: &Spans) -> Spans {
        Spans::of(self.0.iter().chain(&other.0).cloned())
    }

    fn us(&self) -> u64 {
        self.0.iter().map(|span| span.end - span.start).sum()
    }
}
