//! What the record proves: A = MTBF / (MTBF + MTTR), and each outage beside its objective.

use crate::decide::writes;
use primacy_core::{Cause, Epoch, Period, PeriodKind, Transition, WallTime};
use std::ops::Range;
use std::time::Duration;

/// A shorter gap between an outage and its failover may be only the time between two looks at the group.
const SERVED_MIN: Duration = Duration::from_secs(2);

/// How a group has spent a stretch of time, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Availability {
    /// The time in which the group is known to have served.
    pub up_us: u64,
    /// Unplanned outages.
    pub down_us: u64,
    /// The time without writes during planned changes.
    pub planned_us: u64,
    /// No leader watched. This is in no ratio.
    pub unknown_us: u64,
    /// The longest stretch of that time.
    pub unknown_longest_us: u64,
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
                .filter(move |t| t.cause != Cause::Initial && writes::is_planned(t) == planned);
            changes.map(|t| span_of(t, periods)).map(|span| span.start.0..span.end.0)
        };
        let managed = managed(window, periods);
        let down = Spans::of(changes(false).chain(of_kind(PeriodKind::Outage))).within(&managed);
        let not_serving = down.and(&Spans::of(changes(true))).within(&managed);
        let unwatched = Spans::of(of_kind(PeriodKind::Unwatched)).within(&managed);
        let not_up = not_serving.and(&unwatched);
        Availability {
            up_us: managed.us() - not_up.us(),
            down_us: down.us(),
            planned_us: not_serving.us() - down.us(),
            unknown_us: not_up.us() - not_serving.us(),
            unknown_longest_us: unwatched.0.iter().map(|span| span.end - span.start).max().unwrap_or(0),
            failures: down.0.len(),
        }
    }

    /// Whether a leader has watched at all, and no unwatched time could hide an outage of more than `rto_ms`.
    pub fn could_show_miss(self, rto_ms: Option<u64>) -> bool {
        self.ratio().is_some() && !writes::misses(rto_ms, Duration::from_micros(self.unknown_longest_us))
    }

    /// MTBF / (MTBF + MTTR); none if no time is known.
    pub fn ratio(self) -> Option<f64> {
        quotient(self.up_us, self.up_us + self.down_us)
    }

    /// The share of the time that the group was up, with planned time counted as down; none if no time is known.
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

/// The time without writes of a transition. Most sites may have missed its old primary for long, while a gate beside that
/// primary served. The record then has an outage that has ended, and a time without any period.
fn span_of(t: &Transition, periods: &[&Period]) -> Range<WallTime> {
    let span = writes::outage_span(t);
    let not_up =
        || periods.iter().filter(|period| matches!(period.kind, PeriodKind::Outage | PeriodKind::Unwatched));
    let ends = not_up().filter(|period| period.kind == PeriodKind::Outage).filter_map(|period| period.to);
    let served_until = ends.filter(|end| (span.start..t.started_at).contains(end)).filter_map(|end| {
        let later = not_up().filter(|period| period.to.is_none_or(|to| to > end));
        let until = later.map(|period| period.from).fold(t.started_at, WallTime::min);
        (until.since(end) > SERVED_MIN).then_some(until)
    });
    served_until.max().unwrap_or(span.start).min(span.end)..span.end
}

fn quotient(part: u64, whole: u64) -> Option<f64> {
    (whole > 0).then(|| part as f64 / whole as f64)
}

/// An unplanned time without writes. Failovers and periods that touch are one outage, as they are for a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// From its begin, which may be before the window, to its end or that of the window.
    pub span: Range<WallTime>,
    /// Whether the outage has not ended.
    pub lasts: bool,
    /// Whether clients that connect directly could write all the time.
    pub gates_only: bool,
    /// What was found, the oldest first.
    pub reasons: Vec<String>,
    /// The epochs of the transitions in the outage.
    pub epochs: Vec<Epoch>,
    /// The strictest objective of its time.
    pub rto_ms: Option<u64>,
}

impl Outage {
    /// The outages that [`Availability::of`] counts, the oldest first. Each transition comes with its `rto_ms`.
    pub fn all(
        window: &Range<WallTime>,
        transitions: &[(&Transition, Option<u64>)],
        periods: &[&Period],
    ) -> Vec<Outage> {
        let failovers =
            transitions.iter().filter(|(t, _)| t.cause != Cause::Initial && !writes::is_planned(t));
        let failovers = failovers.map(|(t, rto_ms)| Outage {
            span: span_of(t, periods),
            lasts: false,
            gates_only: false,
            reasons: [writes::outage_reason(t)].into_iter().chain(t.failure.clone()).collect(),
            epochs: vec![t.epoch],
            rto_ms: *rto_ms,
        });
        let others = periods.iter().filter(|period| period.kind == PeriodKind::Outage).map(|period| Outage {
            span: period.from..period.to.unwrap_or(window.end),
            lasts: period.to.is_none(),
            gates_only: period.gates_only,
            reasons: vec![period.detail.clone()],
            epochs: vec![],
            rto_ms: period.rto_ms,
        });
        let mut all: Vec<Outage> = others.chain(failovers).filter(|one| !one.span.is_empty()).collect();
        all.sort_by_key(|one| one.span.start);
        all.dedup_by(|next, last| {
            let touches = next.span.start <= last.span.end;
            if touches {
                last.join(next);
            }
            touches
        });
        let managed = managed(window, periods);
        all.retain(|one| {
            managed.0.iter().any(|span| span.start < one.span.end.0 && one.span.start.0 < span.end)
        });
        all
    }

    /// The length of the outage so far.
    pub fn lasted(&self) -> Duration {
        self.span.end.since(self.span.start)
    }

    /// None without an objective, or while it lasts and is still within it.
    pub fn rto_met(&self) -> Option<bool> {
        let is_met = !writes::misses(self.rto_ms, self.lasted());
        self.rto_ms.map(|_| is_met).filter(|_| !(is_met && self.lasts))
    }

    fn join(&mut self, next: &mut Outage) {
        self.span.end = self.span.end.max(next.span.end);
        self.lasts |= next.lasts;
        self.gates_only &= next.gates_only;
        self.rto_ms = self.rto_ms.into_iter().chain(next.rto_ms).min();
        self.epochs.append(&mut next.epochs);
        next.reasons.retain(|reason| !self.reasons.contains(reason));
        self.reasons.append(&mut next.reasons);
    }
}

/// The part of the window in which the group existed.
fn managed(window: &Range<WallTime>, periods: &[&Period]) -> Spans {
    let managed = periods.iter().filter(|period| period.kind == PeriodKind::Managed);
    Spans::of(managed.map(|period| period.from.0..period.to.unwrap_or(window.end).0))
        .within(&Spans::of(Some(window.start.0..window.end.0)))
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
