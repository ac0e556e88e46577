//! Returns a group to its home, the member with the highest priority: `failback` in groups.toml.
//!
//! The problem: after a failover, the clients beside the home pay a round trip for each write. But a member that has
//! just come back may fail again, and each switchover holds writes for a moment. The idea: the group returns once its
//! home has been healthy for a time, by the checks of an operator's switchover. Each return that is rolled back, or that
//! a failover soon undoes, doubles that time.
//!
//! The time begins anew after a fault of the home, after each transition, and under a new leader. The group stays
//! away while it is paused or blocked, a node stops, any run is under way, or the home's site is evacuated. The
//! doubled time is at least 30 s and at most 32 times `failback`. An operator's switchover resets it.

use super::{Context, Step};
use crate::decide::check::{self, Request};
use crate::decide::detect::{self, Health, HomeFault};
use primacy_core::view::Facts;
use primacy_core::view::failing_sites::Instability;
use primacy_core::{Cause, Command, Group, MemberSpec, Moment, StartTransition, TransitionOutcome, WallTime};
use std::time::Duration;

/// The back-off doubles at least this time.
const BACK_OFF_MIN: Duration = Duration::from_secs(15);
const DOUBLINGS_MAX: u32 = 5;
/// A return has failed if a failover follows within this time, or within `failback` if that is longer.
const LASTS: Duration = Duration::from_mins(10);
/// How often a group is planned that waits for something else than time.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// A group that is away from its home.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Away<'a> {
    /// The member with the highest priority.
    pub home: &'a MemberSpec,
    /// When the group returns to its home.
    pub failback: Failback,
}

/// When a group returns to its home.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failback {
    /// The group returns only when an operator requests it.
    Off,
    /// The failback waits, for this reason.
    Waits(String),
    /// At this time, if the home stays healthy.
    At(Moment),
    /// Now, by this transition.
    Now(Box<StartTransition>),
}

/// None for a group that is at home. Without `failback`, any member with the highest priority counts as its home.
pub fn away<'a>(facts: &Facts<'_>, group: &'a Group) -> Option<Away<'a>> {
    let home = group.away_from()?;
    let failback = match group.spec.policy.failback_ms.map(Duration::from_millis) {
        None if group.primary_member()?.priority == home.priority => return None,
        None if facts.view.is_evacuated(&home.site) => {
            Failback::Waits(primacy_core::state::evacuated::evacuated_words(home.site.as_str()))
        }
        None if group.outage_block().is_some() => Failback::Waits("the group is blocked".to_owned()),
        None if let Some(instability) = Instability::of(group, home, facts.view) => {
            Failback::Waits(instability.words(home))
        }
        None => match detect::verdict(group, &home.name, facts.view, facts.now).health {
            health @ (Health::Silent | Health::Dead) => {
                Failback::Waits(format!("{} is {}", home.name, health.word()))
            }
            Health::Up
            | Health::Suspected
            | Health::Busy
            | Health::Unseen
            | Health::Restarted
            | Health::Demoted => Failback::Off,
        },
        Some(after) => decide(facts, group, home, after).unwrap_or_else(Failback::Waits),
    };
    Some(Away { home, failback })
}

/// The step that starts the return, and when to plan again at the latest.
pub(super) fn steps(facts: &Facts<'_>, group: &Group) -> (Vec<Step>, Option<Moment>) {
    match group.spec.policy.failback_ms.and_then(|_| away(facts, group)).map(|away| away.failback) {
        None | Some(Failback::Off) => (vec![], None),
        Some(Failback::Waits(_)) => (vec![], Some(facts.now.after(LOOK_EVERY))),
        Some(Failback::At(at)) => (vec![], Some(at)),
        Some(Failback::Now(start)) => (Context::propose("failback", Command::StartTransition(start)), None),
    }
}

fn decide(facts: &Facts<'_>, group: &Group, home: &MemberSpec, after: Duration) -> Result<Failback, String> {
    let &Facts { state, view, now, wall } = facts;
    if let Some(why) = obstacle(facts, group, home) {
        return Err(why);
    }
    if let Some(HomeFault::Silent(why) | HomeFault::Unfit(why)) = detect::home_fault(group, home, view, now) {
        return Err(why);
    }
    let since = view.home_healthy_since(group, &home.name).unwrap_or(now);
    let due = since.after(match failed_returns(group, after) {
        0 => after,
        failed => after.max(BACK_OFF_MIN).saturating_mul(1 << failed.min(DOUBLINGS_MAX)),
    });
    if now < due {
        return Ok(Failback::At(due));
    }
    let healthy_s = now.since(since).as_secs();
    let request = Request {
        group: group.spec.name.clone(),
        to: Some(home.name.clone()),
        requested_by: String::new(),
        reason: Some(format!("automatic failback: {} has been healthy for {healthy_s} s", home.name)),
        allow_data_loss: false,
        allow_differences: false,
        cause: Cause::Failback,
    };
    let start = check::switchover(state, view, &request, now, wall).and_then(|checked| checked.start);
    let start = start.map_err(|refusal| refusal.message)?;
    Ok(Failback::Now(Box::new(StartTransition { requested_by: None, ..start })))
}

/// What keeps the group away, however healthy its home is.
fn obstacle(facts: &Facts<'_>, group: &Group, home: &MemberSpec) -> Option<String> {
    let (progress, name, site) = (&facts.state.admin.journal.progress, &group.spec.name, &home.site);
    if group.paused.is_some() {
        Some(format!("the group is paused; end that with `primacy resume {name}`"))
    } else if group.blocked.is_some() {
        Some("the group is blocked".to_owned())
    } else if let Some(t) = &group.transition {
        Some(format!("transition {} is under way", t.epoch))
    } else if let Some(run) = &progress.run {
        Some(format!("{} {} is under way", run.request.kind.word(), run.id))
    } else if primacy_core::state::evacuated::sites(facts.state).contains(site.as_str()) {
        Some(primacy_core::state::evacuated::evacuated_words(site.as_str()))
    } else if let Some(instability) = Instability::of(group, home, facts.view) {
        Some(instability.words(home))
    } else {
        facts.view.leaving.first().map(|node| format!("n{node} is about to stop"))
    }
}

/// The automatic returns in a row that were rolled back, or that a failover soon followed. A request of an operator ends
/// the row.
fn failed_returns(group: &Group, after: Duration) -> u32 {
    let (mut failed, mut left_at) = (0, None::<WallTime>);
    for t in group.newest_first().take_while(|t| t.is_by_rule()) {
        if t.cause != Cause::Failback {
            left_at = Some(t.started_at);
            continue;
        }
        let was_undone = left_at.is_some_and(|at| at.since(t.started_at) < after.max(LASTS));
        if t.outcome != Some(TransitionOutcome::RolledBack) && !was_undone {
            break;
        }
        failed += 1;
    }
    failed
}
