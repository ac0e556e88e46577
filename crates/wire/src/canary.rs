//! Converts a node's reports about its canaries for the leader, and what a drill records of them.

use crate::convert::parsed;
use crate::{WireError, v1};
use primacy_core::view::{CanaryFailure, CanaryMeasure, CanaryPath, CanaryReport};
use primacy_core::{CanaryResult, Epoch, GroupName};
use std::time::Duration;

/// Makes the message for a report.
pub fn to_wire(group: &GroupName, report: &CanaryReport) -> v1::CanaryReport {
    let path = |path: &CanaryPath| v1::CanaryPath {
        name: path.name.clone(),
        failure: path.failure.as_ref().map(|failure| failure.reason.clone()),
        failure_after_us: path.failure.as_ref().map_or(0, |failure| failure.after.as_micros() as u64),
        lost_total: path.lost_total,
        measure: path.measure.map(|measure| v1::CanaryMeasure {
            first_epoch: measure.first_epoch.0,
            last_epoch: measure.last_epoch.0,
            outage_us: measure.outage.as_micros() as u64,
            read_delay_us: measure.read_delay.as_micros() as u64,
            lost_writes: measure.lost_writes,
        }),
    };
    let paths = report.paths.iter().map(path).collect();
    v1::CanaryReport { group: group.to_string(), step: report.step.clone(), paths }
}

/// Reads a report.
///
/// # Errors
/// Names the field that is impossible.
pub fn from_wire(report: v1::CanaryReport) -> Result<(GroupName, CanaryReport), WireError> {
    let path = |v1::CanaryPath { name, failure, failure_after_us, lost_total, measure }| CanaryPath {
        name,
        failure: failure
            .map(|reason| CanaryFailure { after: Duration::from_micros(failure_after_us), reason }),
        lost_total,
        measure: measure.map(|measure| CanaryMeasure {
            first_epoch: Epoch(measure.first_epoch),
            last_epoch: Epoch(measure.last_epoch),
            outage: Duration::from_micros(measure.outage_us),
            read_delay: Duration::from_micros(measure.read_delay_us),
            lost_writes: measure.lost_writes,
        }),
    };
    let paths = report.paths.into_iter().map(path).collect();
    Ok((parsed(&report.group, "group")?, CanaryReport { step: report.step, paths }))
}

impl From<CanaryResult> for v1::CanaryResult {
    fn from(CanaryResult { paths, outage_us, read_delay_us, lost_writes, problem }: CanaryResult) -> Self {
        Self { paths, outage_us, read_delay_us, lost_writes, problem }
    }
}

impl From<v1::CanaryResult> for CanaryResult {
    fn from(result: v1::CanaryResult) -> Self {
        let v1::CanaryResult { paths, outage_us, read_delay_us, lost_writes, problem } = result;
        Self { paths, outage_us, read_delay_us, lost_writes, problem }
    }
}
