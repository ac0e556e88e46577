//! The conditions for a transition that an operator requests. `--dry-run` prints them.

mod acknowledgement;
mod common;
mod endpoint;
pub mod forecast;
pub mod host_off;
mod kafka;
mod lost_host;
pub(crate) mod majority;
mod redis;
mod seen;

pub(crate) use acknowledgement::can_keep_copy;
pub use acknowledgement::{WouldStop, stops_with_one_site, would_stop};
pub(crate) use kafka::blocking_differences;
pub use kafka::standby_findings;
pub use lost_host::{blocks_under_load, lost_host};
pub(crate) use lost_host::{lost_majority, why_stops};
pub use majority::removal_needs;
pub use primacy_core::state::findings::Refusal;
use primacy_core::state::findings::Rule;
pub(crate) use redis::switchover as redis_switchover;
pub use seen::unchanged_since;

use crate::decide::plan::Context;
use primacy_core::view::View;
use primacy_core::{
    Cause, Group, GroupKind, GroupName, MemberName, Moment, Phase, Primary, StartTransition, State, WallTime,
};
use std::cell::RefCell;
use std::time::Duration;

/// One condition and whether it holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// The name of the check, for tables and programs.
    pub name: Rule,
    /// Whether the condition holds.
    pub passed: bool,
    /// What was found.
    pub detail: String,
}

/// The transition that an operator requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The group whose primary is to change.
    pub group: GroupName,
    /// The requested primary. If none is named, the rules choose one.
    pub to: Option<MemberName>,
    /// Who requests it.
    pub requested_by: String,
    /// The reason that the operator gave.
    pub reason: Option<String>,
    /// Whether a failover may lose more than the budget, and whether a Kafka switchover aborts open transactions.
    pub allow_data_loss: bool,
    /// Whether what clients would find changed is accepted: switchover only.
    pub allow_differences: bool,
    /// `Operator`, or `Failback` for a switchover to the healthy member with the highest priority.
    pub cause: Cause,
}

/// The checks and their result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckResults {
    /// All of them, passed or not.
    pub checks: Vec<Check>,
    /// The intent of the transition, or the first rule that refuses it.
    pub start: Result<StartTransition, Refusal>,
}

impl CheckResults {
    /// How long a switchover waits for a refusal that [may pass](CheckResults::may_pass).
    pub const PASSES_WITHIN: Duration = Duration::from_secs(3);

    /// Whether the request is refused for what may be a moment's delay, also of the member that it names.
    pub fn may_pass(&self) -> bool {
        let is_silent =
            self.checks.iter().any(|check| check.name == Rule::CandidateReachable && !check.passed);
        let delays = [
            Rule::NodesReport,
            Rule::PrimaryServes,
            Rule::PrimaryReachable,
            Rule::CandidateReachable,
            Rule::Lag,
            Rule::Slots,
        ];
        self.start.as_ref().is_err_and(|refusal| {
            delays.contains(&refusal.code) || refusal.code == Rule::Candidate && is_silent
        })
    }
}

/// The checks of a switchover.
///
/// # Errors
/// [`Refusal`] when the group or member does not exist, or there is no primary to switch from.
pub fn switchover(
    state: &State,
    view: &View,
    request: &Request,
    now: Moment,
    wall: WallTime,
) -> Result<CheckResults, Refusal> {
    let (group, primary) = group_and_primary(state, request)?;
    let Some(primary) = primary else {
        let message = format!("group {0} has no primary yet; `primacy status {0}` says why", request.group);
        return Err(Refusal { code: Rule::NoPrimary, message });
    };
    let c = context(group, view, now, wall);
    match group.spec.kind {
        GroupKind::Redis(_) => Ok(redis::switchover(&c, primary, request)),
        GroupKind::Endpoint => Ok(endpoint::switchover(&c, primary, request)),
        GroupKind::Kafka(_) => kafka::switchover(&c, primary, request),
    }
}

/// The checks of a failover by an operator.
///
/// # Errors
/// [`Refusal`] when the group or member does not exist.
pub fn failover(
    state: &State,
    view: &View,
    request: &Request,
    now: Moment,
    wall: WallTime,
) -> Result<CheckResults, Refusal> {
    let (group, primary) = group_and_primary(state, request)?;
    let c = context(group, view, now, wall);
    match group.spec.kind {
        GroupKind::Redis(_) => Ok(redis::failover(&c, primary, request, &[])),
        GroupKind::Endpoint => Ok(endpoint::failover(&c, primary, request)),
        GroupKind::Kafka(_) => kafka::failover(&c, primary, request),
    }
}

/// Collects checks. The first one that fails is the refusal.
#[derive(Default)]
struct Checklist {
    checks: Vec<Check>,
    refusal: Option<Refusal>,
}

impl Checklist {
    /// Adds one. `detail` says what was found, whether or not it passed.
    fn check(&mut self, name: Rule, passed: bool, detail: impl Into<String>) {
        let detail = detail.into();
        if !passed && self.refusal.is_none() {
            self.refusal = Some(Refusal { code: name, message: detail.clone() });
        }
        self.checks.push(Check { name, passed, detail });
    }

    fn finish(self, start: impl FnOnce() -> Option<StartTransition>) -> CheckResults {
        let refusal = Refusal { code: Rule::Candidate, message: "no member can be promoted".to_owned() };
        let start = match self.refusal {
            Some(refusal) => Err(refusal),
            None => start().ok_or(refusal),
        };
        CheckResults { checks: self.checks, start }
    }
}

/// The group and its primary, if it has one; or the refusal if the group or the member does not exist.
fn group_and_primary<'a>(
    state: &'a State,
    request: &Request,
) -> Result<(&'a Group, Option<&'a Primary>), Refusal> {
    let Some(group) = state.groups.get(&request.group) else {
        let message = format!("there is no group {}; `primacy groups` lists them", request.group);
        return Err(Refusal { code: Rule::UnknownGroup, message });
    };
    if let Some(to) = request.to.as_ref().filter(|to| group.spec.member(to).is_none()) {
        let message = format!("group {0} has no member {to}; `primacy status {0}` lists them", request.group);
        return Err(Refusal { code: Rule::UnknownMember, message });
    }
    Ok((group, group.primary.as_ref()))
}

/// Whether a transition begins by stopping a primary that still serves.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Planning {
    Planned,
    Unplanned,
}

/// Fails if another transition is running. An unplanned transition may replace one whose promotion is
/// committed: the new primary can fail before it accepts writes.
fn no_transition(list: &mut Checklist, group: &Group, planning: Planning) {
    let consent = group.waits_for_consent();
    let in_the_way = |phase: Phase| {
        phase.refuses_writes() && (planning == Planning::Planned || !(consent || phase == Phase::Redirect))
    };
    let under_way = group.transition.as_ref().filter(|t| in_the_way(t.phase));
    let detail = match under_way {
        None => "no other transition is under way".to_owned(),
        Some(t) => {
            format!("transition {} to {} is in phase {}; wait until it has ended", t.epoch, t.to, t.phase)
        }
    };
    list.check(Rule::TransitionInProgress, under_way.is_none(), detail);
}

fn context<'a>(group: &'a Group, view: &'a View, now: Moment, wall: WallTime) -> Context<'a> {
    Context { group, view, now, wall, waits: RefCell::default() }
}
