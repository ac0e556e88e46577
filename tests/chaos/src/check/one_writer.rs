//! Checks that no two members accept writes at the same time.
//!
//! There is one exception. When a frozen Redis wakes up, it may acknowledge writes that had arrived before.
//! This can happen only to clients that reach Redis directly. These acknowledgements are excluded and
//! counted.

use primacy_testbed::Ledger;
use primacy_testbed::ledger::Overlap;

use super::Violation;
use crate::record::RecordContent;

/// The overlaps, and how many acknowledgements of frozen servers were excluded.
pub(crate) fn check(direct: Ledger, gated: &Ledger, recorded: &RecordContent) -> (Vec<Violation>, u64) {
    let mut all = direct.joined(gated);
    let mut set_aside = 0;
    for (member, woke) in &recorded.woken {
        let (rest, count) = all.without_in_flight(member, *woke);
        all = rest;
        set_aside += count;
    }
    let found = all.overlaps().into_iter().map(|overlap: Overlap| {
        let evidence = format!(
            "{} accepted writes at once for {:?}, {} in that time",
            overlap.members.join(" and "),
            overlap.to.saturating_duration_since(overlap.from),
            overlap.acks
        );
        Violation::at("one_writer", overlap.from, evidence)
    });
    (found.collect(), set_aside)
}
