//! Whether the gates of a Redis group would still acknowledge writes after a change of its members, its keys or the nodes,
//! or after the loss of a site.

use crate::decide::writes::absent;
use crate::decide::{detect, standby_confirmation};
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::{Facts, View};
use primacy_core::{CollectOrdered, Durability, Group, GroupSpec, MemberSpec, Moment, NodeId};
use std::collections::BTreeSet;

/// Why a change would stop writes that pass now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WouldStop {
    /// What the group would lack.
    pub reason: String,
    /// What makes the change harmless.
    pub remedy: String,
}

/// Why the group would stop with `next` as its spec, and without the node `leaving`. None if it has stopped already.
pub fn would_stop(
    facts: &Facts<'_>,
    group: &Group,
    next: &GroupSpec,
    leaving: Option<NodeId>,
) -> Option<WouldStop> {
    let Facts { state, view, now, .. } = *facts;
    let name = &group.spec.name;
    let gates = state.admin.journal.progress.gate_nodes.get(name).filter(|_| group.spec.is_redis())?;
    let serves = |node: &&NodeId| {
        let report = view.gates.get(&(name.clone(), **node));
        view.is_heard(**node, now) && report.is_some_and(|report| report.shut_since.is_none())
    };
    let serving: Vec<NodeId> = gates.iter().filter(serves).copied().collect();
    // A remote copy that has begun goes on for a while without a standby that follows.
    let copy_node = view.copy_node(group).filter(|(_, copy)| copy.covers).map(|(node, _)| node);
    let has_standby = has_second_site(facts, group, &group.spec, None);
    if serving.is_empty() || (!has_standby && copy_node.is_none()) {
        return None;
    }
    if leaving.is_some_and(|node| serving == [node]) {
        let reason = format!("it has the last gate that serves {name}");
        return Some(WouldStop { reason, remedy: "let another node's gate serve first".to_owned() });
    }
    let stays_candidate = |member: &MemberSpec| {
        next.member(&member.name).is_some_and(|then| then.address == member.address && then.priority > 0)
    };
    let keeps_copy = !has_standby
        && leaving != copy_node
        && detect::candidates(group, view, now).iter().all(|candidate| stays_candidate(candidate.member));
    if keeps_copy || has_second_site(facts, group, next, leaving) {
        return None;
    }
    let stays = |member: &MemberSpec| next.members.contains(member);
    let missing = group
        .spec
        .members
        .iter()
        .filter(|member| stays(member))
        .filter_map(|member| absent::work(group, member, view, now));
    let add = Remedy::repair("add a member at another site and wait until it has its data");
    let remedies: Vec<Remedy> = missing.chain([add, Remedy::degrade()]).collect();
    Some(WouldStop {
        reason: format!(
            "writes to {name} would stop: each needs a copy at a second site, and no standby that is left confirms one"
        ),
        remedy: format!("first {}", Remedy::any_of(&remedies)?),
    })
}

/// The finding for a Redis group whose gates would acknowledge no write after the loss of one of its sites.
pub fn stops_with_one_site(spec: &GroupSpec) -> Option<Finding> {
    let candidates = spec.members.iter().filter(|member| member.priority > 0);
    let sites: BTreeSet<&str> = candidates.map(|member| member.site.as_str()).collect_ordered();
    let waits = spec.is_redis() && spec.durability() == Durability::Site && !spec.may_degrade();
    (waits && sites.len() < 3).then(|| {
        let barred = spec.members.iter().find(|member| !sites.contains(member.site.as_str()));
        let sites = Vec::from_iter(sites).join(" or ");
        let (lack, change) = match barred {
            Some(MemberSpec { name, .. }) => {
                (format!("{name} has priority 0, so it does not count"), format!("give {name} a priority above 0"))
            }
            None => ("no other site has a member".to_owned(), "add a member at a third site".to_owned()),
        };
        let detail = format!(
            "If {sites} were lost, writes would stop until it is back. Each write needs a copy at a second site, and {lack}"
        );
        Finding::new(FindingKind::StopsWithOneSite, detail).remedies([Remedy::edit_groups(change), Remedy::degrade()])
    })
}

/// Whether replies need no second site under `spec`, or would get it from the standbys that follow now.
fn has_second_site(
    &Facts { view, now, .. }: &Facts<'_>,
    group: &Group,
    spec: &GroupSpec,
    leaving: Option<NodeId>,
) -> bool {
    let Some((primary, home)) = group.primary.as_ref().zip(group.primary_member()) else { return true };
    let follows = |member: &MemberSpec| {
        let is_same = group.spec.member(&member.name).is_some_and(|before| before.address == member.address);
        let answer = view.answer(&spec.name, &member.name, now).filter(|_| is_same);
        answer.is_some_and(|(_, status)| standby_confirmation::offset(primary, home, status.into()).is_ok())
    };
    let stays = |node: NodeId| Some(node) != leaving && view.is_heard(node, now);
    let has_nodes = |standby| can_keep_copy(group, view, now, [home, standby], &stays);
    let standbys = || spec.members.iter().filter(|member| member.name != home.name);
    let is_reached = |member: &MemberSpec| {
        view.nodes.keys().any(|node| stays(*node) && !view.misses(*node, &spec.name, &member.name, now))
    };
    let all_confirm = standbys().all(|member| follows(member) && is_reached(member));
    let remote = standbys().filter(|member| member.site != home.site && member.priority > 0);
    // No remote copy relies on a member that is no candidate yet.
    let is_established = |member: &MemberSpec| !primary.new_members.contains_key(&member.name);
    !(Group { spec: spec.clone(), ..group.clone() }).needs_second_site()
        || remote
            .filter(|member| follows(member))
            .any(|member| all_confirm || (has_nodes(member) && is_established(member)))
}

/// Whether the nodes that stay could keep the remote copy of a Redis `primary` for a `standby`. One of them is the witness.
/// Another one outside the primary's site reaches that node and the standby.
pub(crate) fn can_keep_copy(
    group: &Group,
    view: &View,
    now: Moment,
    [primary, standby]: [&MemberSpec; 2],
    stays: &dyn Fn(NodeId) -> bool,
) -> bool {
    let reaching = |member: &MemberSpec| {
        let is_fit = |node| stays(node) && !view.arbiters.contains(&node);
        let reaches = |node| !view.misses(node, &group.spec.name, &member.name, now);
        view.nodes.iter().filter(|(node, _)| is_fit(**node) && reaches(**node)).collect::<Vec<_>>()
    };
    let witnesses = reaching(primary);
    reaching(standby).into_iter().filter(|(_, site)| **site != primary.site).any(|(node, _)| {
        witnesses.iter().any(|(witness, _)| *witness != node && !view.cut_lines.contains(&(*node, **witness)))
    })
}
