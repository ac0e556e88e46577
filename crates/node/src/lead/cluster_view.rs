//! What the leader sees, shared between its planning loop and the services that report and explain.
//!
//! The reports of all nodes become the [`View`]. Most of them have no news. So each report is compared with
//! the one before, and a group becomes due for a plan only if a plan could depend on the change. Otherwise
//! the loop sleeps. This node's own observations are always kept: a new leader begins with them, and a
//! follower sends them. While this node does not lead, it refuses the reports of other nodes.
//!
//! This module must not plan and reads no clock: every moment is an argument.

use parking_lot::{Mutex, MutexGuard};
use primacy_consensus::Consensus;
use primacy_core::view::{
    Failure, GateReport, MemberStatus, MirrorReport, Observation, RemoteCopyReport, SafetyTimes, View,
    WitnessGrant, WitnessReport,
};
use primacy_core::{
    ActionKey, Epoch, Group, GroupName, MemberName, Moment, NodeId, Phase, RepliesOn, Revision, SiteName,
    State, Term, lease,
};
use primacy_runtime::wall;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// A lease that is requested or granted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LeaseAsk {
    pub(crate) group: GroupName,
    pub(crate) epoch: Epoch,
    /// Includes the right to be the witness.
    pub(crate) witness: bool,
    /// Whether the node's gates rely on the witness alone, by the state that the node knows.
    pub(crate) on_witness: bool,
    /// When the node last closed its witness, by its own clock.
    pub(crate) closed_before: Moment,
    /// Includes the right to run the mirror into these members.
    pub(crate) mirrors: Vec<MemberName>,
}

/// Leases that a node gets.
#[derive(Clone, Debug, Default)]
pub(crate) struct Granted {
    pub(crate) leases: Vec<LeaseAsk>,
    /// How long the leases last from the moment of the request.
    pub(crate) ttl: Duration,
}

/// One member as one node saw it.
pub(crate) type Seen = (GroupName, MemberName, Observation);

/// Lends the committed state. It is locked after the view, never before.
pub(crate) trait Committed {
    /// Calls `f` once.
    fn lend(&self, f: &mut dyn FnMut(&State));
}

impl Committed for Consensus {
    fn lend(&self, f: &mut dyn FnMut(&State)) {
        self.read(|state| f(state));
    }
}

/// This node's observations, and the leader's view while this node leads.
pub(crate) struct ClusterView {
    me: NodeId,
    times: SafetyTimes,
    view_state: Mutex<ViewState>,
    wake: Notify,
}

#[derive(Default)]
struct ViewState {
    /// This node's last observation of each member.
    own: BTreeMap<(GroupName, MemberName), Observation>,
    /// This node's last observation of the previous process of each member.
    previous: BTreeMap<(GroupName, MemberName), Observation>,
    /// Members with news that no batch has carried yet.
    unsent: BTreeSet<(GroupName, MemberName)>,
    /// The reports of this node's witness connections.
    witnesses: BTreeMap<GroupName, WitnessReport>,
    /// The reports of this node's gates.
    gates: BTreeMap<GroupName, GateReport>,
    /// The reports of this node's remote copies.
    remote_copies: BTreeMap<GroupName, RemoteCopyReport>,
    /// The reports of the mirrors that this node runs, or ran last.
    mirrors: BTreeMap<(GroupName, MemberName), MirrorReport>,
    /// The version of each other node, by its last report to this node.
    versions: BTreeMap<NodeId, String>,
    leader_state: Option<LeaderState>,
}

struct LeaderState {
    view: View,
    /// Groups that need a plan now.
    due: BTreeSet<GroupName>,
    known: BTreeMap<GroupName, Known>,
}

/// The last known state of a group, to tell since when it is so.
#[derive(Default)]
struct Known {
    revision: Revision,
    primary: Option<Epoch>,
    phase: Option<(Epoch, Phase)>,
    held: Option<(Epoch, Option<NodeId>, bool)>,
}

impl ClusterView {
    pub(crate) fn new(me: NodeId, times: SafetyTimes) -> ClusterView {
        ClusterView { me, times, view_state: Mutex::default(), wake: Notify::new() }
    }

    /// Takes in a report of this node's witness connection. True if it has news.
    pub(crate) fn note_witness(&self, now: Moment, group: &GroupName, report: &WitnessReport) -> bool {
        let mut view_state = self.lock();
        if let Some(leader_state) = view_state.leader_state.as_mut() {
            leader_state.view.hear(self.me, now);
            if leader_state.take_in_witness(self.me, group, report.clone()) {
                self.wake.notify_one();
            }
        }
        let before = view_state.witnesses.insert(group.clone(), report.clone());
        before.is_none_or(|before| report.is_news_after(&before))
    }

    /// Takes in a report of this node's gates. True if it has news.
    pub(crate) fn note_gates(&self, group: &GroupName, report: &GateReport) -> bool {
        let mut view_state = self.lock();
        let leader_state = view_state.leader_state.as_mut();
        if leader_state.is_some_and(|leader_state| leader_state.take_in_gates(self.me, group, report.clone()))
        {
            self.wake.notify_one();
        }
        let before = view_state.gates.insert(group.clone(), report.clone());
        before.is_none_or(|before| report.is_news_after(&before))
    }

    /// Forgets the gates of removed groups.
    pub(crate) fn keep_gates(&self, kept: impl Fn(&GroupName) -> bool) {
        self.lock().gates.retain(|group, _| kept(group));
    }

    /// The reports of this node's gates, to be sent.
    pub(crate) fn own_gates<R>(&self, each: impl Fn(&GroupName, &GateReport) -> R) -> Vec<R> {
        self.lock().gates.iter().map(|(group, report)| each(group, report)).collect()
    }

    /// Takes in a node's reports of its gates, while this node leads.
    pub(crate) fn report_gates(&self, from: NodeId, gates: Vec<(GroupName, GateReport)>) {
        let mut view_state = self.lock();
        let Some(leader_state) = view_state.leader_state.as_mut() else { return };
        let mut news = false;
        for (group, report) in gates {
            news |= leader_state.take_in_gates(from, &group, report);
        }
        if news {
            self.wake.notify_one();
        }
    }

    /// Forgets the witness connections of groups without one on this node.
    pub(crate) fn keep_witnesses(&self, kept: impl Fn(&GroupName) -> bool) {
        self.lock().witnesses.retain(|group, _| kept(group));
    }

    /// The reports of this node's witness connections, to be sent.
    pub(crate) fn own_witnesses<R>(&self, each: impl Fn(&GroupName, &WitnessReport) -> R) -> Vec<R> {
        self.lock().witnesses.iter().map(|(group, report)| each(group, report)).collect()
    }

    /// The last answer of a member to this node itself.
    pub(crate) fn own_answer(
        &self,
        group: &GroupName,
        member: &MemberName,
    ) -> Option<(Moment, Arc<MemberStatus>)> {
        let view_state = self.lock();
        let seen = view_state.own.get(&(group.clone(), member.clone()))?;
        seen.last_answer().map(|(at, status)| (at, status.clone()))
    }

    /// Grants leases to a node, under the quorum lease that the caller has checked. `None` if this node does
    /// not lead.
    pub(crate) fn grant(
        &self,
        to: NodeId,
        asks: &[LeaseAsk],
        now: Moment,
        committed: &dyn Committed,
    ) -> Option<Granted> {
        let mut view_state = self.lock();
        let leader_state = view_state.leader_state.as_mut()?;
        let mut granted = Granted::default();
        committed.lend(&mut |state| {
            granted.ttl = lease::ttl(state, &leader_state.view);
            for ask in asks {
                let Some(group) = state.groups.get(&ask.group) else { continue };
                // A node that asks through another one may not know yet that replies must wait for another
                // site.
                let promises_less = ask.on_witness && group.replies_on() != RepliesOn::Witness;
                if promises_less || lease::may_grant(group, ask.epoch).is_err() {
                    continue;
                }
                let witness = ask.witness && lease::may_witness(group, to, &leader_state.view, now).is_ok();
                // Two requests of one node may be answered at the same time, so the time must not go back.
                let key = (ask.group.clone(), to);
                let last = leader_state.view.granted.entry(key).or_insert(now);
                *last = now.max(*last);
                if witness {
                    let closed_before = ask.closed_before;
                    let grant = WitnessGrant { epoch: ask.epoch, at: now, closed_before };
                    leader_state.view.grant_witness(&ask.group, to, grant);
                }
                let mut mirrors = ask.mirrors.clone();
                mirrors
                    .retain(|member| lease::may_mirror(group, member, to, &leader_state.view, now).is_ok());
                for member in &mirrors {
                    leader_state.view.mirror_granted.insert((ask.group.clone(), member.clone()), (to, now));
                }
                granted.leases.push(LeaseAsk { witness, mirrors, ..ask.clone() });
            }
        });
        Some(granted)
    }

    /// Takes in an observation of this node. True if it has news.
    pub(crate) fn see(
        &self,
        now: Moment,
        committed: &dyn Committed,
        (group, member, observation): (&GroupName, &MemberName, &Observation),
    ) -> bool {
        let mut view_state = self.lock();
        let key = (group.clone(), member.clone());
        let news =
            view_state.own.get(&key).is_none_or(|before| observation.reach.is_news_after(&before.reach));
        if let Some(leader_state) = view_state.leader_state.as_mut() {
            leader_state.view.hear(self.me, now);
            let seen = (key.0.clone(), key.1.clone(), observation.clone());
            if leader_state.take_in_all(self.me, committed, vec![seen]) {
                self.wake.notify_one();
            }
        }
        if news {
            view_state.unsent.insert(key.clone());
        }
        let before = view_state.own.insert(key.clone(), observation.clone());
        if let Some(before) = before.filter(|before| observation.is_of_the_next_process(before)) {
            view_state.previous.insert(key, before);
        }
        news
    }

    /// Forgets members that this node no longer observes.
    pub(crate) fn keep_own(&self, watched: impl Fn(&GroupName, &MemberName) -> bool) {
        let mut view_state = self.lock();
        view_state.own.retain(|(group, member), _| watched(group, member));
        view_state.previous.retain(|(group, member), _| watched(group, member));
    }

    /// This node's observations, to be sent: all of them, or the news since the last call.
    pub(crate) fn take_unsent<R>(
        &self,
        everything: bool,
        each: impl Fn(&GroupName, &MemberName, &Observation) -> R,
    ) -> Vec<R> {
        let mut view_state = self.lock();
        let unsent = std::mem::take(&mut view_state.unsent);
        if everything {
            return view_state.all().map(|((group, member), seen)| each(group, member, seen)).collect();
        }
        let seen = unsent.iter().filter_map(|key| Some((key, view_state.own.get(key)?)));
        seen.map(|((group, member), seen)| each(group, member, seen)).collect()
    }

    /// A view of this node's own observations alone, for the answers of a follower.
    pub(crate) fn own_view(
        &self,
        nodes: BTreeMap<NodeId, SiteName>,
        now: Moment,
        committed: &dyn Committed,
    ) -> View {
        let mut leader_state = LeaderState::new(self.me, Term::default(), now, self.times);
        leader_state.view.nodes = nodes;
        let view_state = self.lock();
        leader_state.take_in_view_state(self.me, committed, &view_state);
        leader_state.view
    }

    /// This node begins to lead.
    pub(crate) fn begin_leading(&self, term: Term, now: Moment, committed: &dyn Committed) {
        let mut leader_state = LeaderState::new(self.me, term, now, self.times);
        let mut view_state = self.lock();
        leader_state.take_in_view_state(self.me, committed, &view_state);
        view_state.leader_state = Some(leader_state);
        self.wake.notify_one();
    }

    /// This node no longer leads. The view that it had as the leader is dropped.
    pub(crate) fn stop_leading(&self) {
        self.lock().leader_state = None;
    }

    /// Takes in the observations of a node. False if this node does not lead.
    pub(crate) fn report(
        &self,
        from: NodeId,
        now: Moment,
        committed: &dyn Committed,
        seen: Vec<Seen>,
        witnesses: Vec<(GroupName, WitnessReport)>,
    ) -> bool {
        let mut view_state = self.lock();
        let Some(leader_state) = view_state.leader_state.as_mut() else { return false };
        leader_state.view.hear(from, now);
        let mut news = leader_state.take_in_all(from, committed, seen);
        for (group, report) in witnesses {
            news |= leader_state.take_in_witness(from, &group, report);
        }
        if news {
            self.wake.notify_one();
        }
        true
    }

    /// Sets the voting nodes, the learners and their sites.
    pub(crate) fn set_nodes(&self, nodes: BTreeMap<NodeId, SiteName>, learners: BTreeMap<NodeId, SiteName>) {
        let mut guard = self.lock();
        let Some(leader_state) = guard.leader_state.as_mut() else { return };
        if leader_state.view.nodes != nodes || leader_state.view.learners != learners {
            (leader_state.view.nodes, leader_state.view.learners) = (nodes, learners);
            leader_state.all_due();
        }
    }

    /// Follows the committed state: changed groups become due, removed ones are forgotten.
    pub(crate) fn follow(&self, now: Moment, committed: &dyn Committed) {
        if let Some(leader_state) = self.lock().leader_state.as_mut() {
            committed.lend(&mut |state| leader_state.follow(state, now));
        }
    }

    /// Takes the groups that need a plan.
    pub(crate) fn take_due(&self) -> BTreeSet<GroupName> {
        self.lock()
            .leader_state
            .as_mut()
            .map(|leader_state| std::mem::take(&mut leader_state.due))
            .unwrap_or_default()
    }

    /// Marks a group as due.
    pub(crate) fn set_due(&self, group: &GroupName) {
        if let Some(leader_state) = self.lock().leader_state.as_mut() {
            leader_state.due.insert(group.clone());
        }
    }

    /// Notes that this node itself is alive.
    pub(crate) fn heard_myself(&self, now: Moment) {
        if let Some(leader_state) = self.lock().leader_state.as_mut() {
            leader_state.view.hear(self.me, now);
        }
    }

    /// An action begins.
    pub(crate) fn started(&self, key: ActionKey) {
        if let Some(leader_state) = self.lock().leader_state.as_mut() {
            leader_state.view.running.insert(key);
        }
    }

    /// An action succeeded.
    pub(crate) fn worked(&self, key: &ActionKey, now: Moment) {
        if let Some(leader_state) = self.lock().leader_state.as_mut() {
            leader_state.view.running.remove(key);
            leader_state.view.failures.remove(key);
            leader_state.view.done.insert(key.clone(), now);
            leader_state.due.insert(key.group.clone());
        }
    }

    /// An action failed. Returns how often in a row.
    pub(crate) fn failed(&self, key: &ActionKey, now: Moment, message: String, permanent: bool) -> u32 {
        let mut guard = self.lock();
        let Some(leader_state) = guard.leader_state.as_mut() else { return 0 };
        leader_state.view.running.remove(key);
        let count = leader_state.view.failures.get(key).map_or(0, |f| f.count) + 1;
        leader_state.view.failures.insert(key.clone(), Failure { count, at: now, message, permanent });
        leader_state.due.insert(key.group.clone());
        count
    }

    /// Reads the view; `None` if this node does not lead.
    pub(crate) fn read<R>(&self, f: impl FnOnce(&View) -> R) -> Option<R> {
        self.lock().leader_state.as_ref().map(|leader_state| f(&leader_state.view))
    }

    /// Notes the version of a node.
    pub(crate) fn report_version(&self, from: NodeId, version: String) {
        self.lock().versions.insert(from, version);
    }

    /// The version of each other node at its last report to this node.
    pub(crate) fn versions(&self) -> BTreeMap<NodeId, String> {
        self.lock().versions.clone()
    }

    /// Waits until a report has news.
    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }

    fn lock(&self) -> MutexGuard<'_, ViewState> {
        self.view_state.lock()
    }
}

impl ViewState {
    /// All observations of this node, the oldest first.
    fn all(&self) -> impl Iterator<Item = (&(GroupName, MemberName), &Observation)> {
        self.previous.iter().chain(&self.own)
    }
}

impl LeaderState {
    fn new(me: NodeId, term: Term, now: Moment, times: SafetyTimes) -> LeaderState {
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
        LeaderState { view, due: BTreeSet::new(), known: BTreeMap::new() }
    }

    /// Takes in everything that this node itself observes and reports.
    fn take_in_view_state(&mut self, me: NodeId, committed: &dyn Committed, view_state: &ViewState) {
        let seen = view_state.all().map(|((group, member), o)| (group.clone(), member.clone(), o.clone()));
        self.take_in_all(me, committed, seen.collect());
        for (group, report) in &view_state.witnesses {
            self.take_in_witness(me, group, report.clone());
        }
        for (group, report) in &view_state.gates {
            self.take_in_gates(me, group, report.clone());
        }
        for (group, report) in &view_state.remote_copies {
            self.take_in_remote_copy(me, group, report.clone());
        }
        for ((group, member), report) in &view_state.mirrors {
            self.take_in_mirror(me, group, member, report.clone());
        }
    }

    /// Keeps the observations of committed members that are newer than the known ones. True if one has news.
    fn take_in_all(&mut self, from: NodeId, committed: &dyn Committed, seen: Vec<Seen>) -> bool {
        if seen.is_empty() {
            return false;
        }
        let mut seen = Some(seen);
        let mut news = false;
        committed.lend(&mut |state| {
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
        self.view.record(group, member, from, observation);
        if news {
            self.due.insert(name.clone());
        }
        news
    }

    /// Keeps the newest report of a node's witness connection. True if a plan could depend on the change.
    fn take_in_witness(&mut self, from: NodeId, group: &GroupName, report: WitnessReport) -> bool {
        let key = (group.clone(), from);
        let before = self.view.witnesses.get(&key);
        if before.is_some_and(|b| b.at > report.at) {
            return false;
        }
        let news = before.is_none_or(|b| report.is_news_after(b));
        self.view.witnesses.insert(key, report);
        if news {
            self.due.insert(group.clone());
        }
        news
    }

    /// Keeps the newest report of a node's gates. True if a plan could depend on the change.
    fn take_in_gates(&mut self, from: NodeId, group: &GroupName, report: GateReport) -> bool {
        let key = (group.clone(), from);
        let before = self.view.gates.get(&key);
        if before.is_some_and(|b| b.at > report.at) {
            return false;
        }
        let news = before.is_none_or(|b| report.is_news_after(b));
        self.view.gates.insert(key, report);
        if news {
            self.due.insert(group.clone());
        }
        news
    }

    fn all_due(&mut self) {
        self.due.extend(self.known.keys().cloned());
    }

    fn follow(&mut self, state: &State, now: Moment) {
        self.view.follow_leadership(state);
        // What is so when this node begins to lead may have begun earlier.
        let begins = self.known.is_empty();
        for (name, group) in &state.groups {
            let fresh = !self.known.contains_key(name);
            let known = self.known.entry(name.clone()).or_default();
            if !fresh && known.revision == group.revision {
                continue;
            }
            known.revision = group.revision;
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
            let live = [primary, phase.map(|(epoch, _)| epoch)];
            let over = |key: &ActionKey| key.group == *name && !live.contains(&Some(key.epoch));
            self.view.failures.retain(|key, _| !over(key));
            self.view.done.retain(|key, _| !over(key));
            let is_member = |m: &MemberName| group.spec.member(m).is_some();
            self.view.seen.retain(|(g, m), _| g != name || is_member(m));
            self.view.unattached.retain(|(g, m), _| g != name || is_member(m));
        }
        self.forget_removed(state, now);
    }

    fn forget_removed(&mut self, state: &State, now: Moment) {
        let known = |group: &GroupName| state.groups.contains_key(group);
        self.known.retain(|g, _| known(g));
        self.view.seen.retain(|(g, _), _| known(g));
        self.view.failures.retain(|key, _| known(&key.group));
        self.view.done.retain(|key, _| known(&key.group));
        self.view.last_of_primary.retain(|g, _| known(g));
        self.view.rates.retain(|(g, _), _| known(g));
        self.view.primary_since.retain(|g, _| known(g));
        self.view.phase_since.retain(|g, _| known(g));
        // Leases of a removed group count until they end, because a new group may take its name.
        let times = self.view.times;
        let kept = |g: &GroupName, at: Moment| known(g) || now < times.lease_over(at);
        self.view.granted.retain(|(g, _), at| kept(g, *at));
        self.view.witness_granted.retain(|(g, _), grant| kept(g, grant.at));
        self.view.witnesses.retain(|(g, _), _| known(g));
        self.view.gates.retain(|(g, _), _| known(g));
        self.view.remote_copies.retain(|(g, _), _| known(g));
        self.view.mirrors.retain(|(g, _), _| known(g));
        self.view.mirror_granted.retain(|(g, _), (_, at)| kept(g, *at));
        self.view.copy_node_since.retain(|g, _| known(g));
        self.view.unattached.retain(|(g, _), _| known(g));
    }
}

mod in_step;
mod mirrors;
mod remote_copies;

#[cfg(test)]
mod tests;
