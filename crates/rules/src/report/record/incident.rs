//! A change of primary beside the objectives of its time.

use super::Outage;
use crate::decide::writes;
use primacy_core::{Loss, LossTime, Policy, Rpo, Transition, WallTime};

/// What a change of primary has cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Incident {
    /// From the fault, or from the begin of a planned outage, until writes were accepted.
    pub recovery_us: u64,
    /// Whether the change, and the whole outage around it, kept the objective. None without one.
    pub rto_met: Option<bool>,
    /// What is proven for clients of gates.
    pub gates: ClientLoss,
    /// What is proven for clients that connect directly.
    pub direct: ClientLoss,
}

/// The loss of one kind of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientLoss {
    /// The amount.
    pub lost: Loss,
    /// The lost writes were accepted within so many milliseconds; none if that is unknown.
    pub lost_ms: Option<u64>,
    /// None without an objective, or if nothing proves either verdict.
    pub rpo_met: Option<bool>,
}

impl Incident {
    /// None for the first primary of a new group, and for a change that ended before `since`.
    pub fn of(t: &Transition, objectives: &Policy, outages: &[Outage], since: WallTime) -> Option<Incident> {
        let mut span = writes::outage_span(t);
        if t.holds_acknowledgements() {
            span.end = outages
                .iter()
                .filter(|outage| outage.span.start <= span.end)
                .fold(span.end, |end, outage| end.max(outage.span.end));
        }
        if (t.from.is_none() && t.lost.is_nothing()) || span.end < since {
            return None;
        }
        // A first primary ends an outage that began before it. How long before is not known.
        let is_first = t.from.is_none();
        let around = outages.iter().find(|outage| {
            outage.epochs.contains(&t.epoch) || (is_first && outage.span.contains(&t.started_at))
        });
        let recovery = span.end.since(around.map_or(span.start, |outage| {
            if is_first { outage.span.start } else { outage.span.start.max(span.start) }
        }));
        let whole = around.map_or(recovery, Outage::lasted);
        let loss = |lost| ClientLoss::of(lost, t.proven_lost_time(), objectives.rpo);
        Some(Incident {
            recovery_us: recovery.as_micros() as u64,
            rto_met: objectives
                .rto_ms
                .map(|_| !writes::misses(objectives.rto_ms, whole))
                .filter(|is_met| !(*is_met && (is_first || t.holds_acknowledgements()))),
            gates: loss(t.lost_through_gates()),
            direct: loss(t.lost_by_clients()),
        })
    }
}

impl ClientLoss {
    fn of(lost: Loss, time: Option<LossTime>, rpo: Option<Rpo>) -> ClientLoss {
        let lost_ms = if lost.is_nothing() { Some(0) } else { time.map(LossTime::ms) };
        let proven = if lost.precision().is_proven() { lost } else { Loss::Unknown };
        let rpo_met = rpo.and_then(|rpo| {
            // A time is always a bound, so it proves no miss.
            let is_counted = lost.exact() && (rpo.is_zero() || !matches!(rpo, Rpo::Ms(_)));
            rpo.allows(proven.bytes(), proven.records(), lost_ms).filter(|met| *met || is_counted)
        });
        ClientLoss { lost, lost_ms, rpo_met }
    }
}
