//! `newest_survives`: when a restarted server follows a restarted primary, no other server has an acknowledged write that
//! this promotion loses.

use crate::incident::restart::Stop;
use crate::world::World;
use primacy_core::view::Persistence;
use primacy_core::{Finding, Transition};

/// The promotion of the server `m` was committed.
pub(crate) fn promoted(world: &mut World, m: usize, t: &Transition) {
    let Some(restart) = world.restart().filter(|_| world.is_redis()) else { return };
    // Nothing shows how much of its last second an append-only file has lost.
    let is_unknowable = (restart.persistence, restart.stop) == (Persistence::Log, Stop::PowerCut);
    let follows_restart =
        t.from.is_none() || t.evidence.iter().any(|e| matches!(e.finding, Finding::Restarted { .. }));
    let is_restarted =
        t.to_run_id.as_ref().is_some_and(|id| *id == world.servers[m].run_id(m)) && world.servers[m].run > 1;
    if is_unknowable || !follows_restart || !is_restarted {
        return;
    }
    let acknowledged = world.truth.writes.iter().filter_map(|write| write.acked_at.and(write.accepted));
    let mut lost = acknowledged.filter(|(_, epoch, place, _)| {
        let mut later = world.truth.promotions.iter().filter(|promotion| promotion.epoch > *epoch);
        later
            .find(|promotion| !world.histories.continues(*place, promotion.start))
            .is_some_and(|first| first.epoch == t.epoch.0)
    });
    let has =
        |place| (0..world.servers.len()).find(|other| world.servers[*other].up && world.holds(*other, place));
    if let Some((other, place)) = lost.find_map(|(_, _, place, _)| Some((has(place)?, place))) {
        let text = format!(
            "transition {} promotes m{m}, which lacks the write at {place:?} that m{other} has",
            t.epoch
        );
        world.violate("newest_survives", text);
    }
}
