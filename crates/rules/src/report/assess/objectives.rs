//! The findings that follow from the outlook: objectives, drills and the canary.

use super::WriteAccess;
use crate::report::record::Outlook;
use primacy_core::Group;
use primacy_core::state::findings::{Finding, FindingKind, Remedy, capitalised};

pub(super) fn findings(group: &Group, outlook: &Outlook, writes: WriteAccess) -> Vec<Finding> {
    let mut found: Vec<Finding> = outlook.degraded.iter().cloned().collect();
    // What the next fault would cost only distracts from the present one.
    let stops_all = writes == WriteAccess::Fail
        || (writes == WriteAccess::DirectOnly && group.spec.has_only_gate_clients());
    if !stops_all {
        let present = if writes == WriteAccess::Pass { "Clients can write. " } else { "" };
        let risks = outlook.would_block.iter().chain(&outlook.problems);
        found.extend(
            risks.map(|risk| Finding { detail: format!("{present}{}", risk.detail), ..risk.clone() }),
        );
        // One cause, such as a pause, makes several faults miss the objective.
        found.dedup_by(|next, first| next.kind == first.kind && next.remedies == first.remedies);
    }
    found.extend(
        outlook.canary_failure.iter().map(|why| Finding::new(FindingKind::CanaryFails, capitalised(why))),
    );
    found.extend(outlook.failover_pause.map(|pause| {
        let seconds = pause.as_secs_f64().ceil();
        let detail = format!("After repeated failovers, the next automatic one pauses for up to {seconds} s");
        Finding::new(FindingKind::FailoverPauses, detail)
    }));
    let drill = |purpose: &str| Remedy::run(purpose, format!("drill {}", group.spec.name));
    found.extend(outlook.drill_failed_at.map(|at| {
        Finding::new(
            FindingKind::DrillFailed,
            format!("The drill of {at} has failed, and the report says why"),
        )
        .remedy(drill("remove the cause, and repeat it"))
    }));
    let waits = outlook.drill_waits_because.as_ref();
    found.extend(waits.map(|why| Finding::new(FindingKind::DrillWaits, format!("The drill waits: {why}"))));
    found.extend(outlook.drill_overdue.then(|| {
        Finding::new(FindingKind::DrillOverdue, "A drill is overdue")
            .remedies(waits.is_none().then(|| drill("run it now")))
    }));
    found
}
