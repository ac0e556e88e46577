//! What the leader remembers of servers that work on one command for a long time.

use super::{Observation, Reach, View};
use crate::{GroupName, MemberName, Moment};
use std::time::Duration;

/// The last report on a server that works on one command and answers no client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BusyReport {
    /// Since when the server has worked on the command.
    pub since: Moment,
    /// When a node last saw the server work on the command.
    pub at: Moment,
}

impl BusyReport {
    /// How long a primary that gives slots away may wait for their receiver. `redis-cli` lets `MIGRATE` wait a minute.
    pub const MIGRATE_MAX: Duration = Duration::from_secs(70);
}

impl View {
    /// Remembers that a member was busy, even after its command has ended: only then does it handle earlier
    /// requests.
    pub(super) fn note_busy(&mut self, group: &GroupName, member: &MemberName, seen: &Observation) {
        let Reach::Down { busy_since: Some(since), .. } = &seen.reach else { return };
        let report = BusyReport { since: *since, at: seen.at };
        let last = self.busy.entry((group.clone(), member.clone())).or_insert(report);
        if report.at >= last.at {
            *last = report;
        }
    }

    /// The time to use for an answer that is dated `at`. An answer is dated by its request, which may have
    /// waited for the end of a command. Then the end of that command counts.
    pub(super) fn said_at(&self, group: &GroupName, member: &MemberName, at: Moment) -> Moment {
        self.busy.get(&(group.clone(), member.clone())).map_or(at, |report| report.at.max(at))
    }
}
