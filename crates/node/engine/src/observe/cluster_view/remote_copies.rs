//! The nodes' reports of the remote copies that they keep.

use super::leader_state::keep_newest;
use super::{ClusterView, LeaderState};
use primacy_core::view::{CURRENT_WITHIN, Reach, RemoteCopyReport};
use primacy_core::{Group, GroupName, MemberName, Moment, NodeId};
use std::collections::BTreeSet;

impl ClusterView {
    /// Takes in a report of this node's copy. True if it has news.
    ///
    /// The report is made and dated under the lock. The leader keeps the report with the latest time, and no
    /// report follows that of a seal. So an open copy must never have a later time than the sealed one.
    pub(crate) fn note_remote_copy(
        &self,
        group: &GroupName,
        report_at: impl FnOnce(Moment) -> RemoteCopyReport,
    ) -> bool {
        let mut view_state = self.lock();
        let report = report_at(primacy_runtime::now());
        let leader_state = view_state.leader_state.as_mut();
        if leader_state
            .is_some_and(|leader_state| leader_state.take_in_remote_copy(self.me, group, report.clone()))
        {
            self.wake.notify_one();
        }
        let before = view_state.remote_copies.insert(group.clone(), report.clone());
        before.is_none_or(|before| report.is_news_after(&before))
    }

    /// Forgets the copy of a group.
    pub(crate) fn forget_remote_copy(&self, group: &GroupName) {
        self.lock().remote_copies.remove(group);
    }

    /// The reports of this node's copies, to be sent.
    pub(crate) fn own_remote_copies<R>(&self, each: impl Fn(&GroupName, &RemoteCopyReport) -> R) -> Vec<R> {
        self.lock().remote_copies.iter().map(|(group, report)| each(group, report)).collect()
    }

    /// Takes in that a node has tails and copies only of the `kept` groups, while this node leads.
    pub fn forget_tails(&self, of: NodeId, kept: &BTreeSet<&GroupName>) {
        if let Some(leader_state) = self.lock().leader_state.as_mut() {
            leader_state.view.forget_tails(of, |group| kept.contains(group));
        }
    }

    /// Takes in a node's reports of its copies, while this node leads.
    pub fn report_remote_copies(&self, from: NodeId, remote_copies: Vec<(GroupName, RemoteCopyReport)>) {
        let mut view_state = self.lock();
        let Some(leader_state) = view_state.leader_state.as_mut() else { return };
        let mut news = false;
        for (group, report) in remote_copies {
            news |= leader_state.take_in_remote_copy(from, &group, report);
        }
        if news {
            self.wake.notify_one();
        }
    }

    /// How far a member has applied the stream of the history `replid`, by an answer that still
    /// counts. A command that the member has read only in part does not count: the member drops it when its link
    /// breaks.
    pub(crate) fn own_reach(
        &self,
        group: &GroupName,
        member: &MemberName,
        replid: &str,
        now: Moment,
    ) -> Option<u64> {
        let view_state = self.lock();
        let seen = view_state.own.get(&(group.clone(), member.clone()))?;
        match &seen.reach {
            Reach::Up(status) if now.since(seen.at) <= CURRENT_WITHIN + seen.pause => {
                (status.replid == replid && !status.loading).then_some(status.offset_bytes)
            }
            Reach::Up(_) | Reach::Down { .. } => None,
        }
    }
}

impl LeaderState {
    /// Keeps the newest report of a node's copy. True if a plan could depend on the change.
    pub(super) fn take_in_remote_copy(
        &mut self,
        from: NodeId,
        group: &GroupName,
        report: RemoteCopyReport,
    ) -> bool {
        let news = keep_newest(
            &mut self.view.remote_copies,
            group,
            from,
            report,
            |r| r.at,
            RemoteCopyReport::is_news_after,
        );
        self.due_if(news, group)
    }

    /// Notes since when this node knows the current `copy_node`.
    pub(super) fn follow_copy_node(&mut self, group: &Group, now: Moment) {
        let name = &group.spec.name;
        let held = group.primary.as_ref().map(|p| (p.epoch, p.copy_node, p.degraded, group.sync_since()));
        let known = self.known.entry(name.clone()).or_default();
        if known.held != held {
            known.held = held;
            self.view.copy_node_since.insert(name.clone(), now);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use primacy_core::view::SafetyTimes;
    use primacy_core::{Epoch, State, Term};

    #[test]
    fn a_copy_makes_a_group_due_when_it_begins_to_cover_and_not_when_it_grows() {
        let cluster_view = ClusterView::new(NodeId(1), SafetyTimes::default());
        cluster_view.begin_leading(Term(3), Moment(1), &NoGroups);
        let group = GroupName::new("features").unwrap();
        let report = |at, covers, end_bytes| RemoteCopyReport {
            at: Moment(at),
            epoch: Epoch(7),
            replid: Some("h1".to_owned()),
            start_bytes: 0,
            end_bytes,
            sealed: false,
            sealed_for: Epoch(0),
            covers,
            since: Moment(1),
        };
        let due = |report| {
            cluster_view.report_remote_copies(NodeId(2), vec![(group.clone(), report)]);
            cluster_view.take_due().len()
        };
        assert_eq!(due(report(3, false, 10)), 1);
        assert_eq!(due(report(4, false, 20)), 0, "it has only grown");
        assert_eq!(due(report(5, true, 20)), 1);
        assert_eq!(due(report(4, false, 20)), 0, "an older one that comes late is dropped");
        assert_eq!(cluster_view.read(|v| v.witnesses.len()), Some(0), "a copy is no witness");
        assert!(cluster_view.note_remote_copy(&group, |_| report(6, true, 30)), "news to be sent");
        assert!(!cluster_view.note_remote_copy(&group, |_| report(7, true, 40)));
        assert_eq!(cluster_view.own_remote_copies(|_, r| r.end_bytes), [40]);
        cluster_view.forget_remote_copy(&group);
        assert_eq!(cluster_view.own_remote_copies(|_, _| ()).len(), 0);
    }

    #[test]
    fn the_leader_keeps_a_seal_that_comes_while_the_open_copy_is_reported() {
        let cluster_view = ClusterView::new(NodeId(1), SafetyTimes::default());
        cluster_view.begin_leading(Term(3), Moment(1), &NoGroups);
        let group = GroupName::new("features").unwrap();
        let report = |at, sealed| RemoteCopyReport {
            at,
            epoch: Epoch(7),
            replid: Some("h1".to_owned()),
            start_bytes: 0,
            end_bytes: 10,
            sealed,
            sealed_for: Epoch(if sealed { 8 } else { 0 }),
            covers: !sealed,
            since: Moment(1),
        };
        std::thread::scope(|scope| {
            cluster_view.note_remote_copy(&group, |at| {
                scope.spawn(|| cluster_view.note_remote_copy(&group, |at| report(at, true)));
                report(at, false)
            });
        });
        assert_eq!(cluster_view.own_remote_copies(|_, r| r.sealed), [true]);
        assert_eq!(cluster_view.read(|v| v.remote_copies.values().all(|r| r.sealed)), Some(true));
        assert_eq!(cluster_view.read(|v| v.remote_copies.len()), Some(1));
    }

    struct NoGroups;

    impl super::super::StateReader for NoGroups {
        fn read_state(&self, f: &mut dyn FnMut(&State)) {
            f(&State::default());
        }
    }
}
