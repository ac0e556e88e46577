//! A switchover is planned and loses nothing, so it starts only if all these conditions hold.

use super::{Checked, Checklist, Refusal, Request, context, group_and_primary, no_transition};
use crate::detect::{self, Candidate, Health};
use crate::plan::{Asked, Context, start};
use crate::view::{MemberRole, View};
use crate::{
    Cause, Estimate, Group, GroupKind, MemberName, MemberSpec, Moment, NodeId, Primary, SiteName, State,
    WallTime, hindered,
};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The largest lag of a candidate at the start, in bytes. It must catch up while the primary refuses writes.
const LAG_MAX_BYTES: u64 = 8 << 20;

/// The checks of a switchover.
///
/// # Errors
/// [`Refusal`] when the group or member does not exist, or there is no primary to switch from.
pub fn switchover(
    state: &State,
    view: &View,
    request: &Request,
    now: Moment,
    wall: WallTime,
) -> Result<Checked, Refusal> {
    let (group, primary) = group_and_primary(state, request)?;
    let Some(primary) = primary else {
        let message = format!("group {0} has no primary yet; `primacy status {0}` says why", request.group);
        return Err(Refusal { code: "no_primary", message });
    };
    let c = context(group, view, now, wall);
    match group.spec.kind {
        GroupKind::Redis(_) => Ok(redis(&c, primary, request)),
        GroupKind::Endpoint => Ok(super::endpoint::switchover(&c, primary, request)),
        GroupKind::Kafka(_) => super::kafka::switchover(&c, primary, request),
    }
}

/// The checks of a switchover of a Redis group.
pub(crate) fn redis(c: &Context<'_>, primary: &Primary, request: &Request) -> Checked {
    let (group, view, now) = (c.group, c.view, c.now);
    let mut list = Checklist::default();
    no_transition(&mut list, group, true);
    nodes_report(&mut list, view, now);
    primary_serves(&mut list, group, primary, view, now);
    let candidates = detect::candidates(group, view, now);
    // If the operator names no member, prefer candidates that would accept writes.
    let accepts = |c: &&Candidate<'_>| hindered::would_refuse(group, &c.member.name, view).is_none();
    let accepting: Vec<_> = candidates.iter().filter(accepts).cloned().collect();
    let able = if accepting.is_empty() { &candidates } else { &accepting };
    let to = target(group, primary, request, able);
    let chosen = candidate(&mut list, group, request, to, &candidates, view, now);
    if let Some(chosen) = chosen {
        link_and_lag(&mut list, group, primary, chosen, view, now);
        accepts_writes(&mut list, group, primary, &chosen.member.name, view);
    }
    list.finish(|| {
        let asked = Asked {
            cause: request.cause,
            planned: true,
            requested_by: Some(request.requested_by.clone()),
            reason: request.reason.clone(),
            loss_accepted: false,
        };
        let verdict = detect::verdict(group, &primary.member, view, now);
        chosen.map(|best| start(c, primary, best, &verdict, None, Estimate::NOTHING, asked))
    })
}

/// A member that would refuse writes may replace only a primary that refuses them too.
fn accepts_writes(list: &mut Checklist, group: &Group, primary: &Primary, to: &MemberName, view: &View) {
    if let Some(obstacle) = hindered::would_refuse(group, to, view) {
        let no_worse = hindered::would_refuse(group, &primary.member, view).is_some();
        let remedy = obstacle.remedy(&group.spec.name, to);
        list.check("accepts_writes", no_worse, format!("{to} would refuse writes: {obstacle}; {remedy}"));
    }
}

/// The requested member, or else the candidate with the highest priority. For a failback the present primary
/// counts as well.
pub(super) fn target<'a>(
    group: &'a Group,
    primary: &Primary,
    request: &'a Request,
    candidates: &[Candidate<'a>],
) -> Option<&'a MemberName> {
    if let Some(to) = &request.to {
        return Some(to);
    }
    let able = |m: &&MemberSpec| candidates.iter().any(|c| c.member.name == m.name);
    let is_primary = |m: &&MemberSpec| m.name == primary.member;
    let members = group.spec.members.iter();
    let wanted = members.filter(|m| able(m) || (request.cause == Cause::Failback && is_primary(m)));
    wanted.min_by_key(|m| Reverse(m.priority)).map(|m| &m.name)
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
        list.check("already_primary", false, format!("{to} is the primary already{why}"));
    } else if !passed_over.is_empty() {
        list.check("preferred", true, passed_over);
    }
    !already
}

/// Fails unless nodes at a quorum of sites report: a node that does not report may see something else.
pub(super) fn nodes_report(list: &mut Checklist, view: &View, now: Moment) {
    let heard = |id: &NodeId| view.is_heard(*id, now);
    let away: Vec<String> =
        view.nodes.iter().filter(|(id, _)| !heard(id)).map(|(id, site)| format!("n{id} ({site})")).collect();
    let sites: BTreeSet<&SiteName> = view.nodes.iter().filter(|(id, _)| heard(id)).map(|(_, s)| s).collect();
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
    list.check("nodes_report", enough, detail);
}

fn primary_serves(list: &mut Checklist, group: &Group, primary: &Primary, view: &View, now: Moment) {
    let name = &primary.member;
    let health = detect::verdict(group, name, view, now).health;
    let detail = match health {
        Health::Up => format!("{name} serves"),
        other => format!(
            "{name} is {}: a switchover needs it; see `primacy failover {}`",
            other.word(),
            group.spec.name
        ),
    };
    list.check("primary_serves", health == Health::Up, detail);
    reachable(list, "primary_reachable", group, name, view, now);
}

/// Fails unless a quorum of sites reaches the member.
pub(super) fn reachable(
    list: &mut Checklist,
    check: &'static str,
    group: &Group,
    member: &MemberName,
    view: &View,
    now: Moment,
) {
    let sees = view.current(&group.spec.name, member, now).filter(|(_, _, o)| o.status().is_some());
    let sites: BTreeSet<&SiteName> = sees.map(|(_, site, _)| site).collect();
    let detail = format!("{member} is reached from {} of {} sites", sites.len(), view.sites().len());
    list.check(check, sites.len() >= view.site_quorum(), detail);
}

fn candidate<'a, 'b>(
    list: &mut Checklist,
    group: &Group,
    request: &Request,
    to: Option<&MemberName>,
    candidates: &'b [Candidate<'a>],
    view: &View,
    now: Moment,
) -> Option<&'b Candidate<'a>> {
    let Some(to) = to else {
        let why = group.spec.members.iter().filter_map(|m| {
            let why = detect::why_not(group, &m.name, view, now)?;
            Some(format!("{} {why}", m.name))
        });
        list.check(
            "candidate",
            false,
            format!("no member can be promoted: {}", why.collect::<Vec<_>>().join("; ")),
        );
        return None;
    };
    if !moves(list, group, request, to, view, now) {
        return None;
    }
    let found = candidates.iter().find(|c| c.member.name == *to);
    let detail = match detect::why_not(group, to, view, now) {
        Some(why) => format!("{to} {why}"),
        None => format!("{to} can be promoted"),
    };
    list.check("candidate", found.is_some(), detail);
    reachable(list, "candidate_reachable", group, to, view, now);
    found
}

fn link_and_lag(
    list: &mut Checklist,
    group: &Group,
    primary: &Primary,
    chosen: &Candidate<'_>,
    view: &View,
    now: Moment,
) {
    let (name, to) = (&group.spec.name, &chosen.member.name);
    let link_up = view
        .answer(name, to, now)
        .is_some_and(|(_, s)| matches!(&s.role, MemberRole::Replica { link_up: true, .. }));
    let detail = if link_up { "is up" } else { "is down; wait until it has synchronised" };
    list.check("link_up", link_up && chosen.in_lineage, format!("replication link of {to} {detail}"));
    let at_primary = view.freshest(name, &primary.member).map_or(0, |(_, s)| s.offset_bytes);
    let at_primary =
        view.freshest(name, to).map_or(at_primary, |(at, _)| view.offset_beside(name, at, at_primary));
    let lag = at_primary.saturating_sub(chosen.reach_bytes);
    let detail = format!("{to} is {lag} bytes behind (at most {LAG_MAX_BYTES})");
    list.check("lag", lag <= LAG_MAX_BYTES, detail);
}
