//! Checks the outcomes that are wrong by themselves.

use super::{Findings, Observations};
use crate::calls::Outcome;

/// Clients in JavaScript and Lua keep a cursor in a double.
const CURSOR_LIMIT: u64 = 1 << 53;

pub(super) fn check(seen: Observations<'_>, findings: &mut Findings) {
    for (number, call) in seen.calls() {
        if let Some((checker, text)) = call.outcome().and_then(broken_promise) {
            findings.add(seen, checker, number, text);
        }
    }
}

fn broken_promise(outcome: &Outcome) -> Option<(&'static str, &'static str)> {
    match outcome {
        Outcome::PcallFailed(_) => Some(("scripts_have_written", "reported success, and wrote nothing")),
        Outcome::Scanned { missed: 1.., .. } => Some(("scans_are_complete", "has missed constant keys")),
        Outcome::Scanned { cursor_max: CURSOR_LIMIT.., .. } => {
            Some(("cursors_fit", "got a cursor of 2^53 or more"))
        }
        Outcome::Woken { missed: 1.. } => Some(("xread_misses_nothing", "has skipped entries")),
        Outcome::Unexpected(_) => Some(("replies_fit", "got another reply")),
        Outcome::Written(_)
        | Outcome::Popped(_)
        | Outcome::Published
        | Outcome::Scanned { .. }
        | Outcome::Woken { .. }
        | Outcome::Error(_)
        | Outcome::Abandoned
        | Outcome::Closed => None,
    }
}
