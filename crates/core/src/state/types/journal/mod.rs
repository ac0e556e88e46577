//! The lasting record of recoveries, and the work in progress that belongs to it.
//!
//! Only the leader writes it. A record stays in the bytes in which it was written, because every version must count
//! the same size for it.

mod difference;
mod draft;
mod progress;

pub use difference::{KeptItems, KeptProgress};
pub use draft::Draft;
pub use progress::{
    Alert, AlertStatus, DrillTimes, EvacuatedGroup, Period, PeriodKind, Progress, Record, SiteFailures,
};

use super::{Epoch, Group, WallTime};
use std::collections::BTreeMap;
use std::sync::Arc;

/// One transition, period or run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalRecord {
    /// When the recorded item ended. For a transition: when its outage ended, else when it opened or started.
    pub at: WallTime,
    /// An encoded [`Record`].
    pub bytes: Vec<u8>,
}

/// What the leader writes at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalChange {
    /// The version that it was made from.
    pub version: u64,
    /// New records, and replacements of those with the same key.
    pub records: Vec<(u64, JournalRecord)>,
    /// What the next leader needs in order to go on.
    pub progress: Arc<Progress>,
    /// What `progress` leaves out; none if it is whole.
    pub kept: Option<KeptProgress>,
}

/// The records that are not in the archive, by their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Journal {
    /// Rises by one with each change.
    pub version: u64,
    /// The records.
    pub records: BTreeMap<u64, Arc<JournalRecord>>,
    /// Records up to this time were dropped for their size.
    pub dropped_until: WallTime,
    /// What the next leader needs in order to go on.
    pub progress: Arc<Progress>,
}

impl Journal {
    /// The size of all records while there is no archive.
    pub const BYTES_MAX: usize = 16 << 20;

    /// The key of a transition's record. It is even.
    pub fn key_of_epoch(epoch: Epoch) -> u64 {
        2 * epoch.0
    }

    /// The key of the period or the run with this number. It is odd.
    pub fn key_of_number(number: u64) -> u64 {
        number.saturating_mul(2).saturating_add(1)
    }

    /// Leaves out of a change what this journal has already.
    pub fn shorten(&self, change: &mut JournalChange) {
        if change.version == self.version && change.kept.is_none() {
            let before = Progress::clone(&self.progress);
            change.kept = Some(KeptProgress::leave_out(Arc::make_mut(&mut change.progress), before));
        }
    }

    /// Returns false if the change was made from another version.
    pub fn apply(&mut self, change: &JournalChange) -> bool {
        if change.version != self.version {
            return false;
        }
        let whole = match &change.kept {
            Some(kept) => kept
                .put_back(Progress::clone(&change.progress), Progress::clone(&self.progress))
                .map(Arc::new),
            None => Some(change.progress.clone()),
        };
        let Some(whole) = whole else { return false };
        self.version += 1;
        self.progress = whole;
        self.records.extend(change.records.iter().map(|(key, record)| (*key, Arc::new(record.clone()))));
        true
    }

    /// Whether the record of a transition in the group's history has moved into the archive. Transitions are recorded
    /// in their order, and the newest record of a group stays in the journal.
    pub fn has_archived(&self, group: &Group, epoch: Epoch) -> bool {
        let has = |epoch| self.records.contains_key(&Self::key_of_epoch(epoch));
        !has(epoch) && group.history.iter().rev().take_while(|t| t.epoch > epoch).any(|t| has(t.epoch))
    }

    /// Drops the oldest records if all are larger than [`Journal::BYTES_MAX`].
    pub(crate) fn drop_excess(&mut self) {
        if self.records.values().map(|record| record.bytes.len()).sum::<usize>() > Self::BYTES_MAX {
            let mut times: Vec<WallTime> = self.records.values().map(|record| record.at).collect();
            times.sort();
            let until = times[times.len() / 16];
            self.records.retain(|_, record| record.at > until);
            self.dropped_until = self.dropped_until.max(until);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_records_go_when_all_are_too_large_and_a_stale_change_is_refused() {
        let change = |version| {
            let record = JournalRecord { at: WallTime(version + 1), bytes: vec![0; 1 << 19] };
            JournalChange {
                version,
                records: vec![(100 - version, record)],
                progress: Arc::default(),
                kept: None,
            }
        };
        let mut journal = Journal::default();
        assert!((0..33).all(|version| journal.apply(&change(version))) && !journal.apply(&change(32)));
        journal.drop_excess();
        assert_eq!((journal.records.len(), journal.dropped_until), (30, WallTime(3)));
    }
}
