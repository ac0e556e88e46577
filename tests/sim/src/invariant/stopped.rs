//! `stopped_before_fenced`: a switchover fences no primary that owes a reply to a gate, unless the gate's node is
//! silent or late.

use crate::setup::node_id;
use crate::world::World;
use primacy_core::view::FENCED_MIN_REPLICAS;
use primacy_core::{Action, ActionKind};
use std::time::Duration;

/// Before this time, no node is late.
const LATE_AFTER: Duration = Duration::from_millis(250);

/// The leader `n` begins an action.
pub(crate) fn acts(world: &mut World, n: usize, action: &Action) {
    if let Some(gate) = overtaken_gate(world, n, action) {
        let text = format!("{} is fenced while the gate of n{} waits for a reply", action.member, gate + 1);
        world.violate("stopped_before_fenced", text);
    }
}

fn overtaken_gate(world: &World, n: usize, action: &Action) -> Option<usize> {
    let (leader, now) = (&world.nodes[n], world.clock(n));
    let (t, view) = (leader.group()?.transition.as_ref()?, &leader.leader_state.as_ref()?.view);
    let (_, status) = view.freshest(&t.group, &action.member)?;
    let is_first = status.min_replicas != FENCED_MIN_REPLICAS && !view.failures.contains_key(&action.key());
    let is_early = now.since(*view.phase_since.get(&t.group)?) < LATE_AFTER;
    if !(t.planned && matches!(action.kind, ActionKind::Fence { .. }) && is_first && is_early) {
        return None;
    }
    (0..world.nodes.len())
        .find(|gate| view.is_heard(node_id(*gate), now) && world.nodes[*gate].gate_awaits_reply())
}
