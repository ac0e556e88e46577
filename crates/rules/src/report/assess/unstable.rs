//! Sites and members that keep failing. Between two failures nothing else shows them.

use super::Surroundings;
use crate::decide::plan;
use primacy_core::state::findings::{Finding, FindingKind, Remedy, capitalised};
use primacy_core::view::Facts;
use primacy_core::view::failing_sites::{Instability, ROW_ENDS_AFTER, Scope};
use primacy_core::{Cause, Group, MemberSpec, SiteName};

pub(super) fn site_findings(facts: &Facts<'_>, around: &Surroundings) -> Vec<Finding> {
    let finding = |site: &SiteName| {
        let words = Instability::from_site(site, facts.view)?.words_of_site(site);
        let nodes = around.nodes.iter().filter(|(_, node)| node.site == *site);
        let hosts: Vec<String> = nodes.map(|(id, _)| around.host(*id)).collect();
        let remedy = repair(&format!("{site} at {}", hosts.join(" and ")));
        Some(Finding::new(FindingKind::SiteKeepsFailing, capitalised(&words)).remedy(remedy))
    };
    facts.view.sites().into_iter().filter_map(finding).collect()
}

pub(super) fn member_findings(facts: &Facts<'_>, group: &Group) -> Vec<Finding> {
    let finding = |member: &MemberSpec| {
        let (instability, name) = (Instability::of(group, member, facts.view)?, &member.name);
        let words = instability.words(member);
        let finding = if group.primary_member() == Some(member) {
            let leave = plan::to_stable_member(facts, group, Cause::Operator)
                .map(|start| Remedy::run("", format!("switchover {} --to {}", start.group, start.to)));
            Finding::new(FindingKind::PrimaryKeepsFailing, format!("{name} is the primary, and {words}"))
                .remedies(leave)
        } else if instability.scope == Scope::Member {
            Finding::new(FindingKind::StandbyKeepsFailing, words)
        } else {
            return None;
        };
        Some(finding.about(name).remedy(repair(&group.spec.locate(name))))
    };
    group.spec.members.iter().filter_map(finding).collect()
}

fn repair(name: &str) -> Remedy {
    let minutes = ROW_ENDS_AFTER.as_secs() / 60;
    Remedy::repair(format!(
        "repair the link or the host of {name}, which is avoided until {minutes} minutes pass without a failure"
    ))
}
