//! `resumes`: after faults that leave a standby and a majority, the group serves without an operator.

use super::{LEASE_MAX, serves};
use crate::whole::Scene;
use crate::whole::api::Report;
use std::time::Duration;

/// Two failovers in a row may each wait out a silent primary.
const PAUSE_MAX: Duration = LEASE_MAX.saturating_mul(2);

pub(in crate::whole) fn check(scene: &Scene, report: Option<&Report>) {
    let gap_us = scene.cluster.checker().truth.history.gaps().map(|gap| gap.end - gap.start).max();
    if !serves(scene) || gap_us > Some(PAUSE_MAX.as_micros() as u64) {
        let report = report.map(Report::to_string).unwrap_or_default();
        scene.violate(
            "resumes",
            format!("writes have stopped (longest gap before: {gap_us:?} us)\n   {report}"),
        );
    }
}
