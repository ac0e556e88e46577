//! The leader's view and what it has under way. This is soft state: it ends with the leadership.

use super::act::Run;
use super::runs::RunDriver;
use crate::setup::{group, member_number, node_id, site};
use crate::world::World;
use primacy_core::view::{GateReport, Observation, RemoteCopyReport, View, WitnessReport};
use primacy_core::{ActionKey, Epoch, Group, MemberSpec, Moment, NodeId, Phase, Revision, Term};
use primacy_rules::decide::detect::observe;

/// A command that was proposed and is not known to be committed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pending {
    pub(crate) index: usize,
    pub(crate) term: u64,
    pub(crate) since: Moment,
}

/// The state of one leadership.
pub(crate) struct LeaderState {
    pub(crate) view: View,
    pub(crate) due: bool,
    pub(crate) wake_at: Moment,
    pub(crate) rest_until: Moment,
    pub(crate) pending: Option<Pending>,
    /// Whether an earlier proposal may still be committed.
    pub(crate) uncertain: bool,
    pub(crate) runs: Vec<Run>,
    pub(super) run_driver: RunDriver,
    known: GroupMarks,
}

#[derive(Default)]
struct GroupMarks {
    revision: Revision,
    primary: Option<Epoch>,
    phase: Option<(Epoch, Phase)>,
    held: Option<(Epoch, Option<NodeId>, bool, Revision)>,
    fresh: bool,
}

impl World {
    pub(crate) fn take_leader_state(&mut self, n: usize) {
        let at = self.clock(n);
        let nodes = self.setup.nodes.iter().enumerate().map(|(i, s)| (node_id(i), site(*s))).collect();
        let view = View {
            me: node_id(n),
            term: Term(self.nodes[n].raft.term),
            leading_since: crate::defect::bend_leading(self.defect, at),
            leading_since_wall: self.wall(),
            heard: [(node_id(n), at)].into(),
            times: self.times(n),
            nodes,
            ..View::default()
        };
        let leader_state = LeaderState {
            view,
            due: true,
            wake_at: at,
            rest_until: at,
            pending: None,
            uncertain: false,
            runs: vec![],
            run_driver: RunDriver::default(),
            known: GroupMarks::default(),
        };
        self.nodes[n].leader_state = Some(leader_state);
        let own: Vec<_> = {
            let node = &self.nodes[n];
            node.previous.iter().chain(&node.own).map(|(m, o)| (*m, o.clone())).collect()
        };
        for (m, observation) in own {
            self.take_in(n, n, m, Observation::clone(&observation));
        }
        self.take_in_own_reports(n);
        self.follow_state(n);
        self.lead(n);
    }

    fn take_in_own_reports(&mut self, n: usize) {
        let node = &self.nodes[n];
        let (w, h, g) = (node.own_witness.clone(), node.own_remote_copy.clone(), node.own_gates.clone());
        if let Some(report) = w {
            self.take_in_witness(n, n, report);
        }
        if let Some(report) = h {
            self.take_in_remote_copy(n, n, report);
        }
        if let Some(report) = g {
            self.take_in_gates(n, n, report);
        }
    }

    pub(crate) fn leave_leader_state(&mut self, n: usize) {
        self.nodes[n].leader_state = None;
    }

    /// Records an observation unless the leader has a newer one.
    pub(crate) fn take_in(&mut self, n: usize, from: usize, m: usize, observation: Observation) {
        let defects = self.defect;
        let node = &mut self.nodes[n];
        let (Some(leader_state), Some(group)) =
            (node.leader_state.as_mut(), node.state.groups.values().next())
        else {
            return;
        };
        let is_it = |spec: &&MemberSpec| member_number(&spec.name) == m;
        // Members are in the order of their numbers unless an operator has changed the group.
        let members = &group.spec.members;
        let Some(spec) = members.get(m).filter(is_it).or_else(|| members.iter().find(is_it)) else { return };
        let name = &spec.name;
        let seen = leader_state.view.seen.iter().find(|((_, of), _)| of == name).map(|(_, by_node)| by_node);
        let before = seen.and_then(|by_node| by_node.get(&node_id(from)));
        if before.is_some_and(|b| b.at > observation.at) {
            return;
        }
        let observation = crate::defect::bend_observation(defects, group, m, observation);
        leader_state.due |= before.is_none_or(|b| observation.reach.is_news_after(&b.reach));
        observe(&mut leader_state.view, group, name, node_id(from), observation);
    }

    pub(crate) fn take_in_witness(&mut self, n: usize, from: usize, report: WitnessReport) {
        let Some(leader_state) = self.nodes[n].leader_state.as_mut() else { return };
        let key = (group(), node_id(from));
        let before = leader_state.view.witnesses.get(&key);
        if before.is_some_and(|b| b.at > report.at) {
            return;
        }
        leader_state.due |= before.is_none_or(|b| report.is_news_after(b));
        leader_state.view.witnesses.insert(key, report);
    }

    pub(crate) fn take_in_remote_copy(&mut self, n: usize, from: usize, report: RemoteCopyReport) {
        let Some(leader_state) = self.nodes[n].leader_state.as_mut() else { return };
        let key = (group(), node_id(from));
        let before = leader_state.view.remote_copies.get(&key);
        if before.is_some_and(|b| b.at > report.at) {
            return;
        }
        leader_state.due |= before.is_none_or(|b| report.is_news_after(b));
        leader_state.view.remote_copies.insert(key, report);
    }

    pub(crate) fn take_in_gates(&mut self, n: usize, from: usize, report: GateReport) {
        let Some(leader_state) = self.nodes[n].leader_state.as_mut() else { return };
        let key = (group(), node_id(from));
        let before = leader_state.view.gates.get(&key);
        if before.is_some_and(|b| b.at > report.at) {
            return;
        }
        leader_state.due |= before.is_none_or(|b| report.is_news_after(b));
        leader_state.view.gates.insert(key, report);
    }

    /// Records the times at which the leader saw the replicated state change.
    pub(crate) fn follow_state(&mut self, n: usize) {
        let at = self.clock(n);
        let node = &mut self.nodes[n];
        let (Some(leader_state), Some(group)) =
            (node.leader_state.as_mut(), node.state.groups.values().next())
        else {
            return;
        };
        leader_state.view.follow_leadership(&node.state);
        if leader_state.known.fresh && leader_state.known.revision == group.revision {
            return;
        }
        leader_state.known.fresh = true;
        leader_state.follow(group, at);
    }
}

impl LeaderState {
    fn follow(&mut self, group: &Group, at: Moment) {
        let name = group.spec.name.clone();
        self.known.revision = group.revision;
        self.due = true;
        let primary = group.primary.as_ref().map(|p| p.epoch);
        if self.known.primary != primary {
            self.known.primary = primary;
            self.view.primary_since.insert(name.clone(), at);
        }
        let phase = group.transition.as_ref().map(|t| (t.epoch, t.phase));
        if self.known.phase != phase {
            self.known.phase = phase;
            self.view.phase_since.insert(name.clone(), at);
        }
        let held = group.primary.as_ref().map(|p| (p.epoch, p.copy_node, p.degraded, group.sync_since()));
        if self.known.held != held {
            self.known.held = held;
            self.view.copy_node_since.insert(name, at);
        }
        self.view.forget_old_actions(group);
        self.view.seen.retain(|(_, m), _| group.spec.member(m).is_some());
        self.view.unattached.retain(|(_, m), _| group.spec.member(m).is_some());
    }

    pub(crate) fn worked(&mut self, key: &ActionKey, at: Moment) {
        self.view.running.remove(key);
        self.view.failures.remove(key);
        self.view.done.insert(key.clone(), at);
        self.due = true;
    }

    pub(crate) fn failed(&mut self, key: &ActionKey, at: Moment, message: String, permanent: bool) {
        self.view.running.remove(key);
        let count = self.view.failures.get(key).map_or(0, |f| f.count) + 1;
        let failure = primacy_core::view::Failure { count, at, message, permanent };
        self.view.failures.insert(key.clone(), failure);
        self.due = true;
    }

    pub(crate) fn hear(&mut self, from: usize, at: Moment) {
        self.view.hear(node_id(from), at);
    }
}
