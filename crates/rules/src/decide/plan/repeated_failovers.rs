//! Slows down automatic failovers that follow each other closely.
//!
//! The problem: a command that crashes its server, or a load that no server can carry, moves with the clients to each
//! new primary. Every failover may then lose writes, and takes one more member down. The idea: a few failovers in a
//! row are free. After that a new primary is not replaced before a pause has passed, which doubles up to a limit. A
//! primary that serves for long, or a request of an operator, ends the row.

use super::{Context, Wait};
use crate::decide::detect::{self, Health};
use primacy_core::view::View;
use primacy_core::{Cause, Group, GroupState, Moment, Phase};
use std::time::Duration;

/// The pause begins with this many failovers in a row.
const FREE: u32 = 3;
const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Two failovers that are further apart are not in a row.
const ROW_ENDS_AFTER: Duration = Duration::from_mins(2);

/// No automatic failover promotes a member before this pause is over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailoverPause {
    /// The automatic failovers in a row.
    pub failovers: u32,
    /// When the present primary was promoted.
    pub since: Moment,
    /// When the pause is over.
    pub until: Moment,
}

/// The pause of the group, while it lasts.
pub fn failover_pause(group: &Group, view: &View, now: Moment) -> Option<FailoverPause> {
    let failovers = in_a_row(group);
    let doublings = failovers.checked_sub(FREE)?;
    let pause = super::doubled(PAUSE_MIN, doublings, PAUSE_MAX);
    let served = view.served_for(group, now).filter(|served| *served < pause)?;
    Some(FailoverPause {
        failovers,
        since: now.before(served),
        until: now.after(pause.saturating_sub(served)),
    })
}

/// Says so if the primary is gone, and only other groups or the pause after repeated failovers delay the next one.
pub fn failover_delay(group: &Group, view: &View, now: Moment) -> Option<String> {
    let primary = &group.primary.as_ref().filter(|_| group.state() == GroupState::Serving)?.member;
    let queued = view.queued.get(&group.spec.name);
    let why = match queued {
        Some(since) => Wait::for_turn(*since).reason,
        None => {
            format!("the failover pauses after {} in a row", failover_pause(group, view, now)?.failovers)
        }
    };
    let is_down = match detect::verdict(group, primary, view, now).health {
        Health::Dead | Health::Restarted | Health::Demoted => true,
        // A pause begins only after the fence of a silent primary.
        Health::Silent => queued.is_some(),
        Health::Up | Health::Suspected | Health::Busy | Health::Unseen => false,
    };
    is_down.then(|| format!("{primary} is down, and {why}"))
}

fn in_a_row(group: &Group) -> u32 {
    let served = group.newest_first().filter(|t| t.phase == Phase::Settle);
    // An automatic failback does not end the row: no person has looked at the cause.
    let served = served.filter(|t| !(t.cause == Cause::Failback && t.is_by_rule()));
    let (mut count, mut next) = (0, None);
    for t in served {
        let is_close =
            next.is_none_or(|next: primacy_core::WallTime| next.since(t.started_at) < ROW_ENDS_AFTER);
        if !t.cause.automatic() || t.cause == Cause::Initial || !is_close {
            break;
        }
        (count, next) = (count + 1, Some(t.started_at));
    }
    count
}

/// Whether an automatic failover must wait for the pause. Says so if it must.
pub(super) fn must_wait(c: &Context<'_>) -> bool {
    let Some(pause) = failover_pause(c.group, c.view, c.now) else { return false };
    let reason =
        format!("the group has failed over {} times in a row, so the next failover pauses", pause.failovers);
    c.wait(reason, pause.since, Some(pause.until));
    true
}
