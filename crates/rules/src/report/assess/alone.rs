//! A group that serves from one site, after the others were lost.

use crate::decide::lost_sites;
use crate::decide::writes::absent;
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::Facts;
use primacy_core::{Group, MemberSpec, SiteName};

const WITH_A_HOST: &str = "when that site has a host again,";

pub(super) fn findings(facts: &Facts<'_>, group: &Group) -> Vec<Finding> {
    let kept =
        group.spec.members.iter().filter(|member| lost_sites::keeps_its_data(group, member, facts.view));
    kept.map(|member| is_back(group, member)).chain(serves_alone(facts, group)).collect()
}

fn is_back(group: &Group, MemberSpec { name, site, .. }: &MemberSpec) -> Finding {
    let detail =
        format!("{name} is back, and may have writes that the primary lacks, so it gets no copy yet");
    let purpose = "save what you need of its data, and have it overwritten;";
    Finding::new(FindingKind::LostMemberBack, detail).about(name).remedy(rejoin(group, site, purpose))
}

fn serves_alone(facts: &Facts<'_>, group: &Group) -> Option<Finding> {
    if !lost_sites::serves_alone(facts.state, group, facts.view) {
        return None;
    }
    let risk = if group.spec.has_data() { lost_sites::RISK } else { "no other site could take over" };
    let sites = facts.view.sites();
    let remedies = match group.spec.members.iter().find(|member| !sites.contains(&member.site)) {
        Some(member) => vec![rejoin(group, &member.site, WITH_A_HOST)],
        None => absent::second_site(group, facts.view, facts.now).1,
    };
    Some(
        Finding::new(FindingKind::ServesAlone, format!("The group serves from one site: {risk}"))
            .remedies(remedies),
    )
}

/// The remedy for a member whose site was declared lost. Its host must stay off, because it has a node of the former cluster.
pub(super) fn replacement(facts: &Facts<'_>, group: &Group, member: &MemberSpec) -> Option<Remedy> {
    let is_lost = facts.state.refounding.is_some() && lost_sites::lacks_a_node(group, member, facts.view);
    is_lost.then(|| rejoin(group, &member.site, WITH_A_HOST))
}

/// `init` sets up no Redis Cluster.
fn rejoin(group: &Group, site: &SiteName, purpose: &str) -> Remedy {
    match group.spec.shard() {
        None => Remedy::run(format!("{purpose} in the directory of init"), format!("site replace {site}")),
        Some(_) => {
            Remedy::repair(format!("{purpose} add a node at {site} by step 4 of deploy/manual/refound.md"))
        }
    }
}
