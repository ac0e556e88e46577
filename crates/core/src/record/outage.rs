//! What counts as an outage: the time of an unplanned transition, and any other time in which the primary is down.

use crate::detect::{self, Health};
use crate::view::Facts;
use crate::{BlockReason, Cause, Group, Hindrance, Transition, WallTime};
use std::ops::Range;
use std::time::Duration;

/// Whether the time without writes was chosen. A switchover away from a primary that refuses writes was not.
pub(super) fn is_planned(t: &Transition) -> bool {
    t.planned && t.cause != Cause::Refusal
}

/// From the fault, or from the fence of a planned change, until a member accepted writes.
pub(super) fn of_transition(t: &Transition) -> Range<WallTime> {
    let closed = t.closed_at.unwrap_or(t.started_at);
    (if is_planned(t) { closed } else { closed.min(t.detected_at) })..t.opened_at.unwrap_or(t.phase_since)
}

/// The begin and the cause of the group's present outage. A transition begins none, because it has its own record.
/// `is_open` says whether the record has an outage already.
pub(super) fn present(facts: &Facts<'_>, group: &Group, is_open: bool) -> Option<(WallTime, String)> {
    let primary = &group.primary.as_ref()?.member;
    let verdict = detect::verdict(group, primary, facts.view, facts.now);
    let since = facts.wall.before(verdict.since.map_or(Duration::ZERO, |since| facts.now.since(since)));
    let serves = |reason: &BlockReason| {
        matches!(reason, BlockReason::PrimaryHindered { hindrance: Hindrance::RefusesNodes(_), .. })
    };
    let unchanged = is_open.then(|| (facts.wall, String::new()));
    match (&group.blocked, verdict.health) {
        (Some(blocked), _) => {
            (!serves(&blocked.reason)).then(|| (since.min(blocked.since), blocked.reason.to_string()))
        }
        _ if group.transition.as_ref().is_some_and(|t| t.phase.refuses_writes()) => unchanged,
        (None, Health::Dead | Health::Silent | Health::Restarted | Health::Demoted) => {
            Some((since, format!("{primary} is {}", verdict.health.word())))
        }
        (None, Health::Unseen) => unchanged,
        (None, Health::Up | Health::Suspected | Health::Busy) => None,
    }
}
