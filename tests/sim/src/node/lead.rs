//! The leader's loop: it plans when there is news, has one proposal under way at a time, and
//! runs actions in parallel.

use super::leader_state::Pending;
use crate::coverage::Mark;
use crate::setup::group;
use crate::world::World;
use primacy_core::{Action, Command, Moment, State, WallTime};
use primacy_rules::decide::plan::{self, StepKind};
use std::rc::Rc;
use std::time::Duration;

const PROPOSE_WITHIN: Duration = Duration::from_secs(2);
const REST: Duration = Duration::from_millis(20);

impl World {
    pub(crate) fn lead(&mut self, n: usize) {
        if self.nodes[n].leader_state.is_none() || !self.nodes[n].raft.leads() {
            return;
        }
        let at = self.clock(n);
        self.give_up_pending(n, at);
        let Some(leader_state) = self.nodes[n].leader_state.as_mut() else { return };
        if leader_state.pending.is_some()
            || at < leader_state.rest_until
            || (!leader_state.due && at < leader_state.wake_at)
        {
            return;
        }
        leader_state.due = false;
        leader_state.hear(n, at);
        let wall = self.wall();
        let node = &self.nodes[n];
        let Some(leader_state) = node.leader_state.as_ref() else { return };
        let assumed = node
            .state
            .leadership
            .is_some_and(|l| l.node == leader_state.view.me && l.term == leader_state.view.term);
        if assumed && leader_state.uncertain {
            self.propose_barrier(n, wall);
            return;
        }
        let bent = crate::defect::bend_state(self.defect, &node.state, &group());
        let state: &State = bent.as_ref().unwrap_or(&node.state);
        let bent_view = crate::defect::bend_view(self.defect, state, &leader_state.view);
        let plan = if assumed {
            plan::plan_group(state, &group(), bent_view.as_ref().unwrap_or(&leader_state.view), at, wall)
        } else {
            plan::plan(state, &leader_state.view, at, wall)
        };
        let wake_at = plan.wake_at.unwrap_or(at.after(Duration::from_millis(100)));
        if let Some(leader_state) = self.nodes[n].leader_state.as_mut() {
            leader_state.wake_at = wake_at;
        }
        for step in plan.steps {
            if self.skips(n, step.rule) {
                continue;
            }
            self.coverage.rule(step.rule);
            match step.kind {
                StepKind::Propose(command) => {
                    let command = crate::defect::bend_command(self, command);
                    self.propose(n, command);
                    return;
                }
                StepKind::Perform(action) => self.perform(n, action),
            }
        }
    }

    fn give_up_pending(&mut self, n: usize, at: Moment) {
        let Some(leader_state) = self.nodes[n].leader_state.as_mut() else { return };
        if leader_state.pending.is_some_and(|p| at >= p.since.after(PROPOSE_WITHIN)) {
            (leader_state.pending, leader_state.uncertain) = (None, true);
            leader_state.due = true;
            leader_state.rest_until = at.after(REST);
            self.coverage.mark(Mark::OutcomeUnknown);
        }
    }

    fn propose_barrier(&mut self, n: usize, at: WallTime) {
        let Some(command) = plan::propose_barrier(&self.nodes[n].state, at) else { return };
        if let Some(leader_state) = self.nodes[n].leader_state.as_mut() {
            (leader_state.uncertain, leader_state.due) = (false, true);
        }
        self.propose(n, command);
    }

    pub(crate) fn propose(&mut self, n: usize, command: Command) {
        if !self.nodes[n].raft.leads() {
            return;
        }
        let since = self.clock(n);
        self.early_effects(n, &command);
        let index = self.push_entry(n, Some(Rc::new(command)));
        let term = self.nodes[n].raft.term;
        let applied = self.nodes[n].applied;
        if let Some(leader_state) = self.nodes[n].leader_state.as_mut()
            && applied < index
        {
            leader_state.pending = Some(Pending { index, term, since });
        }
    }

    fn perform(&mut self, n: usize, action: Action) {
        if self.authorised(n, &action).is_err() {
            return;
        }
        if let Some(leader_state) = self.nodes[n].leader_state.as_mut() {
            leader_state.view.running.insert(action.key());
        }
        let action = self.bend_action(n, action);
        self.begin_action(n, action);
    }

    /// Whether this node may act at all, and act for this epoch.
    pub(crate) fn authorised(&self, n: usize, action: &Action) -> Result<(), &'static str> {
        if self.has(crate::defect::Defect::ResumedLeaderActs) {
            return Ok(());
        }
        if !self.has_authority(n) {
            return Err("the quorum's lease is not valid");
        }
        let Some(group) = self.nodes[n].state.groups.get(&action.group) else { return Err("no such group") };
        if group.authorises(action.epoch) { Ok(()) } else { Err("the epoch is over") }
    }

    pub(crate) fn apply_soon(&mut self, n: usize) {
        let lag = self.setup.apply_lag[n];
        if lag == 0 {
            self.apply(n);
        } else if self.nodes[n].apply_due.is_none() {
            let due = self.now + self.dice.below(lag);
            self.nodes[n].apply_due = Some(due);
        }
    }

    pub(crate) fn apply_when_due(&mut self, n: usize) {
        if self.nodes[n].apply_due.is_some_and(|due| self.now >= due) {
            self.nodes[n].apply_due = None;
            self.apply(n);
        }
    }

    fn apply(&mut self, n: usize) {
        let mut changed = false;
        while self.nodes[n].applied < self.nodes[n].raft.commit {
            let node = &mut self.nodes[n];
            let index = node.applied + 1;
            let entry = node.raft.log[index - 1].clone();
            node.applied = index;
            node.applied_term = entry.term;
            self.committed(n, index, &entry);
            let rejected = match &entry.command {
                Some(command) => self.nodes[n].state.apply(index as u64, command).is_err(),
                None => false,
            };
            changed = true;
            self.settle_pending(n, index, entry.term, rejected);
        }
        if changed {
            self.touched.authority = true;
            self.follow_state(n);
            self.nodes[n].reconcile = true;
            self.reconcile(n);
            self.lead(n);
        }
    }

    fn settle_pending(&mut self, n: usize, index: usize, term: u64, rejected: bool) {
        let at = self.clock(n);
        let Some(leader_state) = self.nodes[n].leader_state.as_mut() else { return };
        let Some(pending) = leader_state.pending.filter(|p| p.index == index) else { return };
        leader_state.pending = None;
        leader_state.due = true;
        if rejected || pending.term != term {
            leader_state.rest_until = at.after(REST);
            self.coverage.mark(Mark::Rejected);
        }
    }

    pub(crate) fn lane_of_node(&self, n: usize) -> usize {
        self.setup.nodes[n]
    }
}
