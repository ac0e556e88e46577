//! Servers with a known persistence, which report their marks and whether they have keys.
//!
//! Only the runs that restart all servers have them. In the others a server starts with a random disk.

use super::life::Disk;
use super::status;
use crate::history::Place;
use crate::incident::restart::Stop;
use crate::world::World;
use primacy_core::view::{DataMark, MemberStatus, Persistence};

const MARK_BYTES: u64 = 200;

/// What the data contains from which place of the history on.
#[derive(Default)]
pub(crate) struct Contents {
    marks: Vec<(Place, DataMark)>,
    first_keys: Vec<Place>,
}

impl World {
    pub(super) fn persistence(&self) -> Option<Persistence> {
        self.restart().map(|restart| restart.persistence)
    }

    pub(super) fn status_with_disk(&self, m: usize) -> MemberStatus {
        let mut status = status(&self.servers[m], m, self.now);
        if let Some(persistence) = self.persistence() {
            let mark = self.truth.contents.marks.iter().rfind(|(at, _)| self.holds(m, *at));
            status.condition.mark = mark.map(|(_, mark)| mark.clone());
            (status.condition.persistence, status.condition.markable) = (persistence, true);
            status.keys = u64::from(self.has_keys(m));
        }
        if self.is_shard() { self.as_shard(m, status) } else { status }
    }

    pub(super) fn write_mark(&mut self, m: usize, mark: DataMark) {
        self.append(m, MARK_BYTES);
        self.truth.contents.marks.push((self.servers[m].place, mark));
    }

    /// The last command of a server has written a key.
    pub(super) fn note_key(&mut self, m: usize) {
        if self.persistence().is_some() && !self.has_keys(m) {
            self.truth.contents.first_keys.push(self.servers[m].place);
        }
    }

    /// Whether a server saves in this second. For an append-only file that is the sync.
    pub(super) fn saves_now(&mut self) -> bool {
        match self.persistence() {
            None => self.dice.chance(5),
            Some(Persistence::Snapshots) => self.dice.chance(20),
            Some(persistence) => persistence >= Persistence::Log,
        }
    }

    pub(crate) fn stop_server(&mut self, m: usize, stop: Stop) {
        if stop == Stop::PowerCut {
            self.lose_host(m);
            if let (Some(Persistence::Log), Some((synced, _))) = (self.persistence(), self.servers[m].saved) {
                self.servers[m].place = synced;
            }
            return;
        }
        if stop == Stop::Orderly
            && self.servers[m].runs()
            && self.persistence() == Some(Persistence::Snapshots)
        {
            self.save(m);
        }
        self.kill_seen(m, false);
    }

    pub(super) fn disk_at_start(&mut self) -> Disk {
        match self.persistence() {
            None => self.dice.pick(&[Disk::Dump, Disk::Log, Disk::Nothing]),
            Some(persistence) if persistence >= Persistence::Log => Disk::Log,
            Some(_) => Disk::Dump,
        }
    }

    pub(crate) fn holds(&self, m: usize, place: Place) -> bool {
        self.histories.continues(place, self.servers[m].place)
    }

    fn has_keys(&self, m: usize) -> bool {
        self.truth.contents.first_keys.iter().any(|at| self.holds(m, *at))
    }
}
