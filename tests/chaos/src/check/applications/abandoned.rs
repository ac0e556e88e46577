//! A gate drops what a client has waited for and given up. It may serve a client that closes at once, but only before
//! that client's later writes.
//!
//! The problem: a request that the gate had sent before it saw the close may run at any time, and no client sees when
//! the gate sends. The idea: a gate sends no write to a member that is a replica, unless its node takes that member for
//! the primary. So a write was sent too late if it ran at a member that was promoted well after the close, and the node
//! was running and knew better. All other abandoned writes are excused.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use super::{Findings, Observations};
use crate::calls::{Call, Outcome, Promotion, Request};

/// A responsive node notices a request, or a close, within this time.
const NOTICED_WITHIN: Duration = Duration::from_millis(300);
/// A gate drops the requests of a client that it saw waiting for this long.
const DROPPED_AFTER: Duration = Duration::from_millis(100);
/// The gates of a node that has answered for this long accept connections, and know what the node knows.
const STARTED_WITHIN: Duration = Duration::from_secs(1);

pub(super) fn check(seen: Observations<'_>, findings: &mut Findings) {
    findings.abandoned_judged = seen.calls().filter_map(|(_, call)| responsive_time(seen, call)).count();
    // An entry without an id ran at the primary of the last id, or at a later one.
    let mut promotion = None;
    // For each client: its newest acknowledged write so far.
    let mut newest: BTreeMap<usize, usize> = BTreeMap::new();
    for entry in seen.journal {
        if let Some(id) = &entry.primary {
            promotion = seen.log.promotions.get(id);
        }
        let Some(call @ Call { end: Some((ended, outcome)), .. }) = seen.log.calls.get(entry.call) else {
            continue;
        };
        let newest = newest.entry(call.client).or_default();
        if outcome.is_acknowledged() {
            *newest = entry.call.max(*newest);
        }
        let Some(promotion) = promotion.filter(|promotion| was_sent_after_close(seen, call, promotion))
        else {
            continue;
        };
        let text = format!(
            "ran at {}, a replica until {:.1?} after the close",
            promotion.member,
            promotion.after - *ended
        );
        if *ended - call.sent >= NOTICED_WITHIN + DROPPED_AFTER {
            findings.add(seen, "abandoned_is_dropped", entry.call, &text);
        }
        if *newest > entry.call {
            findings.add(
                seen,
                "abandoned_is_not_late",
                entry.call,
                &format!("{text}, behind {}", seen.describe(*newest)),
            );
        }
    }
}

fn was_sent_after_close(seen: Observations<'_>, call: &Call, promotion: &Promotion) -> bool {
    responsive_time(seen, call).is_some_and(|time| {
        time.end <= promotion.after
            && seen
                .reads_of(call.node, &time)
                .all(|read| read.answer.member.as_ref() != Some(&promotion.member))
    })
}

/// The time around an abandoned write, if its node was responsive in all of it.
fn responsive_time(seen: Observations<'_>, call: &Call) -> Option<Range<Instant>> {
    let (Request::Write(_), Some((closed, Outcome::Abandoned))) = (call.request, &call.end) else {
        return None;
    };
    let time = call.sent.checked_sub(STARTED_WITHIN)?..*closed + NOTICED_WITHIN;
    seen.is_responsive(call.node, &time).then_some(time)
}
