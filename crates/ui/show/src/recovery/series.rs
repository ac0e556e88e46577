//! The lag, the round trip and the write rate of a group in the period.

use super::words::{rate, time};
use crate::Stamp;
use primacy_core::view::series::Figure;
use primacy_wire::v1;
use serde::Serialize;

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct SeriesReport {
    /// The group.
    pub group: String,
    /// The begin of its first point.
    pub from: Stamp,
    /// The end of its last point.
    pub to: Stamp,
    /// How far the group's slowest standby was behind. `null`: not measured.
    pub lag_ms: Option<FigureReport>,
    /// The longest round trip to the site of a standby. `null`: not measured.
    pub round_trip_ms: Option<FigureReport>,
    /// How much was written. `null`: not measured.
    pub write_bytes_per_second: Option<FigureReport>,
    #[serde(skip)]
    pub(super) points: Vec<v1::SeriesPoint>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct FigureReport {
    /// The mean over the time in which it was measured.
    pub mean: f64,
    /// The highest measurement.
    pub max: f64,
}

/// What a series measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantity {
    Lag,
    RoundTrip,
    WriteRate,
    GateLatency,
}

impl Quantity {
    /// The quantities that the report shows.
    pub(super) const ALL: [Quantity; 3] = [Quantity::Lag, Quantity::RoundTrip, Quantity::WriteRate];

    pub(super) fn title(self) -> &'static str {
        match self {
            Quantity::Lag => "Lag",
            Quantity::RoundTrip => "Round trip",
            Quantity::WriteRate => "Write rate",
            Quantity::GateLatency => "Gate latency",
        }
    }

    pub(super) fn words(self, value: f64) -> String {
        match self {
            Quantity::Lag | Quantity::RoundTrip | Quantity::GateLatency => time(value),
            Quantity::WriteRate => rate(value),
        }
    }

    /// Over all `points`, in milliseconds or in bytes a second.
    pub(super) fn of(self, points: &[v1::SeriesPoint]) -> Option<FigureReport> {
        let (field, per_unit): (fn(&v1::SeriesPoint) -> Option<v1::SeriesFigure>, f64) = match self {
            Quantity::Lag => (|point| point.lag_us, 1e3),
            Quantity::GateLatency => (|point| point.gate_latency_us, 1e3),
            Quantity::RoundTrip => (|point| point.round_trip_us, 1e3),
            Quantity::WriteRate => (|point| point.write_bytes_per_second, 1.0),
        };
        let mut all = Figure::default();
        for figure in points.iter().filter_map(field) {
            all.add(Figure::new(figure.measured_seconds, figure.mean, figure.max));
        }
        (all.seconds > 0)
            .then(|| FigureReport { mean: all.mean() as f64 / per_unit, max: all.max as f64 / per_unit })
    }
}

impl SeriesReport {
    /// None without a point.
    pub fn new(v1::GroupSeries { group, points }: v1::GroupSeries) -> Option<SeriesReport> {
        let (from, to) = (Stamp(points.first()?.from_us), Stamp(points.last()?.to_us));
        let [lag_ms, round_trip_ms, write_bytes_per_second] = Quantity::ALL.map(|one| one.of(&points));
        Some(SeriesReport { group, from, to, lag_ms, round_trip_ms, write_bytes_per_second, points })
    }
}
