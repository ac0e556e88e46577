//! What a resharding has to do. A shard is an index into the list that the caller gives.

use super::{numbers, set_of};
use primacy_core::Slots;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// What the primary of one shard says about itself.
#[derive(Clone, Debug, Default)]
pub struct ShardSlots {
    /// The slots that it claims. No other shard of the list claims them.
    pub owned: Slots,
    /// The slots that it imports.
    pub imports: Slots,
    /// The slots that it gives away, each with the shard of the server that it names, if that is known.
    pub exports: BTreeMap<u16, Option<usize>>,
    /// The number of its keys in each slot that it neither owns nor imports.
    pub stranded: BTreeMap<u16, u64>,
}

/// Where the slots are to be in the end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Goal {
    /// Where they are, or are going.
    Keep,
    /// These slots are at that shard.
    Move(Slots, usize),
    /// All shards have equal shares.
    Balance,
    /// That shard has none. The shards with the fewest slots get them, but not those without any.
    Drain(usize),
}

/// What is done with some slots. The variants are in the order of their execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// The first shard gives the slots and their keys to the second.
    Move(usize, usize),
    /// The shard takes slots that have no owner.
    Claim(usize),
    /// The shard forgets a move in which it has no part any more.
    Close(usize),
    /// The first shard sends its stranded keys to the second, which owns their slots.
    Return(usize, usize),
}

/// One kind of work, with all its slots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// What is done.
    pub work: Work,
    /// The slots with which it is done.
    pub slots: Slots,
}

/// The steps that are still to do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The steps that end open moves, and make all keys readable.
    pub repairs: Vec<Step>,
    /// The moves that reach the goal after the repairs.
    pub moves: Vec<Step>,
    /// The slots that need work, but also a shard that is not in the list. No step moves them.
    pub stuck: Slots,
}

impl Plan {
    /// `unowned` are the slots that no server of the Redis Cluster owns. `shards` is not empty.
    pub fn new(shards: &[ShardSlots], unowned: &Slots, goal: &Goal) -> Plan {
        let mut owners = vec![None; Slots::COUNT.into()];
        for (index, shard) in shards.iter().enumerate() {
            numbers(&shard.owned).for_each(|slot| owners[usize::from(slot)] = Some(index));
        }
        let troubled = shards.iter().flat_map(|shard| {
            numbers(&shard.imports).chain(shard.exports.keys().chain(shard.stranded.keys()).copied())
        });
        let (mut repairs, mut stuck) = (Vec::new(), Vec::new());
        for slot in numbers(&set_of(troubled).union(unowned)) {
            let owner = owners[usize::from(slot)];
            let next = match owner {
                Some(owner) => next_owner(shards, slot, owner),
                None if unowned.contains(slot) => holder(shards, slot).or(Some(neighbour(&owners, slot))),
                None => None,
            };
            if let Some(next) = next {
                repairs.extend(repairs_of(shards, slot, owner, next).into_iter().map(|work| (work, slot)));
            } else {
                stuck.push(slot);
            }
            owners[usize::from(slot)] = next;
        }
        let owned_by = |index| set_of((0..Slots::COUNT).filter(|s| owners[usize::from(*s)] == Some(index)));
        let owned: Vec<Slots> = (0..shards.len()).map(owned_by).collect();
        let mut stuck = set_of(stuck);
        if let Goal::Move(slots, _) = goal {
            stuck = stuck.union(&owned.iter().fold(slots.clone(), |rest, own| rest.without(own)));
        }
        Plan { repairs: steps(repairs), moves: steps(moves(&owned, goal)), stuck }
    }
}

/// The owner of a slot after its open move, if it has one. None if the receiver is unknown.
fn next_owner(shards: &[ShardSlots], slot: u16, owner: usize) -> Option<usize> {
    match shards[owner].exports.get(&slot) {
        Some(named) => named.or_else(|| holder(shards, slot)),
        None => importer(shards, slot).or(Some(owner)),
    }
}

fn importer(shards: &[ShardSlots], slot: u16) -> Option<usize> {
    shards.iter().position(|shard| shard.imports.contains(slot) && !shard.owned.contains(slot))
}

/// The shard that imports the slot, or else the one with most stranded keys of it.
fn holder(shards: &[ShardSlots], slot: u16) -> Option<usize> {
    let counts = shards.iter().enumerate().filter_map(|(at, shard)| Some((shard.stranded.get(&slot)?, at)));
    importer(shards, slot).or(counts.max().map(|(_, index)| index))
}

fn neighbour(owners: &[Option<usize>], slot: u16) -> usize {
    let (before, after) = owners.split_at(slot.into());
    before.iter().rev().chain(after).find_map(|owner| *owner).unwrap_or(0)
}

fn repairs_of(shards: &[ShardSlots], slot: u16, owner: Option<usize>, next: usize) -> Vec<Work> {
    let (mut works, parties) = match owner {
        None => (vec![Work::Claim(next)], vec![next]),
        Some(owner) if owner == next => (vec![], vec![]),
        Some(owner) => (vec![Work::Move(owner, next)], vec![owner, next]),
    };
    for (index, shard) in shards.iter().enumerate().filter(|(index, _)| !parties.contains(index)) {
        if shard.imports.contains(slot) || shard.exports.contains_key(&slot) {
            works.push(Work::Close(index));
        }
        if shard.stranded.contains_key(&slot) {
            works.push(Work::Return(index, next));
        }
    }
    works
}

fn moves(owned: &[Slots], goal: &Goal) -> Vec<(Work, u16)> {
    let counts: Vec<usize> = owned.iter().map(|slots| slots.count().into()).collect();
    let shares = match goal {
        Goal::Keep => return Vec::new(),
        Goal::Move(slots, to) => {
            let mut all = Vec::new();
            for (from, own) in owned.iter().enumerate().filter(|(from, _)| from != to) {
                all.extend(numbers(&own.common(slots)).map(|slot| (Work::Move(from, *to), slot)));
            }
            return all;
        }
        Goal::Balance => equal_shares(&counts),
        Goal::Drain(index) => shares_without(&counts, *index),
    };
    let given = owned.iter().enumerate().flat_map(|(from, slots)| {
        let spare = cheapest(slots, counts[from].saturating_sub(shares[from]));
        spare.into_iter().map(move |slot| (from, slot))
    });
    let wanted =
        (0..owned.len()).flat_map(|to| std::iter::repeat_n(to, shares[to].saturating_sub(counts[to])));
    given.zip(wanted).map(|((from, slot), to)| (Work::Move(from, to), slot)).collect()
}

/// The remainder stays with the largest shards, which saves moves.
fn equal_shares(counts: &[usize]) -> Vec<usize> {
    let total: usize = counts.iter().sum();
    let mut shares = vec![total / counts.len(); counts.len()];
    let mut largest_first: Vec<usize> = (0..counts.len()).collect();
    largest_first.sort_by_key(|index| Reverse(counts[*index]));
    largest_first.iter().take(total % counts.len()).for_each(|index| shares[*index] += 1);
    shares
}

/// A shard without slots may be the next one to be removed, so it gets slots only if no other can.
fn shares_without(counts: &[usize], drained: usize) -> Vec<usize> {
    let mut shares = counts.to_vec();
    for _ in 0..counts[drained] {
        let others = (0..counts.len()).filter(|index| *index != drained);
        if let Some(smallest) = others.min_by_key(|index| (counts[*index] == 0, shares[*index])) {
            shares[smallest] += 1;
            shares[drained] -= 1;
        }
    }
    shares
}

/// That many of the slots, in rising order: the shortest ranges, and then the end of the next one.
fn cheapest(slots: &Slots, count: usize) -> Vec<u16> {
    let mut ranges: Vec<_> = slots.ranges().collect();
    ranges.sort_by_key(ExactSizeIterator::len);
    let mut chosen: Vec<u16> = ranges.into_iter().flat_map(Iterator::rev).take(count).collect();
    chosen.sort_unstable();
    chosen
}

fn steps(works: Vec<(Work, u16)>) -> Vec<Step> {
    let mut by_work = BTreeMap::<Work, Vec<u16>>::new();
    for (work, slot) in works {
        by_work.entry(work).or_default().push(slot);
    }
    by_work.into_iter().map(|(work, slots)| Step { work, slots: set_of(slots) }).collect()
}

#[cfg(test)]
mod tests;
