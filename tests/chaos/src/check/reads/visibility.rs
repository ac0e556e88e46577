//! What a read must see. Each rule names earlier operations, and the read must see all their entries that
//! survived.

use std::collections::BTreeMap;
use std::time::Instant;

use super::Evidence;
use crate::check::Violation;
use crate::history::{Access, Entry, GateId, Level, Operation};

pub(super) fn check(evidence: Evidence<'_>) -> Vec<Violation> {
    let known = Timelines::of(evidence);
    let mut connections: BTreeMap<usize, Floor> = BTreeMap::new();
    let mut found = Vec::new();
    for (number, operation) in evidence.operations.iter().enumerate() {
        let Some((_, entry)) = operation.done() else { continue };
        let own = connections.entry(operation.connection).or_default();
        if operation.access == Access::Write {
            *own = own.with(Floor::of(evidence, number, entry));
            continue;
        }
        let floors = known.floors(evidence, operation).into_iter().chain([("connection_order", *own)]);
        for (checker, floor) in floors {
            if let Some(missed) = known.missed(evidence, entry, floor) {
                found.push(evidence.violation(
                    checker,
                    number,
                    &format!("missed {}", evidence.describe(missed)),
                ));
            }
        }
    }
    found
}

/// The extremes of some entries that survived, each with the number of the operation that named it.
#[derive(Clone, Copy, Debug, Default)]
struct Floor {
    /// The highest position.
    position: Option<(usize, usize)>,
    /// When the youngest write was sent.
    sent: Option<(Instant, usize)>,
}

impl Floor {
    fn of(evidence: Evidence<'_>, number: usize, entry: Option<Entry>) -> Self {
        entry.filter(|entry| evidence.survived(*entry)).map_or_else(Self::default, |entry| Self {
            position: Some((entry.position, number)),
            sent: evidence.operations.get(entry.write).map(|write| (write.sent, number)),
        })
    }

    fn with(self, other: Self) -> Self {
        Self { position: self.position.max(other.position), sent: self.sent.max(other.sent) }
    }
}

/// The floor of some operations after each of their replies, in order of time.
#[derive(Debug, Default)]
struct Timeline(Vec<(Instant, Floor)>);

impl Timeline {
    fn push(&mut self, at: Instant, floor: Floor) {
        let before = self.0.last().map_or_else(Floor::default, |(_, floor)| *floor);
        self.0.push((at, before.with(floor)));
    }

    fn before(&self, time: Instant) -> Floor {
        let end = self.0.partition_point(|(at, _)| *at < time);
        self.0[..end].last().map_or_else(Floor::default, |(_, floor)| *floor)
    }
}

/// What clients knew at each moment.
#[derive(Debug, Default)]
struct Timelines {
    writes: Timeline,
    strong_reads: Timeline,
    writes_by_gate: BTreeMap<GateId, Timeline>,
    reads_by_gate: BTreeMap<GateId, Timeline>,
    /// When a reply first named each write.
    first_named: BTreeMap<usize, Instant>,
}

impl Timelines {
    fn of(evidence: Evidence<'_>) -> Self {
        let timed =
            |(number, entry): (usize, Entry)| Some((evidence.operations[number].done()?.0, number, entry));
        let mut replies: Vec<_> = evidence.entries().filter_map(timed).collect();
        replies.sort_by_key(|(at, ..)| *at);
        let mut all = Self::default();
        for (at, number, entry) in replies {
            let Operation { gate, access, .. } = evidence.operations[number];
            let floor = Floor::of(evidence, number, Some(entry));
            all.first_named.entry(entry.write).or_insert(at);
            match (access, gate.level) {
                (Access::Write, _) => {
                    all.writes.push(at, floor);
                    all.writes_by_gate.entry(gate).or_default().push(at, floor);
                }
                (Access::Read, Level::Strong) => all.strong_reads.push(at, floor),
                (Access::Read, Level::Session) => all.reads_by_gate.entry(gate).or_default().push(at, floor),
                (Access::Read, Level::Eventual) => {}
            }
        }
        all
    }

    /// The promises of a read's level.
    fn floors(&self, evidence: Evidence<'_>, read: &Operation) -> Vec<(&'static str, Floor)> {
        let of_gate = |timelines: &BTreeMap<GateId, Timeline>| {
            timelines.get(&read.gate).map_or_else(Floor::default, |timeline| timeline.before(read.sent))
        };
        let stale = read.sent.checked_sub(evidence.stale_max);
        let bounded = ("stale_max", stale.map_or_else(Floor::default, |time| self.writes.before(time)));
        match read.gate.level {
            Level::Strong => vec![
                ("strong_sees_writes", self.writes.before(read.sent)),
                ("strong_is_monotonic", self.strong_reads.before(read.sent)),
            ],
            Level::Session => vec![
                ("session_sees_writes", of_gate(&self.writes_by_gate)),
                ("session_is_monotonic", of_gate(&self.reads_by_gate)),
                bounded,
            ],
            Level::Eventual => vec![bounded],
        }
    }

    /// An operation of the floor whose entry a read has missed, if the read found `last`.
    fn missed(&self, evidence: Evidence<'_>, last: Option<Entry>, floor: Floor) -> Option<usize> {
        let (position, highest) = floor.position?;
        let Some(last) = last.filter(|last| last.position >= position) else { return Some(highest) };
        if evidence.survived(last) {
            return None;
        }
        // A replaced primary and its standbys may have more entries than the new primary. But no write comes
        // before `last` that was sent after `last` existed.
        let (sent, youngest) = floor.sent?;
        if last.position == position {
            return Some(highest);
        }
        (sent > *self.first_named.get(&last.write)?).then_some(youngest)
    }
}
