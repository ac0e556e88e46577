//! `committed_is_in_force`: the committed `min-replicas-to-write` is never above the one in force, and only
//! members of the committed fence quorum count for an open primary. The exception is a server that was
//! attached already when it became a member.

use super::residue;
use crate::message::Who;
use crate::setup::member_number;
use crate::world::World;

/// Runs when the primary or the state has changed.
pub(crate) fn check(world: &mut World) {
    if !world.is_redis() || residue::no_fence(world) {
        return;
    }
    let Some(primary) = world.truth.group().and_then(|g| g.primary.as_ref()) else { return };
    let m = member_number(&primary.member);
    let server = &world.servers[m];
    // A restarted process has not been promoted.
    if !server.up || !server.is_primary() || server.promoted != primary.epoch.0 {
        return;
    }
    if server.model.writes.min_replicas < primary.fence.min_replicas {
        let (set, committed) = (server.model.writes.min_replicas, primary.fence.min_replicas);
        world.violate(
            "committed_is_in_force",
            format!("m{m} has min-replicas {set}, committed is {committed}"),
        );
        return;
    }
    let admitted = |o: usize| primary.fence.replicas.iter().any(|name| member_number(name) == o);
    let epoch = primary.epoch;
    let is_member = |o: usize| !world.truth.taken_out.contains(&o);
    let attached =
        server.model.replicas.iter().filter(|(conn, _)| !world.truth.attached_before.contains(conn));
    let strange = attached.map(|(_, replica)| replica).find_map(|r| match r.peer.who {
        Who::Member(o) if r.online && !admitted(o) && is_member(o) => Some(o),
        Who::Member(_) | Who::Witness(_) | Who::Unmanaged => None,
    });
    if let Some(o) = strange {
        let text = format!("m{m} counts m{o}, which is not in the committed fence quorum of epoch {epoch}");
        world.violate("committed_is_in_force", text);
    }
}
