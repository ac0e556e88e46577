//! What weakens the fence of a group or its copies: the layout, settings, strangers and detours.

use crate::decide::check::stops_with_one_site;
use crate::decide::detect::{self, Health};
use crate::decide::writes::{absent, standbys_confirm};
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::{CURRENT_WITHIN, Facts, View, group_entries};
use primacy_core::{
    CollectOrdered, Durability, FencePolicy, Group, GroupState, MemberSpec, Primary, SiteName,
};
use std::collections::BTreeSet;

pub(super) fn findings(facts: &Facts<'_>, group: &Group) -> Vec<Finding> {
    let (spec, view) = (&group.spec, facts.view);
    let mut found = Vec::new();
    let sites: BTreeSet<&SiteName> = spec.members.iter().map(|member| &member.site).collect_ordered();
    if sites.len() < 2 {
        let detail = "All members are at one site: its loss leaves no member to fail over to";
        found.push(Finding::new(FindingKind::WeakSetting, detail));
    }
    let has_gates = facts.state.admin.journal.progress.gate_nodes.contains_key(&spec.name);
    found.extend(stops_with_one_site(spec).filter(|_| has_gates && group.needs_second_site()));
    found.extend(sites.iter().filter(|site| view.is_evacuated(site)).map(|site| {
        Finding::new(FindingKind::Evacuated, format!("{site} is evacuated"))
            .remedy(Remedy::run("end that", format!("return {site}")))
    }));
    found.extend(sentinels(group, view));
    match (spec.fence(), group.primary.as_ref().filter(|_| spec.is_redis())) {
        (FencePolicy::None, _) => found.push(Finding::new(
            FindingKind::WeakSetting,
            "Two primaries may accept writes: with fence = \"none\", a silent primary is replaced without a fence",
        )),
        (FencePolicy::Witness, Some(primary)) => {
            found.extend(open_when_cut_off(facts, group, primary));
            found.extend(distant_witness(facts, group, primary));
            found.extend(remote_copy(facts, group, primary));
        }
        (FencePolicy::Witness, None) => found.extend(no_gate(group, view)),
    }
    found.extend(spec.members.iter().filter_map(|member| partly_reached(facts, group, member)));
    found
}

/// Redis Sentinel may start a failover of its own at any moment.
fn sentinels(group: &Group, view: &View) -> Option<Finding> {
    let watched = group.spec.members.iter().filter_map(|member| {
        let (_, status) = view.freshest(&group.spec.name, &member.name)?;
        (status.sentinels > 0).then(|| format!("{} by {}", member.name, status.sentinels))
    });
    let watched = watched.collect::<Vec<_>>().join(", ");
    (!watched.is_empty()).then(|| {
        let detail =
            format!("Redis Sentinel watches {watched}; unless the adoption took its rights, it may promote another member");
        Finding::new(FindingKind::SentinelWatches, detail)
            .remedy(Remedy::repair("stop Sentinel as soon as clients can look up the primary at the nodes"))
    })
}

fn open_when_cut_off(&Facts { view, now, .. }: &Facts<'_>, group: &Group, primary: &Primary) -> Vec<Finding> {
    let (member, unmanaged) = (&primary.member, detect::unmanaged_replicas(group, view));
    let weak = |detail: String| Finding::new(FindingKind::WeakFence, detail).about(member);
    let strangers = (unmanaged > 0).then(|| {
        weak(format!(
            "{member} counts {unmanaged} replica(s) that are neither members nor its witness, so it may accept writes when \
             it is cut off"
        ))
        .remedy(Remedy::repair(format!("find them by CLIENT LIST TYPE replica on {}, and stop them", group.spec.locate(member))))
    });
    let alone = (primary.fence.min_replicas == 0 && view.answer(&group.spec.name, member, now).is_some())
        .then(|| {
            let place = group.spec.locate(member);
            weak(format!(
                "{place} accepts writes without replicas (min-replicas-to-write 0), even when it is cut off"
            ))
            .remedies(absent::any_standby(group, view, now, |_| true))
        });
    strangers.into_iter().chain(alone).collect()
}

fn distant_witness(
    &Facts { view, now, .. }: &Facts<'_>,
    group: &Group,
    primary: &Primary,
) -> Option<Finding> {
    let (site, node) = (&group.primary_member()?.site, primary.witness?);
    let stands_in = view.nodes.get(&node).filter(|at| *at != site)?;
    let mut beside = view.nodes.iter().filter(|(_, at)| *at == site).map(|(id, _)| *id);
    let (does, remedy) =
        match (beside.clone().next(), beside.find(|id| now.since(view.heard_at(*id)) <= CURRENT_WITHIN)) {
            (_, Some(id)) => (
                format!("reaches {}", primary.member),
                format!("let n{id} at {site} reach {}", group.spec.locate(&primary.member)),
            ),
            (Some(id), None) => ("answers".to_owned(), format!("start the node {}", absent::node(id, view))),
            (None, None) => ("answers".to_owned(), format!("add a node at {site}")),
        };
    let detail = format!(
        "Each reply through a gate waits for a round trip to {stands_in}: no node at {site} {does}, so n{node} at \
         {stands_in} is the witness"
    );
    Some(Finding::new(FindingKind::Detour, detail).remedy(Remedy::Repair(remedy)))
}

/// Why replies wait for another site, or do not wait.
fn remote_copy(&Facts { view, now, .. }: &Facts<'_>, group: &Group, primary: &Primary) -> Option<Finding> {
    if group.spec.durability() != Durability::Site {
        return None;
    }
    let lacks_copy = |effect: &str| {
        let (cause, remedies) = absent::second_site(group, view, now);
        Finding::new(FindingKind::NoRemoteCopy, format!("{effect}, but none confirms one{cause}"))
            .remedies(remedies)
    };
    match primary.copy_node {
        _ if primary.degraded => Some(lacks_copy(
            "Gates acknowledge writes without a second copy, so a lost site can lose writes. Each should have a copy at a second site",
        )),
        // No node gets a copy from a primary that is down.
        Some(_) if view.answer(&group.spec.name, &primary.member, now).is_none() => None,
        Some(node) => view.copy_node(group).filter(|(_, report)| !report.covers).map(|_| {
            let node = absent::node(node, view);
            let detail = format!("Replies at the gates wait: {node} acknowledges no copy at the moment");
            Finding::new(FindingKind::Replication, detail)
        }),
        None if standbys_confirm(group, view, now) => {
            let detail = "If one standby failed now, writes would stop. Each write needs a copy at a second site, and no \
                          node keeps one";
            let remedy = absent::all_members(group, view, now)
                .unwrap_or_else(|| Remedy::repair("if that lasts, add a node at each site of a member"));
            Some(Finding::new(FindingKind::NoRemoteCopy, detail).remedies([remedy, Remedy::degrade()]))
        }
        None => Some(
            lacks_copy("Replies at the gates wait, and after 5 s the gates close. Each write needs a copy at a second site")
                .remedy(Remedy::degrade()),
        ),
    }
}

/// Gates are the only fence of an endpoint.
fn no_gate(group: &Group, view: &View) -> Option<Finding> {
    let serves = group.state() == GroupState::Serving && !group.spec.has_data();
    let mut reports = group_entries(&view.gates, &group.spec.name);
    let is_known = reports.clone().count() >= view.nodes.len();
    (serves && is_known && !reports.any(|(_, report)| report.open)).then(|| {
        Finding::new(
            FindingKind::WeakSetting,
            "Clients that connect directly are not fenced, and no node has a gate to the group",
        )
        .remedy(Remedy::edit_node("add a [[gate]]"))
    })
}

fn partly_reached(
    &Facts { view, now, .. }: &Facts<'_>,
    group: &Group,
    member: &MemberSpec,
) -> Option<Finding> {
    let name = &member.name;
    let [without, with] = [false, true].map(|answered| {
        let seen = view
            .current(&group.spec.name, name, now)
            .filter(|(_, _, seen)| seen.status().is_some() == answered);
        let sites: BTreeSet<&str> = seen.map(|(_, site, _)| site.as_str()).collect_ordered();
        sites.into_iter().collect::<Vec<_>>().join(", ")
    });
    let health = (!without.is_empty()).then(|| detect::verdict(group, name, view, now).health)?;
    let detail = if health == Health::Suspected && !with.is_empty() {
        format!(
            "{name} is not reached from {without}, but is from {with}: no failover while a quorum of sites reaches it"
        )
    } else {
        (health == Health::Up).then(|| format!("{name} is not reached from {without}"))?
    };
    let remedy = Remedy::repair(format!("let the nodes at {without} reach {}", member.address.host));
    Some(Finding::new(FindingKind::Detour, detail).about(name).remedy(remedy))
}
