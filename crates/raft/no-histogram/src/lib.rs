//! Histograms that record nothing, for openraft (ADR 0080).
//!
//! The problem: openraft fills histograms even with its statistics switched off, and their library computes large
//! tables for the first one. Nothing can read these histograms. The idea: this crate takes the place of that library.
//! It has only the names that openraft uses.

use std::marker::PhantomData;

/// A histogram that stays empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// Allocates nothing.
    pub fn new() -> Self {
        Histogram(PhantomData)
    }

    /// Drops a value.
    pub fn record(&mut self, _value: u64) {}

    /// Drops a value that occurred several times.
    pub fn record_n(&mut self, _value: u64, _times: u64) {}

    /// All figures are 0.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// The number of samples, and their percentiles from 0.1 to 99.9.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "each field is named by its percentile")]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl std::fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("not recorded")
    }
}

/// A chart that stays empty.
#[derive(Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// Allocates nothing.
    pub fn new() -> Self {
        AsciiChart
    }

    /// Drops a histogram.
    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }

    /// The text of the chart.
    pub fn detailed(&self) -> &'static str {
        ""
    }
}
