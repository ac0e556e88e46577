//! `acknowledged_survives`: acknowledged writes survive every switchover. They survive a failover if a gate
//! promised that, or if the record says that clients of gates lost nothing. The reported loss covers all other lost writes.
//!
//! `confirmed_by_all`: a write that a gate acknowledges on the word of the standbys is on each member that the
//! leader could promote, so it survives whichever fault comes next.
//!
//! `window_covers`: the old primary accepted these writes within the reported lag and window.

use crate::coverage::Mark;
use crate::world::World;
use crate::world::truth::{Promise, Promotion, Write};
use primacy_core::{Cause, Proof, Transition};

/// A promise binds only if everything that it rests on was healthy for this time before the promotion.
const QUIET_US: u64 = 8_000_000;

/// Runs when a transition or the whole run has ended: finds the writes that each promotion lost.
pub(crate) fn settle(world: &mut World) {
    if !world.is_redis() || super::residue::no_fence(world) {
        return;
    }
    let writes = world.truth.writes.len();
    for id in 0..writes {
        let write = &world.truth.writes[id];
        let Some((_, epoch, place, _)) =
            write.accepted.filter(|_| write.acked_at.is_some() && !write.residue)
        else {
            continue;
        };
        let promotions = write.judged..world.truth.promotions.len();
        world.truth.writes[id].judged = promotions.end.max(promotions.start);
        let without = promotions.into_iter().find(|i| {
            let promotion = &world.truth.promotions[*i];
            promotion.epoch > epoch && !world.histories.continues(place, promotion.start)
        });
        if let Some(i) = without {
            world.truth.writes[id].judged = usize::MAX;
            lost(world, id, i);
        }
        if world.violation.is_some() {
            return;
        }
    }
    compare(world);
}

/// A gate acknowledges a write on the word of the standbys.
pub(crate) fn confirmed(world: &mut World, id: u32) {
    let write = &world.truth.writes[id as usize];
    let (Some((by, epoch, place, _)), Some(group)) = (write.accepted, world.truth.group()) else { return };
    let Some(primary) = group.primary.as_ref().filter(|primary| primary.epoch.0 == epoch) else { return };
    let established = group.spec.members.iter().filter(|m| !primary.new_members.contains_key(&m.name));
    let lacks = |m: &usize| {
        let server = &world.servers[*m];
        *m != by
            && server.up
            && write.joined.contains(&(*m, server.run))
            && server.model.replid == crate::redis::id_of(&primary.lineage.start.replid)
            && server.place.offset < place.offset
    };
    if let Some(m) = established.map(|m| crate::setup::member_number(&m.name)).find(lacks) {
        world.violate(
            "confirmed_by_all",
            format!("write {id} at {place:?} is acknowledged, and m{m} lacks it"),
        );
    }
}

fn transition(world: &World, epoch: u64) -> Option<Transition> {
    let group = world.truth.group()?;
    group.transition.iter().chain(&group.history).find(|t| t.epoch.0 == epoch).cloned()
}

fn lost(world: &mut World, id: usize, i: usize) {
    let write = world.truth.writes[id].clone();
    let t = transition(world, world.truth.promotions[i].epoch);
    if super::residue::after_its_time(world, &write, t.as_ref().and_then(|t| t.proof.as_ref())) {
        return;
    }
    world.truth.promotions[i].lost_bytes += write.bytes;
    let epoch = world.truth.promotions[i].epoch;
    let told = write.accepted;
    world.say(None, || format!("write {id} ({} bytes, accepted {told:?}) was lost by {epoch}", write.bytes));
    note_time(world, &write, i);
    let promotion = world.truth.promotions[i].clone();
    let Some(t) = t else { return };
    let adopted = world.setup.running == 1 && t.cause == Cause::Initial;
    // An operator who takes the server with the data out of the group gives up the data.
    let ours = |m: &usize| world.servers[*m].run == 1 && !world.truth.once_out.contains(m);
    if let Some((m, 0, ..)) = write.accepted.filter(|(m, ..)| adopted && ours(m)) {
        let text = format!(
            "write {id} was accepted by m{m}, which ran before and still does, and is gone after {epoch}"
        );
        world.violate("acknowledged_survives", text);
    }
    // A gate promises that a write survives the first failover after it, not a second one.
    let first = write.accepted.is_none_or(|(_, epoch, ..)| {
        world.truth.promotions.iter().position(|p| p.epoch > epoch).is_none_or(|next| next == i)
    });
    let is_claimed = write.promise != Promise::Nothing && t.lost_through_gates() != t.lost;
    if first && (is_claimed || promised(world, &write, &promotion, &t)) {
        let (m, epoch, place, _) = write.accepted.unwrap_or((0, 0, promotion.start, 0));
        let text = format!(
            "write {id}, accepted by m{m} under epoch {epoch} at {place:?} and promised {:?} by a gate, is gone after {} \
             ({}, {})",
            write.promise, promotion.epoch, t.cause, t.lost
        );
        world.violate("acknowledged_survives", text);
    }
}

/// Notes when a lost write was accepted, if the primary that this promotion replaced accepted it.
fn note_time(world: &mut World, write: &Write, i: usize) {
    let replaced = i.checked_sub(1).map(|before| world.truth.promotions[before].epoch);
    let Some((.., at)) = write.accepted.filter(|(_, epoch, ..)| Some(*epoch) == replaced) else { return };
    let between = &mut world.truth.promotions[i].lost_between;
    *between = Some(between.map_or((at, at), |(first, last)| (first.min(at), last.max(at))));
}

/// Whether a promise binds: no fault happened that the promise does not cover.
fn promised(world: &World, write: &Write, promotion: &Promotion, t: &Transition) -> bool {
    // The new primary must have been able to use the copy that was kept for it.
    let to = crate::setup::member_number(&t.to);
    if !write.joined.contains(&(to, world.servers[to].run)) {
        return false;
    }
    if write.promise == Promise::Standbys {
        // This rests on no node and on no network. Only an operator may choose a member that lacks the write.
        return !t.loss_accepted;
    }
    let Some((n, boot)) = write.relied_on else { return false };
    let node = &world.nodes[n];
    let quiet = promotion.at.saturating_sub(QUIET_US);
    let thawed = world.truth.frozen_at.get(&n).is_none_or(|at| *at < quiet);
    let there = node.boot == boot && node.alive && thawed && promotion.quiet_since < quiet;
    let by_itself = matches!(t.cause, Cause::Death | Cause::Silence);
    let dead = matches!(t.proof, Some(Proof::ProcessDead { .. }));
    match write.promise {
        Promise::Nothing | Promise::Standbys => false,
        Promise::Local => there && by_itself && dead,
        Promise::Site => there && by_itself,
    }
}

/// Compares the loss that each promotion reported with what it really lost.
fn compare(world: &mut World) {
    for i in 0..world.truth.promotions.len() {
        let Promotion { epoch, lost_bytes, lost_between, .. } = world.truth.promotions[i].clone();
        let Some(t) = transition(world, epoch).filter(|t| t.outcome.is_some()) else { continue };
        if t.cause == Cause::Initial {
            continue;
        }
        let reported = t.lost.bytes();
        if lost_bytes > 0 {
            world.mark(Mark::LossReported);
        } else if !t.planned {
            world.mark(Mark::LossNone);
        }
        if reported.is_some_and(|n| lost_bytes > n) {
            let text = format!(
                "transition {epoch} ({}) lost {lost_bytes} acknowledged bytes and reports {}",
                t.cause, t.lost
            );
            world.violate("acknowledged_survives", text);
            return;
        }
        let lost_us = lost_between.map_or(0, |(first, last)| last - first);
        if let Some(time) = t.lost_time.filter(|time| lost_us > time.ms() * 1_000) {
            let text = format!(
                "transition {epoch} ({}) lost the writes of {lost_us} us and reports {time}",
                t.cause
            );
            world.violate("window_covers", text);
            return;
        }
    }
}
