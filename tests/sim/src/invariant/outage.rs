//! `coordinator_outage_is_harmless`: a healthy primary accepts writes while no coordinator runs. While only
//! one runs, its gate acknowledges them.

use crate::coverage::Mark;
use crate::setup::member_number;
use crate::world::World;
use primacy_core::{FencePolicy, Phase};
use primacy_rules::decide::standby_confirmation;

/// After this time earlier faults have no effect any more.
const ALONE_US: u64 = 6_000_000;
/// A gate that serves acknowledges a write at least this often.
const SERVED_WITHIN_US: u64 = 2_000_000;

/// Records since when there is no other fault. Checks the primary once all nodes have
/// been down for long enough.
pub(crate) fn note(world: &mut World) {
    let now = world.now;
    let lame = !world.net.slow.is_empty() || !world.net.loss.is_empty();
    let bad_for_promises = lame || world.net.any_cut_beyond_servers();
    if bad_for_promises || world.truth.bad_for_promises {
        world.truth.promises_quiet_since = now;
    }
    world.truth.bad_for_promises = bad_for_promises;
    let bad = lame || world.net.any_cut();
    if bad || world.truth.network_bad {
        world.truth.network_bad_at = now;
    }
    world.truth.network_bad = bad;
    for n in 0..world.nodes.len() {
        if world.nodes[n].frozen {
            world.truth.frozen_at.insert(n, now);
        }
    }
    let all_down = world.nodes.iter().all(|n| !n.alive);
    // The state of the servers does not change when the last node stops, so one check at that moment is
    // enough.
    if all_down && !world.truth.all_down {
        world.truth.settled = settled(world);
    }
    world.truth.all_down = all_down;
    let well = world.truth.faults_now <= 1 && world.servers.iter().all(crate::redis::Server::runs);
    check_lone_gate(world, well && world.truth.network_bad_at != now);
    // If a server fails during the outage, the outage alone is not to blame.
    world.truth.settled &= well;
    if !all_down || !well || world.truth.network_bad_at == now {
        world.truth.outage_alone_since = now;
        return;
    }
    if now >= world.truth.outage_alone_since + ALONE_US && world.truth.settled {
        let Some(m) = world.truth.primary() else { return };
        if world.servers[m].accepts_writes() {
            world.mark(Mark::NoCoordinator);
            world.truth.outage_alone_since = now;
        } else if now >= world.truth.outage_alone_since + ALONE_US + 2_000_000 {
            world.violate(
                "coordinator_outage_is_harmless",
                format!("m{m} refuses writes though only the nodes are down"),
            );
        }
    }
}

/// Checks the gate of the only node that runs, once there has been no other fault for long enough.
fn check_lone_gate(world: &mut World, well: bool) {
    let now = world.now;
    let mut alive = (0..world.nodes.len()).filter(|n| world.nodes[*n].alive);
    let lone =
        alive.next().filter(|n| alive.next().is_none() && world.nodes.len() > 2 && !world.nodes[*n].frozen);
    let was_lone = std::mem::replace(&mut world.truth.was_lone, lone.is_some());
    if !was_lone {
        world.truth.lone_gate = lone.filter(|n| settled(world) && may_confirm(world, *n)).map(|n| (n, now));
    }
    world.truth.lone_gate.take_if(|(n, _)| !well || lone != Some(*n));
    let Some((n, _)) = world.truth.lone_gate.filter(|(_, since)| now >= since + ALONE_US) else { return };
    if world.truth.released_at.get(&n).is_some_and(|at| now - at <= SERVED_WITHIN_US) {
        world.mark(Mark::NoMajority);
    } else if settled(world) && may_confirm(world, n) {
        let text =
            format!("the gate of n{} acknowledges no write though only the other nodes are down", n + 1);
        world.violate("coordinator_outage_is_harmless", text);
    }
}

/// Whether a node has a gate with clients and knows the present state, and all standbys follow the primary.
fn may_confirm(world: &World, n: usize) -> bool {
    let Some(group) = world.truth.group().filter(|group| world.nodes[n].group() == Some(group)) else {
        return false;
    };
    let (Some(primary), Some(standbys)) = (&group.primary, standby_confirmation::standbys(group)) else {
        return false;
    };
    let server = &world.servers[member_number(&primary.member)];
    let follows = |m: usize| {
        server.model.replicas.iter().any(|(conn, r)| r.online && world.member_behind(*conn, r) == Some(m))
    };
    group.spec.holds_replies()
        && crate::redis::id_of(&primary.lineage.start.replid) == server.model.replid
        && world.clients.iter().any(|client| client.setup.gate == Some(n))
        && standbys.iter().all(|standby| follows(member_number(&standby.name)))
}

/// Whether the group serves clients, and has enough replicas to accept writes without a witness.
fn settled(world: &World) -> bool {
    let Some(group) = world.truth.group() else { return false };
    let Some(primary) = &group.primary else { return false };
    let over = group.transition.as_ref().is_none_or(|t| t.phase == Phase::Settle);
    let m = member_number(&primary.member);
    let replicas = world.servers[m].model.replicas.iter().filter(|(_, r)| r.online);
    let members = replicas.filter_map(|(conn, r)| world.member_behind(*conn, r));
    over && group.spec.fence() == FencePolicy::Witness
        && world.is_redis()
        && world.servers[m].accepts_writes()
        // The number in force is higher than the committed one until the fence quorum no
        // longer needs a removed member.
        && members.count() as u64 >= primary.fence.min_replicas.max(world.servers[m].model.writes.min_replicas)
}
