//! When audit entries and records move into the archive, and when they leave it.
//!
//! The problem: history grows without a bound, and each snapshot contains the whole state. The idea: the leader writes
//! old items into a volume, enough nodes store it, and only then a command removes the items from the state. The state
//! keeps the hash of the last volume, which proves all volumes before it.
//!
//! This module must not know files, or how a volume is encoded.

use primacy_core::state::apply::AdminState;
use primacy_core::{ArchiveSeries, ArchiveState, CollectOrdered, Group, Journal, State, WallTime};
use std::collections::BTreeSet;
use std::time::Duration;

const DAY: Duration = Duration::from_hours(24);
/// A volume is full at about this size.
pub const VOLUME_BYTES: u64 = 512 << 10;
/// A volume that is not full is sealed when its oldest item has this age.
const SEALED_AFTER: Duration = Duration::from_hours(7 * 24);
/// Above this size of the journal, its records wait neither for a day nor for a node that is down.
const JOURNAL_BYTES: u64 = 8 << 20;
/// How often the archive's clock moves.
const CLOCK_STEP: Duration = Duration::from_hours(1);

/// The items of the next volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueVolume {
    /// The numbers of its audit entries, or the keys of its records. The oldest first.
    pub keys: Vec<u64>,
    /// Whether the state is too large to wait for a node that is down.
    pub is_urgent: bool,
}

impl DueVolume {
    /// Whether enough nodes have stored the volume. `nodes` says of each node whether it votes, and whether it has
    /// stored. All nodes are needed, so that any survivor has the history. A majority is enough if that is urgent.
    pub fn is_durable(&self, nodes: &[(bool, bool)]) -> bool {
        let voters = nodes.iter().filter(|(votes, _)| *votes);
        let has_majority = 2 * voters.clone().filter(|(_, stored)| *stored).count() > voters.count();
        has_majority && (self.is_urgent || nodes.iter().all(|(_, stored)| *stored))
    }
}

/// An item that may leave the state.
struct Movable {
    key: u64,
    at: WallTime,
    bytes: u64,
}

/// The next volume of a series, if it is full or its items are old.
pub fn due_volume(state: &State, series: ArchiveSeries, wall: WallTime) -> Option<DueVolume> {
    state.admin.archive.as_ref()?;
    let (movable, is_urgent) = match series {
        ArchiveSeries::Audit => movable_entries(&state.admin),
        ArchiveSeries::Records => movable_records(state, wall),
    };
    let (mut keys, mut bytes, mut is_old) = (Vec::new(), 0, false);
    for item in movable {
        if bytes >= VOLUME_BYTES {
            break;
        }
        keys.push(item.key);
        bytes += item.bytes;
        is_old |= wall.since(item.at) >= SEALED_AFTER;
    }
    (is_old || bytes >= VOLUME_BYTES).then_some(DueVolume { keys, is_urgent })
}

/// The last entry stays, because the next one contains its hash.
fn movable_entries(admin: &AdminState) -> (Vec<Movable>, bool) {
    let (entries, mut bytes) = (admin.audit.entries(), 0);
    let movable = entries.range(..entries.len().saturating_sub(1));
    let movable = movable.map(|entry| Movable { key: entry.number, at: entry.act.at, bytes: entry.bytes() });
    let one_volume = movable.take_while(|item| {
        let has_room = bytes < VOLUME_BYTES;
        bytes += item.bytes;
        has_room
    });
    (one_volume.collect(), admin.audit.bytes() > admin.settings.retention.bytes)
}

fn movable_records(state: &State, wall: WallTime) -> (Vec<Movable>, bool) {
    let journal = &state.admin.journal;
    let changeable: BTreeSet<u64> =
        state.groups.values().flat_map(|group| changeable_records(group, journal)).collect_ordered();
    let settled = journal.records.iter().filter(|(key, _)| !changeable.contains(key));
    let mut movable: Vec<Movable> = settled
        .map(|(key, record)| Movable { key: *key, at: record.at, bytes: record.bytes.len() as u64 })
        .collect();
    let is_urgent = movable.iter().map(|item| item.bytes).sum::<u64>() > JOURNAL_BYTES;
    movable.retain(|item| is_urgent || wall.since(item.at) >= DAY);
    movable.sort_by_key(|item| item.at);
    (movable, is_urgent)
}

/// The transitions whose loss may still be counted: that of the present primary, and the last one away from each
/// member. The newest recorded transition stays too: see [`Journal::has_archived`].
fn changeable_records(group: &Group, journal: &Journal) -> Vec<u64> {
    let replacements = group.spec.members.iter().filter_map(|member| group.replacement_of(&member.name));
    let newest =
        group.history.iter().rev().find(|t| journal.records.contains_key(&Journal::key_of_epoch(t.epoch)));
    let epochs = replacements.chain(newest).map(|t| t.epoch).chain(group.primary.as_ref().map(|p| p.epoch));
    epochs.map(Journal::key_of_epoch).collect()
}

/// The time at which the archive's clock begins. The last request was made before, so a leader whose clock is wrong
/// just now does not set it.
pub fn first_clock(admin: &AdminState, wall: WallTime) -> WallTime {
    admin.audit.entries().back().map(|entry| entry.act.at).or(admin.since).map_or(wall, |at| at.min(wall))
}

/// The next time of the archive's clock, which has stood still for `elapsed` of monotonic time. It runs twice as fast as
/// that at most. So it catches up after a pause, and a wall clock that jumps by years moves it by hours.
pub fn next_clock(archive: &ArchiveState, elapsed: Duration, wall: WallTime) -> Option<WallTime> {
    let next = wall.min(archive.clock.after(2 * elapsed));
    (elapsed >= CLOCK_STEP && next > archive.clock).then_some(next)
}
