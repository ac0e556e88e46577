//! An outage that has not ended.

use crate::decide::writes::{OutageCause, Writes, misses, writes};
use primacy_core::view::Facts;
use primacy_core::{Group, Period, WallTime};
use std::time::Duration;

/// An outage that lasts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PresentOutage {
    /// When the outage began.
    pub since: WallTime,
    /// The length of the outage so far.
    pub lasted: Duration,
    /// The present cause of the outage.
    pub cause: OutageCause,
    /// Whether the outage has lasted longer than the objective.
    pub rto_missed: bool,
}

impl PresentOutage {
    /// The outage that the record has open, unless the leader has seen it end since.
    pub fn of(facts: &Facts<'_>, group: &Group, recorded: Option<&Period>) -> Option<PresentOutage> {
        let period = recorded?;
        let cause = match writes(facts, group) {
            Writes::Pass => return None,
            Writes::Fail { cause, .. } => cause,
            Writes::Unknown => {
                OutageCause { reason: period.detail.clone(), remedies: vec![], gates_only: period.gates_only }
            }
        };
        let lasted = facts.wall.since(period.from);
        Some(PresentOutage { since: period.from, lasted, cause, rto_missed: misses(period.rto_ms, lasted) })
    }
}
