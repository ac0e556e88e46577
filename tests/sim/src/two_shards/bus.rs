//! The table of slots that each server has, and how `CLUSTER SETSLOT` and gossip change it in Redis 7.0.
//!
//! A slot of the model stands for one real slot that moves, or for a range that stays.

use super::setup::{Harm, Setup};
use super::{TICK_MS, World};
use crate::setup::SITES;
use primacy_core::Slots;
use std::ops::{Range, RangeInclusive};

pub(super) const SLOTS: usize = 6;
pub(super) const MOVED: Range<usize> = 1..4;
const RANGES: [RangeInclusive<u16>; SLOTS] =
    [0..=99, 100..=100, 101..=101, 102..=102, 103..=999, 1_000..=16_383];
const SERVERS_MAX: usize = 3 * SITES;
const PING_EVERY_MS: u64 = 1_000;

/// The content of nodes.conf.
#[derive(Clone, Debug, Default)]
pub(super) struct Table {
    pub(super) owners: [Option<usize>; SLOTS],
    /// Whether the owner has stopped claiming the slot. Any claim wins such a slot.
    pub(super) is_disowned: [bool; SLOTS],
    pub(super) migrating: [Option<usize>; SLOTS],
    pub(super) importing: [Option<usize>; SLOTS],
    /// The primary of each server that is a replica.
    pub(super) upstreams: [Option<usize>; SERVERS_MAX],
    pub(super) epochs: [u64; SERVERS_MAX],
    pub(super) current_epoch: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum SetSlot {
    Importing(usize),
    Migrating(usize),
    Node(usize),
    Stable,
}

/// A ping or a pong, with the table that its sender had.
pub(super) struct Packet {
    due_ms: u64,
    from: usize,
    to: usize,
    table: Table,
}

/// Each slot has two keys, and a set of keys has one bit for each.
pub(super) fn keys_of(slot: usize) -> u32 {
    0b11 << (2 * slot)
}

pub(super) fn real_slots(is_in: impl Fn(usize) -> bool) -> Slots {
    (0..SLOTS).filter(|slot| is_in(*slot)).map(|slot| RANGES[slot].clone()).collect()
}

pub(super) fn model_slots(slots: &Slots) -> impl Iterator<Item = usize> {
    (0..SLOTS).filter(|slot| slots.contains(*RANGES[*slot].start()))
}

impl Table {
    pub(super) fn new(setup: &Setup) -> Table {
        let (giver, receiver) = (setup.primaries[setup.giver], setup.primaries[setup.receiver]);
        let last = setup.primaries.get(2).copied().unwrap_or(receiver);
        let mut table =
            Table { owners: [giver, giver, giver, giver, receiver, last].map(Some), ..Table::default() };
        for m in 0..setup.shards * SITES {
            table.upstreams[m] = Some(setup.primaries[m / SITES]).filter(|primary| *primary != m);
            table.epochs[m] = (m / SITES + 1) as u64;
        }
        Table { current_epoch: 3, ..table }
    }

    /// The server whose slots `m` announces.
    pub(super) fn claimant(&self, m: usize) -> usize {
        self.upstreams[m].unwrap_or(m)
    }

    pub(super) fn slots(&self, m: usize) -> Slots {
        real_slots(|slot| self.owners[slot] == Some(m))
    }

    pub(super) fn bind(&mut self, slot: usize, owner: Option<usize>) {
        (self.owners[slot], self.is_disowned[slot]) = (owner, false);
    }

    /// Gives `m` a new config epoch, unless it has the highest one.
    pub(super) fn bump_epoch(&mut self, m: usize) {
        if self.epochs[m] < self.current_epoch || self.epochs.iter().any(|other| *other > self.epochs[m]) {
            self.current_epoch += 1;
            self.epochs[m] = self.current_epoch;
        }
    }

    pub(super) fn follow(&mut self, m: usize, primary: usize) {
        (self.upstreams[m], self.migrating, self.importing) = (Some(primary), [None; SLOTS], [None; SLOTS]);
    }

    /// The slot that `table` binds to `claimant`, and this table to a server with a higher epoch, has this owner.
    fn newer_owner(&self, table: &Table, claimant: usize) -> Option<usize> {
        let contested =
            (0..SLOTS).filter(|slot| table.owners[*slot] == Some(claimant) && !self.is_disowned[*slot]);
        contested
            .filter_map(|slot| self.owners[slot])
            .find(|owner| self.epochs[*owner] > table.epochs[claimant])
    }
}

impl World {
    pub(super) fn set_slot(&mut self, m: usize, slot: usize, state: SetSlot) -> Result<(), &'static str> {
        let server = &mut self.servers[m];
        server.probed_table = None;
        let (has_keys, table) = (server.data.keys & keys_of(slot) != 0, &mut server.table);
        let is_own = table.owners[slot] == Some(m);
        match state {
            _ if table.upstreams[m].is_some() => return Err("it is a replica"),
            SetSlot::Importing(peer) | SetSlot::Migrating(peer) | SetSlot::Node(peer)
                if table.upstreams[peer].is_some() =>
            {
                return Err("the other server is a replica");
            }
            SetSlot::Importing(_) if is_own => return Err("it owns the slot"),
            SetSlot::Migrating(_) if !is_own => return Err("it does not own the slot"),
            SetSlot::Node(owner) if is_own && owner != m && has_keys => {
                return Err("it has keys of the slot");
            }
            SetSlot::Importing(peer) => table.importing[slot] = Some(peer),
            SetSlot::Migrating(peer) => table.migrating[slot] = Some(peer),
            SetSlot::Stable => (table.importing[slot], table.migrating[slot]) = (None, None),
            SetSlot::Node(owner) => {
                table.migrating[slot] = table.migrating[slot].filter(|_| has_keys);
                table.bind(slot, Some(owner));
                if owner == m && table.importing[slot].take().is_some() {
                    table.bump_epoch(m);
                    self.broadcast(m);
                }
            }
        }
        Ok(())
    }

    /// With a node timeout of an hour, a server pings only one other server a second.
    pub(super) fn gossip(&mut self) {
        let pinging = (self.now_ms % PING_EVERY_MS / TICK_MS) as usize;
        if self.servers.get(pinging).is_some_and(super::Server::is_up) {
            let other = (pinging + 1 + self.dice.index(self.servers.len() - 1)) % self.servers.len();
            self.ping(pinging, other);
        }
        while let Some(due) = self.packets.iter().position(|packet| packet.due_ms <= self.now_ms) {
            if let Some(Packet { from, to, table, .. }) = self.packets.remove(due) {
                self.hear(to, from, &table);
            }
        }
    }

    pub(super) fn broadcast(&mut self, from: usize) {
        for to in 0..self.servers.len() {
            self.post(from, to);
        }
    }

    pub(super) fn ping(&mut self, one: usize, other: usize) {
        self.post(one, other);
        self.post(other, one);
    }

    /// Two servers speak at once, over a new connection.
    pub(super) fn meet(&mut self, one: usize, other: usize) {
        for (from, to) in [(one, other), (other, one)] {
            self.packets.retain(|packet| (packet.from, packet.to) != (from, to));
            self.hear(to, from, &self.servers[from].table.clone());
        }
    }

    fn post(&mut self, from: usize, to: usize) {
        if from != to && self.servers[from].is_up() && self.servers[to].is_up() {
            let (due_ms, table) = (self.now_ms + self.setup.bus_ms[to], self.servers[from].table.clone());
            self.packets.push_back(Packet { due_ms, from, to, table });
        }
    }

    fn listens(&self, m: usize) -> bool {
        self.servers[m].is_up() && !self.suffers(Harm::MissGossip(m))
    }

    fn hear(&mut self, m: usize, from: usize, heard: &Table) {
        if !self.listens(m) {
            return;
        }
        let (claimant, table) = (heard.claimant(from), &mut self.servers[m].table);
        table.current_epoch = table.current_epoch.max(heard.current_epoch);
        table.epochs[from] = table.epochs[from].max(heard.epochs[claimant]);
        table.upstreams[from] = heard.upstreams[from];
        if claimant == from {
            self.hear_claim(m, from, heard);
        } else {
            table.owners = table.owners.map(|owner| owner.filter(|owner| *owner != from));
        }
        let table = &mut self.servers[m].table;
        if claimant == from
            && table.upstreams[m].is_none()
            && table.epochs[m] == heard.epochs[from]
            && m < from
        {
            table.current_epoch += 1;
            table.epochs[m] = table.current_epoch;
        }
        // The server corrects a sender whose claim is outdated.
        let known = table.clone();
        if let Some(owner) =
            known.newer_owner(heard, claimant).filter(|owner| *owner != from && self.listens(from))
            && self.servers[from].table.epochs[owner] < known.epochs[owner]
        {
            let table = &mut self.servers[from].table;
            table.current_epoch = table.current_epoch.max(known.current_epoch);
            (table.upstreams[owner], table.epochs[owner]) = (None, known.epochs[owner]);
            self.hear_claim(from, owner, &known);
        }
    }

    fn hear_claim(&mut self, m: usize, claimant: usize, heard: &Table) {
        let table = &mut self.servers[m].table;
        let (before, own) = (table.owners, table.claimant(m));
        if (0..SLOTS).all(|slot| (before[slot] == Some(claimant)) == (heard.owners[slot] == Some(claimant))) {
            return;
        }
        for (slot, owner) in before.into_iter().enumerate() {
            let is_claimed = heard.owners[slot] == Some(claimant) && !heard.is_disowned[slot];
            let wins = owner
                .is_none_or(|owner| table.is_disowned[slot] || table.epochs[owner] < heard.epochs[claimant]);
            if owner == Some(claimant) {
                table.is_disowned[slot] = !is_claimed;
            } else if is_claimed && wins && table.importing[slot].is_none() {
                table.bind(slot, Some(claimant));
            }
        }
        let after = table.owners;
        let lost = || (0..SLOTS).filter(|slot| before[*slot] == Some(own) && after[*slot] != Some(own));
        let claimed = heard.owners.iter().filter(|owner| **owner == Some(claimant)).count();
        if claimed > 0 && lost().count() == claimed && !after.contains(&Some(own)) {
            table.follow(m, claimant);
            self.say(&format!("gossip points m{m} at m{claimant}"));
        } else if let Some(above) = table.upstreams[own].filter(|above| own != m && *above != m) {
            table.follow(m, above);
        } else if own == m && lost().count() > 0 {
            let keys = self.servers[m].data.keys;
            let deleted = keys & lost().map(keys_of).sum::<u32>();
            self.say(&format!("m{m} loses slots {:?} to m{claimant}", lost().collect::<Vec<_>>()));
            if deleted != 0 {
                self.check_deletion(m, deleted);
                self.write(m, keys & !deleted);
            }
        }
    }
}
