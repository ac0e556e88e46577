//! Moves a group away from a primary that keeps failing, or whose site does.
//!
//! The move is a switchover between two failures, so it loses nothing. A primary stays until it has failed under its
//! own epoch: an operator who moves the group back may know that the fault is mended.

use super::{Context, Step};
use crate::decide::check::{self, Request};
use crate::decide::detect;
use primacy_core::view::failing_sites::Instability;
use primacy_core::view::{Facts, compare};
use primacy_core::{
    Cause, Command, FailoverMode, Group, MemberSpec, Moment, StartTransition, TransitionOutcome,
};
use std::cmp::Reverse;
use std::time::Duration;

/// How long the next attempt waits after a rollback, unless a failover comes between.
const AGAIN_AFTER: Duration = Duration::from_secs(15);
/// The time between two failures may be short.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// The step that starts the move, and when to plan again at the latest. None if the group is to stay.
pub(super) fn steps(facts: &Facts<'_>, group: &Group) -> Option<(Vec<Step>, Option<Moment>)> {
    let (primary, member) = (group.primary.as_ref()?, group.primary_member()?);
    let instability =
        Instability::of(group, member, facts.view).filter(|found| found.failed_at > primary.since)?;
    if group.spec.failover == FailoverMode::Manual || group.paused.is_some() {
        return None;
    }
    let has_just_failed = group.history.back().is_some_and(|t| {
        t.planned
            && t.outcome == Some(TransitionOutcome::RolledBack)
            && facts.wall.since(t.started_at) < AGAIN_AFTER
    });
    let may_start = !has_just_failed && group.transition.is_none() && group.blocked.is_none();
    let steps = may_start.then(|| to_stable_member(facts, group, Cause::Silence)).flatten().map(|start| {
        let start = StartTransition { requested_by: None, reason: Some(instability.words(member)), ..start };
        Context::propose("leave_unstable", Command::StartTransition(Box::new(start)))
    });
    Some((steps.unwrap_or_default(), Some(facts.now.after(LOOK_EVERY))))
}

/// The switchover to the best member that is not avoided and passes the checks now.
pub(crate) fn to_stable_member(
    &Facts { state, view, now, wall }: &Facts<'_>,
    group: &Group,
    cause: Cause,
) -> Option<StartTransition> {
    let candidates = detect::candidates(group, view, now).into_iter().map(|candidate| candidate.member);
    let mut stable: Vec<&MemberSpec> = candidates.filter(|m| !view.avoids_member(group, m)).collect();
    stable.sort_by_key(|m| (compare::switchover_rank(group, view, &m.name), Reverse(m.priority)));
    stable.into_iter().find_map(|to| {
        let request = Request {
            group: group.spec.name.clone(),
            to: Some(to.name.clone()),
            requested_by: String::new(),
            reason: None,
            allow_data_loss: false,
            allow_differences: cause.automatic() && group.spec.is_redis(),
            cause,
        };
        check::switchover(state, view, &request, now, wall).ok()?.start.ok()
    })
}
