//! The nodes' reports of the mirrors that they run.

use super::{ClusterView, LeaderState};
use primacy_core::view::MirrorReport;
use primacy_core::{GroupName, MemberName, NodeId};

/// A report with its group and member.
pub(crate) type MemberMirrorReport = (GroupName, MemberName, MirrorReport);

impl ClusterView {
    /// Takes in a report of a mirror on this node. True if it has news.
    pub(crate) fn note_mirror(&self, group: &GroupName, member: &MemberName, report: MirrorReport) -> bool {
        let mut view_state = self.lock();
        let key = (group.clone(), member.clone());
        let before = view_state.mirrors.get(&key);
        let report = report.following(before);
        let is_news = before.is_none_or(|before| report.is_news_after(before));
        let leader_state = view_state.leader_state.as_mut();
        if leader_state.is_some_and(|state| state.take_in_mirror(self.me, group, member, report.clone())) {
            self.wake.notify_one();
        }
        view_state.mirrors.insert(key, report);
        is_news
    }

    /// Forgets the mirrors that can no longer run on this node.
    pub(crate) fn keep_mirrors(&self, kept: impl Fn(&GroupName, &MemberName) -> bool) {
        self.lock().mirrors.retain(|(group, member), _| kept(group, member));
    }

    /// The reports of this node's mirrors, to be sent.
    pub(crate) fn own_mirrors<R>(
        &self,
        each: impl Fn(&GroupName, &MemberName, &MirrorReport) -> R,
    ) -> Vec<R> {
        self.lock().mirrors.iter().map(|((group, member), report)| each(group, member, report)).collect()
    }

    /// Takes in a node's reports of its mirrors, while this node leads.
    pub fn report_mirrors(&self, from: NodeId, mirrors: Vec<MemberMirrorReport>) {
        let mut view_state = self.lock();
        let Some(leader_state) = view_state.leader_state.as_mut() else { return };
        for (group, member, report) in mirrors {
            if leader_state.take_in_mirror(from, &group, &member, report) {
                self.wake.notify_one();
            }
        }
    }
}

impl LeaderState {
    /// Keeps the newest report of a node. True if a plan may wait for the change.
    pub(super) fn take_in_mirror(
        &mut self,
        from: NodeId,
        group: &GroupName,
        member: &MemberName,
        report: MirrorReport,
    ) -> bool {
        let reports = self.view.mirrors.entry((group.clone(), member.clone())).or_default();
        let before = reports.get(&from);
        if before.is_some_and(|before| before.at > report.at) {
            return false;
        }
        let is_awaited = before.is_none_or(|before| report.is_awaited_after(before));
        reports.insert(from, report);
        is_awaited
    }
}
