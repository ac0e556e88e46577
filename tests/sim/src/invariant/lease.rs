//! `lease_exclusivity`: a fence that rests on expired leases is not proven while a lease is valid. After an
//! intent the leader grants no lease that the plan does not wait for.

use crate::node::Node;
use crate::redis::{UNMANAGED, member_address};
use crate::setup::node_id;
use crate::world::World;
use primacy_core::view::MemberRole;
use primacy_core::{Epoch, Group, Proof};

/// A leader has granted a lease.
pub(crate) fn granted(world: &mut World, n: usize, to: usize, epoch: Epoch) {
    let (now, node) = (world.clock(n), &world.nodes[n]);
    let (Some(leader_state), Some(group)) = (&node.leader_state, node.group()) else { return };
    let Some(intent) = group.transition.as_ref().map(|t| t.epoch).filter(|intent| *intent > epoch) else {
        return;
    };
    let known = leader_state.view.granted.get(&(group.spec.name.clone(), node_id(to)));
    if known.is_none_or(|at| *at < now) {
        let text = format!(
            "n{} grants n{} a lease of epoch {epoch} after the intent of {intent}, which does not wait for it",
            n + 1,
            to + 1
        );
        world.violate("lease_exclusivity", text);
    }
}

/// A proof was committed.
pub(crate) fn proven(world: &mut World, proof: &Proof, before: Option<&Group>) {
    let endpoint = !world.setup.spec.has_data();
    let rests_on_leases = match proof {
        Proof::Expired { .. } | Proof::Sealed { .. } => true,
        Proof::Acknowledged { .. } => endpoint,
        Proof::ProcessDead { .. } | Proof::Vacant => false,
        Proof::Waived => {
            let transition = world.truth.group().and_then(|group| group.transition.as_ref());
            transition.is_some_and(|t| t.from.as_ref().is_some_and(|from| t.declares_off(from)))
        }
    };
    let Some(epoch) = before.and_then(|g| g.primary.as_ref()).map(|p| p.epoch).filter(|_| rests_on_leases)
    else {
        return;
    };
    // An older leader that is cut off at the site of the primary may know of a replica that is not a member.
    // That leader did not wait for the passive bound.
    let leader = world.nodes.iter().filter(|n| n.leader_state.is_some()).max_by_key(|n| n.raft.term);
    let taken_out: Vec<String> = world.truth.taken_out.iter().map(|m| member_address(*m).0).collect();
    let known = |n: &Node| {
        let (_, last) = n.leader_state.as_ref()?.view.last_of_primary.values().next()?;
        match &last.role {
            MemberRole::Primary { replicas } => {
                Some(replicas.iter().filter(|r| r.host == UNMANAGED || taken_out.contains(&r.host)).count()
                    as u64)
            }
            MemberRole::Replica { .. } | MemberRole::Endpoint | MemberRole::Cluster(_) => None,
        }
    };
    world.truth.strangers_known = leader.and_then(known).unwrap_or(0);
    for n in 0..world.nodes.len() {
        let at = world.clock(n);
        let node = &world.nodes[n];
        let is_short = matches!(proof, Proof::Sealed { .. });
        let until = if is_short { node.leases.replies(epoch, at) } else { node.leases.until(epoch, at) };
        if !node.alive || until.is_none() {
            continue;
        }
        // A node that knows the intent has closed its gates, whatever its lease says. Its witness may still
        // be attached; the proof takes that into account.
        let knows = node.group().is_some_and(|g| g.epoch_last() > epoch);
        if !(knows && node.gate_is_shut()) {
            let text = format!(
                "n{} holds a lease of epoch {epoch} when the fence counts as proven ({})",
                n + 1,
                proof.word()
            );
            world.violate("lease_exclusivity", text);
            return;
        }
    }
}
