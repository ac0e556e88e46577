//! Each element of the queue reaches one consumer. A pop may take an element and not deliver it only if it gets no
//! reply, or if its gate loses the primary (ADR 0066).

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::{Excuses, Findings, Observations, Positions};
use crate::calls::{Call, Outcome, Request, WriteKind};

/// After a cut, TCP may need this long to bring a pop or its close to the server.
const ARRIVES_WITHIN: Duration = Duration::from_secs(30);
/// In one long fault a gate may give up its connection to the primary several times. Each time takes this long or longer.
const GIVES_UP_AFTER: Duration = Duration::from_secs(1);

pub(super) fn check(
    seen: Observations<'_>,
    positions: &Positions,
    excuses: Excuses,
    findings: &mut Findings,
) {
    let delivered: BTreeSet<usize> = deliveries(seen).map(|(_, element)| element).collect();
    // The queue has the order of the journal. An element is no longer on its way when each consumer has a later one.
    let reached: BTreeMap<usize, usize> = deliveries(seen)
        .filter_map(|(pop, element)| Some((seen.log.calls[pop].client, positions.get(&element)?[0])))
        .collect();
    let taken = &seen.journal[..reached.values().min().copied().unwrap_or(0)];
    let is_element = |number: &usize| {
        seen.log.calls.get(*number).is_some_and(|call| call.request == Request::Write(WriteKind::Enqueue))
    };
    let elements = taken.iter().map(|entry| entry.call).filter(is_element);
    let missing: Vec<usize> = elements
        .filter(|element| !delivered.contains(element) && findings.undelivered.insert(*element))
        .collect();

    let pops = seen.log.calls.iter().filter(|call| call.request == Request::Pop);
    let doubtful =
        pops.filter(|pop| may_have_lost_element(seen, pop, excuses, findings.checked_until)).count();
    let allowed = doubtful + excuses.interruptions * reached.len();
    if missing.len() > allowed {
        let text =
            format!("reached no consumer: {} elements are missing, and {allowed} may be", missing.len());
        for element in missing {
            findings.add(seen, "elements_are_delivered", element, &text);
        }
    }
}

/// The pops whose element a later pop got too.
pub(super) fn repeated(seen: Observations<'_>) -> impl Iterator<Item = usize> {
    let mut pops = BTreeMap::new();
    deliveries(seen).filter_map(move |(pop, element)| pops.insert(element, pop))
}

/// (pop, element)
fn deliveries(seen: Observations<'_>) -> impl Iterator<Item = (usize, usize)> {
    seen.calls().filter_map(|(number, call)| {
        let Outcome::Popped(element) = call.outcome()? else { return None };
        Some((number, (*element)?))
    })
}

fn may_have_lost_element(
    seen: Observations<'_>,
    pop: &Call,
    excuses: Excuses,
    since: Option<Instant>,
) -> bool {
    let Some((ended, outcome)) = &pop.end else { return false };
    if matches!(outcome, Outcome::Abandoned | Outcome::Closed) {
        return Some(*ended + ARRIVES_WITHIN) > since;
    }
    let was_interrupted = excuses.interruptions > 0 && *ended - pop.sent >= GIVES_UP_AFTER;
    // For a gate that is stalled, a switchover is a failover.
    Some(*ended) > since && (was_interrupted || !seen.is_responsive(pop.node, &(pop.sent..*ended)))
}
