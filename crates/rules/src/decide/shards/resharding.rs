//! Slots that move between shards. While they do, the stream of one shard does not show what a failover loses.

use super::{last_answers, slots_left};
use primacy_core::view::claims::{other_claims, shard_of};
use primacy_core::view::{ShardClaim, SlotOwner, View};
use primacy_core::{Group, GroupName, Loss, MoveDirection, SlotMove, SlotRecord, Slots, Transition};

/// Why the loss of a failover is unknown while slots move.
pub(crate) const KEYS_ON_THEIR_WAY: &str = "slots were moving, so the old primary may be the only server with the keys that \
    have moved last";

/// One move of a shard's slots.
pub(crate) struct ReportedMove<'a> {
    /// The answer that shows it: the shard's own, or that of the other side.
    pub(crate) claim: &'a ShardClaim,
    pub(crate) reported: &'a SlotMove,
    /// Seen from the shard.
    pub(crate) direction: MoveDirection,
    pub(crate) peer_id: &'a str,
}

/// The moves that the shard's primary has reported last, and those that only the other side knows of.
pub(crate) fn moves<'a>(group: &'a Group, view: &'a View) -> Vec<ReportedMove<'a>> {
    let mut found = Vec::new();
    if let Some(claim) = view.claims.get(&group.spec.name) {
        for reported in &claim.status.moves {
            found.push(ReportedMove {
                claim,
                reported,
                direction: reported.direction,
                peer_id: &reported.peer_id,
            });
        }
    }
    for (_, claim) in other_claims(group, view) {
        let is_other_end = |one: &&SlotMove| shard_of(group, view, &one.peer_id) == Some(&group.spec.name);
        for reported in claim.status.moves.iter().filter(is_other_end) {
            let direction = match reported.direction {
                MoveDirection::Out => MoveDirection::In,
                MoveDirection::In => MoveDirection::Out,
            };
            if found.iter().all(|known| known.reported.slots != reported.slots) {
                found.push(ReportedMove { claim, reported, direction, peer_id: &claim.status.id });
            }
        }
    }
    found
}

/// Whether slots of the shard move, or did so when its primary last answered.
pub(crate) fn slots_move(group: &Group, view: &View) -> bool {
    let is_unsettled = |own: &ShardClaim| {
        own.is_changing()
            || slots_left(group, view, own) != own.status.slots
            || has_unseen_slots(group, view, own)
    };
    view.claims.get(&group.spec.name).is_some_and(is_unsettled)
        || !moves(group, view).is_empty()
        || remembered(group, view).is_some()
}

/// The shard for which a primary that answers no client probably waits in `MIGRATE`.
pub(crate) fn awaited_receiver<'a>(group: &'a Group, view: &'a View) -> Option<&'a GroupName> {
    let outgoing = moves(group, view).into_iter().find(|one| one.direction == MoveDirection::Out);
    // The last probes may have come between two slots.
    let gives = view.claims.get(&group.spec.name).is_some_and(|own| own.is_changing() && !own.receives());
    let receiver =
        || other_claims(group, view).find(|(_, other)| gives && other.receives()).map(|(name, _)| name);
    outgoing.and_then(|one| shard_of(group, view, one.peer_id)).or_else(receiver)
}

/// What the transition that replaces the primary has recorded. After a rollback that holds until the primary answers again.
pub(super) fn remembered<'a>(group: &'a Group, view: &View) -> Option<&'a SlotRecord> {
    let (name, primary) = (&group.spec.name, group.primary.as_ref()?);
    let last = group.newest_first().next().filter(|t| t.epoch > primary.epoch)?;
    let ended = view.phase_since.get(name).copied().unwrap_or(view.leading_since);
    let is_back = view.claims.get(name).is_some_and(|own| own.status.is_promoted && own.at > ended);
    last.slots.as_ref().filter(|_| last.outcome.is_none() || !is_back)
}

/// Whether the shard has got slots after the last answer of its primary, as a standby or the giver shows.
pub(super) fn has_unseen_slots(group: &Group, view: &View, own: &ShardClaim) -> bool {
    let others = || other_claims(group, view).map(|(_, other)| other);
    let claimed = others().chain([own]).flat_map(|claim| claim.status.slots.ranges());
    let unclaimed = Slots::all().without(&claimed.collect());
    if unclaimed.is_empty() {
        return false;
    }
    let released = unclaimed.common(&others().flat_map(|other| other.released.ranges()).collect());
    // A leader that was elected after the primary had failed has seen no shard give a slot away.
    let suspect = if own.is_serving(&group.spec.name, view) { &released } else { &unclaimed };
    let is_named = |owner: &SlotOwner| owner.id == own.status.id && !owner.slots.common(suspect).is_empty();
    last_answers(group, view).any(|member| !member.slots.common(&released).is_empty())
        || others().flat_map(|other| &other.status.owners).any(is_named)
}

/// Whether the transition may have interrupted a move of slots. The stream does not show what that has cost.
pub(crate) fn may_have_stranded_keys(group: &Group, t: &Transition) -> bool {
    group.spec.shard().is_some() && t.lost == Loss::Unknown
}

/// Whether the shard has given its last slot away, and Redis has made its servers replicas of the receiver. They hold
/// nothing that clients need, so the leader leaves them alone.
pub(crate) fn is_dissolved(group: &Group, view: &View) -> bool {
    view.claims.get(&group.spec.name).is_some_and(|own| own.status.primary_id.is_some())
}
