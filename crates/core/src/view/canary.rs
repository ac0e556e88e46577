//! What a node reports of its canary in one group.
//!
//! A report has no times, and outside a drill no figure that changes with each write. So it is sent only when there is
//! news, and holds for as long as its node is heard.

use crate::Epoch;
use std::time::Duration;

/// The canary of one node in one group. A node without a gate or a Sentinel port reports no paths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CanaryReport {
    /// The step of a drill that the node knows, by `primacy_rules::report::canary::step_of`. The paths measure that step.
    pub step: Option<String>,
    /// Each way by which clients reach the group through this node.
    pub paths: Vec<CanaryPath>,
}

/// One gate or Sentinel port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CanaryPath {
    /// The name of the path, such as `gate 0.0.0.0:6400`.
    pub name: String,
    /// Set while clients cannot write or read back here.
    pub failure: Option<CanaryFailure>,
    /// The acknowledged writes that were found missing since the canary started.
    pub lost_total: u64,
    /// Set once a write has come back during the step.
    pub measure: Option<CanaryMeasure>,
}

/// Why a path fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CanaryFailure {
    /// How long the path had not worked when it began to count as failing.
    pub after: Duration,
    /// The cause.
    pub reason: String,
}

/// What one path has seen of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CanaryMeasure {
    /// The epoch under which the first write began that came back.
    pub first_epoch: Epoch,
    /// The epoch under which the last write began that came back.
    pub last_epoch: Epoch,
    /// The longest wait for the acknowledgement of a write.
    pub outage: Duration,
    /// The longest wait from an acknowledgement until that write was read back.
    pub read_delay: Duration,
    /// The acknowledged writes that are missing.
    pub lost_writes: u64,
}
