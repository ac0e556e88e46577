//! What the canary saw in a drill.

use super::{ms, printable};
use crate::screen::units::{millis, plural};
use primacy_wire::v1;
use serde::Serialize;

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct CanaryReport {
    /// The gates and Sentinel ports that it used.
    pub paths: u32,
    /// The longest wait for the acknowledgement of a write.
    pub outage_ms: f64,
    /// The longest wait from an acknowledgement until that write was read back.
    pub read_delay_ms: f64,
    /// The acknowledged writes that are missing.
    pub lost_writes: u64,
    /// Why the drill fails.
    pub problem: Option<String>,
}

impl From<v1::CanaryResult> for CanaryReport {
    fn from(result: v1::CanaryResult) -> Self {
        CanaryReport {
            paths: result.paths,
            outage_ms: ms(result.outage_us),
            read_delay_ms: ms(result.read_delay_us),
            lost_writes: result.lost_writes,
            problem: result.problem.map(|problem| printable(&problem)),
        }
    }
}

impl CanaryReport {
    /// The figures of several steps together; none without a step.
    pub fn sum<'a>(steps: impl Iterator<Item = &'a CanaryReport>) -> Option<CanaryReport> {
        steps.cloned().reduce(|a, b| CanaryReport {
            paths: a.paths.max(b.paths),
            outage_ms: a.outage_ms.max(b.outage_ms),
            read_delay_ms: a.read_delay_ms.max(b.read_delay_ms),
            lost_writes: a.lost_writes + b.lost_writes,
            problem: a.problem.or(b.problem),
        })
    }

    /// The figures of a canary that has failed would mislead, so its problem replaces them.
    pub fn words(&self) -> String {
        self.problem.clone().unwrap_or_else(|| {
            format!(
                "on {} the canary waited at most {} to write and {} to read back, and lost nothing",
                plural(self.paths.into(), "path"),
                millis(self.outage_ms),
                millis(self.read_delay_ms)
            )
        })
    }
}
