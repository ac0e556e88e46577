//! Plans for groups of endpoints: stateless services to which gates lead.
//!
//! Their transitions have the usual phases, but no phase performs an action on a member. The gates follow the
//! committed state, and they are the fence. There is no tail to rescue and no standby to point at the new
//! primary.

use super::Origin;
use super::block::{block, unblock, why_no_candidate};
use super::{Context, Step, StepKind, acknowledgements, repeated_failovers};
use crate::decide::detect::{self, Health};
use primacy_core::{
    BlockReason, Cause, Command, FailoverMode, FenceQuorum, GroupKind, Lineage, Loss, MemberSpec, Moment,
    Phase, Position, Primary, Proof, StartTransition, Transition,
};
use std::cmp::Reverse;
use std::time::Duration;

/// How long the promotion waits for an answer of the candidate once the old primary is fenced.
const PROMOTE_WITHIN: Duration = Duration::from_secs(3);

/// How long a new Kafka group waits for its preferred cluster. That one usually has the records, and may only be busy.
const FIRST_CLUSTER_WITHIN: Duration = Duration::from_secs(10);

/// The name of a rule, and the command that it proposes.
pub(super) type Proposal = (&'static str, Command);

pub(super) fn steps(c: &Context<'_>) -> Vec<Step> {
    steps_of(c, fail_over)
}

/// The steps of a group whose transitions perform no actions. `look_after` plans what its primary needs.
pub(super) fn steps_of(
    c: &Context<'_>,
    look_after: fn(&Context<'_>, &Primary) -> Option<Proposal>,
) -> Vec<Step> {
    let under_way = c.group.transition.as_ref();
    if let Some(t) = under_way.filter(|t| t.phase.refuses_writes()) {
        return one(proceed(c, t));
    }
    if c.group.paused.is_some() {
        return vec![];
    }
    let step = match &c.group.primary {
        None => first(c),
        Some(primary) => look_after(c, primary),
    };
    one(step.or_else(|| under_way.and_then(|t| proceed(c, t))))
}

pub(super) fn one(step: Option<Proposal>) -> Vec<Step> {
    step.map(|(rule, command)| Step { rule, kind: StepKind::Propose(command) }).into_iter().collect()
}

/// The member with the highest priority that answers. Members of higher priority must be known not to answer.
/// No rule replaces the member that an operator has named.
fn first(c: &Context<'_>) -> Option<Proposal> {
    const RULE: &str = "first_primary";
    if !detect::nothing_leads(c.group, c.view, c.now) {
        return None;
    }
    let mut preferred: Vec<&MemberSpec> = c.group.spec.members.iter().filter(|m| m.priority > 0).collect();
    preferred.sort_by_key(|m| Reverse(m.priority));
    let named = c.group.named_primary();
    if named.is_none() && c.group.spec.is_kafka() && c.group.has_served() {
        let detail =
            "the cluster was founded anew, and nothing shows which member has the last records".to_owned();
        return Some((RULE, block(c, BlockReason::NoFirstPrimary { detail })?));
    }
    preferred.retain(|m| named.is_none_or(|named| *named == m.name));
    for m in &preferred {
        if detect::endpoint(c.group, m, c.view, c.now).is_ok() {
            let origin = Origin::by_rule(Cause::Initial);
            let intent = start(c, None, m, origin);
            return Some((RULE, Command::StartTransition(Box::new(intent))));
        }
        let verdict = detect::verdict(c.group, &m.name, c.view, c.now);
        let since = verdict.since.unwrap_or(c.now);
        match verdict.health {
            Health::Unseen | Health::Suspected | Health::Up => return None,
            Health::Silent if c.group.spec.is_kafka() && c.now < since.after(FIRST_CLUSTER_WITHIN) => {
                let reason = format!("{}, the preferred cluster, does not answer", m.name);
                c.wait(reason, since, Some(since.after(FIRST_CLUSTER_WITHIN)));
                return None;
            }
            Health::Silent | Health::Busy | Health::Dead | Health::Restarted | Health::Demoted => {}
        }
    }
    let names: Vec<&str> = match named {
        Some(named) => vec![named.as_str()],
        None => preferred.iter().map(|m| m.name.as_str()).collect(),
    };
    let reason = BlockReason::NoFirstPrimary { detail: format!("{} cannot be reached", names.join(", ")) };
    Some((RULE, block(c, reason)?))
}

fn fail_over(c: &Context<'_>, primary: &Primary) -> Option<Proposal> {
    const RULE: &str = "fail_over";
    let verdict = detect::verdict(c.group, &primary.member, c.view, c.now);
    let command = match verdict.health {
        Health::Up => unblock(c),
        Health::Suspected | Health::Unseen => {
            let reason = format!(
                "{} does not answer, and a quorum of sites has not confirmed that yet",
                primary.member
            );
            c.wait(reason, verdict.since.unwrap_or(c.now), None);
            None
        }
        Health::Silent | Health::Busy | Health::Dead | Health::Restarted | Health::Demoted => {
            if c.group.spec.failover == FailoverMode::Manual {
                block(c, BlockReason::ManualFailover { member: primary.member.clone() })
            } else if let Some(best) = detect::candidates(c.group, c.view, c.now).first() {
                if repeated_failovers::must_wait(c) {
                    return Some((RULE, unblock(c)?));
                }
                let origin = Origin::by_rule(Cause::Silence);
                let intent = start(c, Some(primary), best.member, origin);
                Some(Command::StartTransition(Box::new(intent)))
            } else {
                block(c, BlockReason::NoCandidate { detail: why_no_candidate(c) })
            }
        }
    };
    Some((RULE, command?))
}

/// The intent to make `to` the primary.
pub(crate) fn start(
    c: &Context<'_>,
    primary: Option<&Primary>,
    to: &MemberSpec,
    origin: Origin,
) -> StartTransition {
    let verdict = primary.map(|p| detect::verdict(c.group, &p.member, c.view, c.now));
    let since = verdict.as_ref().and_then(|v| v.since).unwrap_or(c.now);
    StartTransition {
        group: c.group.spec.name.clone(),
        from: primary.map(|p| (p.member.clone(), p.epoch)),
        to: to.name.clone(),
        cause: origin.cause,
        planned: origin.planned,
        requested_by: origin.requested_by,
        reason: origin.reason,
        evidence: verdict.map_or_default(|v| v.evidence),
        proof: primary.is_none().then_some(Proof::Vacant),
        expected: None,
        to_run_id: None,
        end: None,
        rescue: None,
        lost: if primary.is_some() { Loss::Exact(0) } else { c.group.first_loss() },
        lost_time: None,
        loss_accepted: origin.loss_accepted,
        replaced: None,
        slots: None,
        detected_at: c.view.failed_at(c.group, c.wall.before(c.now.since(since))),
        at: c.wall,
    }
}

fn proceed(c: &Context<'_>, t: &Transition) -> Option<Proposal> {
    let (group, epoch, at) = (t.group.clone(), t.epoch, c.wall);
    let acknowledgements = acknowledgements::at_open(c.group);
    match t.phase {
        Phase::Fence => fence(c, t).map(|command| ("fence", command)),
        // The command that ends the fence phase ends this one as well, because there is no tail.
        Phase::Rescue => None,
        Phase::Promote => promote(c, t).map(|command| ("promote", command)),
        Phase::Redirect => Some(("redirect", Command::ConfirmOpen { group, epoch, acknowledgements, at })),
        Phase::Settle if acknowledgements::must_wait(c, t) => None,
        Phase::Settle => {
            let note = match c.group.spec.kind {
                GroupKind::Kafka(_) => format!("{} is the active cluster", t.to),
                GroupKind::Endpoint | GroupKind::Redis(_) => format!("gates lead to {}", t.to),
            };
            Some(("settle", Command::Settle { group, epoch, note, outage_lasts: false, at }))
        }
        Phase::RollBack => {
            Some(("roll_back", Command::ConfirmRollBack { group, epoch, acknowledgements, at }))
        }
    }
}

/// Waits until the gates are closed or their leases are over, which never takes long.
pub(super) fn fence(c: &Context<'_>, t: &Transition) -> Option<Command> {
    if let Some(why) = gone(c, t) {
        return Some(give_up(c, t, why));
    }
    let proof = match detect::gates_shut(c.group, t, c.view, c.now) {
        Ok(proof) => proof,
        Err(nodes) => {
            let nodes: Vec<String> = nodes.iter().map(|node| format!("n{node}")).collect();
            c.wait(format!("the gates of {} must close", nodes.join(", ")), phase_since(c), None);
            return None;
        }
    };
    Some(Command::ConfirmFence {
        group: t.group.clone(),
        epoch: t.epoch,
        proof,
        end: None,
        drained_us: None,
        // A primary that does not answer has served no client since. One that answers served them until the
        // intent.
        closed_at: if t.planned { t.started_at } else { t.detected_at },
        rescue: None,
        lost: None,
        lost_time: None,
        at: c.wall,
    })
}

fn promote(c: &Context<'_>, t: &Transition) -> Option<Command> {
    let Some(to) = c.group.spec.member(&t.to) else {
        return Some(give_up(c, t, format!("{} is no longer a member", t.to)));
    };
    if let Err(why) = detect::endpoint(c.group, to, c.view, c.now) {
        let late = c.now.since(phase_since(c)) >= PROMOTE_WITHIN;
        let why = gone(c, t).or_else(|| late.then(|| format!("{} {why}", t.to)))?;
        return Some(give_up(c, t, why));
    }
    let nothing = Position { replid: String::new(), offset_bytes: 0 };
    // The id of a Kafka cluster; an endpoint has none.
    let answer = c.view.freshest(&t.group, &t.to);
    let run_id = answer.map_or_default(|(_, status)| status.run_id.clone());
    Some(Command::ConfirmPromotion {
        group: t.group.clone(),
        epoch: t.epoch,
        lineage: Lineage { run_id, start: nothing, previous: None },
        fence: FenceQuorum::default(),
        witness: None,
        at: c.wall,
    })
}

/// Why the candidate cannot be promoted, if it has fallen silent.
fn gone(c: &Context<'_>, t: &Transition) -> Option<String> {
    let silent = detect::verdict(c.group, &t.to, c.view, c.now).health == Health::Silent;
    silent.then(|| format!("{} does not answer any more", t.to))
}

pub(super) fn give_up(c: &Context<'_>, t: &Transition, failure: String) -> Command {
    Command::RollBack { group: t.group.clone(), epoch: t.epoch, failure, at: c.wall }
}

pub(super) fn phase_since(c: &Context<'_>) -> Moment {
    c.view.phase_since.get(&c.group.spec.name).copied().unwrap_or(c.now)
}
