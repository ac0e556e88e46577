//! Counters whose source keeps the totals. A source that is replaced counts from zero again, and its counter goes on.

use metrics::counter;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The totals of one source that are in the counters.
#[derive(Default)]
pub(crate) struct Totals(Mutex<BTreeMap<super::Series, u64>>);

impl Totals {
    /// Adds to a counter what the source has counted since the last call.
    pub(crate) fn record(&self, name: &'static str, labels: &[(&'static str, String)], total: u64) {
        let before = self.0.lock().insert((name, labels.to_vec()), total).unwrap_or(0);
        count_rise(name, labels, before, total);
    }
}

/// Adds the rise of a total to a counter. A total that falls belongs to a new source.
pub(crate) fn count_rise(name: &'static str, labels: &[(&'static str, String)], before: u64, total: u64) {
    counter!(name, labels).increment(total.checked_sub(before).unwrap_or(total));
}
