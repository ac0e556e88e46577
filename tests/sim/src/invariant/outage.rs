//! `coordinator_outage_is_harmless`: a healthy primary accepts writes while no coordinator runs.

use crate::coverage::Mark;
use crate::world::World;
use primacy_core::{FencePolicy, Phase};

/// After this time earlier faults have no effect any more.
const ALONE_US: u64 = 6_000_000;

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

/// Whether the group serves clients, and has enough replicas to accept writes without a witness.
fn settled(world: &World) -> bool {
    let Some(group) = world.truth.group() else { return false };
    let Some(primary) = &group.primary else { return false };
    let over = group.transition.as_ref().is_none_or(|t| t.phase == Phase::Settle);
    let m = crate::setup::member_number(&primary.member);
    let replicas = world.servers[m].replicas.iter().filter(|(_, r)| r.online);
    let members = replicas.filter_map(|(conn, r)| world.member_behind(*conn, r));
    over && group.spec.fence() == FencePolicy::Witness
        && world.is_redis()
        && world.servers[m].accepts_writes()
        // The number in force is higher than the committed one until the fence quorum no
        // longer needs a removed member.
        && members.count() as u64 >= primary.fence.min_replicas.max(world.servers[m].min_replicas)
}
