//! Checks that a new member of a shard is a server of that shard, or an unused one.
//!
//! The leader would fence the primary of another shard, and give one of its standbys other data.

use crate::Api;
use primacy_config::Problem;
use primacy_core::{GroupSpec, MemberSpec, Slots};
use primacy_node::credentials::access_for;
use primacy_redis::{Inspection, Topology};

type InspectedMember<'a> = (&'a GroupSpec, &'a MemberSpec, &'a Inspection);

/// A member's id on the cluster bus, and the slots that it would claim.
type MemberClaim = (String, Slots);

pub(super) fn problems(api: &Api, inspected: &[InspectedMember<'_>]) -> Vec<Problem> {
    let config = api.services.latest();
    let problem = |&(group, member, inspection): &InspectedMember<'_>| {
        let topology = inspection.topology.as_ref()?;
        let (reason, remedy) = if access_for(&config.redis, &group.name).own_user().is_none() {
            (
                "the nodes have no user of their own, and only logins keep gossip from wiping a shard"
                    .to_owned(),
                "set username and password_file in node.toml",
            )
        } else {
            let claims: Vec<_> =
                group.members.iter().map(|other| claim_of(api, inspected, group, other)).collect();
            (
                misplaced(topology, &claims)?,
                "list a primary and its replicas as one shard; `CLUSTER NODES` shows them",
            )
        };
        Some(Problem {
            key: format!("redis.{}.member.{}", group.name, member.name),
            reason,
            remedy: remedy.to_owned(),
        })
    };
    inspected.iter().filter_map(problem).collect()
}

fn claim_of(
    api: &Api,
    inspected: &[InspectedMember<'_>],
    group: &GroupSpec,
    member: &MemberSpec,
) -> Option<MemberClaim> {
    if let Some((.., found)) =
        inspected.iter().find(|(g, m, _)| g.name == group.name && m.name == member.name)
    {
        let topology = found.topology.as_ref()?;
        return Some((topology.myself.id.clone(), topology.slot_owner().slots.clone()));
    }
    api.with_view(primacy_runtime::now(), |view| {
        let shard = view.freshest(&group.name, &member.name)?.1.condition.shard.as_ref()?;
        Some((shard.id.clone(), shard.slots.clone()))
    })
}

/// `claims` are those of all members, where they are known.
fn misplaced(topology: &Topology, claims: &[Option<MemberClaim>]) -> Option<String> {
    let owner = topology.slot_owner();
    if owner.slots.is_empty() {
        return None;
    }
    if claims.iter().all(|claim| claim.as_ref().is_some_and(|(id, _)| *id != owner.id)) {
        return Some(format!(
            "it is a replica of {}:{}, which is no member of the shard",
            owner.ip, owner.port
        ));
    }
    let mut others = claims.iter().flatten().map(|(_, slots)| slots);
    let other = others.find(|slots| !slots.is_empty() && slots.common(&owner.slots).is_empty())?;
    Some(format!("it has {}, and another member has {}", owner.slots.words(), other.words()))
}
