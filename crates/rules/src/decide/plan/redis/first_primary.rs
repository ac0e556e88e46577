//! Chooses the first primary of a group: the member that serves already, or holds the data, or has the
//! highest priority.
//!
//! Every member must have been seen, so that no data is overwritten unasked. If two members hold data of
//! different lineages, an operator decides. Only members that an operator has declared lost are left out.

use crate::decide::plan::block::block;
use crate::decide::plan::{Context, Step};
use crate::decide::{lost_sites, shards};
use primacy_core::view::{MemberRole, MemberStatus, Reach};
use primacy_core::{BlockReason, Command, Evidence, MemberSpec, StartTransition};
use std::cmp::Reverse;
use std::time::Duration;

const RULE: &str = "first_primary";
/// How long members may stay unseen before the operator is told.
const PATIENCE: Duration = Duration::from_secs(3);

pub(super) fn steps(c: &Context<'_>) -> Vec<Step> {
    match choose(c).and_then(|member| unless_barred(c, member)) {
        Ok(member) => {
            let (group, to) = (c.group.spec.name.clone(), member.name.clone());
            // If the member restarts before its promotion, it may have lost the data for which it was chosen.
            let run_id = c.view.freshest(&group, &to).map(|(_, status)| status.run_id.clone());
            let mut start = StartTransition::first(group, to, run_id, c.wall);
            let lost = c.group.spec.members.iter().filter(|m| is_given_up(c, m));
            start.evidence.extend(lost.map(|m| Evidence::host_is_off(m.name.clone())));
            start.lost = c.group.first_loss();
            Context::propose(RULE, Command::StartTransition(Box::new(start)))
        }
        Err(NoChoice::NotSeenYet(detail)) if may_answer_soon(c) => {
            c.wait(detail, c.view.leading_since, None);
            vec![]
        }
        Err(NoChoice::NotSeenYet(detail) | NoChoice::Ambiguous(detail)) => {
            let reason = BlockReason::NoFirstPrimary { detail };
            block(c, reason).map_or_default(|command| Context::propose(RULE, command))
        }
    }
}

/// Whether each member that does not answer may still do so: this leader, or the group, has only just begun.
fn may_answer_soon(c: &Context<'_>) -> bool {
    let is_lost = |m: &MemberSpec| {
        let mut seen = c.view.of(&c.group.spec.name, &m.name);
        seen.any(|(_, _, seen)| match &seen.reach {
            Reach::Down { since, .. } => c.now.since(*since) >= PATIENCE,
            Reach::Up(_) => c.now.since(seen.at) >= PATIENCE,
        })
    };
    let silent = |m: &&MemberSpec| c.view.answer(&c.group.spec.name, &m.name, c.now).is_none();
    c.now.since(c.view.leading_since) < PATIENCE || !c.group.spec.members.iter().filter(silent).any(is_lost)
}

fn is_given_up(c: &Context<'_>, member: &MemberSpec) -> bool {
    lost_sites::is_lost(c.group, &member.name, c.view, c.now)
}

enum NoChoice {
    NotSeenYet(String),
    Ambiguous(String),
}

fn unless_barred<'a>(c: &Context<'_>, member: &'a MemberSpec) -> Result<&'a MemberSpec, NoChoice> {
    let why = c.view.freshest(&c.group.spec.name, &member.name).and_then(|(_, status)| {
        let is_half_rewound = status.is_half_rewound().then(|| MemberStatus::HALF_REWOUND.to_owned());
        is_half_rewound.or_else(|| shards::why_barred(c.group, c.view, status))
    });
    why.map_or(Ok(member), |why| Err(NoChoice::Ambiguous(format!("{} {why}", member.name))))
}

fn choose<'a>(c: &Context<'a>) -> Result<&'a MemberSpec, NoChoice> {
    let mut seen: Vec<(&MemberSpec, &MemberStatus)> = Vec::new();
    let mut missing = Vec::new();
    for m in &c.group.spec.members {
        match c.view.answer(&c.group.spec.name, &m.name, c.now).filter(|(_, s)| !s.loading) {
            Some((_, status)) => seen.push((m, status)),
            None if is_given_up(c, m) => {}
            None => missing.push(m.name.as_str()),
        }
    }
    if !missing.is_empty() {
        return Err(NoChoice::NotSeenYet(format!("{} cannot be reached", missing.join(", "))));
    }
    // An empty primary would wipe a lost member whose disk is recovered later.
    let is_blank =
        |status: &MemberStatus| status.keys == 0 && status.condition.mark.is_none() && !status.is_primary();
    if seen.len() < c.group.spec.members.len() && seen.iter().all(|(_, status)| is_blank(status)) {
        return Err(NoChoice::Ambiguous("no member that is left has any data".to_owned()));
    }
    if let Some(member) = serving(&seen) {
        return Ok(member);
    }
    if let Some(detail) = foreign_primary(&seen).filter(|_| c.group.has_served()) {
        return Err(NoChoice::Ambiguous(detail));
    }
    if let Some(member) = ahead_of_all(&seen) {
        return Ok(member);
    }
    if let Some(member) = chosen_before_restart(c, &seen) {
        return Ok(member);
    }
    let eligible = || seen.iter().filter(|(m, _)| m.priority > 0);
    // A primary with a mark has served. Its clients may have deleted the keys that another member still has.
    let any_keys = seen.iter().any(|(_, s)| s.keys > 0);
    let has_data =
        |s: &MemberStatus| s.keys > 0 || (any_keys && s.is_primary() && s.condition.mark.is_some());
    let with_data: Vec<_> = seen.iter().filter(|(_, s)| has_data(s)).collect();
    let chosen = match with_data.as_slice() {
        [] => eligible().min_by_key(|(m, s)| (s.condition.obstacle.is_some(), Reverse(m.priority))),
        [(_, first), rest @ ..] => {
            if let Some((other, _)) = rest.iter().find(|(_, s)| s.replid != first.replid) {
                let open = only_primary(&seen).filter(|(_, s)| !s.is_fenced());
                let open = open.map_or_default(|(m, _)| format!(", and clients may write to {}", m.name));
                let detail = format!(
                    "{} and {} hold data of different histories{open}",
                    with_data[0].0.name, other.name
                );
                return Err(NoChoice::Ambiguous(detail));
            }
            // This member may serve clients. Another choice would lose what they write until it is fenced.
            if let Some((primary, _)) = with_data.iter().find(|(_, s)| s.is_primary()) {
                let detail = || format!("{} holds the data as a primary, and has priority 0", primary.name);
                return if primary.priority > 0 { Ok(primary) } else { Err(NoChoice::Ambiguous(detail())) };
            }
            eligible().filter(|(_, s)| s.keys > 0).min_by_key(|(m, s)| {
                (Reverse(s.reach_bytes()), s.condition.obstacle.is_some(), Reverse(m.priority))
            })
        }
    };
    let undecided = || NoChoice::Ambiguous("the members that hold data have priority 0".to_owned());
    chosen.map(|(m, _)| *m).ok_or_else(undecided)
}

/// The member whose promotion a restart of all servers has ended. Their replication ids no longer show that they hold
/// the same data. Among snapshots, the offset still shows the newest.
fn chosen_before_restart<'a>(
    c: &Context<'_>,
    seen: &[(&'a MemberSpec, &MemberStatus)],
) -> Option<&'a MemberSpec> {
    let given_up =
        c.group.history.back().filter(|t| t.from.is_none() && t.phase == primacy_core::Phase::RollBack)?;
    let (member, status) =
        seen.iter().find(|(m, s)| m.name == given_up.to && m.priority > 0 && s.keys > 0)?;
    let has_restarted = given_up.to_run_id.as_ref().is_some_and(|chosen| *chosen != status.run_id);
    let is_newest = status.condition.persistence >= primacy_core::view::Persistence::Log
        || seen.iter().all(|(_, other)| other.reach_bytes() <= status.reach_bytes());
    let marked = |s: &MemberStatus| s.condition.mark.as_ref().map(|mark| mark.epoch);
    (has_restarted
        && is_newest
        && seen.iter().all(|(_, s)| s.condition.from_disk && marked(s) <= marked(status)))
    .then_some(*member)
}

/// A survivor that founds the cluster anew may have missed that a member was added and promoted.
fn foreign_primary(seen: &[(&MemberSpec, &MemberStatus)]) -> Option<String> {
    seen.iter().find_map(|(member, status)| {
        let MemberRole::Replica { host, port, link_up: true, .. } = &status.role else { return None };
        seen.iter().all(|(other, _)| !status.role.follows(&other.address)).then(|| {
            format!(
                "{} follows {host}:{port}, which is no member; add that server to groups.toml",
                member.name
            )
        })
    })
}

/// The only primary, if all other members follow it. A deployment that ran before Primacy is adopted as it
/// is.
fn serving<'a>(seen: &[(&'a MemberSpec, &MemberStatus)]) -> Option<&'a MemberSpec> {
    let (member, _) = only_primary(seen)?;
    let mut others = seen.iter().filter(|(m, _)| m.name != member.name);
    let all = others.all(|(_, s)| s.role.follows(&member.address));
    all.then_some(member)
}

/// The only primary, if the data of the others is an earlier state of its own. It may be empty by now.
fn ahead_of_all<'a>(seen: &[(&'a MemberSpec, &MemberStatus)]) -> Option<&'a MemberSpec> {
    let (member, primary) = only_primary(seen)?;
    let is_earlier = |s: &MemberStatus| {
        let has_ended_before = primary.replid2.as_ref() == Some(&s.replid)
            && s.reach_bytes() < primary.second_offset_bytes
            && matches!(s.role, MemberRole::Replica { link_up: false, .. });
        s.replid == primary.replid || has_ended_before
    };
    let others = || seen.iter().filter(|(m, _)| m.name != member.name).map(|(_, s)| *s);
    (others().any(is_earlier) && others().all(|s| s.keys == 0 || is_earlier(s))).then_some(member)
}

/// None also if it may not be promoted.
fn only_primary<'a, 's>(
    seen: &[(&'a MemberSpec, &'s MemberStatus)],
) -> Option<(&'a MemberSpec, &'s MemberStatus)> {
    let mut primaries = seen.iter().copied().filter(|(_, s)| s.is_primary());
    primaries.next().filter(|(member, _)| member.priority > 0 && primaries.next().is_none())
}
