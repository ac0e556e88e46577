//! A schedule of drills that would never run one.

use super::Surroundings;
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::Facts;

pub(super) fn findings(&Facts { state, .. }: &Facts<'_>, _: &Surroundings) -> Vec<Finding> {
    let patterns = state.admin.settings.drills.iter().flat_map(|plan| &plan.groups);
    // A new cluster has its schedule before its groups.
    let unused =
        patterns.filter(|one| !state.groups.is_empty() && !state.groups.keys().any(|name| one.matches(name)));
    unused
        .map(|one| {
            let detail = format!("Drills are scheduled for {}, which matches no group", one.as_str());
            Finding::new(FindingKind::DrillWithoutGroup, detail)
                .remedy(Remedy::edit_groups("correct groups in [[drill]]"))
        })
        .collect()
}
