//! Which slots the servers of a Redis Cluster claim, and which claim has won.

use super::{MemberStatus, ShardClaim, ShardStatus, View, group_entries};
use crate::{Group, GroupName, MemberName, Slots};

impl ShardClaim {
    /// Whether this claim is later than `other`, and has a higher epoch in Redis.
    pub fn supersedes(&self, other: &ShardClaim) -> bool {
        self.at > other.at && self.status.config_epoch > other.status.config_epoch
    }

    /// Whether the process that has made the claim of the shard `name` still answers the leader as its primary.
    pub fn is_serving(&self, name: &GroupName, view: &View) -> bool {
        let seen = view.of(name, &self.member).find(|(node, ..)| *node == view.me);
        let shard = seen.and_then(|(_, _, seen)| seen.status()?.condition.shard.as_deref());
        // The servers of a shard that has given its last slot away follow the receiver.
        self.status.primary_id.is_some()
            || shard.is_some_and(|shard| shard.is_promoted && shard.primary_id.is_none())
    }
}

/// Whether this answer of the shard's primary shows that.
pub(crate) fn shows_dissolved(group: &Group, view: &View, status: &ShardStatus) -> bool {
    status.primary_id.as_ref().is_some_and(|id| {
        let is_receiver =
            |other: &ShardStatus| other.id == *id || !other.slots.common(&status.slots).is_empty();
        !has_server(group, view, id)
            && other_claims(group, view).any(|(_, other)| is_receiver(&other.status))
            && view
                .claims
                .get(&group.spec.name)
                .is_none_or(|own| slots_left(group, view, own).without(&status.slots).is_empty())
    })
}

/// The slots of a claim that no other shard has won since.
pub fn slots_left(group: &Group, view: &View, own: &ShardClaim) -> Slots {
    let later = other_claims(group, view).filter(|(_, other)| other.supersedes(own));
    own.status.slots.without(&later.flat_map(|(_, other)| other.status.slots.ranges()).collect())
}

/// Whether a member of the group has that id on the cluster bus.
pub fn has_server(group: &Group, view: &View, id: &str) -> bool {
    last_answers(group, view).any(|shard| shard.id == id && !id.is_empty())
}

/// The shard of the group's Redis Cluster that has a server with that id. A standby may be the last one to name its primary.
pub fn shard_of<'a>(group: &'a Group, view: &'a View, id: &str) -> Option<&'a GroupName> {
    let find = |is: &dyn Fn(&ShardStatus) -> bool| {
        other_claims(group, view).map(|(name, _)| name).chain([&group.spec.name]).find(|name| {
            let seen = group_entries(&view.seen, name).flat_map(|(_, by_node)| by_node.values());
            seen.filter_map(|seen| seen.last_answer()?.1.condition.shard.as_deref()).any(is)
        })
    };
    find(&|server| server.id == id && !id.is_empty())
        .or_else(|| find(&|server| server.primary_id.as_deref() == Some(id)))
}

/// The last answer of a member, also of one that is down.
pub fn last_answer<'a>(group: &Group, view: &'a View, member: &MemberName) -> Option<&'a MemberStatus> {
    let answers = view.of(&group.spec.name, member).filter_map(|(_, _, seen)| seen.last_answer());
    answers.max_by_key(|(at, _)| *at).map(|(_, status)| &**status)
}

/// What each member has last reported of the Redis Cluster.
pub fn last_answers<'a>(group: &'a Group, view: &'a View) -> impl Iterator<Item = &'a ShardStatus> {
    group
        .spec
        .members
        .iter()
        .filter_map(move |member| last_answer(group, view, &member.name)?.condition.shard.as_deref())
}

/// The claims of the other shards of the same Redis Cluster.
pub fn other_claims<'a>(
    group: &'a Group,
    view: &'a View,
) -> impl Iterator<Item = (&'a GroupName, &'a ShardClaim)> {
    group.spec.shard().into_iter().flat_map(move |shard| {
        view.claims
            .iter()
            .filter(move |(name, claim)| claim.cluster == shard.cluster && **name != group.spec.name)
    })
}
