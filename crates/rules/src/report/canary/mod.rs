//! The rules of the canary: when it runs, how it judges a drill, and what it adds to the record.
//!
//! The problem: a probe shows that a server answers, not that an application can work. The idea: each node runs real
//! clients against its own gates and its Sentinel port, and reports what they see. A node marks their writes with the
//! epoch and the step that it knows. So the leader can tell what happened before and after a change without a clock.
//!
//! No failover depends on the canary.

pub(crate) mod drill;
mod record;

pub(crate) use record::record;

use primacy_core::view::{CanaryPath, CanaryReport, Facts};
use primacy_core::{CanaryMode, Group, GroupName, NodeId, State, StepState};
use std::time::Duration;

/// A node that is silent for longer has no clients that could be asked.
const HEARD_WITHIN: Duration = Duration::from_secs(5);

/// A step of a drill.
#[derive(Debug, PartialEq, Eq)]
pub struct DrillStep {
    /// The group that is drilled.
    pub group: GroupName,
    /// The name by which the reports of the canaries refer to the step.
    pub name: String,
}

/// The group that is being drilled, and the name of the step under way.
pub fn step_of(state: &State) -> Option<DrillStep> {
    let run = state.admin.journal.progress.run.as_ref()?;
    let moving = run.steps.iter().position(|step| step.state == StepState::Moving).unwrap_or(0);
    Some(DrillStep { group: run.request.drilled_group()?, name: run.reason_of_step(moving) })
}

/// Where the canary of a group fails now, and why.
pub(crate) fn failure(facts: &Facts<'_>, group: &Group) -> Option<String> {
    (group.spec.policy.canary != CanaryMode::Off)
        .then(|| GroupReports::of(facts, &group.spec.name, |_| true).failure())?
}

/// The reports on one group, of the nodes that run.
struct GroupReports<'a> {
    reports: Vec<(NodeId, &'a CanaryReport)>,
    /// A node that runs, and has sent no `wanted` report.
    awaited: Option<NodeId>,
}

impl<'a> GroupReports<'a> {
    fn of(facts: &Facts<'a>, group: &GroupName, wanted: impl Fn(&CanaryReport) -> bool) -> Self {
        let Facts { view, now, .. } = *facts;
        // A new leader has heard no other node yet.
        let runs = |node: &&NodeId| {
            let heard = view.heard.get(node).copied().unwrap_or(view.leading_since);
            now.since(heard) < HEARD_WITHIN && !view.leaving.contains(node)
        };
        let mut found = GroupReports { reports: vec![], awaited: None };
        for node in view.nodes.keys().chain(view.learners.keys()).filter(runs) {
            match view.canaries.get(&(group.clone(), *node)).filter(|report| wanted(report)) {
                Some(report) => found.reports.push((*node, report)),
                None => found.awaited = Some(*node),
            }
        }
        found
    }

    fn paths(&self) -> impl Iterator<Item = (NodeId, &'a CanaryPath)> {
        self.reports.iter().flat_map(|(node, report)| report.paths.iter().map(|path| (*node, path)))
    }

    /// The first path that fails, and how many others do.
    fn failure(&self) -> Option<String> {
        let mut failing = self.paths().filter_map(|(node, path)| Some((node, path, path.failure.as_ref()?)));
        let (node, path, failure) = failing.next()?;
        let others = match failing.count() {
            0 => String::new(),
            others => format!(" and {others} more of {} paths", self.paths().count()),
        };
        Some(format!("the canary fails at {}{others}: {}", place(node, path), failure.reason))
    }
}

fn place(node: NodeId, path: &CanaryPath) -> String {
    format!("{} of n{node}", path.name)
}

#[cfg(test)]
mod tests;
