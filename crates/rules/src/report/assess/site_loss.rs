//! What the loss of each site would do to a group now.

use crate::decide::check::can_keep_copy;
use crate::decide::check::majority::{answers, ends_majority, is_behind_line};
use crate::decide::{detect, standby_confirmation};
use crate::report::record::Outlook;
use primacy_core::view::Facts;
use primacy_core::{Group, MemberSpec, NodeId, SiteName};

/// The loss of one site, with its nodes and members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteLoss {
    /// The site.
    pub site: SiteName,
    /// What clients at the other sites would find.
    pub effect: SiteEffect,
    /// Whether the other nodes that answer would be no majority.
    pub ends_majority: bool,
}

/// What a lost site does to the writes of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SiteEffect {
    /// The primary goes on.
    Serves,
    /// Another member takes over without an operator.
    FailsOver,
    /// Writes stop, at least through gates, until the site is back or an operator acts.
    Stops,
}

impl SiteEffect {
    /// One word for programs.
    pub fn word(self) -> &'static str {
        match self {
            SiteEffect::Serves => "serves",
            SiteEffect::FailsOver => "fails_over",
            SiteEffect::Stops => "stops",
        }
    }
}

pub(super) fn all(
    facts: &Facts<'_>,
    group: &Group,
    outlook: &Outlook,
    following: &[&MemberSpec],
) -> Vec<SiteLoss> {
    let Facts { state, view, now, .. } = *facts;
    let Some((primary, home)) = group.primary.as_ref().zip(group.primary_member()) else { return Vec::new() };
    let gates = state.admin.journal.progress.gate_nodes.get(&group.spec.name);
    let candidates = detect::candidates(group, view, now);
    let mut sites = view.sites();
    sites.extend(group.spec.members.iter().map(|member| &member.site));
    let loss = |site: &SiteName| {
        let ends_majority = ends_majority(view, site, now);
        let left: Vec<&MemberSpec> =
            following.iter().copied().filter(|standby| standby.site != *site).collect();
        // The next leader may reach a node that this one does not.
        let loses_leader = view.nodes.get(&view.me) == Some(site);
        let runs = |node: NodeId| answers(view, node, now) || (loses_leader && is_behind_line(view, node));
        let stays = |node: &NodeId| view.nodes.get(node) != Some(site) && runs(*node);
        // Without a leader there is no lease and no witness, and the fence quorum stays as it is.
        let lacks_replicas =
            ends_majority && group.spec.is_redis() && (left.len() as u64) < primary.fence.min_replicas;
        let all_confirm = standby_confirmation::standbys(group).is_some_and(|all| all.len() == left.len());
        let lacks_lease = ends_majority && group.spec.gates_need_lease() && !all_confirm;
        let holds_copy = |standby: &&MemberSpec| {
            let has_node = can_keep_copy(group, view, now, [home, standby], &|node| stays(&node));
            standby.site != home.site && standby.priority > 0 && (has_node || !group.spec.is_redis())
        };
        // While the witness has the stream, a remote copy goes on from a candidate that does not follow.
        let keeps_copy = view.copy_node(group).is_some_and(|(_, copy)| copy.covers)
            && candidates.iter().any(|candidate| {
                let joins =
                    view.witness(group).is_some_and(|(_, tail)| candidate.reach_bytes >= tail.start_bytes);
                candidate.member.site != *site && joins && holds_copy(&candidate.member)
            });
        let lacks_copy =
            group.needs_second_site() && !all_confirm && !keeps_copy && !left.iter().any(holds_copy);
        // A gate that does not reach the present primary may reach the next one.
        let is_shut = |node: &NodeId| {
            *site != home.site
                && view
                    .gates
                    .get(&(group.spec.name.clone(), *node))
                    .is_some_and(|gate| gate.shut_since.is_some())
        };
        let effect = if gates.is_some_and(|nodes| !nodes.iter().any(|node| stays(node) && !is_shut(node))) {
            SiteEffect::Stops
        } else if *site == home.site {
            if outlook.survives_site() { SiteEffect::FailsOver } else { SiteEffect::Stops }
        } else if lacks_replicas || (gates.is_some() && (lacks_lease || lacks_copy)) {
            SiteEffect::Stops
        } else {
            SiteEffect::Serves
        };
        SiteLoss { site: site.clone(), effect, ends_majority }
    };
    sites.into_iter().map(loss).collect()
}
