//! A group in which no rule waits for a time. It needs a plan only when there is news, or when a node stops
//! reporting. The leader makes it due in both cases.

use super::Context;
use crate::decide::shards;
use primacy_core::Durability;
use primacy_core::view::group_entries;
use std::time::Duration;

/// How often such a group is planned all the same.
pub(super) const PLAN_EVERY: Duration = Duration::from_secs(5);

/// Whether every node has slowed its probes down, and finds every member as it should be.
pub(super) fn is_idle(c: &Context<'_>) -> bool {
    let (group, view, name) = (c.group, c.view, &c.group.spec.name);
    group.primary.is_some()
        && group.transition.is_none()
        && super::acknowledgements::lasting_outage(group).is_none()
        && group.blocked.is_none()
        && view.leaving.is_empty()
        && (group.spec.durability() != Durability::Site || has_steady_copy(c))
        && !group.spec.has_sync_standby()
        && c.waits.borrow().is_none()
        && !shards::slots_move(group, view)
        && view.is_idle(group, c.now)
        && group_entries(&view.unattached, name).next().is_none()
        && group_entries(&view.failures, name).all(|(_, failure)| c.now.since(failure.at) > PLAN_EVERY)
        && group_entries(&view.done, name).all(|(_, at)| c.now.since(*at) > PLAN_EVERY)
}

/// Whether the remote copy of a Redis group works. The stages of short leases follow the clock, so such a group never rests.
fn has_steady_copy(c: &Context<'_>) -> bool {
    !c.group.spec.has_only_gate_clients()
        && c.group.primary.as_ref().is_some_and(|primary| !primary.degraded && primary.alone_since.is_none())
        && c.view.copy_node(c.group).is_some_and(|(_, copy)| copy.covers && !copy.sealed)
}
