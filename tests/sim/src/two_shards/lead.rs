//! One node at each site, their probes, the leader's loop, and an operator who accepts each loss after a while.

use super::World;
use super::server::Life;
use super::setup::{Harm, Trigger};
use crate::Defect;
use crate::setup::{SITES, member, member_number, node_id, site};
use primacy_core::view::{
    ConnectFailure, EntranceReport, Failure, GateReport, GateRequests, LinkEnd, Observation, Reach, View,
};
use primacy_core::{Action, BlockReason, Cause, Command, Group, MaxLoss, Term};
use primacy_rules::decide::check::{self, Request};
use primacy_rules::decide::detect::observe;
use primacy_rules::decide::plan::{StepKind, conclude, plan};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

const PROBE_EVERY_MS: u64 = 100;
/// A probe reads the table this often, unless the shard is in trouble or the server has got `CLUSTER SETSLOT`.
const TABLE_EVERY_MS: u64 = 1_000;
const ELECTION_MS: u64 = 400;

#[derive(Default)]
pub(super) struct Nodes {
    pub(super) view: View,
    leader: usize,
    /// Set while no node leads.
    pub(super) elected_at_ms: Option<u64>,
    /// The last observation of each node and server.
    seen: BTreeMap<(usize, usize), Observation>,
    /// The actions under way, with the time of their effect.
    actions: VecDeque<(u64, Action)>,
    has_news: bool,
    index: u64,
    /// The commits and actions since the first server has stopped.
    steps: u64,
}

impl World {
    pub(super) fn found(&mut self) {
        let max_loss = if self.has(Defect::BudgetIgnored) { MaxLoss::Any } else { MaxLoss::Auto };
        let groups = (0..self.setup.shards).map(|shard| self.setup.spec(shard, max_loss)).collect();
        self.commit(&Command::ConfigureGroups { groups, prune: false, by: "op".to_owned(), at: self.wall() });
        (self.nodes.leader, self.nodes.elected_at_ms) = (self.dice.index(SITES), Some(PROBE_EVERY_MS));
    }

    pub(super) fn group(&self, shard: usize) -> Option<&Group> {
        self.state.groups.values().nth(shard)
    }

    /// The committed primary of a shard.
    pub(super) fn primary(&self, shard: usize) -> Option<usize> {
        Some(member_number(&self.group(shard)?.primary.as_ref()?.member))
    }

    pub(super) fn depose(&mut self) {
        self.nodes.elected_at_ms = Some(self.now_ms + ELECTION_MS);
        self.nodes.actions.clear();
    }

    pub(super) fn stop_node(&mut self, node: usize) {
        self.nodes.seen.retain(|(by, _), _| *by != node);
        for witness in &mut self.witnesses {
            witness.take_if(|witness| witness.node == node);
        }
        if self.nodes.leader == node {
            self.depose();
        }
    }

    pub(super) fn restart_nodes(&mut self) {
        (0..SITES).for_each(|node| self.stop_node(node));
        self.forget_answers();
    }

    pub(super) fn lead(&mut self) {
        if self.suffers(Harm::RestartNodes) {
            return;
        }
        if self.nodes.elected_at_ms.take_if(|at| *at <= self.now_ms).is_some() {
            self.elect();
        }
        let is_probe_due = self.now_ms.is_multiple_of(PROBE_EVERY_MS);
        if is_probe_due {
            (0..self.servers.len()).for_each(|m| self.observe(m));
        }
        while let Some((_, action)) = self.nodes.actions.pop_front_if(|(at, _)| *at <= self.now_ms) {
            self.finish(&action);
        }
        if self.nodes.elected_at_ms.is_none() && (std::mem::take(&mut self.nodes.has_news) || is_probe_due) {
            (0..self.setup.shards).for_each(|shard| self.keep_witness(shard));
            self.take_steps();
            (0..self.setup.shards).for_each(|shard| self.consent(shard));
        }
    }

    /// The next leader knows the log, and the last observations of the nodes that run.
    fn elect(&mut self) {
        let next = (1..=SITES).map(|n| (self.nodes.leader + n) % SITES).find(|node| self.is_site_up(*node));
        self.nodes.leader = next.unwrap_or_default();
        self.say(&format!("{} leads", site(self.nodes.leader)));
        let since =
            self.state.groups.keys().map(|name| (name.clone(), self.now())).collect::<BTreeMap<_, _>>();
        self.nodes.view = View {
            me: node_id(self.nodes.leader),
            term: Term(self.nodes.view.term.0 + 1),
            leading_since: self.now(),
            leading_since_wall: self.wall(),
            nodes: (0..SITES).map(|node| (node_id(node), site(node))).collect(),
            primary_since: since.clone(),
            copy_node_since: since.clone(),
            phase_since: since,
            ..View::default()
        };
        for ((node, m), observation) in self.nodes.seen.clone() {
            self.report(node, m, observation);
        }
    }

    fn observe(&mut self, m: usize) {
        let is_calm = self.group(m / SITES).is_some_and(|g| g.transition.is_none()) && self.serves(m / SITES);
        if !is_calm || self.now_ms.is_multiple_of(TABLE_EVERY_MS) {
            self.servers[m].probed_table = None;
        }
        let (now, life) = (self.now(), self.servers[m].life);
        let answer = (life == Life::Up).then(|| Arc::new(self.probe(m)));
        if let Some(status) = &answer {
            self.note_answer(m, status);
        }
        for node in 0..SITES {
            if !self.is_site_up(node) {
                continue;
            }
            let before = self.nodes.seen.remove(&(node, m));
            let since = match &before {
                Some(Observation { reach: Reach::Down { since, .. }, .. }) => *since,
                Some(_) | None => now,
            };
            let last_up = answer.clone().map(|status| (now, status)).or(before.and_then(|seen| seen.last_up));
            let down = || Reach::Down {
                since,
                ended: last_up
                    .as_ref()
                    .map(|_| if life == Life::Killed { LinkEnd::Eof } else { LinkEnd::Unanswered }),
                connect: Some(if life == Life::Killed {
                    ConnectFailure::Refused
                } else {
                    ConnectFailure::Unreachable
                }),
                exited_pid: None,
                access: None,
                busy_since: None,
                detail: String::new(),
            };
            let reach = answer.clone().map_or_else(down, Reach::Up);
            let observation =
                Observation { last_up, rate_peak_bytes: Some(1_000), ..Observation::new(now, reach) };
            self.nodes.seen.insert((node, m), observation.clone());
            self.report(node, m, observation);
        }
    }

    fn report(&mut self, node: usize, m: usize, observation: Observation) {
        let now = self.now();
        if let Some(group) = self.state.groups.values().nth(m / SITES) {
            self.nodes.view.heard.insert(node_id(node), now);
            let no_gates = GateReport {
                at: now,
                epoch: group.epoch_last(),
                open: false,
                applied: None,
                shut_since: None,
                last_shut: None,
                requests: GateRequests::Untracked,
                entrance: EntranceReport::default(),
                settings_changed_at: None,
            };
            self.nodes.view.gates.insert((group.spec.name.clone(), node_id(node)), no_gates);
            observe(&mut self.nodes.view, group, &member(m), node_id(node), observation);
        }
    }

    /// The leader has one proposal under way at a time.
    fn take_steps(&mut self) {
        for step in plan(&self.state, &self.nodes.view, self.now(), self.wall()).steps {
            match step.kind {
                StepKind::Propose(command) => return self.commit(&command),
                StepKind::Perform(action) => {
                    self.nodes.view.running.insert(action.key());
                    self.nodes.actions.push_back((self.now_ms + self.setup.action_ms, action));
                }
            }
        }
    }

    fn finish(&mut self, action: &Action) {
        let (key, m, now) = (action.key(), member_number(&action.member), self.now());
        self.nodes.view.running.remove(&key);
        if !self.state.groups.get(&action.group).is_some_and(|group| group.authorises(action.epoch)) {
            return;
        }
        let result = self.perform(m, &action.kind);
        self.say(&format!("m{m}: {:?}: {:?}", action.kind, result.as_ref().map(drop)));
        self.count_step();
        if self.nodes.elected_at_ms.is_some() {
            return;
        }
        self.nodes.has_news = true;
        match result {
            Ok(outcome) => {
                self.nodes.view.failures.remove(&key);
                self.nodes.view.done.insert(key, now);
                for command in conclude(&self.state, action, &outcome, self.wall(), self.wall()) {
                    self.commit(&command);
                }
            }
            Err(message) => {
                let count = self.nodes.view.failures.get(&key).map_or(1, |known| known.count + 1);
                let failure = Failure { count, at: now, message: message.to_owned(), permanent: false };
                self.nodes.view.failures.insert(key, failure);
            }
        }
    }

    fn commit(&mut self, command: &Command) {
        let marks = |group: &Group| {
            (group.primary.as_ref().map(|p| p.epoch), group.transition.as_ref().map(|t| (t.epoch, t.phase)))
        };
        let (before, now) = (self.state.groups.values().map(marks).collect::<Vec<_>>(), self.now());
        self.nodes.index += 1;
        let result = self.state.apply(self.nodes.index, command).map(drop);
        self.say(&format!("commit {command:?}: {result:?}"));
        let view = &mut self.nodes.view;
        view.follow_leadership(&self.state);
        let mut promoted = None;
        for ((name, group), (primary, phase)) in self.state.groups.iter().zip(before) {
            if marks(group).0 != primary {
                view.primary_since.insert(name.clone(), now);
                view.copy_node_since.insert(name.clone(), now);
                promoted.clone_from(&group.transition);
            }
            if marks(group).1 != phase {
                view.phase_since.insert(name.clone(), now);
            }
        }
        if let Some(transition) = promoted {
            self.check_promotion(&transition);
        }
        self.nodes.has_news = true;
        self.count_step();
    }

    fn count_step(&mut self) {
        if self.first_fault_ms.is_some() {
            self.nodes.steps += 1;
            self.strike(Trigger::Leader(self.nodes.steps));
        }
    }

    fn consent(&mut self, shard: usize) {
        let Some((group, block)) = self.group(shard).and_then(|group| Some((group, group.blocked.as_ref()?)))
        else {
            return;
        };
        let has_waited =
            self.wall().since(block.since).as_millis() >= u128::from(self.setup.consent_ms[shard]);
        if !(has_waited && matches!(block.reason, BlockReason::LossOverBudget { .. }))
            || self.nodes.elected_at_ms.is_some()
        {
            return;
        }
        let request = Request {
            group: group.spec.name.clone(),
            to: None,
            requested_by: "op".to_owned(),
            reason: None,
            allow_data_loss: true,
            allow_differences: false,
            cause: Cause::Operator,
        };
        let checked = check::failover(&self.state, &self.nodes.view, &request, self.now(), self.wall());
        if let Ok(start) = checked.and_then(|checked| checked.start) {
            self.commit(&Command::StartTransition(Box::new(start)));
        }
    }
}
