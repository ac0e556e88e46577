//! The view of one leadership, and the groups that are due for a plan.

use super::{MemberObservation, StateReader, ViewState};
use crate::changes::Changes;
use primacy_core::view::{GateReport, Observation, SafetyTimes, View, WitnessReport, retain_in_group};
use primacy_core::{Epoch, Group, GroupName, MemberName, Moment, NodeId, Phase, State, Term};
use primacy_rules::decide::detect::observe;
use primacy_runtime::wall;
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct LeaderState {
    pub(super) view: View,
    /// Groups that need a plan now.
    pub(super) due: BTreeSet<GroupName>,
    pub(super) known: BTreeMap<GroupName, GroupMarks>,
    pub(super) changes: Changes,
    /// When each node opened the newest stream that has brought a report.
    pub(super) streams_opened_at: BTreeMap<NodeId, Moment>,
}

/// The last known state of a group, to tell since when it is so.
#[derive(Default)]
pub(super) struct GroupMarks {
    primary: Option<Epoch>,
    phase: Option<(Epoch, Phase)>,
    pub(super) held: Option<(Epoch, Option<NodeId>, bool, primacy_core::Revision)>,
}

impl LeaderState {
    pub(super) fn new(me: NodeId, term: Term, now: Moment, times: SafetyTimes) -> LeaderState {
        let heard = BTreeMap::from([(me, now)]);
        let view = View {
            me,
            term,
            leading_since: now,
            leading_since_wall: wall(),
            heard,
            times,
            ..View::default()
        };
        LeaderState {
            view,
            due: BTreeSet::new(),
            known: BTreeMap::new(),
            changes: Changes::default(),
            streams_opened_at: BTreeMap::new(),
        }
    }

    /// Takes in everything that this node itself observes and reports.
    pub(super) fn take_in_view_state(
        &mut self,
        me: NodeId,
        committed: &dyn StateReader,
        view_state: &ViewState,
    ) {
        let seen = view_state.all().map(|((group, member), o)| (group.clone(), member.clone(), o.clone()));
        self.take_in_all(me, committed, seen.collect());
        for (group, report) in view_state.witnesses.all() {
            self.take_in_witness(me, group, report.clone());
        }
        for (group, report) in view_state.gates.all() {
            self.take_in_gates(me, group, report.clone());
        }
        self.view.arbiters.clone_from(&view_state.arbiters);
        self.view.comparisons.clone_from(&view_state.comparisons);
        let canaries = view_state.canaries.all();
        self.view.canaries.extend(canaries.map(|(group, report)| ((group.clone(), me), report.clone())));
        for (group, report) in &view_state.remote_copies {
            self.take_in_remote_copy(me, group, report.clone());
        }
        for ((group, member), report) in &view_state.mirrors {
            self.take_in_mirror(me, group, member, report.clone());
        }
    }

    /// Keeps the observations of committed members that are newer than the known ones. True if one has news.
    pub(super) fn take_in_all(
        &mut self,
        from: NodeId,
        committed: &dyn StateReader,
        seen: Vec<MemberObservation>,
    ) -> bool {
        if seen.is_empty() {
            return false;
        }
        let mut seen = Some(seen);
        let mut news = false;
        committed.read_state(&mut |state| {
            for (group, member, observation) in seen.take().into_iter().flatten() {
                let known = state.groups.get(&group).filter(|g| g.spec.member(&member).is_some());
                if let Some(known) = known {
                    news |= self.take_in(from, known, &member, observation);
                }
            }
        });
        news
    }

    fn take_in(
        &mut self,
        from: NodeId,
        group: &Group,
        member: &MemberName,
        observation: Observation,
    ) -> bool {
        let name = &group.spec.name;
        let before =
            self.view.seen.get(&(name.clone(), member.clone())).and_then(|by_node| by_node.get(&from));
        if before.is_some_and(|b| b.at > observation.at) {
            return false;
        }
        let news = before.is_none_or(|b| observation.reach.is_news_after(&b.reach));
        observe(&mut self.view, group, member, from, observation);
        self.due_if(news, name)
    }

    /// Keeps the newest report of a node's witness connection. True if a plan could depend on the change.
    pub(super) fn take_in_witness(&mut self, from: NodeId, group: &GroupName, report: WitnessReport) -> bool {
        let news = keep_newest(
            &mut self.view.witnesses,
            group,
            from,
            report,
            |r| r.at,
            WitnessReport::is_news_after,
        );
        self.due_if(news, group)
    }

    /// Keeps the newest report of a node's gates. True if a plan could depend on the change.
    pub(super) fn take_in_gates(&mut self, from: NodeId, group: &GroupName, report: GateReport) -> bool {
        let news =
            keep_newest(&mut self.view.gates, group, from, report, |r| r.at, GateReport::is_news_after);
        self.due_if(news, group)
    }

    /// Makes the group due if there is news. Returns `news`.
    pub(super) fn due_if(&mut self, news: bool, group: &GroupName) -> bool {
        if news {
            self.due.insert(group.clone());
        }
        news
    }

    pub(super) fn all_due(&mut self) {
        self.due.extend(self.known.keys().cloned());
    }

    pub(super) fn follow(&mut self, state: &State, now: Moment) {
        let evacuated = std::mem::take(&mut self.view.evacuated);
        self.view.follow_leadership(state);
        if self.view.evacuated != evacuated {
            self.all_due();
        }
        // What is so when this node begins to lead may have begun earlier.
        let begins = self.known.is_empty();
        let mut has_removed = begins;
        for name in &self.changes.since_last(state) {
            let Some(group) = state.groups.get(name) else {
                has_removed = true;
                continue;
            };
            let known = self.known.entry(name.clone()).or_default();
            self.due.insert(name.clone());
            let primary = group.primary.as_ref().map(|p| p.epoch);
            if known.primary != primary {
                known.primary = primary;
                let since = if begins { self.view.leading_since } else { now };
                self.view.primary_since.insert(name.clone(), since);
            }
            let phase = group.transition.as_ref().map(|t| (t.epoch, t.phase));
            if known.phase != phase {
                known.phase = phase;
                self.view.phase_since.insert(name.clone(), now);
            }
            self.follow_copy_node(group, now);
            self.view.forget_old_actions(group);
            let is_member = |(_, member): &(GroupName, MemberName)| group.spec.member(member).is_some();
            retain_in_group(&mut self.view.seen, name, is_member);
            retain_in_group(&mut self.view.unattached, name, is_member);
            retain_in_group(&mut self.view.unlinked, name, is_member);
            retain_in_group(&mut self.view.full_copies, name, is_member);
        }
        if has_removed {
            self.forget_removed(state, now);
        }
    }

    fn forget_removed(&mut self, state: &State, now: Moment) {
        let known = |group: &GroupName| state.groups.contains_key(group);
        self.known.retain(|g, _| known(g));
        self.view.seen.retain(|(g, _), _| known(g));
        self.view.failures.retain(|key, _| known(&key.group));
        self.view.done.retain(|key, _| known(&key.group));
        self.view.last_of_primary.retain(|g, _| known(g));
        self.view.growth.retain(|g, _| known(g));
        self.view.unlinked.retain(|(g, _), _| known(g));
        self.view.full_copies.retain(|(g, _), _| known(g));
        self.view.turns.retain(|g, _| known(g));
        self.view.homes.retain(|g, _| known(g));
        self.view.busy.retain(|(g, _), _| known(g));
        self.view.rates.retain(|(g, _), _| known(g));
        self.view.primary_since.retain(|g, _| known(g));
        self.view.phase_since.retain(|g, _| known(g));
        self.view.boundary_waits.retain(|g, _| known(g));
        self.view.transactions.retain(|g, _| known(g));
        // Leases of a removed group count until they end, because a new group may take its name.
        let times = self.view.times;
        let kept = |g: &GroupName, at: Moment| known(g) || now < times.lease_over(at);
        self.view.granted.retain(|(g, _), at| kept(g, *at));
        self.view.long_granted.retain(|g, at| kept(g, *at));
        self.view.witness_granted.retain(|(g, _), grant| kept(g, grant.at));
        self.view.witnesses.retain(|(g, _), _| known(g));
        self.view.gates.retain(|(g, _), _| known(g));
        self.view.backups.retain(|g, _| known(g));
        self.view.canaries.retain(|(g, _), _| known(g));
        self.view.remote_copies.retain(|(g, _), _| known(g));
        self.view.mirrors.retain(|(g, _), _| known(g));
        self.view.mirror_granted.retain(|(g, _), (_, at)| kept(g, *at));
        self.view.copy_node_since.retain(|g, _| known(g));
        self.view.unattached.retain(|(g, _), _| known(g));
    }
}

/// Keeps a node's report on a group, unless a newer one is known. True if it has news.
pub(super) fn keep_newest<R>(
    reports: &mut BTreeMap<(GroupName, NodeId), R>,
    group: &GroupName,
    from: NodeId,
    report: R,
    at: fn(&R) -> Moment,
    is_news_after: fn(&R, &R) -> bool,
) -> bool {
    let key = (group.clone(), from);
    let before = reports.get(&key);
    if before.is_some_and(|before| at(before) > at(&report)) {
        return false;
    }
    let news = before.is_none_or(|before| is_news_after(&report, before));
    reports.insert(key, report);
    news
}
