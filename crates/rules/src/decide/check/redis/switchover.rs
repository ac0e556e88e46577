//! A switchover is planned and loses nothing, so it starts only if all these conditions hold.

use crate::decide::check::common::{moves, nodes_report, reachable, target};
use crate::decide::check::{CheckResults, Checklist, Planning, Request, no_transition};
use crate::decide::detect::{self, Candidate, Health};
use crate::decide::plan::{Context, Origin, start};
use crate::decide::{hindrances, standby_confirmation};
use primacy_core::state::findings::Rule;
use primacy_core::view::{MemberRole, View};
use primacy_core::{Estimate, Group, MemberName, Moment, Primary};

/// The largest lag of a candidate at the start, in bytes. It must catch up while the primary refuses writes.
const LAG_MAX_BYTES: u64 = 8 << 20;

pub(crate) fn switchover(c: &Context<'_>, primary: &Primary, request: &Request) -> CheckResults {
    let (group, view, now) = (c.group, c.view, c.now);
    let mut list = Checklist::default();
    no_transition(&mut list, group, Planning::Planned);
    nodes_report(&mut list, view, now);
    primary_serves(&mut list, group, primary, view, now);
    super::shard::check_at_rest(&mut list, group, view);
    let candidates = detect::candidates(group, view, now);
    // If the operator names no member, prefer candidates that would accept writes.
    let accepts = |c: &&Candidate<'_>| hindrances::would_refuse(group, &c.member.name, view).is_none();
    let accepting: Vec<_> = candidates.iter().filter(accepts).cloned().collect();
    let able = if accepting.is_empty() { &candidates } else { &accepting };
    let to = target(group, primary, request, able, view);
    let chosen = candidate(&mut list, group, request, to, &candidates, view, now);
    if let Some(chosen) = chosen {
        link_and_lag(&mut list, group, primary, chosen, view, now);
        accepts_writes(&mut list, group, primary, &chosen.member.name, view);
        super::differences::add_switchover_checks(&mut list, c, &chosen.member.name, request);
    }
    list.finish(|| {
        let origin = Origin {
            cause: request.cause,
            planned: true,
            requested_by: Some(request.requested_by.clone()),
            reason: request.reason.clone(),
            loss_accepted: false,
        };
        let verdict = detect::verdict(group, &primary.member, view, now);
        chosen.map(|best| start(c, primary, best, &verdict, None, Estimate::NOTHING, origin))
    })
}

/// A member that would refuse writes may replace only a primary that refuses them too.
fn accepts_writes(list: &mut Checklist, group: &Group, primary: &Primary, to: &MemberName, view: &View) {
    if let Some(obstacle) = hindrances::would_refuse(group, to, view) {
        let no_worse = hindrances::would_refuse(group, &primary.member, view).is_some();
        let remedy = obstacle.remedy(&group.spec.name, &group.spec.locate(to));
        list.check(Rule::AcceptsWrites, no_worse, format!("{to} would refuse writes: {obstacle}; {remedy}"));
    }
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
    list.check(Rule::PrimaryServes, health == Health::Up, detail);
    reachable(list, Rule::PrimaryReachable, group, name, view, now);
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
            Rule::Candidate,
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
    list.check(Rule::Candidate, found.is_some(), detail);
    reachable(list, Rule::CandidateReachable, group, to, view, now);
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
    let is_dropped = standby_confirmation::is_dropped(group, to, view, now);
    let detail = match (link_up, &group.paused) {
        (true, _) if is_dropped => {
            format!("has ended at the primary; let {} reach it", group.spec.locate(to))
        }
        (true, _) => "is up".to_owned(),
        (false, None) => "is down; wait until it has synchronised".to_owned(),
        (false, Some(_)) => format!("is down, and the group is paused; run `primacy resume {name}`"),
    };
    list.check(
        Rule::LinkUp,
        link_up && !is_dropped && chosen.in_lineage,
        format!("replication link of {to} {detail}"),
    );
    let at_primary = view.freshest(name, &primary.member).map_or(0, |(_, s)| s.offset_bytes);
    let at_primary =
        view.freshest(name, to).map_or(at_primary, |(at, _)| view.offset_beside(name, at, at_primary));
    let lag = at_primary.saturating_sub(chosen.reach_bytes);
    let detail = format!("{to} is {lag} bytes behind (at most {LAG_MAX_BYTES})");
    list.check(Rule::Lag, lag <= LAG_MAX_BYTES, detail);
}
