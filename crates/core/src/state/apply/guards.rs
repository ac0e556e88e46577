//! What guards the present primary: its fence quorum, its witness and the node that keeps the remote copy.
//!
//! None of these may change between the start of a transition and the promotion: the proof of the fence rests
//! on them.

use super::{Rejected, State};
use crate::{Epoch, Event, FenceQuorum, GroupName, MemberName, NodeId, Primary, Revision};
use std::collections::BTreeMap;

pub(super) fn change_fence(
    state: &mut State,
    revision: Revision,
    name: &GroupName,
    epoch: Epoch,
    fence: &FenceQuorum,
    established: &BTreeMap<MemberName, Revision>,
) -> Result<Vec<Event>, Rejected> {
    let unknown = {
        let group = state.group_mut(name)?;
        // A removed member stays in the quorum until the primary refuses it.
        let counted = |m: &MemberName| group.primary.as_ref().is_some_and(|p| p.fence.replicas.contains(m));
        fence.replicas.iter().find(|m| group.spec.member(m).is_none() && !counted(m)).cloned()
    };
    if let Some(member) = unknown {
        return Err(Rejected::UnknownMember { group: name.clone(), member });
    }
    change(state, revision, name, epoch, |primary| {
        let new_before = primary.new_members.len();
        primary.new_members.retain(|member, added| established.get(member) != Some(added));
        let same = primary.fence == *fence && primary.new_members.len() == new_before;
        primary.fence.clone_from(fence);
        let event = || Event::FenceChanged { group: name.clone(), epoch, fence: fence.clone() };
        (!same).then(event)
    })
}

pub(super) fn appoint_witness(
    state: &mut State,
    revision: Revision,
    name: &GroupName,
    epoch: Epoch,
    node: Option<NodeId>,
) -> Result<Vec<Event>, Rejected> {
    change(state, revision, name, epoch, |primary| {
        let same = primary.witness == node;
        primary.witness = node;
        (!same).then(|| Event::WitnessAppointed { group: name.clone(), epoch, node })
    })
}

pub(super) fn appoint_copy_node(
    state: &mut State,
    revision: Revision,
    name: &GroupName,
    epoch: Epoch,
    node: Option<NodeId>,
    degraded: bool,
    at: crate::WallTime,
) -> Result<Vec<Event>, Rejected> {
    change(state, revision, name, epoch, |primary| {
        let same = (primary.copy_node, primary.degraded) == (node, degraded);
        let was_alone = degraded || primary.degraded;
        (primary.copy_node, primary.degraded) = (node, degraded);
        // The leader repeats an appointment when that node has all that gates have acknowledged without it.
        primary.alone_since =
            if was_alone { primary.alone_since.or(Some(at)) } else { primary.alone_since.filter(|_| !same) };
        // A gate that does not know of this change must get no short lease.
        primary.short_leases.take_if(|_| !same);
        (!same).then(|| Event::HolderAppointed { group: name.clone(), epoch, node, degraded })
    })
}

fn change(
    state: &mut State,
    revision: Revision,
    name: &GroupName,
    epoch: Epoch,
    change: impl FnOnce(&mut Primary) -> Option<Event>,
) -> Result<Vec<Event>, Rejected> {
    let group = state.group_mut(name)?;
    let found = group.epoch_last();
    if let Some(t) = group.transition.as_ref().filter(|t| t.epoch != epoch && t.phase.refuses_writes()) {
        return Err(Rejected::TransitionInProgress { group: name.clone(), epoch: t.epoch });
    }
    let Some(primary) = group.primary.as_mut().filter(|p| p.epoch == epoch) else {
        return Err(Rejected::StaleEpoch { group: name.clone(), given: epoch, found });
    };
    let Some(event) = change(primary) else { return Ok(vec![]) };
    group.revision = revision;
    Ok(vec![event])
}
