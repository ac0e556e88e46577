//! `freshness`: the state of a node is no older than the node claims.

use super::Checker;
use crate::cluster::RunningNode;

/// How much faster than true time the clocks of the cluster may run, in per cent. An age that a node reports
/// may be too small by this much.
const DRIFT_PERCENT: u64 = 1;

impl Checker {
    /// Checks that the node had applied everything that any node had applied at the time that it claims.
    pub(super) fn freshness(&mut self, now_us: u64, running_node: &RunningNode) {
        let Some(age) = running_node.consensus.staleness() else { return };
        let age_us = age.as_micros() as u64;
        let then_us = now_us.saturating_sub(age_us + age_us * DRIFT_PERCENT / 100 + 2);
        let held = self.seen.get(&running_node.place.node).map_or(0, |seen| seen.marks);
        // The first missing change is the oldest one, so checking that one is enough.
        if let Some(lacks) = self.applied.get(held).filter(|lacks| lacks.at_us < then_us) {
            let text = format!(
                "node {} says that it held all {:.3} s ago, but lacks {} (revision {}), applied elsewhere {:.3} s ago",
                running_node.place.node,
                age_us as f64 / 1e6,
                lacks.mark,
                lacks.batch.revision,
                (now_us - lacks.at_us) as f64 / 1e6
            );
            self.violate("freshness", now_us, text);
        }
    }
}
