//! `gossip_moves_no_data`: no member replicates from a primary that only nodes.conf has made one, and the committed
//! primary replicates from no server.
//!
//! `claims_own_slots`: no promotion claims a slot that its shard has given away.
//!
//! `moving_slots_stay`: no member replaces a primary with an open slot, unless an operator accepts an unknown loss.

use crate::net::ConnId;
use crate::redis::Replica;
use crate::setup::member_number;
use crate::world::World;
use primacy_core::{Loss, MemberName, Transition};

/// The server `m` accepts a replica.
pub(crate) fn feeds(world: &mut World, m: usize, conn: ConnId, replica: &Replica) {
    let Some(reader) = world.member_behind(conn, replica).filter(|_| world.is_shard()) else { return };
    let source = &world.servers[m];
    let has_only_booted = source.is_primary() && source.run > 1 && source.promoted == 0;
    let primary = world.truth.group().and_then(|group| group.primary.as_ref());
    if has_only_booted
        || primary.is_some_and(|primary| primary.lineage.run_id == world.servers[reader].run_id(reader))
    {
        world.violate("gossip_moves_no_data", format!("m{reader} gets the data of m{m}"));
    }
}

pub(crate) fn takes_over(world: &mut World, m: usize) {
    let cluster = world.servers[m].cluster;
    if cluster.has_stale_table || cluster.claim.is_none() {
        world.violate("claims_own_slots", format!("m{m} claims other slots than its shard has"));
    }
}

pub(crate) fn promoted(world: &mut World, t: &Transition) {
    let was_open =
        |from: &&MemberName| **from != t.to && world.servers[member_number(from)].cluster.has_open_slot;
    let Some(from) = t.from.as_ref().filter(was_open) else { return };
    if t.loss_accepted && !t.is_by_rule() && t.lost_through_gates() == Loss::Unknown {
        world.coverage.count("gossip", "fails_over_with_consent");
    } else {
        world.violate(
            "moving_slots_stay",
            format!("{} replaces {from}, which has an open slot ({})", t.to, t.lost),
        );
    }
}
