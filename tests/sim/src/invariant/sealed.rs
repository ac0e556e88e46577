//! `sealed_is_still`: a tail that was sealed for a rescue does not grow under that epoch, so no reply relies
//! on bytes that the candidate does not read.

use crate::world::World;
use primacy_core::Epoch;

/// A node has sealed its tail of the stream of `of` at `end`, for the transition of `epoch`.
pub(crate) fn sealed(world: &mut World, n: usize, epoch: Epoch, of: Epoch, end: u64) {
    world.truth.sealed.insert((n, of.0), (epoch.0, end));
}

/// The tail that a node keeps of the stream of `of` has grown to `end`.
pub(crate) fn grew(world: &mut World, n: usize, of: Epoch, end: u64) {
    let Some((epoch, sealed)) = world.truth.sealed.get(&(n, of.0)).copied() else { return };
    // After a rollback the nodes continue to keep the stream.
    let under_way = world.truth.group().and_then(|g| g.transition.as_ref());
    let binds = under_way.is_some_and(|t| t.epoch.0 == epoch && t.phase.refuses_writes());
    if binds && end > sealed {
        let text = format!("n{} has the stream of {of} to {end}, sealed at {sealed} for {epoch}", n + 1);
        world.violate("sealed_is_still", text);
    }
}
