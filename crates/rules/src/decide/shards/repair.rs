//! Slots whose keys clients cannot reach although all primaries serve (ADR 0120).
//!
//! The problem: Redis keeps a move at its two primaries, and each names the other by its id. A change of primary leaves
//! a move open at one end, or a slot with a server that is gone. The idea: a move is open at both ends or at neither, and
//! only its receiver repairs it.

use super::handover::{imported_without_owner, unclaimed_slots};
use primacy_core::view::SETTLES_AFTER;
use primacy_core::view::claims::{other_claims, shard_of};
use primacy_core::view::{ShardClaim, View};
use primacy_core::{BrokenMove, Group, MoveDirection, MoveMethod, SlotMove, SlotRepair, Slots};

/// What the primary of the shard must do next.
pub(crate) fn repair(group: &Group, view: &View) -> Option<SlotRepair> {
    // A reopened move counts as a change, so slots without an owner would wait for the shards to settle again.
    let is_paused =
        |id: &str| other_claims(group, view).any(|(_, other)| other.is_paused && other.status.id == id);
    let reopen = || {
        broken_moves(group, view).into_iter().find(|one| !is_paused(&one.giver_id)).map(SlotRepair::Reopen)
    };
    slots_to_take(group, view).map(SlotRepair::Take).or_else(reopen)
}

fn slots_to_take(group: &Group, view: &View) -> Option<Slots> {
    let own = serving_claim(group, view)?;
    // The usual case needs no look at the tables.
    let others = other_claims(group, view).flat_map(|(_, other)| other.status.slots.ranges());
    if others.chain(own.status.slots.ranges()).collect::<Slots>() == Slots::all() {
        return None;
    }
    let unclaimed = unclaimed_slots(group, view, &Slots::default()).without(&own.status.slots);
    // Another successor may be about to show that it has keys of such a slot.
    let is_settled = other_claims(group, view).all(|(_, other)| other.unchanged_for() >= SETTLES_AFTER);
    let slots = if is_settled {
        unclaimed.union(&imported_without_owner(group, view, own))
    } else {
        unclaimed.common(&own.status.imported())
    };
    (!slots.is_empty() && (is_settled || group.transition.is_some())).then_some(slots)
}

/// The moves to this shard whose two ends do not name each other, while both serve.
pub(crate) fn broken_moves(group: &Group, view: &View) -> Vec<BrokenMove> {
    let Some(own) = serving_claim(group, view) else { return Vec::new() };
    let mut found = Vec::new();
    for (_, giver) in other_claims(group, view).filter(|(name, other)| other.is_serving(name, view)) {
        // A resharding opens and closes the two ends one after the other. A successor finds its moves at once.
        let is_settled = own.unchanged_for().min(giver.unchanged_for()) >= SETTLES_AFTER
            || group.transition.as_ref().is_some_and(|t| t.slots.is_some());
        let mut add = |slots: Slots, named_id: Option<&String>| {
            if !slots.is_empty() {
                found.push(BrokenMove {
                    slots,
                    giver_id: giver.status.id.clone(),
                    named_id: named_id.cloned(),
                });
            }
        };
        let (mut given, mut whole, mut from_former) = (Slots::default(), Slots::default(), Slots::default());
        for one in by_keys(own, MoveDirection::In) {
            let of = if one.peer_id == giver.status.id { &mut whole } else { &mut from_former };
            *of = of.union(&one.slots);
        }
        // Redis 7.0 learns no new owner of a slot that it imports, and then answers `CLUSTERDOWN` for it.
        let (whole, imported) = (whole.common(&own.status.assigned), own.status.imported());
        for SlotMove { slots, peer_id, .. } in by_keys(giver, MoveDirection::Out) {
            given = given.union(slots);
            match shard_of(group, view, peer_id) {
                _ if *peer_id == own.status.id && is_settled => add(slots.without(&whole), Some(peer_id)),
                _ if *peer_id == own.status.id => add(slots.common(&from_former), Some(peer_id)),
                Some(name) if *name == group.spec.name => add(slots.clone(), Some(peer_id)),
                Some(_) => {}
                None => add(slots.common(&imported), Some(peer_id)),
            }
        }
        let unknown_to_giver = if is_settled { &imported } else { &from_former };
        add(unknown_to_giver.common(&giver.status.slots).without(&given), None);
    }
    found
}

fn serving_claim<'a>(group: &Group, view: &'a View) -> Option<&'a ShardClaim> {
    view.claims.get(&group.spec.name).filter(|own| own.is_serving(&group.spec.name, view))
}

fn by_keys(claim: &ShardClaim, direction: MoveDirection) -> impl Iterator<Item = &SlotMove> {
    claim.status.moves.iter().filter(move |one| (one.direction, one.method) == (direction, MoveMethod::Keys))
}
