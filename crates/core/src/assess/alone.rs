//! A group that serves from one site, after the others were lost.

use super::{Finding, FindingKind, Remedy};
use crate::view::Facts;
use crate::{Group, MemberSpec, lost_sites};

pub(super) fn findings(facts: &Facts<'_>, group: &Group) -> Vec<Finding> {
    let kept =
        group.spec.members.iter().filter(|member| lost_sites::keeps_its_data(group, member, facts.view));
    kept.map(is_back).chain(serves_alone(facts, group)).collect()
}

fn is_back(MemberSpec { name, site, .. }: &MemberSpec) -> Finding {
    let detail =
        format!("{name} is back, and may have writes that the primary lacks, so it gets no copy yet");
    let purpose = "save what you need of its data, and have it overwritten; in the directory of init";
    Finding::new(FindingKind::LostMemberBack, detail)
        .about(name)
        .remedy(Remedy::run(purpose, format!("site replace {site}")))
}

fn serves_alone(facts: &Facts<'_>, group: &Group) -> Option<Finding> {
    if !lost_sites::serves_alone(facts.state, group, facts.view) {
        return None;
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
    Some(Finding::new(FindingKind::ServesAlone, format!("it serves from one site: {risk}")).remedy(remedy))
}
