//! `intent_precedes_effect`: every request to a member matches a committed phase and epoch, and no gate
//! passes traffic to a primary after its node has applied a transition away from that primary.

use crate::message::Control;
use crate::world::World;
use primacy_core::{Epoch, Phase};

/// A gate passes traffic to the primary of an epoch.
pub(crate) fn passes(world: &mut World, n: usize, epoch: Epoch) {
    let transition = world.nodes[n].group().and_then(|g| g.transition.as_ref());
    let given_up = transition.filter(|t| t.epoch > epoch && t.phase.refuses_writes());
    if let Some(intent) = given_up.map(|t| t.epoch) {
        let text =
            format!("n{} lets a write through to the primary of {epoch} after the intent of {intent}", n + 1);
        world.violate("intent_precedes_effect", text);
    }
}

/// A request that carries an epoch reaches a server.
pub(crate) fn effect(world: &mut World, m: usize, epoch: Option<Epoch>, control: &Control) {
    let Some(Epoch(epoch)) = epoch else { return };
    let word = control.word();
    if !world.truth.epochs.contains(&epoch) {
        world.violate(
            "intent_precedes_effect",
            format!("{word} reaches m{m} under the unknown epoch {epoch}"),
        );
        return;
    }
    let needed = match control {
        // A candidate at the end of a tail is promoted before its rescue is committed.
        Control::Promote { .. } | Control::Look | Control::ReadTail { .. } => Some(Phase::Rescue),
        Control::Open { .. }
        | Control::SetFence { .. }
        | Control::Follow { .. }
        | Control::Mark(_)
        | Control::RaiseEpoch { .. } => Some(Phase::Redirect),
        Control::Lift { .. } => Some(Phase::RollBack),
        Control::Fence { .. } | Control::Detach { .. } => Some(Phase::Fence),
        Control::Probe
        | Control::Reach
        | Control::CloseReplica { .. }
        | Control::Claim
        | Control::Fetch { .. }
        | Control::Append { .. } => None,
    };
    if let Some(phase) = needed.filter(|p| !world.truth.reached.contains(&(epoch, *p))) {
        let text = format!("{word} reaches m{m} under epoch {epoch}, which has not come to {phase}");
        world.violate("intent_precedes_effect", text);
        return;
    }
    let opens = matches!(control, Control::Open { .. } | Control::SetFence { .. });
    if opens && world.truth.primaries.get(&epoch) != Some(&m) {
        world.violate(
            "intent_precedes_effect",
            format!("{word} reaches m{m}, which is not the primary of {epoch}"),
        );
    }
}
