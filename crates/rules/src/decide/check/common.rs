//! The conditions that hold for groups of every kind.

use super::{Checklist, Request, Rule};
use crate::decide::detect::{self, Candidate};
use primacy_core::view::{View, compare};
use primacy_core::{
    Cause, CollectOrdered, Estimate, Group, MemberName, MemberSpec, Moment, NodeId, Primary, SiteName,
};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The requested member, or else the candidate that differs least from the primary, then the one with the highest
/// priority. A failback goes by priority alone, and the present primary counts as well.
pub(super) fn target<'a>(
    group: &'a Group,
    primary: &Primary,
    request: &'a Request,
    candidates: &[Candidate<'a>],
    view: &View,
) -> Option<&'a MemberName> {
    if let Some(to) = &request.to {
        return Some(to);
    }
    let able = |m: &&MemberSpec| candidates.iter().any(|c| c.member.name == m.name);
    let is_primary = |m: &&MemberSpec| m.name == primary.member;
    let members = group.spec.members.iter();
    let wanted = members.filter(|m| able(m) || (request.cause == Cause::Failback && is_primary(m)));
    // An operator who asks for a failback wants the home, wherever it is.
    let is_avoided = |m: &MemberSpec| request.cause != Cause::Failback && view.avoids_member(group, m);
    // Among equals only the home is a reason to leave the primary.
    let is_no_better =
        |m: &&MemberSpec| !is_primary(m) && group.spec.home().is_none_or(|home| home.name != m.name);
    let rank = |m: &MemberSpec| {
        (request.cause != Cause::Failback).then(|| compare::switchover_rank(group, view, &m.name))
    };
    wanted.min_by_key(|m| (is_avoided(m), rank(m), Reverse(m.priority), is_no_better(m))).map(|m| &m.name)
}

/// Whether `to` is not already the primary. For a failback it also reports each preferred member that cannot
/// be promoted.
pub(super) fn moves(
    list: &mut Checklist,
    group: &Group,
    request: &Request,
    to: &MemberName,
    view: &View,
    now: Moment,
) -> bool {
    let priority = group.spec.member(to).map_or(0, |m| m.priority);
    let preferred = |m: &&MemberSpec| request.cause == Cause::Failback && m.priority > priority;
    let passed_over = group.spec.members.iter().filter(preferred).filter_map(|m| {
        let why = detect::why_not(group, &m.name, view, now)?;
        Some(format!("{} is preferred, but {why}", m.name))
    });
    let passed_over = passed_over.collect::<Vec<_>>().join("; ");
    let already = group.primary.as_ref().is_some_and(|p| p.member == *to);
    if already {
        let why = if passed_over.is_empty() { String::new() } else { format!("; {passed_over}") };
        list.check(Rule::AlreadyPrimary, false, format!("{to} is the primary already{why}"));
    } else if !passed_over.is_empty() {
        list.check(Rule::Preferred, true, passed_over);
    }
    !already
}

/// Fails unless nodes at a quorum of sites report: a node that does not report may see something else.
pub(super) fn nodes_report(list: &mut Checklist, view: &View, now: Moment) {
    let heard = |id: &NodeId| view.is_heard(*id, now);
    let away: Vec<String> =
        view.nodes.iter().filter(|(id, _)| !heard(id)).map(|(id, site)| format!("n{id} ({site})")).collect();
    let sites: BTreeSet<&SiteName> =
        view.nodes.iter().filter(|(id, _)| heard(id)).map(|(_, s)| s).collect_ordered();
    let enough = sites.len() >= view.site_quorum();
    let detail = if away.is_empty() {
        format!("{} of {} nodes report", view.nodes.len(), view.nodes.len())
    } else {
        format!(
            "{} do not report; {} of {} sites are heard",
            away.join(", "),
            sites.len(),
            view.sites().len()
        )
    };
    list.check(Rule::NodesReport, enough, detail);
}

/// Fails unless a quorum of sites reaches the member.
pub(super) fn reachable(
    list: &mut Checklist,
    check: Rule,
    group: &Group,
    member: &MemberName,
    view: &View,
    now: Moment,
) {
    let sees = view.current(&group.spec.name, member, now).filter(|(_, _, o)| o.status().is_some());
    let sites: BTreeSet<&SiteName> = sees.map(|(_, site, _)| site).collect_ordered();
    let detail = format!("{member} is reached from {} of {} sites", sites.len(), view.sites().len());
    list.check(check, sites.len() >= view.site_quorum(), detail);
}

pub(super) fn amount(Estimate { lost, time }: Estimate) -> String {
    match time {
        Some(time) if time.gates_lose_nothing => {
            format!("nothing through gates, and otherwise {} from {time}", lost.amount())
        }
        Some(time) => format!("{} from {time}", lost.amount()),
        None => lost.amount(),
    }
}
