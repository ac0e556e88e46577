//! A frame as a message: the names of its groups in one text, and their figures in one list.

use primacy_core::view::series::{Figure, Inventory, Point, Slot};
use primacy_wire::v1;
use std::collections::BTreeMap;

/// The values of one group in a frame.
const VALUES: usize = 9;

pub(super) fn span(slot: Slot, measured_seconds: u64) -> v1::SeriesSpan {
    v1::SeriesSpan { from_seconds: slot.range().start, seconds: slot.seconds(), measured_seconds }
}

/// Spans that no frame can have are left out.
pub(super) fn inventory(spans: &[v1::SeriesSpan]) -> Inventory {
    Inventory(spans.iter().filter_map(slot_of).collect())
}

pub(super) fn encode(slot: Slot, measured_seconds: u64, points: &BTreeMap<String, Point>) -> v1::SeriesFrame {
    let values = |figure: &Figure| [figure.seconds, figure.mean(), figure.max];
    let gates = || points.values().map(|Point([.., gate])| gate);
    let has_gates = gates().any(|gate| gate.seconds > 0);
    v1::SeriesFrame {
        span: Some(span(slot, measured_seconds)),
        groups: points.keys().map(String::as_str).collect::<Vec<_>>().join(" "),
        values: points.values().flat_map(|Point([others @ .., _])| others).flat_map(values).collect(),
        gate_values: gates().filter(|_| has_gates).flat_map(values).collect(),
    }
}

/// The slot of a frame and its measured seconds; none if the frame is malformed.
pub(super) fn check(frame: &v1::SeriesFrame) -> Option<(Slot, u64)> {
    slot_of(frame.span.as_ref()?).filter(|_| frame.groups.split(' ').count() * VALUES == frame.values.len())
}

pub(super) fn points(frame: &v1::SeriesFrame) -> impl Iterator<Item = (&str, Point)> {
    frame.groups.split(' ').enumerate().map(|(column, group)| (group, point(frame, column)))
}

pub(super) fn point(frame: &v1::SeriesFrame, column: usize) -> Point {
    let figure =
        |values: &[u64], at: usize| values.get(at..at + 3).map_or_default(|v| Figure::new(v[0], v[1], v[2]));
    let [lag, round_trip, rate] = [0, 3, 6].map(|at| figure(&frame.values, column * VALUES + at));
    Point([lag, round_trip, rate, figure(&frame.gate_values, column * 3)])
}

fn slot_of(span: &v1::SeriesSpan) -> Option<(Slot, u64)> {
    let slot = Slot::new(span.from_seconds, span.seconds)?;
    (span.measured_seconds <= span.seconds).then_some((slot, span.measured_seconds))
}
