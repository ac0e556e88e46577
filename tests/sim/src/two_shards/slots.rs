//! The handover of a promotion and the action `RepairSlots`, command by command.

use super::World;
use super::bus::{SLOTS, SetSlot, keys_of, model_slots};
use super::setup::Harm;
use crate::Defect;
use crate::setup::SITES;
use primacy_core::{BrokenMove, MoveDirection, SlotHandover, SlotRepair};

impl World {
    pub(super) fn hand_over(&mut self, m: usize, handover: &SlotHandover) -> Result<(), &'static str> {
        if self.has(Defect::HandoverDropped) {
            return Ok(());
        }
        for slot in model_slots(&handover.received) {
            self.count("takes_received_slot");
            self.take(m, slot)?;
        }
        for one in &handover.moves {
            for slot in model_slots(&one.slots) {
                self.count("opens_move");
                match (one.direction, self.owns(m, slot), server_with(&one.peer_id)) {
                    (MoveDirection::In, false, _) if self.has(Defect::ImportClaimsSlot) => {
                        self.servers[m].table.bind(slot, Some(m));
                    }
                    (MoveDirection::In, false, _) => self.import(m, slot)?,
                    (MoveDirection::Out, true, Some(peer)) => {
                        self.set_slot(m, slot, SetSlot::Migrating(self.servers[m].table.claimant(peer)))?;
                    }
                    (MoveDirection::In | MoveDirection::Out, ..) => {}
                }
            }
        }
        for slot in (0..SLOTS).filter(|_| handover.searches_keys) {
            if self.has_keys(m, slot) && !self.owns(m, slot) && self.peer(m, slot).is_none() {
                self.import(m, slot)?;
            }
        }
        Ok(())
    }

    /// This precedes the first packet with the claim of `m`.
    pub(super) fn give_up_emptied(&mut self, m: usize, handover: &SlotHandover) {
        for one in handover.moves.iter().filter(|one| one.direction == MoveDirection::Out) {
            for slot in model_slots(&one.slots.common(&handover.doubtful)) {
                if let Some(peer) =
                    server_with(&one.peer_id).filter(|_| self.owns(m, slot) && !self.has_keys(m, slot))
                {
                    let table = &mut self.servers[m].table;
                    table.migrating[slot] = None;
                    table.bind(slot, Some(table.claimant(peer)));
                }
            }
        }
    }

    pub(super) fn repair(&mut self, m: usize, repair: &SlotRepair) -> Result<(), &'static str> {
        if self.suffers(Harm::FailRepairs) || self.has(Defect::RepairSkipped) {
            return Err("its connection is refused");
        }
        self.check_primary(m)?;
        match repair {
            SlotRepair::Take(slots) => model_slots(slots).try_for_each(|slot| self.take_unclaimed(m, slot)),
            SlotRepair::Reopen(broken) => {
                model_slots(&broken.slots).try_for_each(|slot| self.reopen(m, slot, broken))
            }
        }
    }

    fn take_unclaimed(&mut self, m: usize, slot: usize) -> Result<(), &'static str> {
        let is_rival = |owner: usize| {
            owner / SITES != m / SITES && self.check_primary(owner).is_ok() && self.owns(owner, slot)
        };
        match self.servers[m].table.owners[slot] {
            Some(owner) if owner == m => Ok(()),
            Some(owner) if is_rival(owner) => Err("another primary claims the slot"),
            Some(_) | None => {
                self.count("takes_unclaimed_slot");
                self.take_unless_giving(m, slot)
            }
        }
    }

    fn reopen(&mut self, m: usize, slot: usize, broken: &BrokenMove) -> Result<(), &'static str> {
        let giver = server_with(&broken.giver_id).ok_or("the giver is unknown")?;
        self.check_primary(giver)?;
        if !(self.knows(m, giver) && self.knows(giver, m)) {
            self.meet(m, giver);
            return Err("gossip has not brought a promotion");
        }
        let named = self.peer(giver, slot);
        if named != broken.named_id.as_deref().and_then(server_with) || named.or(self.peer(m, slot)).is_none()
        {
            return Ok(());
        }
        if !self.owns(giver, slot) {
            return self.set_slot(giver, slot, SetSlot::Stable);
        }
        if self.owns(m, slot) {
            return Ok(());
        }
        let is_emptied = !self.has_keys(giver, slot) || self.has(Defect::GiverKeysNotCounted);
        if named.is_some_and(|named| named != m) && is_emptied {
            self.count("finishes_move");
            self.take_unless_giving(m, slot)?;
            return self.set_slot(giver, slot, SetSlot::Node(m));
        }
        self.count("reopens_move");
        if self.servers[m].table.owners[slot] != Some(giver) {
            self.set_slot(m, slot, SetSlot::Node(giver))?;
        }
        self.set_slot(m, slot, SetSlot::Importing(giver))?;
        self.set_slot(giver, slot, SetSlot::Migrating(m))
    }

    fn take_unless_giving(&mut self, m: usize, slot: usize) -> Result<(), &'static str> {
        if self.servers[m].table.migrating.iter().any(Option::is_some) {
            return Err("it gives other slots away");
        }
        self.take(m, slot)
    }

    fn take(&mut self, m: usize, slot: usize) -> Result<(), &'static str> {
        self.import(m, slot)?;
        self.set_slot(m, slot, SetSlot::Node(m))
    }

    /// An import names a primary: the owner of the slot, or else any other.
    fn import(&mut self, m: usize, slot: usize) -> Result<(), &'static str> {
        let table = &self.servers[m].table;
        let primaries =
            (0..self.servers.len()).filter(|other| *other != m && table.upstreams[*other].is_none());
        let source =
            primaries.max_by_key(|other| (table.owners[slot] == Some(*other), self.servers[*other].is_up()));
        source.map_or(Ok(()), |source| self.set_slot(m, slot, SetSlot::Importing(source)))
    }

    /// Whether the table of `m` has `other` as a primary, with its present config epoch.
    fn knows(&self, m: usize, other: usize) -> bool {
        let table = &self.servers[m].table;
        table.upstreams[other].is_none() && table.epochs[other] >= self.servers[other].table.epochs[other]
    }

    pub(super) fn owns(&self, m: usize, slot: usize) -> bool {
        self.servers[m].table.owners[slot] == Some(m)
    }

    fn has_keys(&self, m: usize, slot: usize) -> bool {
        self.servers[m].data.keys & keys_of(slot) != 0
    }

    /// The other end of an open move.
    fn peer(&self, m: usize, slot: usize) -> Option<usize> {
        self.servers[m].table.migrating[slot].or(self.servers[m].table.importing[slot])
    }
}

fn server_with(id: &str) -> Option<usize> {
    id.strip_prefix('m')?.parse().ok()
}
