//! A write runs at most once, as a whole, and in the order of its connection. A refused write does not run.

use std::collections::BTreeMap;

use super::{Findings, Observations, Positions};
use crate::calls::{Outcome, Request};

pub(super) fn check(seen: Observations<'_>, positions: &Positions, findings: &mut Findings) {
    // For each connection: the position of its last write that ran, and that write.
    let mut latest = BTreeMap::new();
    for (number, call) in seen.calls() {
        let (Request::Write(kind), Some(own)) = (call.request, positions.get(&number)) else { continue };
        let (first, last, count) = (own[0], own[own.len() - 1], own.len());
        let mut add = |checker| {
            findings.add(seen, checker, number, &format!("has {count} entries, at {first} to {last}"));
        };
        // A write that is not where its reply says has also run at an earlier primary.
        let has_moved = matches!(call.outcome(), Some(Outcome::Written(Some(length))) if *length != last);
        if count > kind.entries() {
            add("runs_once");
        } else if last - first + 1 != kind.entries() {
            add("transactions_are_atomic");
        } else if has_moved {
            add("runs_once");
        } else if matches!(call.outcome(), Some(Outcome::Error(_) | Outcome::PcallFailed(_))) {
            add("refused_never_runs");
        }
        if let Some((position, earlier)) = latest.insert(call.connection, (first, number))
            && position > first
        {
            findings.add(seen, "runs_in_order", number, &format!("overtook {}", seen.describe(earlier)));
        }
    }
}

/// The acknowledged writes that the journal lacks.
pub(super) fn missing(seen: Observations<'_>, positions: &Positions) -> impl Iterator<Item = usize> {
    let written = seen.calls().filter(|(_, call)| matches!(call.outcome(), Some(Outcome::Written(_))));
    written.map(|(number, _)| number).filter(|number| !positions.contains_key(number))
}
