//! What a group does without the sites that an operator has declared lost (ADR 0096).
//!
//! The problem: the rules wait for every member that may hold newer data, and `durability = "site"` waits for another
//! site. The last site would wait for ever. The idea: the state notes both exceptions beside the configuration, which
//! stays as it is. Each exception ends with the commit that makes it needless.

use crate::decide::detect::{self, Health, host};
use primacy_core::view::View;
use primacy_core::{Group, MemberName, MemberSpec, Moment, SiteWaiver, State};

/// What it means to serve alone.
pub const RISK: &str = "no other site has what is acknowledged, so the loss of this site loses it, and a crash of a server \
                        loses what its disk lacks";

/// Whether a group has a primary, and depends on one site since the cluster was founded anew.
pub fn serves_alone(state: &State, group: &Group, view: &View) -> bool {
    let Some(primary) = group.primary_member().filter(|_| state.refounding.is_some()) else { return false };
    let mut elsewhere = group
        .spec
        .members
        .iter()
        .filter(|m| m.site != primary.site && !group.lost_sites.members.contains(&m.name));
    let has_lost = view.sites().len() == 1 || !group.lost_sites.members.is_empty();
    group.lost_sites.waiver == SiteWaiver::InForce
        || (has_lost && elsewhere.all(|m| view.freshest(&group.spec.name, &m.name).is_none()))
}

/// Whether the rules go on without this member: it was declared lost, and nothing shows that its server runs.
pub(crate) fn is_lost(group: &Group, member: &MemberName, view: &View, now: Moment) -> bool {
    group.lost_sites.members.contains(member)
        && matches!(detect::verdict(group, member, view, now).health, Health::Silent | Health::Dead)
        && !host::server_runs(group, member, view, now)
}

/// Whether a member was declared lost, and its site has no node yet.
pub(crate) fn lacks_a_node(group: &Group, member: &MemberSpec, view: &View) -> bool {
    group.lost_sites.members.contains(&member.name) && !view.sites().contains(&member.site)
}

/// Whether a lost member is back with data, which may have acknowledged writes that the primary lacks. It is fenced,
/// but gets no copy before an operator has given its site a node again.
pub(crate) fn keeps_its_data(group: &Group, member: &MemberSpec, view: &View) -> bool {
    lacks_a_node(group, member, view)
        && view
            .freshest(&group.spec.name, &member.name)
            .is_some_and(|(_, status)| status.keys > 0 || status.loading)
}
