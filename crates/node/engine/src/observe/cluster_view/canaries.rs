//! The nodes' reports of their canaries. No plan depends on them, so they wake no loop.

use super::ClusterView;
use primacy_core::view::CanaryReport;
use primacy_core::{GroupName, NodeId};

impl ClusterView {
    /// Takes in a report of this node's canary.
    pub(crate) fn note_canary(&self, group: &GroupName, report: CanaryReport) {
        let mut view_state = self.lock();
        if view_state.canaries.get(group) == Some(&report) {
            return;
        }
        if let Some(leader_state) = view_state.leader_state.as_mut() {
            leader_state.view.canaries.insert((group.clone(), self.me), report.clone());
        }
        view_state.canaries.insert(group.clone(), report);
    }

    /// Forgets the groups that have no canary any more.
    pub(crate) fn keep_canaries(&self, kept: impl Fn(&GroupName) -> bool) {
        self.lock().canaries.retain(kept);
    }

    /// The reports of this node's canaries, to be sent: all of them, or the new ones.
    pub(crate) fn own_canaries<R>(
        &self,
        everything: bool,
        each: impl Fn(&GroupName, &CanaryReport) -> R,
    ) -> Vec<R> {
        self.lock().canaries.take(everything, each)
    }

    /// Takes in a node's reports of its canaries, while this node leads.
    pub fn report_canaries(&self, from: NodeId, reports: Vec<(GroupName, CanaryReport)>) {
        if let Some(leader_state) = self.lock().leader_state.as_mut() {
            let reports = reports.into_iter().map(|(group, report)| ((group, from), report));
            leader_state.view.canaries.extend(reports);
        }
    }
}
