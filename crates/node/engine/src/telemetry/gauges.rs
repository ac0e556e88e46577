//! Gauges of things that may disappear.
//!
//! The problem: when a witness moves to another node, or a topic is deleted, its gauge would keep the last
//! value for ever. The idea: all gauges are set in rounds. A gauge that was set in the previous round but not
//! in this one becomes 0.

use super::Series;
use metrics::gauge;
use std::collections::BTreeSet;

/// The gauges that were set in this round and in the previous one.
#[derive(Default)]
pub struct Gauges {
    said: BTreeSet<Series>,
    before: BTreeSet<Series>,
}

impl Gauges {
    /// Sets a gauge for this round.
    pub fn set(&mut self, name: &'static str, labels: &[(&'static str, String)], value: f64) {
        gauge!(name, labels).set(value);
        self.said.insert((name, labels.to_vec()));
    }

    /// Ends the round.
    pub fn end(&mut self) {
        for (name, labels) in self.before.difference(&self.said) {
            gauge!(*name, labels).set(0.0);
        }
        self.before = std::mem::take(&mut self.said);
    }
}
