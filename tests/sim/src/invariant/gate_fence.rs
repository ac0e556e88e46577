//! What holds where gates are the fence.
//!
//! `sealed_before_proven`: the copy node has sealed its copy for the transition that rests on it.
//!
//! `one_writer`: the old primary may accept writes after the promotion, but no client is told so.
//!
//! `replaced_in_time`: a lost site is not waited out.

use crate::incident::Incident;
use crate::setup::node_number;
use crate::world::World;
use primacy_core::{Group, Proof};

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
    if let Some(Incident::LostSite { replaced_by }) = world.setup.incident
        && world.now > replaced_by
    {
        let text = format!("the promotion is {} us late, by the proof {proof:?}", world.now - replaced_by);
        world.violate("replaced_in_time", text);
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
