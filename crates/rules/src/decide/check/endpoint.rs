//! Switchover and failover of an endpoint by an operator.
//!
//! An endpoint has no data to lose. The checks ask whether the nodes with gates report, and whether the
//! candidate answers.

use super::common::{moves, nodes_report, reachable, target};
use super::{CheckResults, Checklist, Planning, Request, Rule, no_transition};
use crate::decide::plan::{Context, Origin, start_endpoint};
use crate::decide::{detect, lease};
use primacy_core::{MemberName, MemberSpec, NodeId, Primary};

pub(super) fn switchover(c: &Context<'_>, primary: &Primary, request: &Request) -> CheckResults {
    let mut list = Checklist::default();
    let chosen = switchover_to(&mut list, c, primary, request);
    let origin = origin(request, Planning::Planned);
    list.finish(|| Some(start_endpoint(c, Some(primary), chosen?, origin)))
}

/// The checks of a switchover behind gates. Returns the candidate.
pub(super) fn switchover_to<'a>(
    list: &mut Checklist,
    c: &Context<'a>,
    primary: &Primary,
    request: &Request,
) -> Option<&'a MemberSpec> {
    no_transition(list, c.group, Planning::Planned);
    nodes_report(list, c.view, c.now);
    gates_hear(list, c);
    let candidates = detect::candidates(c.group, c.view, c.now);
    let to = target(c.group, primary, request, &candidates, c.view);
    let chosen = candidate(list, c, request, Some(primary), to)?;
    reachable(list, Rule::CandidateReachable, c.group, &chosen.name, c.view, c.now);
    Some(chosen)
}

pub(super) fn failover(c: &Context<'_>, primary: Option<&Primary>, request: &Request) -> CheckResults {
    let mut list = Checklist::default();
    let chosen = failover_to(&mut list, c, primary, request);
    let origin = origin(request, Planning::Unplanned);
    list.finish(|| Some(start_endpoint(c, primary, chosen?, origin)))
}

/// The checks of a failover behind gates. Returns the candidate.
pub(super) fn failover_to<'a>(
    list: &mut Checklist,
    c: &Context<'a>,
    primary: Option<&Primary>,
    request: &Request,
) -> Option<&'a MemberSpec> {
    no_transition(list, c.group, Planning::Planned);
    if let Some(primary) = primary {
        let left = lease::over_at(c.group, c.view).since(c.now).as_millis();
        let detail = format!("the gates to {} close, or their leases end within {left} ms", primary.member);
        list.check(Rule::FenceUnproven, true, detail);
    } else {
        let shut = detect::nothing_leads(c.group, c.view, c.now);
        let detail = if shut { "no gate is open" } else { "some gates may be open; try again" };
        list.check(Rule::FenceUnproven, shut, detail);
    }
    let candidates = detect::candidates(c.group, c.view, c.now);
    let to = match (&request.to, primary) {
        (None, Some(primary)) => target(c.group, primary, request, &candidates, c.view),
        (to, _) => to.as_ref(),
    };
    candidate(list, c, request, primary, to)
}

pub(super) fn origin(request: &Request, planning: Planning) -> Origin {
    Origin {
        cause: request.cause,
        planned: planning == Planning::Planned,
        requested_by: Some(request.requested_by.clone()),
        reason: request.reason.clone(),
        loss_accepted: false,
    }
}

/// A node that may hold a lease and does not report cannot confirm that its gates are closed: the switchover
/// would have to wait until its lease expires.
fn gates_hear(list: &mut Checklist, c: &Context<'_>) {
    let heard = |id: &NodeId| c.view.is_heard(*id, c.now);
    let leased_nodes = lease::leased_nodes(c.group, c.view, c.now);
    let away: Vec<String> = leased_nodes.iter().filter(|id| !heard(id)).map(|id| format!("n{id}")).collect();
    let detail = if away.is_empty() {
        format!("{} nodes may hold a lease, and all are heard", leased_nodes.len())
    } else {
        let left = lease::over_at(c.group, c.view).since(c.now).as_millis();
        format!(
            "{} may lead clients to it and is not heard; its lease ends within {left} ms",
            away.join(", ")
        )
    };
    list.check(Rule::Gates, away.is_empty(), detail);
}

fn candidate<'a>(
    list: &mut Checklist,
    c: &Context<'a>,
    request: &Request,
    primary: Option<&Primary>,
    to: Option<&MemberName>,
) -> Option<&'a MemberSpec> {
    let group = c.group;
    let Some(to) = to else {
        let others = group.spec.members.iter().filter(|m| primary.is_none_or(|p| p.member != m.name));
        let why = others.filter_map(|m| Some(format!("{} {}", m.name, unfit(c, m)?)));
        let why = why.collect::<Vec<_>>().join("; ");
        list.check(Rule::Candidate, false, format!("name a member that answers with --to; {why}"));
        return None;
    };
    if !moves(list, group, request, to, c.view, c.now) {
        return None;
    }
    let member = group.spec.member(to)?;
    let unfit = unfit(c, member);
    let detail = unfit.as_ref().map_or_else(|| format!("{to} answers"), |why| format!("{to} {why}"));
    list.check(Rule::Candidate, unfit.is_none(), detail);
    Some(member)
}

fn unfit(c: &Context<'_>, member: &MemberSpec) -> Option<String> {
    if member.priority == 0 {
        return Some("has priority 0".to_owned());
    }
    detect::endpoint(c.group, member, c.view, c.now).err()
}
