//! The gates of a Redis group that pass no writes, while another gate does.

use super::{Source, Surroundings, WriteAccess};
use crate::Group;
use crate::decide::writes::why_gate_is_shut;
use crate::state::findings::{Finding, FindingKind};
use crate::view::{Facts, group_entries};
use std::time::Duration;

/// After a change of the primary, each gate opens within this time.
const OPENS_WITHIN: Duration = Duration::from_secs(2);

pub(super) fn findings(
    facts: &Facts<'_>,
    around: &Surroundings,
    group: &Group,
    writes: WriteAccess,
) -> Vec<Finding> {
    let Facts { view, now, .. } = *facts;
    if around.source != Source::Leader || writes != WriteAccess::Pass || !group.spec.is_redis() {
        return Vec::new();
    }
    let shut = group_entries(&view.gates, &group.spec.name).filter(|((_, node), report)| {
        view.is_heard(*node, now) && report.shut_since.is_some_and(|since| now.since(since) >= OPENS_WITHIN)
    });
    let findings = shut.map(|((_, node), _)| {
        let (host, (why, remedy)) = (around.host(*node), why_gate_is_shut(group, *node, view, now));
        let detail =
            format!("Clients cannot write through the gate on {host}, and need another one. n{node} {why}");
        Finding::new(FindingKind::GateClosed, detail).remedy(remedy)
    });
    findings.collect()
}
