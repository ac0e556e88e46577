//! Which member of a shard may be promoted, and which slots it claims then.

use super::{is_forgotten, last_answer, last_answers, slots_left, slots_move};
use primacy_core::view::claims::other_claims;
use primacy_core::view::{MemberStatus, View};
use primacy_core::{Group, MemberName, Slots, Transition};

/// Why a member is no candidate. An operator may still name it, unless [`why_barred`] has a reason too.
///
/// The primary may have died after a move that no probe of it has shown.
pub(crate) fn why_unfit(group: &Group, view: &View, status: &MemberStatus) -> Option<String> {
    why_barred(group, view, status).or_else(|| {
        let (own, member) = (view.claims.get(&group.spec.name)?, status.condition.shard.as_ref()?);
        let (left, claimed) = (slots_left(group, view, own), &member.slots);
        let is_explained = || {
            let is_own_table = member.id == own.status.id && member.primary_id.is_none();
            let is_later = member.primary_id.as_ref() == Some(&own.status.id)
                && member.config_epoch > own.status.config_epoch;
            // The receiver of a slot may have failed before any probe saw its claim.
            let takes_back = !is_later && !claimed.common(&own.released).is_empty();
            (is_own_table || is_later || slots_move(group, view))
                && (left.is_empty() || !(takes_back || claimed.common(&left).is_empty()))
        };
        (left != *claimed && !is_explained())
            .then(|| format!("would claim {}, and the shard has {}", claimed.words(), left.words()))
    })
}

/// Why a member must not be promoted, whatever loss an operator accepts for this shard.
pub(crate) fn why_barred(group: &Group, view: &View, status: &MemberStatus) -> Option<String> {
    group.spec.shard()?;
    let Some(shard) = &status.condition.shard else { return Some("does not run in cluster mode".to_owned()) };
    if status.loading {
        return Some("is loading its data".to_owned());
    }
    if shard.known_nodes <= 1 {
        return Some("knows no other server of the Redis Cluster".to_owned());
    }
    if is_forgotten(group, view, status) {
        return Some("is not known to the other servers of the Redis Cluster".to_owned());
    }
    let own = view.claims.get(&group.spec.name);
    // A server that has lost its slots keeps its replication id and its offset.
    let has_lost = |slots: &Slots| {
        shard.primary_id.is_none() && !slots.is_empty() && slots.common(&shard.slots).is_empty()
    };
    if own.map_or_else(
        || last_answers(group, view).any(|other| has_lost(&other.slots)),
        |own| has_lost(&slots_left(group, view, own)),
    ) {
        return Some("has lost its slots, and deleted their keys".to_owned());
    }
    other_claims(group, view).find_map(|(name, other)| {
        if shard.primary_id.as_ref() == Some(&other.status.id) {
            return Some(format!("is a replica in {name}"));
        }
        let mut taken = shard.slots.common(&other.status.slots);
        // The primary of the other shard may have died before it learned that slots moved.
        if let Some(own) = own.filter(|own| own.supersedes(other)) {
            taken = taken.without(&own.status.slots);
        }
        (!taken.is_empty())
            .then(|| format!("would take {} from {name}, which would delete the keys", taken.words()))
    })
}

/// Why the candidate of a shard must not claim its slots now. Gossip may correct its table in a moment.
pub(crate) fn wrong_claim(group: &Group, view: &View, t: &Transition) -> Option<String> {
    group.spec.shard()?;
    let why = match last_answer(group, view, &t.to) {
        None => "has not been seen yet".to_owned(),
        // An operator has named it, or it is the first primary.
        Some(status) if t.expected.is_none() => why_barred(group, view, status)?,
        Some(status) => why_unfit(group, view, status)?,
    };
    Some(format!("{} {why}", t.to))
}

/// The slots that a member claims when it is promoted, by its last answer.
pub(crate) fn slots_to_claim(group: &Group, view: &View, member: &MemberName) -> Option<Slots> {
    Some(last_answer(group, view, member)?.condition.shard.as_ref()?.slots.clone())
}
