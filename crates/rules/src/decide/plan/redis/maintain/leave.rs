//! The primary answers and refuses every write: the group moves to a member that would accept them.
//!
//! The primary can be fenced and drained, so this is a switchover: it loses nothing, and is rolled back if it
//! fails. The group does not return to a member that it left a short time ago for the same reason. If every
//! disk is full, it stays.

use crate::decide::plan::{Context, repeated_failovers};
use crate::decide::{check, detect, hindrances};
use primacy_core::view::compare;
use primacy_core::{
    Cause, Evidence, FailoverMode, Finding, Hindrance, MemberName, MemberSpec, StartTransition,
    TransitionOutcome, WriteObstacle,
};
use std::cmp::Reverse;
use std::time::Duration;

/// How long the group does not return to a member that it left because that member refused writes.
const RETURNS_AFTER: Duration = Duration::from_mins(10);
/// How long the next attempt waits after a rollback.
const AGAIN_AFTER: Duration = Duration::from_secs(30);

/// The intent to leave the primary; none if the primary accepts writes, or no other member would.
pub(super) fn start(c: &Context<'_>) -> Option<StartTransition> {
    let primary = c.group.primary.as_ref()?;
    let obstacle = hindrances::refuses_writes(c.group, c.view, c.now)?;
    if c.group.spec.failover == FailoverMode::Manual || has_just_failed(c) {
        return None;
    }
    let candidates = detect::candidates(c.group, c.view, c.now);
    let better = candidates.iter().map(|candidate| candidate.member).filter(|m| accepts(c, m));
    let to =
        better.min_by_key(|m| (compare::switchover_rank(c.group, c.view, &m.name), Reverse(m.priority)))?;
    if repeated_failovers::must_wait(c) {
        return None;
    }
    let request = check::Request {
        group: c.group.spec.name.clone(),
        to: Some(to.name.clone()),
        requested_by: String::new(),
        reason: Some(format!("{} {}", primary.member, Hindrance::RefusesWrites(obstacle))),
        allow_data_loss: false,
        allow_differences: true,
        cause: Cause::Refusal,
    };
    let start = check::redis_switchover(c, primary, &request).start.ok()?;
    let code = match obstacle {
        WriteObstacle::SnapshotFailed | WriteObstacle::LogFailed => "MISCONF",
        WriteObstacle::MemoryFull => "OOM",
        WriteObstacle::TooFewReplicas => "NOREPLICAS",
    };
    let finding = Finding::WriteRefused { code: code.to_owned() };
    let evidence = vec![Evidence { observer: None, member: primary.member.clone(), finding }];
    Some(StartTransition { requested_by: None, evidence, ..start })
}

/// Whether a member would accept writes now, and the group did not leave it lately because it refused them.
fn accepts(c: &Context<'_>, m: &MemberSpec) -> bool {
    let answers = c.view.answer(&c.group.spec.name, &m.name, c.now).is_some();
    answers && hindrances::would_refuse(c.group, &m.name, c.view).is_none() && !was_just_left(c, &m.name)
}

fn was_just_left(c: &Context<'_>, member: &MemberName) -> bool {
    let known = c.group.history.iter().chain(&c.group.transition);
    let mut left = known.filter(|t| t.cause == Cause::Refusal && t.from.as_ref() == Some(member));
    left.any(|t| c.wall.since(t.started_at) < RETURNS_AFTER)
}

fn has_just_failed(c: &Context<'_>) -> bool {
    let last = c.group.history.back().filter(|t| t.cause == Cause::Refusal);
    last.is_some_and(|t| {
        t.outcome == Some(TransitionOutcome::RolledBack) && c.wall.since(t.started_at) < AGAIN_AFTER
    })
}
