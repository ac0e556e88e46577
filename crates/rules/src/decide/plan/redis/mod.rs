//! Plans for groups of Redis servers. The leader acts on the servers, and a quorum of replicas is the fence.

mod catch_up;
mod conclude;
mod fail_over;
mod fence_quorum;
mod first_primary;
mod follow_ip;
mod maintain;
mod mark;
mod new_members;
mod orphaned;
mod proceed;
mod raise_epoch;
mod remote_copy;
mod restart;
mod rewind;
mod tune;
mod write_access;

pub use conclude::conclude;
pub(crate) use fail_over::start;
pub(crate) use write_access::{never_fenced, silent_writers};

use super::{Context, Step};

pub(super) fn steps(c: &Context<'_>) -> Vec<Step> {
    if c.group.transition.as_ref().is_some_and(|t| t.phase.refuses_writes()) {
        return proceed::steps(c);
    }
    if crate::decide::shards::is_dissolved(c.group, c.view) {
        return super::block::unblock(c)
            .map_or_else(|| proceed::steps(c), |unblock| Context::propose("dissolved", unblock));
    }
    if let Some(change) = crate::decide::short_leases::change(c.group, c.view, c.now, c.wall) {
        return Context::propose("short_leases", change);
    }
    let steps = if c.group.paused.is_some() { steps_while_paused(c) } else { steps_unless_paused(c) };
    if steps.is_empty() { new_members::steps(c) } else { steps }
}

fn steps_unless_paused(c: &Context<'_>) -> Vec<Step> {
    let steps = match c.group.primary {
        None => first_primary::steps(c),
        Some(_) => fail_over::steps_with_restarts(c),
    };
    if !steps.is_empty() {
        return steps;
    }
    let settling = proceed::steps(c);
    if settling.is_empty() { maintain::steps(c) } else { settling }
}

/// While the group is paused, a transition that an operator requested is finished. A healthy primary stays open, and
/// keeps the witness and the remote copy for which gates wait. No rewind begins, and the end of one is recorded.
fn steps_while_paused(c: &Context<'_>) -> Vec<Step> {
    let is_requested = c.group.transition.as_ref().is_some_and(|t| !t.is_by_rule());
    let settling = if is_requested { proceed::steps(c) } else { vec![] };
    if !settling.is_empty() {
        return settling;
    }
    rewind::step(c).into_iter().chain(fence_quorum::steps_while_paused(c)).collect()
}
