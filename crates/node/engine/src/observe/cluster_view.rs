//! What the leader sees, shared between its planning loop and the services that report and explain.
//!
//! The reports of all nodes become the [`View`]. Most of them have no news. So each report is compared with
//! the one before, and a group becomes due for a plan only if a plan could depend on the change. Otherwise
//! the loop sleeps. This node's own observations are always kept: a new leader begins with them, and a
//! follower sends them. While this node does not lead, it refuses the reports of other nodes.
//!
//! This module must not plan and reads no clock: every moment is an argument.

use crate::observe::active_clusters::ActiveClusters;
use crate::observe::vouches::Vouches;
use leader_state::LeaderState;
use parking_lot::{Mutex, MutexGuard};
use primacy_consensus::{Consensus, Member, Membership};
use primacy_core::view::compare::Comparison;
use primacy_core::view::{
    CanaryReport, Facts, Failure, GateReport, MemberStatus, MirrorReport, NODE_SILENCE_MAX, Observation,
    RemoteCopyReport, SafetyTimes, View, WitnessGrant, WitnessReport,
};
use primacy_core::{
    ActionKey, Address, CollectOrdered, Epoch, GroupName, MemberName, Moment, NodeId, SiteName, State, Term,
    WallTime,
};
use primacy_rules::decide::lease;
use reports::Reports;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::sync::Notify;

/// A lease that is requested or granted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseAsk {
    /// The group.
    pub group: GroupName,
    /// The epoch that the node has applied.
    pub epoch: Epoch,
    /// Includes the right to be the witness.
    pub witness: bool,
    /// Whether the node's gates rely on the witness alone, by the state that the node knows.
    pub on_witness: bool,
    /// The node whose remote copy the gates rely on, by the state that the node knows.
    pub copy_node: Option<NodeId>,
    /// The [terms](lease::terms) that the node knows.
    pub sync_since: primacy_core::Revision,
    /// When the node last closed its witness, by its own clock.
    pub closed_before: Moment,
    /// Includes the right to run the mirror into these members.
    pub mirrors: Vec<MemberName>,
    /// The Kafka switchover that the node knows to be under way.
    pub switchover: Option<Epoch>,
}

/// Leases that a node gets.
#[derive(Clone, Debug, Default)]
pub struct LeaseGrants {
    /// The leases that were granted.
    pub leases: Vec<LeaseAsk>,
    /// The leases that hold only for their mirrors, which drain for a switchover.
    pub drains: Vec<LeaseAsk>,
    /// How long the leases last from the moment of the request.
    pub ttl: Duration,
    /// The groups whose switchover waits for transactions.
    pub holding_transactions: std::collections::BTreeSet<GroupName>,
}

/// One member as one node saw it.
pub(crate) type MemberObservation = (GroupName, MemberName, Observation);

/// Lends the committed state. It is locked after the view, never before.
pub trait StateReader {
    /// Calls `f` once.
    fn read_state(&self, f: &mut dyn FnMut(&State));
}

impl StateReader for Consensus {
    fn read_state(&self, f: &mut dyn FnMut(&State)) {
        self.read(|state| f(state));
    }
}

/// This node's observations, and the leader's view while this node leads.
pub struct ClusterView {
    me: NodeId,
    times: SafetyTimes,
    view_state: Mutex<ViewState>,
    wake: Notify,
    is_leaving: AtomicBool,
    /// Each request that this node answers as the leader holds a copy.
    requests: Arc<()>,
    pub(crate) kafka: ActiveClusters,
    /// The vouches that this node exchanges with other nodes.
    pub vouches: Arc<Vouches>,
}

#[derive(Default)]
struct ViewState {
    /// This node's last observation of each member.
    own: Reports<(GroupName, MemberName), Observation>,
    /// The members whose next report carries their past offsets. The leader keeps those, and they fill most of a report.
    offsets_unsent: BTreeSet<(GroupName, MemberName)>,
    /// This node's last observation of the previous process of each member.
    previous: BTreeMap<(GroupName, MemberName), Observation>,
    /// The reports of this node's witness connections.
    witnesses: Reports<GroupName, WitnessReport>,
    /// The reports of this node's gates.
    gates: Reports<GroupName, GateReport>,
    /// The reports of this node's canaries.
    canaries: Reports<GroupName, CanaryReport>,
    /// The reports of this node's remote copies.
    remote_copies: BTreeMap<GroupName, RemoteCopyReport>,
    /// The reports of the mirrors that this node runs, or ran last.
    mirrors: BTreeMap<(GroupName, MemberName), MirrorReport>,
    comparisons: BTreeMap<GroupName, Arc<Comparison>>,
    /// The groups that are compared before their turn.
    groups_with_news: BTreeSet<GroupName>,
    /// The version of each other node, by its last report to this node.
    versions: BTreeMap<NodeId, String>,
    /// The nodes that have said that they are arbiters, which may include this one.
    arbiters: BTreeSet<NodeId>,
    /// The nodes that this leader is about to remove.
    removing: BTreeSet<NodeId>,
    leader_state: Option<LeaderState>,
}

impl ClusterView {
    pub(crate) fn new(me: NodeId, times: SafetyTimes) -> ClusterView {
        ClusterView {
            me,
            times,
            view_state: Mutex::default(),
            wake: Notify::new(),
            is_leaving: AtomicBool::new(false),
            requests: Arc::default(),
            kafka: ActiveClusters::default(),
            vouches: Arc::new(Vouches::new()),
        }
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
        let report = &report.clone().following(view_state.gates.get(group));
        let leader_state = view_state.leader_state.as_mut();
        if leader_state.is_some_and(|leader_state| leader_state.take_in_gates(self.me, group, report.clone()))
        {
            self.wake.notify_one();
        }
        let before = view_state.gates.insert(group.clone(), report.clone());
        before.is_none_or(|before| report.is_news_after(&before))
    }

    /// The groups that this node has gates to, and whether those pass replies.
    pub fn passing_gates(&self) -> Vec<(GroupName, bool)> {
        let view_state = self.lock();
        let reports = view_state.gates.all().filter(|(_, report)| report.has_gates());
        reports.map(|(group, report)| (group.clone(), report.shut_since.is_none())).collect()
    }

    /// Forgets the gates of a removed group.
    pub(crate) fn forget_gates(&self, group: &GroupName) {
        self.lock().gates.remove(group);
    }

    /// The reports of this node's gates, to be sent: all of them, or the new ones.
    pub(crate) fn own_gates<R>(
        &self,
        everything: bool,
        each: impl Fn(&GroupName, &GateReport) -> R,
    ) -> Vec<R> {
        self.lock().gates.take(everything, each)
    }

    /// Takes in a node's reports of its gates, while this node leads.
    pub fn report_gates(&self, from: NodeId, gates: Vec<(GroupName, GateReport)>) {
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

    /// Forgets the witness connection of a group.
    pub(crate) fn forget_witness(&self, group: &GroupName) {
        self.lock().witnesses.remove(group);
    }

    /// The reports of this node's witness connections, to be sent: all of them, or the new ones.
    pub(crate) fn own_witnesses<R>(
        &self,
        everything: bool,
        each: impl Fn(&GroupName, &WitnessReport) -> R,
    ) -> Vec<R> {
        self.lock().witnesses.take(everything, each)
    }

    /// The last answer of a member to this node, or to a node on whose vouches it relies.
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
    pub fn grant(
        &self,
        to: NodeId,
        asks: &[LeaseAsk],
        now: Moment,
        committed: &dyn StateReader,
    ) -> Option<LeaseGrants> {
        let mut view_state = self.lock();
        let leader_state = view_state.leader_state.as_mut()?;
        let mut granted = LeaseGrants::default();
        committed.read_state(&mut |state| {
            granted.ttl = lease::ttl(state, &leader_state.view);
            for ask in asks {
                let Some(group) = state.groups.get(&ask.group) else { continue };
                let promises_less = !lease::knows_replies_on(group, ask.on_witness, ask.copy_node)
                    || !lease::knows_terms(group, ask.sync_since);
                if promises_less || lease::may_grant(group, ask.epoch).is_err() {
                    let view = &mut leader_state.view;
                    let drained =
                        ask.switchover.and_then(|t| lease::renew_for_drain(group, to, t, view, now));
                    granted
                        .drains
                        .extend(drained.map(|member| LeaseAsk { mirrors: vec![member], ..ask.clone() }));
                    continue;
                }
                let witness = ask.witness && lease::may_witness(group, to, &leader_state.view, now).is_ok();
                leader_state.view.grant(group, to, now);
                debug_assert!(
                    group.transition.as_ref().is_none_or(|t| t.epoch == ask.epoch),
                    "a lease is granted after an intent"
                );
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
                if primacy_rules::decide::transaction_boundary::is_awaited(group, &leader_state.view, now) {
                    granted.holding_transactions.insert(ask.group.clone());
                }
                granted.leases.push(LeaseAsk { witness, mirrors, ..ask.clone() });
            }
        });
        Some(granted)
    }

    /// Reads the leader's view. On other nodes, reads a view of what this node sees itself.
    pub fn read_or_own<R>(&self, consensus: &Consensus, at: Moment, f: impl Fn(&View) -> R) -> R {
        self.read(&f).unwrap_or_else(|| f(&self.own_view(voters(consensus), at, consensus)))
    }

    /// Reads the view and the state together; `None` if this node does not lead.
    pub fn read_facts<R>(
        &self,
        consensus: &Consensus,
        now: Moment,
        wall: WallTime,
        f: impl FnOnce(&Facts<'_>) -> R,
    ) -> Option<R> {
        self.read(|view| consensus.read(|state| f(&Facts { state, view, now, wall })))
    }

    /// A view of this node's own observations alone, for the answers of a follower.
    pub(crate) fn own_view(
        &self,
        nodes: BTreeMap<NodeId, SiteName>,
        now: Moment,
        committed: &dyn StateReader,
    ) -> View {
        let mut leader_state = LeaderState::new(self.me, Term::default(), now, self.times);
        leader_state.view.nodes = nodes;
        leader_state.view.hear(self.me, now);
        let view_state = self.lock();
        leader_state.take_in_view_state(self.me, committed, &view_state);
        leader_state.view
    }

    /// This node begins to lead.
    pub(crate) fn begin_leading(&self, term: Term, now: Moment, committed: &dyn StateReader) {
        let mut leader_state = LeaderState::new(self.me, term, now, self.times);
        let mut view_state = self.lock();
        leader_state.take_in_view_state(self.me, committed, &view_state);
        view_state.leader_state = Some(leader_state);
        self.wake.notify_one();
    }

    /// While the result lives, the leader does not move only for a better place.
    pub fn begin_request(&self) -> impl Send + use<> {
        self.requests.clone()
    }

    pub(crate) fn has_requests(&self) -> bool {
        Arc::strong_count(&self.requests) > 1
    }

    /// This node no longer leads. The view that it had as the leader is dropped.
    pub(crate) fn stop_leading(&self) {
        self.lock().leader_state = None;
    }

    /// Takes in the observations of a node. False if this node does not lead.
    pub fn report(
        &self,
        from: NodeId,
        now: Moment,
        committed: &dyn StateReader,
        seen: Vec<MemberObservation>,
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

    /// Notes which nodes have not acknowledged the log lately, and which do not reach each other, if this node leads.
    pub(crate) fn note_reach(
        &self,
        membership: &Membership,
        cut_lines: BTreeSet<(NodeId, NodeId)>,
        at: Moment,
    ) {
        /// A node answers a new leader within this time and two round trips.
        const FIRST_ANSWER: Duration = Duration::from_millis(500);
        let mut guard = self.lock();
        let Some(LeaderState { view, .. }) = guard.leader_state.as_mut() else { return };
        let is_due = at.since(view.leading_since) > FIRST_ANSWER + 2 * view.times.rtt;
        let is_late = |member: &Member| member.last_ack_age.map_or(is_due, |age| age > NODE_SILENCE_MAX);
        let host = |member: &Member| Some(member.address.parse::<Address>().ok()?.host);
        view.hosts = membership.nodes.iter().filter_map(|(id, member)| Some((*id, host(member)?))).collect();
        view.cut_lines = cut_lines;
        view.without_log = membership
            .nodes
            .iter()
            .filter(|(id, member)| **id != view.me && is_late(member))
            .map(|(id, _)| *id)
            .collect();
    }

    /// Follows the committed state: changed groups become due, removed ones are forgotten.
    pub(crate) fn follow(&self, now: Moment, committed: &dyn StateReader) {
        if let Some(leader_state) = self.lock().leader_state.as_mut() {
            committed.read_state(&mut |state| leader_state.follow(state, now));
        }
    }

    /// Takes the groups that need a plan.
    pub(crate) fn take_due(&self) -> BTreeSet<GroupName> {
        self.lock().leader_state.as_mut().map_or_default(|leader_state| std::mem::take(&mut leader_state.due))
    }

    /// Marks a group as due.
    pub(crate) fn set_due(&self, group: &GroupName) {
        if let Some(leader_state) = self.lock().leader_state.as_mut() {
            leader_state.due.insert(group.clone());
        }
    }

    /// Notes since when a transition of the group waits for its turn; `None` when the turn has come.
    pub(crate) fn set_queued(&self, group: &GroupName, since: Option<Moment>) {
        if let Some(leader_state) = self.lock().leader_state.as_mut() {
            leader_state.view.queued.remove(group);
            leader_state.view.queued.extend(since.map(|since| (group.clone(), since)));
        }
    }

    /// Marks every group as due.
    pub(crate) fn set_all_due(&self) {
        if let Some(leader_state) = self.lock().leader_state.as_mut() {
            leader_state.all_due();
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
    pub fn read<R>(&self, f: impl FnOnce(&View) -> R) -> Option<R> {
        self.lock().leader_state.as_ref().map(|leader_state| f(&leader_state.view))
    }

    /// Changes what the leader's view has of a group; `None` if this node does not lead, or there is no such group.
    pub(crate) fn change_view<R>(
        &self,
        consensus: &Consensus,
        name: &GroupName,
        change: impl FnOnce(&mut View, &primacy_core::Group) -> R,
    ) -> Option<R> {
        let mut view_state = self.lock();
        let view = &mut view_state.leader_state.as_mut()?.view;
        consensus.read(|state| Some(change(view, state.groups.get(name)?)))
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
        self.previous.iter().chain(self.own.all())
    }
}

/// The voting nodes and their sites.
pub fn voters(consensus: &Consensus) -> BTreeMap<NodeId, SiteName> {
    consensus
        .membership()
        .nodes
        .into_iter()
        .filter(|(_, m)| m.voter)
        .map(|(id, m)| (id, m.site))
        .collect_ordered()
}

/// The nodes that do not vote, and their sites.
pub fn learners(consensus: &Consensus) -> BTreeMap<NodeId, SiteName> {
    consensus
        .membership()
        .nodes
        .into_iter()
        .filter(|(_, m)| !m.voter)
        .map(|(id, m)| (id, m.site))
        .collect_ordered()
}

mod backups;
mod canaries;
mod comparisons;
mod in_step;
mod leader_state;
mod mirrors;
mod nodes;
mod observations;
mod own_answers;
mod remote_copies;
mod reports;

#[cfg(test)]
mod tests;
