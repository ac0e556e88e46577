//! `one_writer`: at most one member of a group accepts writes at any instant, and no member of an
//! earlier epoch does so again.

use super::residue;
use crate::coverage::Mark;
use crate::world::World;

/// A server has accepted a write.
pub(crate) fn accepted(world: &mut World, m: usize, exempt: bool) {
    if !world.is_redis() || residue::no_fence(world) {
        return;
    }
    let now = world.now;
    let epoch = world.servers[m].promoted;
    if (epoch == 0 && world.truth.last_epoch_written == 0) || residue::never_ours(world, m) {
        // A server that serves clients before the group has a primary is not managed yet.
        world.mark(Mark::WriteBeforeUs);
        return;
    }
    if residue::behind_gates(world, m) {
        world.coverage.count("write", "behind_gates");
        return;
    }
    if exempt {
        world.mark(Mark::WriteAfterThaw);
        return;
    }
    if residue::unmanaged(world, m) || residue::miscounts(world, m) {
        world.mark(Mark::UnmanagedKeptOpen);
        return;
    }
    let is_open = |o: &usize| world.servers[*o].is_open(now) && !residue::may_be_open(world, *o);
    let other = (0..world.servers.len()).find(|o| *o != m && is_open(o));
    if let Some(other) = other {
        world.violate("one_writer", format!("m{m} (epoch {epoch}) accepts a write while m{other} is open"));
    }
    rises(world, m, epoch);
}

/// A server has changed. Two members must not accept writes at the same time, even if no client writes to
/// both.
pub(crate) fn alone(world: &mut World) {
    if !world.is_redis() || residue::no_fence(world) {
        return;
    }
    let now = world.now;
    let open = |m: &usize| world.servers[*m].is_open(now) && !residue::may_be_open(world, *m);
    let open: Vec<usize> = (0..world.servers.len()).filter(open).collect();
    // Before the first promotion no server is managed yet.
    if open.len() > 1 && open.iter().any(|m| world.servers[*m].promoted > 0) {
        let each = open.iter().map(|m| format!("m{m} {}", world.servers[*m].kept_open_by()));
        let each = each.collect::<Vec<_>>().join(", ");
        world.violate("one_writer", format!("open at once: {each}"));
    }
}

/// A gate has passed traffic to an endpoint or a Kafka cluster.
pub(crate) fn passed(world: &mut World, m: usize, epoch: u64) {
    rises(world, m, epoch);
}

fn rises(world: &mut World, m: usize, epoch: u64) {
    let last = world.truth.last_epoch_written;
    if epoch < last {
        world.violate(
            "one_writer",
            format!("m{m} accepts a write under epoch {epoch}, after one under {last}"),
        );
    }
    world.truth.last_epoch_written = last.max(epoch);
}
