//! `no_stale_read`: a gate that holds replies passes on no answer of an old primary to a request that a client
//! sent after a later primary had acknowledged a write. Every answer counts as a read, also a refusal.

use crate::world::World;
use primacy_core::Epoch;

/// A gate releases the answer of `m`, the primary of `epoch`.
pub(crate) fn released(world: &mut World, n: usize, id: u32, m: usize, epoch: Epoch) {
    let acknowledged = world.truth.writes[id as usize].sent_after_epoch;
    if acknowledged > epoch.0.max(world.servers[m].promoted) {
        let text = format!(
            "n{} passes on the answer of m{m} under epoch {epoch} to request {id}, which was sent after a write \
             under epoch {acknowledged} was acknowledged",
            n + 1
        );
        world.violate("no_stale_read", text);
    }
}
