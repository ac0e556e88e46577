//! The exemptions from the invariants: what Primacy cannot prevent on a Redis that clients reach directly.
//! All of them are in this file.
//!
//! - After a freeze a process first runs the commands that its kernel received meanwhile, and only then
//!   counts its replicas again. An acknowledgement among those commands counts as new. If the end of that
//!   replica's connection cannot reach the process, the process accepts writes until it has counted whole
//!   seconds without another acknowledgement, at most two. If a cut ends within that time, acknowledgements
//!   that the replica sent into the cut count until the end of its connection arrives behind them.
//! - A killed process may have answered the writes of one turn of its event loop without sending them to any
//!   replica. They must still be reported: the estimate of a loss includes them.
//! - A replica that is not a member counts for a primary that admits it. The lines of `primacy redis-conf`
//!   forbid such replicas. If one is attached all the same, and the leader that waited for the passive bound
//!   could not know of it, the old primary keeps accepting writes.
//! - The same holds for a member that was taken out of the group and still replicates.
//! - It also holds for a server that served clients before the group had a primary, and that was taken out
//!   before any node fenced it.
//! - A replica may lose its connection without its primary noticing, and connect again. It then counts twice
//!   until the primary notices, for two seconds at most.
//! - If the clock of a primary steps back, the primary counts silent replicas for longer, by the
//!   size of the step. Nodes at its site correct that, but only once one of them has reached the
//!   primary for three seconds.
//! - A primary that gates have fenced accepts writes until it notices that its replicas are gone. [`super::gate_fence`]
//!   checks that none is acknowledged.
//! - A group with `fence = "none"` permits two writers.

use crate::fault::unfenced;
use crate::message::Who;
use crate::net::{ConnId, End, Location};
use crate::redis::Replica;
use crate::world::World;
use crate::world::truth::Write;
use primacy_core::Proof;
use std::collections::BTreeSet;

/// With a correct clock a replica no longer counts after this time of silence.
const SILENCE_MAX_US: u64 = 3_000_000;

/// The number of replicas that are not members and that a server needs to accept writes.
pub(crate) fn unmanaged_replicas(world: &World, m: usize) -> u64 {
    let server = &world.servers[m];
    let strange =
        server.model.replicas.values().filter(|r| r.online && is_strange(world, r.peer.who)).count() as u64;
    strange.saturating_sub(server.model.writes.good.saturating_sub(server.model.writes.min_replicas))
}

fn is_strange(world: &World, who: Who) -> bool {
    match who {
        Who::Unmanaged => true,
        Who::Member(m) => world.truth.taken_out.contains(&m),
        Who::Witness(_) => false,
    }
}

/// Whether one of these exemptions lets a server accept writes.
pub(crate) fn may_be_open(world: &World, m: usize) -> bool {
    unmanaged(world, m)
        || world.servers[m].model.writes_because_of_freeze()
        || never_ours(world, m)
        || miscounts(world, m)
        || behind_gates(world, m)
}

/// Whether a server was replaced with the gates as its fence.
pub(crate) fn behind_gates(world: &World, m: usize) -> bool {
    world.truth.behind_gates.contains_key(&world.servers[m].promoted)
}

/// Whether a server accepts writes because it counts a replica twice, or because its clock stepped back and
/// no node corrects the effect.
pub(crate) fn miscounts(world: &World, m: usize) -> bool {
    let server = &world.servers[m];
    let listed = || server.model.replicas.iter().filter(|(_, r)| r.online);
    let thawed = world.now - server.unwatched_at <= SILENCE_MAX_US;
    let unwatched = thawed || !is_watched(world, m);
    let silent = |r: &Replica| unwatched && world.now - r.peer.heard_at > SILENCE_MAX_US;
    let ended = |conn: ConnId, r: &Replica| {
        thawed && matches!(r.peer.who, Who::Member(_)) && world.member_behind(conn, r).is_none()
    };
    let counts = |(conn, r): &(&ConnId, &Replica)| !silent(r) && !ended(**conn, r);
    let right: BTreeSet<Who> = listed().filter(counts).map(|(_, r)| r.peer.who).collect();
    let wrong = (listed().count() - right.len()) as u64;
    wrong > 0 && server.model.writes.good.saturating_sub(wrong) < server.model.writes.min_replicas
}

/// Whether a node at the site of a server reaches it.
pub(crate) fn is_watched(world: &World, m: usize) -> bool {
    (0..world.nodes.len()).any(|n| watches(world, n, m))
}

fn watches(world: &World, n: usize, m: usize) -> bool {
    let (node, site) = (&world.nodes[n], world.setup.nodes[n]);
    let (from, to) = (End::Node(n), End::Server(m));
    let reached = !world.net.is_cut(Location { end: from, site }, Location { end: to, site })
        && !world.net.is_rejected(from, to);
    site == world.setup.members[m] && node.alive && !node.frozen && reached
}

/// Whether a server was taken out of the group before any node changed it.
pub(crate) fn never_ours(world: &World, m: usize) -> bool {
    world.truth.never_ours.contains(&m) && world.servers[m].model.writes.min_replicas == 0
}

/// Whether a server accepts writes because of a replica that is not a member and that the
/// leader could not know of.
pub(crate) fn unmanaged(world: &World, m: usize) -> bool {
    world.truth.strangers_known < unmanaged_replicas(world, m)
}

/// Whether an old primary accepted a write after the passive bound, because such a replica kept it open.
pub(crate) fn after_its_time(world: &World, write: &Write, proof: Option<&Proof>) -> bool {
    matches!(proof, Some(Proof::Expired { .. })) && world.truth.strangers_known < write.unmanaged_replicas
}

/// Whether the group has no fence, and so only the safety of Redis Sentinel.
pub(crate) fn no_fence(world: &World) -> bool {
    unfenced(&world.setup)
}
