//! Measures a group for its time series.

use crate::report::record::Outlook;
use primacy_core::view::series::{Figure, Point};
use primacy_core::view::{Facts, View};
use primacy_core::{Group, GroupKind, Moment};
use std::time::Duration;

/// An older offset says nothing about the present rate.
const FRESH: Duration = Duration::from_secs(3);

/// One measurement of a group.
pub fn measure(
    &Facts { view, now, .. }: &Facts<'_>,
    group: &Group,
    outlook: &Outlook,
    gate_us: Option<u64>,
) -> Point {
    let following = || outlook.links.iter().filter_map(|link| Some((link, link.at_risk?)));
    let lag_us = following().map(|(_, at_risk)| at_risk.ms.saturating_mul(1_000)).max();
    let round_trip_us = outlook.links.iter().map(|link| link.round_trip.as_micros() as u64).max();
    let (lag_us, rate) = match group.spec.kind {
        GroupKind::Redis(_) => (lag_us, stream_rate(view, group, now)),
        GroupKind::Kafka(_) => (lag_us, following().map(|(link, _)| link.bytes_per_second).max()),
        GroupKind::Endpoint => (None, None),
    };
    Point([lag_us, round_trip_us, rate, gate_us].map(|x| x.map_or_default(|x| Figure::new(1, x, x))))
}

/// The growth of the primary's stream in its last second. The rate of a link is a peak, and would overstate the mean.
fn stream_rate(view: &View, group: &Group, now: Moment) -> Option<u64> {
    let offsets = view.growth_of_primary(group)?.offsets();
    let &(end, end_bytes) = offsets.last().filter(|(at, _)| now.since(*at) <= FRESH)?;
    let &(begin, bytes) = offsets.iter().rev().find(|(at, _)| end.since(*at) >= Duration::from_secs(1))?;
    Some((end_bytes.saturating_sub(bytes) as f64 / end.since(begin).as_secs_f64()) as u64)
}
