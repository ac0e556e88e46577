//! A failover in which an operator's word that a host is off stands in for the proof of the fence (ADR 0096).
//!
//! The word is evidence of one transition. No setting changes, so nothing has to be changed back.

use super::{CheckResults, Checklist, Refusal, Request, Rule, context, group_and_primary, redis};
use crate::decide::detect::host::{SignOfLife, sign_of_life};
use crate::decide::detect::{self, Health};
use crate::decide::lost_sites;
use crate::decide::plan::{Context, silent_writers};
use primacy_core::view::View;
use primacy_core::{
    Acknowledgements, Command, Estimate, Evidence, Group, MaxLoss, MemberName, MemberSpec, Moment, Phase,
    Primary, Proof, StartTransition, State, Transition, WallTime,
};
use std::cmp::Reverse;

/// The additional flags that `primacy failover --host-is-off` needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WayOut {
    /// Set if the rules would choose no member.
    pub to: Option<MemberName>,
    /// Whether the loss must be accepted.
    pub allow_data_loss: bool,
}

/// The members whose hosts the request is about: the silent ones that keep the group from serving, or else the primary.
fn subjects<'a>(group: &'a Group, view: &'a View, now: Moment, wall: WallTime) -> Vec<&'a MemberSpec> {
    let is_silent = |m: &&MemberSpec| view.answer(&group.spec.name, &m.name, now).is_none();
    let Some(primary) = group.primary_member() else {
        return group.spec.members.iter().filter(is_silent).collect();
    };
    let mut subjects =
        if group.spec.is_redis() { silent_writers(&context(group, view, now, wall)) } else { vec![] };
    if subjects.is_empty() || is_silent(&primary) {
        subjects.insert(0, primary);
    }
    subjects
}

/// The checks. `signs` is what the caller has found by new connections to the hosts of the members.
///
/// # Errors
/// [`Refusal`] when the group or member does not exist.
pub fn failover(
    state: &State,
    view: &View,
    request: &Request,
    signs: &[(MemberName, SignOfLife)],
    now: Moment,
    wall: WallTime,
) -> Result<CheckResults, Refusal> {
    let (group, _) = group_and_primary(state, request)?;
    let off: Vec<MemberName> = subjects(group, view, now, wall).iter().map(|m| m.name.clone()).collect();
    let mut list = Checklist::default();
    check_silence(&mut list, &context(group, view, now, wall), &off, signs);
    let rest = if group.spec.is_redis() {
        let transition = group.transition.clone().filter(|_| in_the_way(group).is_none());
        let cleared = Group { transition, ..group.clone() };
        check_redis_failover(&context(&cleared, view, now, wall), request, &off)
    } else {
        // Gates are the fence, so nothing rests on the operator's word.
        super::failover(state, view, request, now, wall)?
    };
    list.checks.extend(rest.checks);
    Ok(CheckResults { checks: list.checks, start: list.refusal.map_or(rest.start, Err) })
}

/// The commands that end a transition which waits for the same host. They go into the log right before the start.
pub fn clear_the_way(group: &Group, at: WallTime) -> Vec<Command> {
    let Some(t) = in_the_way(group) else { return vec![] };
    let (group, epoch) = (t.group.clone(), t.epoch);
    let failure = "an operator has declared that the host of the primary is off".to_owned();
    let roll_back =
        (t.phase == Phase::Fence).then(|| Command::RollBack { group: group.clone(), epoch, failure, at });
    let confirm = Command::ConfirmRollBack { group, epoch, acknowledgements: Acknowledgements::AtOpen, at };
    roll_back.into_iter().chain([confirm]).collect()
}

/// The way out for a Redis group that waits for a fence. None if the hosts are not silent, or no member could be promoted.
pub fn way_out(group: &Group, view: &View, now: Moment, wall: WallTime) -> Option<WayOut> {
    let (c, subjects) = (context(group, view, now, wall), subjects(group, view, now, wall));
    let may_be_off = |m: &&MemberSpec| {
        detect::verdict(group, &m.name, view, now).health == Health::Silent
            && (sign_of_life(group, &m.name, view, now).is_none()
                || detect::host::seems_stopped(group, &m.name, view, now))
    };
    if !group.spec.is_redis() || subjects.is_empty() || !subjects.iter().all(may_be_off) {
        return None;
    }
    if waiting_primary(&c).is_some() {
        return Some(WayOut { to: None, allow_data_loss: false });
    }
    if detect::candidates(group, view, now).is_empty() {
        return Some(WayOut { to: Some(newest(&c)?), allow_data_loss: true });
    }
    // The estimate grows until the command is typed, and may still count on the tail of a node on that host.
    Some(WayOut { to: None, allow_data_loss: group.spec.max_loss() != MaxLoss::Any })
}

fn check_silence(
    list: &mut Checklist,
    c: &Context<'_>,
    off: &[MemberName],
    signs: &[(MemberName, SignOfLife)],
) {
    let Context { group, view, now, .. } = *c;
    let found = |member: &MemberName| signs.iter().find(|(of, _)| of == member).map(|(_, sign)| sign.clone());
    let is_stopped = |member: &MemberName| {
        group.spec.is_redis()
            && found(member) != Some(SignOfLife::Server)
            && detect::host::seems_stopped(group, member, view, now)
    };
    let objection = |member: &MemberName| {
        if let Some(sign) =
            sign_of_life(group, member, view, now).or(found(member)).filter(|_| !is_stopped(member))
        {
            return Some(format!("the host of {member} is not off: {sign}"));
        }
        (detect::verdict(group, member, view, now).health != Health::Silent)
            .then(|| format!("a quorum of sites has not found {member} silent yet; try again"))
    };
    let objection = off.iter().find_map(objection);
    let objection =
        objection.or_else(|| off.is_empty().then(|| "every member answers; leave the flag out".to_owned()));
    let names = off.iter().map(MemberName::as_str).collect::<Vec<_>>().join(", ");
    let alone = if group.spec.is_redis() && group.primary.is_none() && group.has_served() {
        format!("; the group may serve alone: {}", lost_sites::RISK)
    } else {
        String::new()
    };
    let risk = if off.iter().any(is_stopped) {
        format!(
            "no server answers at {names}, but a host refuses connections; you vouch that Redis is stopped there, and not \
             behind a firewall, where it may accept writes that are lost{alone}"
        )
    } else {
        format!(
            "nothing answers at {names}; a host that is only cut off may accept writes, which are lost{alone}"
        )
    };
    list.check(Rule::HostIsOff, objection.is_none(), objection.unwrap_or(risk));
}

fn check_redis_failover(c: &Context<'_>, request: &Request, off: &[MemberName]) -> CheckResults {
    let stays =
        |p: &&Primary| !off.contains(&p.member) && request.to.as_ref().is_none_or(|to| *to == p.member);
    let mut results = match waiting_primary(c).filter(stays) {
        Some(primary) => open(c, primary, request),
        None => redis::failover(c, c.group.primary.as_ref(), request, off),
    };
    if let Ok(start) = &mut results.start {
        start.evidence.splice(..0, off.iter().cloned().map(Evidence::host_is_off));
    }
    results
}

/// A healthy primary can only be waiting for other members.
fn waiting_primary<'a>(c: &Context<'a>) -> Option<&'a Primary> {
    c.group
        .primary
        .as_ref()
        .filter(|p| detect::verdict(c.group, &p.member, c.view, c.now).health == Health::Up)
}

/// Promotes the same process again, so no member has to be fenced. The loss is that of its first promotion.
fn open(c: &Context<'_>, primary: &Primary, request: &Request) -> CheckResults {
    let (mut list, member) = (Checklist::default(), &primary.member);
    super::no_transition(&mut list, c.group, super::Planning::Unplanned);
    list.check(Rule::Candidate, true, format!("{member} is promoted already, and begins to accept writes"));
    let promotion = c.group.promotion();
    let Estimate { lost, time: lost_time } = promotion.map_or(Estimate::UNKNOWN, Transition::estimate);
    let run_id = Some(primary.lineage.run_id.clone());
    list.finish(|| {
        Some(StartTransition {
            from: Some((member.clone(), primary.epoch)),
            cause: request.cause,
            requested_by: Some(request.requested_by.clone()),
            reason: request.reason.clone(),
            proof: Some(Proof::Waived),
            lost,
            lost_time,
            loss_accepted: true,
            detected_at: promotion.map_or(c.wall, |t| t.detected_at),
            ..StartTransition::first(request.group.clone(), member.clone(), run_id, c.wall)
        })
    })
}

/// `apply` lets an operator replace a transition that waits for consent, but none that waits for the old primary.
fn in_the_way(group: &Group) -> Option<&Transition> {
    let waits = |t: &&Transition| matches!(t.phase, Phase::Fence | Phase::RollBack);
    group.transition.as_ref().filter(waits).filter(|_| group.spec.is_redis() && !group.waits_for_consent())
}

/// The member whose data seems the newest, where no lineage shows that.
fn newest(c: &Context<'_>) -> Option<MemberName> {
    let members = c.group.spec.members.iter().filter(|m| m.priority > 0);
    let answers = members.filter_map(|m| Some((m, c.view.answer(&c.group.spec.name, &m.name, c.now)?.1)));
    let best = answers.filter(|(_, status)| !status.loading && !status.is_half_rewound()).min_by_key(
        |(m, status)| {
            let epoch = status.condition.mark.as_ref().map(|mark| mark.epoch);
            Reverse((status.keys > 0, epoch, status.is_primary(), status.keys, m.priority))
        },
    );
    best.map(|(m, _)| m.name.clone())
}
