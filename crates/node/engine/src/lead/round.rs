//! The leader's loop: from news to plans, commands and actions, for one leadership.
//!
//! Each group is planned separately, when it is due. The first proposal of a plan delays its further steps
//! until it is committed. Actions of different groups run at the same time. Nothing waits for a timer tick.

use super::actions::{self, ActionResult, Actions};
use super::backlog::Backlog;
use super::event_log::EventLog;
use super::fault::{self, Place, command_word};
use super::recovery::{Recovery, RecoveryRounds};
use super::starts::Starts;
use super::verdicts::Verdicts;
use crate::observe::{ClusterView, Neighbours, ProbeRequests, learners, until, voters};
use crate::site::SiteServices;
use crate::timers::Timers;
use futures::future::{BoxFuture, FutureExt, join_all};
use futures::stream::{FuturesUnordered, StreamExt};
use metrics::{counter, gauge, histogram};
use primacy_consensus::{CommitResult, Consensus, ProposeError};
use primacy_core::view::GroupKey;
use primacy_core::{
    Action, ActionKey, ActionVerb, CollectOrdered, Command, GroupName, Moment, NodeId, Revision, Term,
};
use primacy_redis::ActionExecutor;
use primacy_rules::decide::plan::{self, Plan, Step, StepKind};
use primacy_rules::decide::transaction_boundary::Boundary;
use primacy_runtime::{now, slot_within, wall, yield_now};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tracing::{debug, info, warn};

/// How long a command may take to be committed. After that its outcome counts as unknown.
const PROPOSE_WITHIN: Duration = Duration::from_secs(2);
/// How long a group is not planned after a command was rejected, or after its outcome is unknown.
const REST: Duration = Duration::from_millis(20);
/// How often the set of voting nodes is read again. It is also read at each change.
const NODES_EVERY: Duration = Duration::from_millis(200);
/// Groups in trouble ask for many plans without news. Together they get one in this time, and each gets one within
/// [`SOON`].
const PLANS_APART: Duration = Duration::from_micros(500);
const SOON: Duration = Duration::from_millis(400);
/// A plan that is at least this far away moves forward to a common tick.
const DISTANT: Duration = Duration::from_secs(4);
/// While transitions wait for their turn, a group that serves gets a plan without news only this often.
const SERVING_EVERY: Duration = Duration::from_secs(2);
/// How often a group is planned whose switchover waits for transactions.
const BOUNDARY_EVERY: Duration = Duration::from_millis(100);
/// The number of groups that are planned before other tasks of the thread may run.
const PLANS_AT_ONCE: usize = 16;

/// The leader's part of a node.
pub(crate) struct Lead {
    pub(crate) me: NodeId,
    pub(crate) consensus: Consensus,
    pub(crate) executor: ActionExecutor,
    pub(crate) cluster_view: Arc<ClusterView>,
    pub(crate) probe_requests: Arc<ProbeRequests>,
    pub(crate) neighbours: Arc<Neighbours>,
    pub(crate) services: Arc<SiteServices>,
    pub(crate) recovery: Arc<Recovery>,
}

impl Lead {
    /// Leads whenever this node is the leader, until it is dropped.
    pub(crate) async fn run(mut self) {
        let consensus = self.consensus.clone();
        self.executor =
            self.executor.permitted_by(move |action| actions::authorised(&consensus, action).is_ok());
        let mut leadership = self.consensus.leadership();
        loop {
            let (leading, term) = {
                let view = leadership.borrow_and_update();
                (view.leading, view.term)
            };
            gauge!("primacy_node_leading").set(f64::from(u8::from(leading)));
            if !leading {
                if leadership.changed().await.is_err() {
                    return;
                }
                continue;
            }
            info!(term = term.0, "this node leads");
            self.cluster_view.begin_leading(term, now(), &self.consensus);
            let lost = {
                let still = |v: &primacy_consensus::LeadershipView| v.leading && v.term == term;
                let over = leadership.wait_for(|v| !still(v));
                let mut round = Round::new(&self, term);
                tokio::select! {
                    biased;
                    over = over => over,
                    () = round.run() => return,
                }
            };
            self.cluster_view.stop_leading();
            info!(term = term.0, "this node no longer leads");
            if lost.is_err() {
                return;
            }
        }
    }
}

/// Commands that were proposed together, and the result of each.
struct ProposalResults {
    /// `None`: the commands concern the whole cluster.
    group: Option<GroupName>,
    each: Vec<(&'static str, Duration, Result<CommitResult, ProposeError>)>,
}

/// One leadership.
struct Round<'a> {
    lead: &'a Lead,
    term: Term,
    actions: Actions,
    proposals: FuturesUnordered<BoxFuture<'static, ProposalResults>>,
    /// The pending proposals of each group: those of its plan, and those that report finished actions.
    proposing: BTreeMap<GroupName, usize>,
    /// The view has followed the state at least to this revision.
    followed: Revision,
    assuming: bool,
    /// Whether a proposal with an unknown outcome may still be committed. Then nothing is planned until a
    /// later one is.
    uncertain: bool,
    /// When a group needs a new plan even without news.
    wake_at: Timers,
    /// The groups whose last plan asked for the next one within [`SOON`].
    hurried: BTreeSet<GroupName>,
    /// Until when a group is not planned.
    rest_until: Timers,
    /// Until when no group is planned.
    all_rest_until: Option<Moment>,
    backlog: Backlog,
    starts: Starts,
    nodes_at: Moment,
    /// The nodes that reported at the last look.
    heard: BTreeSet<NodeId>,
    log: EventLog,
    verdicts: Verdicts,
    recovery: RecoveryRounds<'a>,
}

impl<'a> Round<'a> {
    fn new(lead: &'a Lead, term: Term) -> Round<'a> {
        Round {
            lead,
            term,
            actions: Actions::default(),
            proposals: FuturesUnordered::new(),
            proposing: BTreeMap::new(),
            followed: Revision::default(),
            assuming: false,
            uncertain: false,
            wake_at: Timers::default(),
            hurried: BTreeSet::new(),
            rest_until: Timers::default(),
            all_rest_until: None,
            backlog: Backlog::default(),
            starts: Starts::default(),
            nodes_at: Moment(0),
            heard: BTreeSet::new(),
            log: lead.consensus.read(EventLog::begin),
            verdicts: Verdicts::default(),
            recovery: RecoveryRounds::new(&lead.recovery, &lead.cluster_view, &lead.services.links),
        }
    }

    async fn run(&mut self) {
        let mut revisions = self.lead.consensus.revision_watch();
        let lead = self.lead;
        self.follow_state();
        loop {
            self.refresh_nodes();
            self.mark_due();
            let has_more = self.plan_due();
            if has_more {
                yield_now().await;
            }
            self.advance_recovery();
            let wake_at = self.next_wake();
            tokio::select! {
                biased;
                changed = revisions.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    self.follow_state();
                }
                Some(proposed) = self.proposals.next() => self.on_proposed(proposed),
                done = self.actions.next() => self.on_done(done),
                () = self.recovery.woken() => {}
                () = lead.cluster_view.woken() => {}
                () = std::future::ready(()), if has_more => {}
                () = until(wake_at) => {}
            }
            self.take_in_results();
        }
    }

    /// Takes in all proposals and actions that have ended. One at a time, each would wait for a round of plans.
    fn take_in_results(&mut self) {
        while let Some(Some(proposed)) = self.proposals.next().now_or_never() {
            self.on_proposed(proposed);
        }
        while let Some(done) = self.actions.next().now_or_never() {
            self.on_done(done);
        }
    }

    fn follow_state(&mut self) {
        let consensus = &self.lead.consensus;
        self.followed = consensus.read(|state| state.revision);
        self.lead.cluster_view.follow(now(), consensus);
        self.lead.cluster_view.read(|view| consensus.read(|state| self.log.note_streams(state, view)));
        consensus.read(|state| self.log.follow(state));
        self.nodes_at = Moment(0);
    }

    /// Reads the nodes and their distance again. Only the observations of voters count in a verdict.
    fn refresh_nodes(&mut self) {
        let at = now();
        self.lead.cluster_view.heard_myself(at);
        if at < self.nodes_at {
            return;
        }
        self.nodes_at = slot_within(NODES_EVERY);
        self.starts.note_round_trip(self.lead.neighbours.round_trip_max());
        self.lead.cluster_view.set_nodes(voters(&self.lead.consensus), learners(&self.lead.consensus));
        self.lead.cluster_view.note_reach(
            &self.lead.consensus.membership(),
            self.lead.neighbours.cut_lines(),
            at,
        );
        let heard = self.lead.cluster_view.read(|view| {
            view.nodes
                .keys()
                .copied()
                .filter(|node| view.is_heard(*node, at))
                .collect_ordered::<BTreeSet<_>>()
        });
        // An idle group has no timer for a node that falls silent.
        if let Some(heard) = heard.filter(|heard| *heard != self.heard) {
            self.heard = heard;
            self.lead.cluster_view.set_all_due();
        }
    }

    fn next_wake(&self) -> Option<Moment> {
        let timers =
            [self.wake_at.next(), self.rest_until.next(), self.all_rest_until, self.starts.next_at()];
        timers.into_iter().flatten().chain([self.nodes_at, self.recovery.next_at()]).min()
    }

    /// Makes the groups due whose timers have ended, or whose turn has come.
    fn mark_due(&mut self) {
        let at = now();
        self.all_rest_until = self.all_rest_until.filter(|until| at < *until);
        let admitted = self.starts.admit(at);
        for group in &admitted {
            self.lead.cluster_view.set_queued(group, None);
        }
        let due = [self.wake_at.take_due(at), self.rest_until.take_due(at), admitted];
        due.iter().flatten().for_each(|group| self.lead.cluster_view.set_due(group));
    }

    /// Plans some of the groups that are due. Returns whether others are left.
    fn plan_due(&mut self) -> bool {
        if self.assuming || self.all_rest_until.is_some() {
            return false;
        }
        let (at, stamp) = (now(), wall());
        if !self.assumed() {
            self.assume(at, stamp);
            return false;
        }
        if self.uncertain {
            if let Some(command) = self.lead.consensus.read(|state| plan::propose_barrier(state, stamp)) {
                self.declare(command);
            }
            return false;
        }
        let due = self.lead.cluster_view.take_due();
        self.lead.consensus.read(|state| {
            for name in due {
                let priority = state.groups.get(&name).map_or(0, |group| group.spec.policy.priority);
                let has_turn = self.starts.has_turn(&name);
                self.backlog.add(name, has_turn, priority);
            }
        });
        for _ in 0..PLANS_AT_ONCE {
            let Some((group, priority)) = self.backlog.take() else { break };
            // A waiting group becomes due again when its proposal is done, its rest is over, or its turn has come.
            let waits = self.proposing.contains_key(&group)
                || self.rest_until.has(&group)
                || self.starts.is_waiting(&group, priority);
            if !waits {
                self.plan_group(group, priority);
            }
        }
        !self.backlog.is_empty()
    }

    /// Keeps the record, and starts the transitions of a run. A group with a proposal under way is left for the next round.
    fn advance_recovery(&mut self) {
        for start in self.recovery.round_if_due() {
            let group = start.group.clone();
            let is_busy =
                self.uncertain || self.proposing.contains_key(&group) || self.rest_until.has(&group);
            if !is_busy && self.lead.services.await_boundary(&start) == Boundary::Reached {
                self.propose(Some(group), vec![Command::StartTransition(Box::new(start))]);
            }
        }
    }

    fn assumed(&self) -> bool {
        let (me, term) = (self.lead.me, self.term);
        self.lead.consensus.read(|state| state.leadership.is_some_and(|l| l.node == me && l.term == term))
    }

    fn assume(&mut self, at: Moment, stamp: primacy_core::WallTime) {
        let lead = self.lead;
        let plan =
            lead.cluster_view.read(|view| lead.consensus.read(|state| plan::plan(state, view, at, stamp)));
        let Some(Plan { steps, .. }) = plan else { return };
        if let Some(StepKind::Propose(command)) = steps.into_iter().next().map(|step| step.kind) {
            self.declare(command);
        }
    }

    fn declare(&mut self, command: Command) {
        self.assuming = true;
        self.uncertain = false;
        self.propose(None, vec![command]);
    }

    fn plan_group(&mut self, group: GroupName, priority: u32) {
        let (lead, at, stamp) = (self.lead, now(), wall());
        let (verdicts, has_queue) = (&mut self.verdicts, self.starts.has_queue());
        let planned = lead.cluster_view.read_in_step(&lead.consensus, &group, |state, view| {
            verdicts.follow(state, &group, view, at);
            // A fence or a kill may wait for a server that does not answer, and a catch-up or a rewind for a store. That is no work.
            let running = view.running.range(ActionKey::first(&group)..).take_while(|key| key.group == group);
            let acts = running
                .map(|key| key.verb)
                .any(|verb| !verb.feeds() && !matches!(verb, ActionVerb::Fence | ActionVerb::Kill));
            let can_wait = has_queue && state.groups.get(&group).is_some_and(|group| view.serves(group, at));
            (plan::plan_group(state, &group, view, at, stamp), acts, can_wait)
        });
        let Some((mut plan, acts, can_wait)) = planned else { return };
        counter!("primacy_rule_calls_total", "kind" => "plan").increment(1);
        let boundary = match plan.steps.first() {
            Some(Step { kind: StepKind::Propose(Command::StartTransition(start)), .. }) => {
                Some(if start.planned { lead.services.await_boundary(start) } else { Boundary::Reached })
            }
            Some(_) | None => None,
        };
        if boundary.as_ref().is_some_and(|boundary| *boundary != Boundary::Reached) {
            let wait = lead.cluster_view.read_in_step(&lead.consensus, &group, |state, view| {
                plan::wait(state.groups.get(&group)?, view, at, stamp)
            });
            plan =
                Plan { steps: vec![], wake_at: Some(at.after(BOUNDARY_EVERY)), wait: wait.flatten(), ..plan };
        } else if boundary.is_some() && !self.starts.ask(&group, priority, at) {
            lead.cluster_view.set_queued(&group, Some(at));
            plan = Plan { steps: vec![], wake_at: None, wait: Some(plan::Wait::for_turn(at)), ..plan };
        } else if plan.steps.is_empty() && !acts {
            self.starts.give_back(&group, at);
        }
        self.log.wait(&group, plan.wait);
        let not_before = if can_wait { at.after(SERVING_EVERY) } else { at };
        self.wake_later(&group, plan.wake_at.map(|wake| wake.max(not_before)), at);
        for step in plan.steps {
            counter!("primacy_plan_steps_total", "rule" => step.rule).increment(1);
            match step.kind {
                StepKind::Propose(command) => {
                    debug!(%group, rule = step.rule, command = command_word(&command), "proposing");
                    self.propose(Some(group), vec![command]);
                    return;
                }
                StepKind::Perform(action) => self.perform(step.rule, action),
            }
        }
    }

    /// Sets when a group gets its next plan without news.
    fn wake_later(&mut self, group: &GroupName, wanted_at: Option<Moment>, at: Moment) {
        if wanted_at.is_some_and(|wake| wake.since(at) < SOON) {
            self.hurried.insert(group.clone());
        } else {
            self.hurried.remove(group);
        }
        let earliest = at.after((PLANS_APART * self.hurried.len() as u32).min(SOON));
        // A plan that comes early names its time again.
        let shared = |wake: Moment| {
            let rest = wake.since(at);
            if rest < DISTANT { wake } else { slot_within(Duration::from_secs(rest.as_secs())).min(wake) }
        };
        self.wake_at.set(group, wanted_at.map(|wake| shared(wake).max(earliest)));
    }

    fn perform(&mut self, rule: &'static str, action: Action) {
        let (group, member, word) = (&action.group, &action.member, action.kind.word());
        if let Err(why) = actions::authorised(&self.lead.consensus, &action) {
            debug!(%group, %member, action = word, why, "not performed");
            return;
        }
        let span = self.log.span(group, action.epoch);
        debug!(parent: &span, %group, %member, rule, action = word, "performing");
        self.lead.cluster_view.started(action.key());
        self.actions.begin(&self.lead.executor, &self.lead.services, action, span);
    }

    /// Proposes commands that depend on each other, without waiting for each commit: between sites, each wait
    /// is a round trip.
    fn propose(&mut self, group: Option<GroupName>, commands: Vec<Command>) {
        let one = |command: Command| {
            let consensus = self.lead.consensus.clone();
            async move {
                let (word, began) = (command_word(&command), now());
                let result = consensus.propose(command, PROPOSE_WITHIN).await;
                if result.is_ok() {
                    fault::reach(Place::Committed(word));
                }
                (word, now().since(began), result)
            }
        };
        if let Some(group) = &group {
            *self.proposing.entry(group.clone()).or_default() += 1;
        }
        let all = join_all(commands.into_iter().map(one));
        self.proposals.push(Box::pin(async move { ProposalResults { group, each: all.await } }));
    }

    fn on_proposed(&mut self, proposed: ProposalResults) {
        let ProposalResults { group, each } = proposed;
        if let Some(group) = &group {
            if let Some(count) = self.proposing.remove(group).filter(|count| *count > 1) {
                self.proposing.insert(group.clone(), count - 1);
            }
            self.lead.cluster_view.set_due(group);
        } else {
            self.assuming = false;
            self.uncertain |= each.iter().any(|(_, _, result)| result.is_err());
        }
        for (word, took, result) in each {
            self.note_result(group.as_ref(), word, took, result);
        }
    }

    fn note_result(
        &mut self,
        group: Option<&GroupName>,
        word: &'static str,
        took: Duration,
        result: Result<CommitResult, ProposeError>,
    ) {
        let about = group.map_or("cluster", GroupName::as_str);
        let label = match result {
            Ok(committed) => {
                histogram!("primacy_commit_seconds").record(took.as_secs_f64());
                // The committed command is in the state by now, even if the watch has not fired yet.
                if committed.events.is_empty() || committed.revision > self.followed {
                    self.follow_state();
                }
                "committed"
            }
            Err(ProposeError::Rejected(rejected)) => {
                debug!(group = about, command = word, rule = rejected.code(), %rejected, "rejected, planning anew");
                self.rest(group);
                "rejected"
            }
            Err(ProposeError::NotLeader { .. }) => {
                debug!(group = about, command = word, "this node no longer leads");
                self.rest(group);
                "not_leader"
            }
            Err(ProposeError::OutcomeUnknown { reason }) => {
                warn!(group = about, command = word, reason, "not known to be committed");
                self.uncertain = true;
                self.rest(group);
                "unknown"
            }
            Err(ProposeError::Unavailable { reason }) => {
                warn!(group = about, command = word, reason, "not proposed, planning anew");
                self.rest(group);
                "unavailable"
            }
        };
        counter!("primacy_proposals_total", "command" => word, "result" => label).increment(1);
    }

    fn rest(&mut self, group: Option<&GroupName>) {
        let until = Some(now().after(REST));
        match group {
            Some(group) => drop(self.rest_until.set(group, until)),
            None => self.all_rest_until = until,
        }
    }

    fn on_done(&mut self, done: ActionResult) {
        let ActionResult { action, started, took, result } = done;
        let (key, word, at) = (action.key(), action.kind.word(), now());
        let span = self.log.span(&action.group, action.epoch);
        let (group, member) = (&action.group, &action.member);
        let label = match result {
            Ok(outcome) => {
                info!(parent: &span, %group, %member, action = word, ms = ms(took), "done");
                self.lead.cluster_view.worked(&key, at);
                self.lead.probe_requests.ask(group);
                let conclude = |state: &_| plan::conclude(state, &action, &outcome, started, wall());
                let commands = self.lead.consensus.read(conclude);
                if !commands.is_empty() {
                    self.propose(Some(group.clone()), commands);
                }
                "done"
            }
            Err(error) => {
                let count = self.lead.cluster_view.failed(&key, at, error.message.clone(), error.permanent);
                // Logged at the first failure, then each time that the number of tries has doubled.
                if count.is_power_of_two() {
                    warn!(parent: &span, %group, %member, action = word, tries = count, error = error.message, "failed");
                }
                "failed"
            }
        };
        counter!("primacy_actions_total", "action" => word, "result" => label).increment(1);
        histogram!("primacy_action_seconds", "action" => word).record(took.as_secs_f64());
    }
}

fn ms(duration: Duration) -> f64 {
    duration.as_micros() as f64 / 1e3
}
