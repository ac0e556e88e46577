//! Checks that a gate is faithful: each application gets what one server could have given it, or an error, or a closed
//! connection.
//!
//! The checks compare the [calls](crate::calls) with the journal at rest. They have no clock and no IO.

mod abandoned;
mod messages;
mod queue;
mod replies;
#[cfg(test)]
mod tests;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, Instant};

use super::Violation;
use crate::calls::{Call, CallLog, JOURNAL, JournalEntry, NodeProcess, QUEUE, Request};
use crate::history::encode;
use crate::record::Read;

/// One fault breaks a promise many times. A checker reports only its first violations.
const REPORTED_MAX: usize = 3;
/// Clients ask each node every 40 ms. A node that answers none for this long may be frozen or stalled.
const SILENCE_MAX: Duration = Duration::from_millis(150);

/// What clients saw, and the journal that the primary had afterwards.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Observations<'a> {
    /// The calls.
    pub(crate) log: &'a CallLog,
    /// The journal. It may have writes that were sent after the log ends.
    pub(crate) journal: &'a [JournalEntry],
    /// The local reads of the Directory, in the order of their answers. They show when a node was running.
    pub(crate) reads: &'a [Read],
}

/// What the round since the last check excuses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Excuses {
    /// The reported loss that may be of these clients, in bytes of the replication stream.
    pub(crate) lost_bytes: u64,
    /// How many failovers and faults may have taken the primary from a gate.
    pub(crate) interruptions: usize,
}

/// What the checks of an act have found so far.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// The violations, by checker and by the call that they concern.
    pub(crate) violations: BTreeMap<&'static str, BTreeMap<usize, Violation>>,
    /// Acknowledged writes and pops whose effect is gone.
    pub(crate) lost: BTreeSet<usize>,
    /// Elements that have left the queue, and that no consumer got.
    pub(crate) undelivered: BTreeSet<usize>,
    /// How many writes were abandoned at a node that was not frozen or stalled.
    pub(crate) abandoned_judged: usize,
    /// When the last call of the last check was sent.
    checked_until: Option<Instant>,
}

impl Findings {
    /// Runs all checks. Returns the bytes of the replication stream that were lost since the last time.
    pub(crate) fn check(&mut self, seen: Observations<'_>, excuses: Excuses) -> u64 {
        let positions = seen.positions();
        replies::check(seen, self);
        writes::check(seen, &positions, self);
        abandoned::check(seen, self);
        messages::check(seen, self);
        queue::check(seen, &positions, excuses, self);
        self.checked_until = seen.log.calls.last().map(|call| call.sent);
        self.check_loss(seen, &positions, excuses)
    }

    /// The first violations of each checker.
    pub(crate) fn reported(&self) -> impl Iterator<Item = Violation> {
        self.violations.values().flat_map(|by_call| by_call.values().take(REPORTED_MAX)).cloned()
    }

    /// A pop is a write too. If a failover loses it, its element is delivered again.
    fn check_loss(&mut self, seen: Observations<'_>, positions: &Positions, excuses: Excuses) -> u64 {
        let gone = writes::missing(seen, positions).chain(queue::repeated(seen));
        let lost: Vec<usize> = gone.filter(|call| self.lost.insert(*call)).collect();
        let is_pop = |call: usize| seen.log.calls[call].request == Request::Pop;
        let replicated = |call: usize| {
            if is_pop(call) {
                encode(&["LPOP", QUEUE])
            } else {
                encode(&["RPUSH", JOURNAL, &call.to_string()])
            }
        };
        let bytes = lost.iter().map(|call| replicated(*call).len() as u64).sum();
        if bytes > excuses.lost_bytes {
            let text = format!("is undone: {bytes} bytes are lost, and {} may be", excuses.lost_bytes);
            for call in lost {
                self.add(seen, if is_pop(call) { "delivered_once" } else { "acknowledged_ran" }, call, &text);
            }
        }
        bytes
    }

    fn add(&mut self, seen: Observations<'_>, checker: &'static str, call: usize, text: &str) {
        let violation =
            || Violation::at(checker, seen.log.calls[call].sent, format!("{} {text}", seen.describe(call)));
        self.violations.entry(checker).or_default().entry(call).or_insert_with(violation);
    }
}

/// The positions of each write in the journal, from 1.
type Positions = BTreeMap<usize, Vec<usize>>;

impl<'a> Observations<'a> {
    fn calls(self) -> impl Iterator<Item = (usize, &'a Call)> {
        self.log.calls.iter().enumerate()
    }

    fn positions(self) -> Positions {
        let mut positions = Positions::new();
        for (position, entry) in (1..).zip(self.journal) {
            positions.entry(entry.call).or_default().push(position);
        }
        positions
    }

    fn reads_of(self, node: NodeProcess, time: &Range<Instant>) -> impl Iterator<Item = &'a Read> {
        let [from, to] =
            [time.start, time.end].map(|at| self.reads.partition_point(|read| read.answered < at));
        self.reads[from..to].iter().filter(move |read| read.node == node)
    }

    /// Whether a node kept answering for the whole time. Then this process and the network to the node ran too.
    fn is_responsive(self, node: NodeProcess, time: &Range<Instant>) -> bool {
        let answers = self.reads_of(node, time).map(|read| read.answered);
        answers
            .chain([time.end])
            .try_fold(time.start, |last, at| (at - last <= SILENCE_MAX).then_some(at))
            .is_some()
    }

    /// A call, with times since the log began.
    fn describe(self, number: usize) -> String {
        let Call { client, connection, node: (node, _), request, sent, end } = &self.log.calls[number];
        let since = |at: &Instant| at.saturating_duration_since(self.log.calls[0].sent);
        let end =
            end.as_ref().map_or("no end".to_owned(), |(at, how)| format!("{how:?} at {:.3?}", since(at)));
        format!(
            "{request:?} {number} (client {client} at n{node}, connection {connection}, sent at {:.3?}, {end})",
            since(sent)
        )
    }
}
