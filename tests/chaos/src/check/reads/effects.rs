//! What holds on every level: a reply fits its command, a write is applied at most once, and no command
//! overtakes an earlier one of its connection.

use std::collections::BTreeMap;

use super::Evidence;
use crate::check::Violation;
use crate::history::{Access, Entry, Operation, Reply};

pub(super) fn check(evidence: Evidence<'_>) -> Vec<Violation> {
    [replies(evidence), applied_once(evidence), writes_in_order(evidence)].concat()
}

fn replies(evidence: Evidence<'_>) -> Vec<Violation> {
    let judge = |(number, operation): (usize, &Operation)| match &operation.reply.as_ref()?.1 {
        Reply::Error(text) if text.starts_with("READONLY") => {
            Some(evidence.violation("no_readonly", number, "reached a standby"))
        }
        Reply::Unexpected(_) => Some(evidence.violation("replies_fit", number, "got another reply")),
        Reply::Error(_) | Reply::Done(_) => None,
    };
    evidence.operations.iter().enumerate().filter_map(judge).collect()
}

/// A write has one position, in the stream and in all replies. A write that was refused has none.
fn applied_once(evidence: Evidence<'_>) -> Vec<Violation> {
    let mut positions = BTreeMap::new();
    let mut found = Vec::new();
    for Entry { position, write } in stream(evidence).chain(evidence.entries().map(|(_, entry)| entry)) {
        let Some(operation) = evidence.operations.get(write) else { continue };
        let first = *positions.entry(write).or_insert(position);
        if first != position {
            found.push(evidence.violation(
                "applied_once",
                write,
                &format!("is at {first} and at {position}"),
            ));
        } else if matches!(operation.reply, Some((_, Reply::Error(_)))) {
            found.push(evidence.violation("refused_is_not_applied", write, &format!("is at {position}")));
        }
    }
    found
}

/// A write comes behind all that earlier commands of its connection wrote or saw, with or without a reply.
/// [`super::visibility`] checks that a read sees the earlier writes.
fn writes_in_order(evidence: Evidence<'_>) -> Vec<Violation> {
    let positions: BTreeMap<usize, usize> = stream(evidence).map(|e| (e.write, e.position)).collect();
    // For each connection: the highest position so far, and its operation.
    let mut highest: BTreeMap<usize, (usize, usize)> = BTreeMap::new();
    let mut found = Vec::new();
    for (number, operation) in evidence.operations.iter().enumerate() {
        let seen = || operation.done()?.1.filter(|entry| evidence.survived(*entry));
        let position = match operation.access {
            Access::Write => positions.get(&number).copied(),
            Access::Read => seen().map(|entry| entry.position),
        };
        let Some(position) = position else { continue };
        let before = highest.entry(operation.connection).or_default();
        if position > before.0 {
            *before = (position, number);
        } else if operation.access == Access::Write {
            let text = format!("is at {position}, and so overtook {}", evidence.describe(before.1));
            found.push(evidence.violation("connection_order", number, &text));
        }
    }
    found
}

fn stream(evidence: Evidence<'_>) -> impl Iterator<Item = Entry> {
    (1..).zip(evidence.stream).map(|(position, write)| Entry { position, write: *write })
}
