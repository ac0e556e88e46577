//! A group that serves from one site, after the others were lost.

use super::{Finding, FindingKind, Remedy};
use crate::view::Facts;
use crate::{Group, lost_sites};

pub(super) fn findings(facts: &Facts<'_>, group: &Group) -> Vec<Finding> {
    if !lost_sites::serves_alone(facts.state, group, facts.view) {
        return vec![];
    }
    let risk = if group.spec.has_data() { lost_sites::RISK } else { "no other site could take over" };
    let sites = facts.view.sites();
    let remedy = match group.spec.members.iter().find(|member| !sites.contains(&member.site)) {
        Some(member) => Remedy::run(
            "when that site has a host again, in the directory of init",
            format!("site replace {}", member.site),
        ),
        None => Remedy::repair("start a standby at another site, and let it catch up"),
    };
    vec![Finding::new(FindingKind::ServesAlone, format!("it serves from one site: {risk}")).remedy(remedy)]
}
