//! Certain death: findings that neither a firewall nor a slow network can imitate. And certain life: a
//! primary that refuses the nodes, and may serve its clients, is neither dead nor silent.

use super::{Health, Verdict, findings};
use crate::decide::hindrances;
use primacy_core::view::{CURRENT_WITHIN, ConnectFailure, LinkEnd, MemberRole, Observation, Reach, View};
use primacy_core::{CollectOrdered, Evidence, Finding, Group, MemberName, Moment, NodeId, SiteName};
use std::collections::BTreeSet;
use std::time::Duration;

/// The verdict `Dead` if it is certain; `Suspected` for a primary that certainly runs although no node gets
/// an answer.
pub(super) fn certain(group: &Group, member: &MemberName, view: &View, now: Moment) -> Option<Verdict> {
    dead(group, member, view, now).or_else(|| alive(group, member, view, now))
}

/// Whether a quorum of sites saw the process end after its answer at `answered`. A node that dies with the process
/// leaves such an answer behind. It proves no life, also while the link of a standby keeps the death in doubt.
pub(super) fn has_ended_since(group: &Group, member: &MemberName, view: &View, answered: Moment) -> bool {
    let later = view.of(&group.spec.name, member).filter(|(_, _, o)| down_since(o) >= Some(answered));
    let sites: BTreeSet<&SiteName> =
        later.filter(|(_, _, o)| ended(o) || exited(o)).map(|(_, site, _)| site).collect_ordered();
    sites.len() >= view.site_quorum()
}

fn alive(group: &Group, member: &MemberName, view: &View, now: Moment) -> Option<Verdict> {
    let is_primary = group.primary.as_ref().is_some_and(|p| p.member == *member);
    let is_open = group.transition.as_ref().is_none_or(|t| !t.phase.refuses_writes());
    if !is_primary || !is_open || !hindrances::may_serve(group, view, now) {
        return None;
    }
    let seen = view.current(&group.spec.name, member, now);
    let since = seen.filter_map(|(_, _, o)| down_since(o)).min();
    Some(Verdict { health: Health::Suspected, evidence: vec![], since })
}

fn dead(group: &Group, member: &MemberName, view: &View, now: Moment) -> Option<Verdict> {
    let name = &group.spec.name;
    // A report of death counts only if no node has had an answer since. Nodes repeat such reports, so compare
    // the time at which the member went down, as far as the clocks of two nodes can be compared.
    let answered = view.of(name, member).filter(|(_, _, o)| o.status().is_some()).map(|(_, _, o)| o.at).max();
    let newer = |o: &Observation| {
        let began = down_since(o).unwrap_or(o.at);
        answered.is_none_or(|at| o.at >= at && at.since(began) <= CURRENT_WITHIN)
    };
    let mut votes: Vec<(NodeId, &SiteName, &Observation)> =
        view.current(name, member, now).filter(|(_, _, o)| newer(o) && (ended(o) || exited(o))).collect();
    if votes.is_empty() {
        return None;
    }
    // Ignore death reports from nodes that never reached the current process.
    let last = last_met(group, member, view)?;
    votes.retain(|(_, _, o)| o.last_answer().is_none_or(|(_, met)| met.run_id == last));
    let sites: BTreeSet<&SiteName> = votes.iter().map(|(_, site, _)| *site).collect_ordered();
    let seen_to_exit = votes.iter().any(|(_, _, o)| exited(o));
    if !seen_to_exit && sites.len() < view.site_quorum() {
        return None;
    }
    let links_down = links(group, member, view, now)?;
    let mut evidence = Vec::new();
    for (id, site, o) in &votes {
        for finding in findings(&o.reach, Duration::ZERO) {
            let observer = Some((*id, (*site).clone()));
            evidence.push(Evidence { observer, member: member.clone(), finding });
        }
    }
    evidence.extend(links_down);
    let since = votes.iter().filter_map(|(_, _, o)| down_since(o)).min();
    Some(Verdict { health: Health::Dead, evidence, since })
}

/// The run id of the process that gave the last answer to any node; empty if no process did. None if another
/// process than the primary's own gave it and the primary's own never answered: that may have been an earlier
/// process, and the nodes that reached the primary may be gone.
fn last_met<'a>(group: &'a Group, member: &MemberName, view: &'a View) -> Option<&'a str> {
    let primary = group.primary.as_ref().filter(|p| p.member == *member);
    let own = primary.and_then(|_| view.last_of_primary(group)).map(|(at, s)| (at, s.run_id.as_str()));
    let answers = view.of(&group.spec.name, member).filter_map(|(_, _, o)| o.last_answer());
    let answers = answers.map(|(at, s)| (at, s.run_id.as_str()));
    let last = answers.chain(own).max_by_key(|(at, _)| *at).map_or("", |(_, run_id)| run_id);
    let another = primary.is_some_and(|p| own.is_none() && !last.is_empty() && last != p.lineage.run_id);
    (!another).then_some(last)
}

/// The connection ended by EOF, and a new one was refused after that.
fn ended(o: &Observation) -> bool {
    matches!(&o.reach, Reach::Down { ended: Some(LinkEnd::Eof), connect: Some(ConnectFailure::Refused), .. })
}

/// A node on the same host saw the process exit that had answered it last, and nothing listens at its
/// address.
fn exited(o: &Observation) -> bool {
    match (&o.reach, &o.last_up) {
        (
            Reach::Down { exited_pid: Some(pid), connect: Some(ConnectFailure::Refused), .. },
            Some((_, last)),
        ) => *pid == last.pid,
        _ => false,
    }
}

fn down_since(o: &Observation) -> Option<Moment> {
    match &o.reach {
        Reach::Down { since, .. } => Some(*since),
        Reach::Up(_) => None,
    }
}

/// The standbys that lost their link to the dead member, if it was the primary. None if one of them still has
/// its link: then the member is not dead.
fn links(group: &Group, member: &MemberName, view: &View, now: Moment) -> Option<Vec<Evidence>> {
    let Some(primary) = group.primary.as_ref().filter(|p| p.member == *member) else { return Some(vec![]) };
    let address = group.spec.member(&primary.member).map(|m| &m.address);
    let mut down = Vec::new();
    for standby in group.spec.members.iter().filter(|m| m.name != *member) {
        let Some((_, status)) = view.answer(&group.spec.name, &standby.name, now) else { continue };
        let MemberRole::Replica { host, port, link_up, .. } = &status.role else { continue };
        if address.is_none_or(|a| a.host != *host || a.port != *port) {
            continue;
        }
        if *link_up {
            return None;
        }
        let member = standby.name.clone();
        down.push(Evidence { observer: None, member, finding: Finding::ReplicaLinkDown });
    }
    Some(down)
}
