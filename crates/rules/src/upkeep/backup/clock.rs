//! Compares the clocks of the nodes. A write gets its time from the clock of the recorder.
//!
//! A report has the time of its node. Its way to the leader makes that clock seem behind, so the highest of the last readings
//! counts. A node is as far off as it is from the nearer half of the other nodes.

use primacy_core::view::{BackupView, View};
use primacy_core::{GroupName, Moment, NodeId, WallTime};

/// A clock that is so far off is a finding, and a node with a better one records.
pub(crate) const CLOCK_OFF_MS: u64 = 1_000;
const READINGS_MAX: usize = 3;

/// How far the clock of `node` is ahead of the others. None if no other node reports on the backup of that group.
pub fn clock_ahead_ms(group: &GroupName, node: NodeId, view: &View, now: Moment) -> Option<i64> {
    ahead_ms(view.backups.get(group)?, node, view, now)
}

pub(super) fn read_clock(known: &mut BackupView, node: NodeId, at: WallTime, now: Moment) {
    let readings = known.clocks.entry(node).or_default();
    readings.push_front(at.0.cast_signed().saturating_sub(now.0.cast_signed()));
    readings.truncate(READINGS_MAX);
}

pub(super) fn ahead_ms(known: &BackupView, node: NodeId, view: &View, now: Moment) -> Option<i64> {
    let reading = |node: NodeId| known.clocks.get(&node)?.iter().copied().max();
    let own = reading(node)?;
    let others = known
        .reporting(view, now)
        .filter(|(other, _)| *other != node)
        .filter_map(|(other, _)| reading(other));
    let mut differences: Vec<i64> = others.map(|other| own.saturating_sub(other) / 1_000).collect();
    differences.sort_by_key(|ms| ms.unsigned_abs());
    differences.get(differences.len().checked_sub(1)? / 2).copied()
}

pub(super) fn off_ms(known: &BackupView, node: NodeId, view: &View, now: Moment) -> u64 {
    ahead_ms(known, node, view, now).map_or(0, i64::unsigned_abs)
}
