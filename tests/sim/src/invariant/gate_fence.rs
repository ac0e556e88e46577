//! What holds where gates are the fence.
//!
//! `sealed_before_proven`: the copy node has sealed its copy for the transition that rests on it.
//!
//! `one_writer`: the old primary may accept writes after the promotion, but no client is told so.
//!
//! `replaced_in_time`: a lost site is not waited out. If the leader is lost with it, the time counts from the election.

use crate::incident::Incident;
use crate::setup::node_number;
use crate::world::World;
use primacy_core::{Group, Proof};

/// `down_after` or a short lease, and the round trips up to the promotion.
const REPLACED_WITHIN_US: u64 = 1_700_000;

/// A proof was committed.
pub(crate) fn proven(world: &mut World, proof: &Proof) {
    let (Proof::Sealed { copy_node, .. }, Some(epoch)) = (proof, world.truth.group().map(Group::epoch_last))
    else {
        return;
    };
    if !world.truth.sealed_copies.contains(&(node_number(*copy_node), epoch)) {
        world.violate("sealed_before_proven", format!("n{copy_node} has not sealed its copy for {epoch}"));
    }
}

/// A promotion was committed, which replaces the primary of epoch `replaced`.
pub(crate) fn promoted(world: &mut World, replaced: u64, proof: Option<&Proof>) {
    if matches!(proof, Some(Proof::Sealed { .. })) {
        world.truth.behind_gates.insert(replaced, world.now);
    }
    let Some(Incident::LostSite { at }) = world.setup.incident else { return };
    let led_us =
        |n: usize| Some(world.clock(n).0 - world.nodes[n].leader_state.as_ref()?.view.leading_since.0);
    let took_us = (0..world.nodes.len()).filter_map(led_us).fold(world.now.saturating_sub(at), u64::min);
    if took_us > REPLACED_WITHIN_US {
        world.violate("replaced_in_time", format!("the promotion took {took_us} us, by the proof {proof:?}"));
    }
}

/// A client has received the answer to a write.
pub(crate) fn acknowledged(world: &mut World, id: u32) {
    let Some((m, epoch, _, at)) = world.truth.writes[id as usize].accepted else { return };
    if world.truth.behind_gates.get(&epoch).is_some_and(|replaced_at| at >= *replaced_at) {
        world.violate(
            "one_writer",
            format!("write {id} is acknowledged, which m{m} accepted after it was replaced"),
        );
    }
}
