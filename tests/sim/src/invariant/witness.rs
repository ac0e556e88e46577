//! `one_witness`: at most one node may keep a primary open as its witness.

use crate::world::World;

/// Runs when a node attaches, receives a lease or resumes after a freeze. The passing of time
/// can only end an attachment.
pub(crate) fn check(world: &mut World) {
    let mut found: Option<(usize, u64)> = None;
    for n in 0..world.nodes.len() {
        let node = &world.nodes[n];
        let Some(witness_session) =
            node.witness_session.as_ref().filter(|p| !p.is_closed() && node.alive && !node.frozen)
        else {
            continue;
        };
        if !witness_session.attached || node.leases.witness(witness_session.epoch, world.clock(n)).is_none() {
            continue;
        }
        match found {
            Some((other, epoch)) if epoch == witness_session.epoch.0 => {
                let text = format!("n{} and n{} are both witness under epoch {epoch}", other + 1, n + 1);
                world.violate("one_witness", text);
                return;
            }
            _ => found = Some((n, witness_session.epoch.0)),
        }
    }
}
