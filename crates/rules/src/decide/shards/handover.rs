//! What the successor of a primary takes over while slots move (ADR 0120).
//!
//! The problem: a standby gets the keys of a move by the stream, but hears of a new slot only by gossip, and of an open
//! move never. The idea: the transition records both. The other shards are asked again just before the promotion.

use super::resharding::{has_unseen_slots, moves, remembered, slots_move};
use super::{last_answer, slots_left};
use primacy_core::view::claims::{other_claims, shard_of};
use primacy_core::view::{ShardClaim, View};
use primacy_core::{
    Group, GroupName, Loss, Moment, MoveDirection, MoveMethod, SlotHandover, SlotMove, SlotRecord, Slots,
    Transition,
};
use std::collections::BTreeMap;

/// What a transition that starts now records; none unless slots move.
pub(crate) fn record(group: &Group, view: &View) -> Option<SlotRecord> {
    if !slots_move(group, view) {
        return None;
    }
    let SlotRecord { mut slots, moves: mut all } = remembered(group, view).cloned().unwrap_or_default();
    if let Some(own) = view.claims.get(&group.spec.name) {
        slots = slots.union(&slots_left(group, view, own));
    }
    for one in moves(group, view) {
        all.retain(|known| known.slots != one.reported.slots);
        all.push(SlotMove {
            direction: one.direction,
            peer_id: one.peer_id.to_owned(),
            ..one.reported.clone()
        });
    }
    Some(SlotRecord { slots: slots.union(&unclaimed_slots(group, view, &slots)), moves: all })
}

/// What the candidate takes over; none if no slot can have been moving.
pub(crate) fn handover(group: &Group, view: &View, t: &Transition) -> Option<SlotHandover> {
    let claimed = &last_answer(group, view, &t.to)?.condition.shard.as_ref()?.slots;
    let is_unknown = t.lost == Loss::Unknown;
    let SlotRecord { slots, mut moves } =
        record(group, view).or_else(|| is_unknown.then(SlotRecord::default))?;
    moves.retain(|one| one.method == MoveMethod::Keys);
    let mut doubtful = Slots::default();
    for one in &mut moves {
        let peer = shard_of(group, view, &one.peer_id).and_then(|name| view.claims.get_key_value(name));
        if let Some((_, peer)) = peer {
            one.peer_id.clone_from(&peer.status.id);
        }
        if one.direction == MoveDirection::Out && peer.is_none_or(|(name, peer)| !peer.is_serving(name, view))
        {
            doubtful = doubtful.union(&one.slots);
        }
    }
    Some(SlotHandover {
        received: unclaimed_slots(group, view, &slots).without(claimed),
        moves,
        doubtful,
        // What a giver has of foreign slots are copies whose deletion it has missed.
        searches_keys: !only_gives(group, view),
    })
}

/// The shard whose primary has not answered since `then`, and may know more of a move.
pub(crate) fn unheard_shard<'a>(group: &'a Group, view: &'a View, then: Moment) -> Option<&'a GroupName> {
    let mut others = other_claims(group, view);
    others.find(|(_, other)| other.at <= then).map(|(name, _)| name).filter(|_| slots_move(group, view))
}

/// Whether the stream of the shard does not show what a failover loses.
///
/// A receiver may be the only server with the keys that it has just got. A giver loses only its own last writes, once
/// the other shards can tell its successor which slot is open.
pub(crate) fn is_loss_unknown(group: &Group, view: &View) -> bool {
    slots_move(group, view) && !(only_gives(group, view) && Tables::read(group, view).are_all_known)
}

/// The same, if the primary of the shard is lost with its site.
pub(crate) fn is_loss_unknown_with_site(group: &Group, view: &View) -> bool {
    let site = group.primary_member().map(|primary| &primary.site);
    let is_lost_too = |other: &ShardClaim| Some(&other.site) == site && other.receives();
    is_loss_unknown(group, view)
        || (slots_move(group, view) && other_claims(group, view).any(|(_, other)| is_lost_too(other)))
}

/// The slots that are the shard's own by `known` or by the tables of the other primaries, and that none of these claims.
pub(crate) fn unclaimed_slots(group: &Group, view: &View, known: &Slots) -> Slots {
    let (name, tables) = (&group.spec.name, Tables::read(group, view));
    let own = view.claims.get(name);
    let (mut received, mut of_others) = (Slots::default(), tables.foreign.clone());
    let mut imported = Slots::default();
    for (other_name, other) in other_claims(group, view) {
        let won =
            own.filter(|own| own.supersedes(other)).map(|own| own.status.slots.common(&other.status.slots));
        let won = won.unwrap_or_default();
        of_others = of_others.union(&other.status.slots.without(&won));
        received = received.union(&won);
        if other.is_serving(other_name, view) {
            received = received.union(&other.released);
            of_others = of_others.union(&other.status.imported());
            let from_it = own.iter().flat_map(|own| &own.status.moves).filter(|one| {
                one.direction == MoveDirection::In && shard_of(group, view, &one.peer_id) == Some(other_name)
            });
            imported = imported.union(&from_it.flat_map(|one| one.slots.ranges()).collect());
        }
    }
    // Two successors may each believe that the predecessor of the other had a slot. Only one may take it.
    let of_earlier: Slots =
        tables.left_by.range::<&GroupName, _>(..name).flat_map(|(_, slots)| slots.ranges()).collect();
    let named = tables.left_by.get(name).map_or_else(|| known.clone(), |left| left.union(known));
    let named = named.without(&of_earlier);
    // A shard that does not answer may have got a slot from this one.
    let named = if tables.are_all_known { named } else { named.common(&received) };
    named.union(&imported).without(&of_others)
}

/// The slots without an owner that the shard imports. Of several shards that import one, the first gets it.
pub(super) fn imported_without_owner(group: &Group, view: &View, own: &ShardClaim) -> Slots {
    // The owner may be a shard that this leader has not heard.
    let is_any_down = other_claims(group, view).any(|(name, other)| !other.is_serving(name, view));
    if is_any_down || !Tables::read(group, view).foreign.is_empty() {
        return Slots::default();
    }
    other_claims(group, view).fold(own.status.imported(), |left, (name, other)| {
        let left = left.without(&other.status.slots);
        if *name < group.spec.name { left.without(&other.status.imported()) } else { left }
    })
}

/// Whether the shard was seen to give slots away, and not to receive any.
pub(crate) fn only_gives(group: &Group, view: &View) -> bool {
    let is_outgoing = |direction, method, peer_id: &str| {
        (direction, method) == (MoveDirection::Out, MoveMethod::Keys)
            && shard_of(group, view, peer_id).is_some()
    };
    let mut recorded = remembered(group, view).into_iter().flat_map(|record| &record.moves);
    view.claims.get(&group.spec.name).is_some_and(|own| {
        !own.receives()
            && recorded.all(|one| one.direction == MoveDirection::Out)
            && moves(group, view)
                .iter()
                .all(|one| is_outgoing(one.direction, one.reported.method, one.peer_id))
            && unclaimed_slots(group, view, &Slots::default()).without(&own.status.slots).is_empty()
            && !has_unseen_slots(group, view, own)
    })
}

/// What the tables of the serving primaries say of the servers that do not speak for themselves.
struct Tables<'a> {
    /// For each shard, the slots that a table binds to one of its servers that does not serve.
    left_by: BTreeMap<&'a GroupName, Slots>,
    /// The slots that a table binds to a server in no known shard.
    foreign: Slots,
    /// Whether the primaries of all other shards serve, and know no foreign server with slots.
    are_all_known: bool,
}

impl<'a> Tables<'a> {
    fn read(group: &'a Group, view: &'a View) -> Tables<'a> {
        let own = view.claims.get_key_value(&group.spec.name);
        let (serving, down): (Vec<_>, Vec<_>) =
            other_claims(group, view).chain(own).partition(|(name, claim)| claim.is_serving(name, view));
        let mut owners: BTreeMap<&str, Slots> = BTreeMap::new();
        for owner in serving.iter().flat_map(|(_, claim)| &claim.status.owners) {
            if serving.iter().all(|(_, claim)| claim.status.id != owner.id) {
                let slots = owners.entry(&owner.id).or_default();
                *slots = slots.union(&owner.slots);
            }
        }
        let (mut left_by, mut foreign) = (BTreeMap::<_, Slots>::new(), Slots::default());
        for (id, slots) in owners {
            let of = shard_of(group, view, id).map_or(&mut foreign, |name| left_by.entry(name).or_default());
            *of = of.union(&slots);
        }
        let is_other = |(name, _): &(&GroupName, &ShardClaim)| **name != group.spec.name;
        let are_all_known = foreign.is_empty() && serving.iter().any(is_other) && !down.iter().any(is_other);
        Tables { left_by, foreign, are_all_known }
    }
}
