//! Plans what the leader does next, from scratch each time, from the committed state and what the nodes see.
//!
//! So a new leader needs nothing else to continue a transition. Intent precedes effect: an action is planned
//! only for a phase that is committed. Each rule has a file of its own, and each kind of group its own rules. For each group, the first rule that
//! has a step wins.

mod acknowledgements;
mod block;
mod endpoint;
mod failback;
mod idle;
mod invariants;
mod kafka;
mod leave_unstable;
mod origin;
mod redis;
mod repeated_failovers;
mod take_leadership;
mod wait;

pub(crate) use endpoint::start as start_endpoint;
pub use failback::{Away, Failback, away};
pub(crate) use leave_unstable::to_stable_member;
pub(crate) use origin::Origin;
pub use redis::conclude;
pub(crate) use redis::{never_fenced, silent_writers, start};
pub use repeated_failovers::{FailoverPause, failover_delay, failover_pause};
pub use take_leadership::propose_barrier;
pub use wait::Wait;

use crate::decide::detect::{self, Tail};
use primacy_core::view::{CURRENT_WITHIN, Facts, View, group_entries};
use primacy_core::{
    Action, ActionKey, ActionKind, ActionVerb, Command, Durability, Epoch, Group, GroupKind, GroupName,
    MemberName, MemberSpec, Moment, NodeId, Phase, Proof, State, WallTime,
};
use std::cell::RefCell;
use std::time::Duration;

/// What a step does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepKind {
    /// Propose this command to the log.
    Propose(Command),
    /// Perform this action on a member.
    Perform(Action),
}

/// One step, and the rule that asks for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The rule's name.
    pub rule: &'static str,
    /// What to do.
    pub kind: StepKind,
}

impl Step {
    /// The action, if the step performs one.
    fn action(&self) -> Option<&Action> {
        match &self.kind {
            StepKind::Perform(action) => Some(action),
            StepKind::Propose(_) => None,
        }
    }
}

/// The next steps, and when to plan again at the latest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The rule of the first step; `steady` when there is none.
    pub rule: &'static str,
    /// The steps, in order.
    pub steps: Vec<Step>,
    /// None: plan again only when something changes.
    pub wake_at: Option<Moment>,
    /// What a single group waits for.
    pub wait: Option<Wait>,
}

/// The input of a rule.
pub(crate) struct Context<'a> {
    pub(crate) group: &'a Group,
    pub(crate) view: &'a View,
    pub(crate) now: Moment,
    pub(crate) wall: WallTime,
    /// What the rules wait for.
    pub(crate) waits: RefCell<Option<Wait>>,
}

/// The plan for all groups.
pub fn plan(state: &State, view: &View, now: Moment, wall: WallTime) -> Plan {
    let mut all = Plan { rule: "steady", steps: vec![], wake_at: None, wait: None };
    if let Some(step) = take_leadership::step(state, view, now, wall) {
        return Plan { rule: step.rule, steps: vec![step], wake_at: None, wait: None };
    }
    for name in state.groups.keys() {
        let one = plan_group(state, name, view, now, wall);
        all.wake_at = [all.wake_at, one.wake_at].into_iter().flatten().min();
        all.steps.extend(one.steps);
    }
    all.rule = all.steps.first().map_or("steady", |s| s.rule);
    all
}

/// The plan for one group.
pub fn plan_group(state: &State, name: &GroupName, view: &View, now: Moment, wall: WallTime) -> Plan {
    if let Some(step) = take_leadership::step(state, view, now, wall) {
        return Plan { rule: step.rule, steps: vec![step], wake_at: None, wait: None };
    }
    let Some(group) = state.groups.get(name) else {
        return Plan { rule: "steady", steps: vec![], wake_at: None, wait: None };
    };
    let context = Context { group, view, now, wall, waits: RefCell::default() };
    let (steps, returns_at) = match context.steps() {
        steps if steps.is_empty() => {
            let facts = Facts { state, view, now, wall };
            acknowledgements::end_lasting_outage(&context, &facts)
                .map(|steps| (steps, None))
                .or_else(|| leave_unstable::steps(&facts, group))
                .unwrap_or_else(|| failback::steps(&facts, group))
        }
        steps => (steps, None),
    };
    for step in &steps {
        invariants::check(&context, step);
    }
    let rule = steps.first().map_or("steady", |s| s.rule);
    let is_idle = steps.is_empty() && idle::is_idle(&context);
    let wake_at = if is_idle { now.after(idle::PLAN_EVERY) } else { context.wake_at() };
    let wake_at = Some(returns_at.map_or(wake_at, |at| at.min(wake_at)));
    Plan { rule, steps, wake_at, wait: context.waits.into_inner() }
}

/// What a group waits for, as the leader sees it.
pub fn wait(group: &Group, view: &View, now: Moment, wall: WallTime) -> Option<Wait> {
    if let Some(since) = view.queued.get(&group.spec.name) {
        return Some(Wait::for_turn(*since));
    }
    let context = Context { group, view, now, wall, waits: RefCell::default() };
    context.steps();
    context.waits.into_inner().or_else(|| Wait::for_boundary(group, view, now))
}

impl Context<'_> {
    fn steps(&self) -> Vec<Step> {
        match self.group.spec.kind {
            GroupKind::Redis(_) => redis::steps(self),
            GroupKind::Endpoint => endpoint::steps(self),
            GroupKind::Kafka(_) => kafka::steps(self),
        }
    }

    fn key(&self, epoch: Epoch, member: &MemberName, verb: ActionVerb) -> ActionKey {
        ActionKey { group: self.group.spec.name.clone(), epoch, member: member.clone(), verb }
    }

    /// Retries and timeouts need a new plan even if no node reports anything.
    fn wake_at(&self) -> Moment {
        let name = &self.group.spec.name;
        let retry = group_entries(&self.view.failures, name);
        let retry = retry.map(|(_, f)| f.at.after(backoff(f.count))).filter(|at| *at > self.now).min();
        let busy = self.group.transition.is_some()
            || self.group.primary.is_none()
            || self.doubts_the_primary()
            || acknowledgements::lasting_outage(self.group).is_some();
        let look_again = self.now.after(if busy { BUSY_EVERY } else { STEADY_EVERY });
        let expiry = self.group.transition.as_ref().filter(|t| t.phase == Phase::Fence && !t.planned);
        let expiry = expiry.map(|t| detect::expires_at(self.group, t, self.view));
        let waits_for_gates = self.group.transition.as_ref().is_some_and(|t| {
            let before_fence = (t.planned && self.group.spec.is_redis()) || self.group.is_fenced_by_gates();
            t.phase == Phase::Redirect || (t.phase == Phase::Fence && before_fence)
        });
        let gates = self.waits.borrow().as_ref().and_then(|wait| wait.until).filter(|_| waits_for_gates);
        let known = retry.into_iter().chain(expiry).chain(gates).filter(|at| *at > self.now);
        known.fold(look_again, Moment::min)
    }

    /// Whether this leader began, or woke up, only a moment ago. Reports of other nodes may still be on their
    /// way.
    fn has_just_woken(&self) -> bool {
        let since = self.view.awake_since.max(self.view.leading_since);
        self.now.since(since) < CURRENT_WITHIN
    }

    /// Whether a node that has not reported to such a leader yet may have the tail for `to`, and replies
    /// relied on it.
    fn awaits_a_tail(&self, to: &MemberName) -> bool {
        let (group, view, now) = (self.group, self.view, self.now);
        let unheard =
            || detect::witness_is_silent(group, view, now) || detect::copy_node_is_missing(group, view, now);
        let relied = group.spec.durability() != Durability::Async;
        relied && self.has_just_woken() && unheard() && detect::tail(group, view, to, now) == Tail::None
    }

    /// Whether a node may be lost together with a primary that gates have fenced. Such a failover is over before a
    /// silent node counts as away, and must give it no task.
    fn may_be_lost_too(&self, node: NodeId) -> bool {
        let proof = self.group.transition.as_ref().and_then(|t| t.proof.as_ref());
        matches!(proof, Some(Proof::Sealed { .. })) && !self.view.is_heard(node, self.now)
    }

    /// Whether there is evidence against the primary. Then silence becomes a verdict by time alone.
    fn doubts_the_primary(&self) -> bool {
        let primary = self.group.primary.as_ref();
        primary
            .is_some_and(|p| !detect::verdict(self.group, &p.member, self.view, self.now).evidence.is_empty())
    }

    /// An action under `epoch`, unless it runs already or has just failed.
    fn perform(
        &self,
        rule: &'static str,
        epoch: primacy_core::Epoch,
        member: &MemberSpec,
        kind: ActionKind,
    ) -> Option<Step> {
        let action = Action {
            group: self.group.spec.name.clone(),
            epoch,
            member: member.name.clone(),
            address: member.address.clone(),
            kind,
        };
        let key = action.key();
        if self.view.running.contains(&key) || self.is_backing_off(&key) {
            return None;
        }
        Some(Step { rule, kind: StepKind::Perform(action) })
    }

    /// As [`Self::perform`], for an action whose effect only every few probes read. It is not repeated
    /// before `shows_within`, nor after it failed for good.
    fn perform_seldom(
        &self,
        rule: &'static str,
        epoch: primacy_core::Epoch,
        member: &MemberSpec,
        kind: ActionKind,
        shows_within: Duration,
    ) -> Option<Step> {
        let step = self.perform(rule, epoch, member, kind)?;
        let key = step.action()?.key();
        let never = self.view.failures.get(&key).is_some_and(|failure| failure.permanent);
        let just_done = self.view.done.get(&key).is_some_and(|done| self.now.since(*done) < shows_within);
        (!never && !just_done).then_some(step)
    }

    fn is_backing_off(&self, key: &ActionKey) -> bool {
        let failed = self.view.failures.get(key).is_some_and(|f| self.now < f.at.after(backoff(f.count)));
        let seen = self.view.freshest(&key.group, &key.member).map(|(at, _)| at);
        let shows = |done: &Moment| {
            seen.is_some_and(|at| at >= done.after(SHOWS_AFTER)) || self.now >= done.after(REPEAT_AFTER)
        };
        failed || self.view.done.get(key).is_some_and(|done| !shows(done))
    }

    fn propose(rule: &'static str, command: Command) -> Vec<Step> {
        vec![Step { rule, kind: StepKind::Propose(command) }]
    }
}

/// A successful action is not repeated before the observations can show its effect. An observation from
/// another site may be made before the action and arrive after it.
const SHOWS_AFTER: Duration = Duration::from_millis(100);
const REPEAT_AFTER: Duration = Duration::from_millis(500);
const BUSY_EVERY: Duration = Duration::from_millis(50);
const STEADY_EVERY: Duration = Duration::from_millis(500);

/// How long an action that failed `count` times in a row waits: 20 ms doubled each time, at most a second.
fn backoff(count: u32) -> Duration {
    doubled(Duration::from_millis(20), count.saturating_sub(1), Duration::from_secs(1))
}

/// `first`, doubled so many times, and `longest` at most.
fn doubled(first: Duration, times: u32, longest: Duration) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(times)).min(longest)
}
