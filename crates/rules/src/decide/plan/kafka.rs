//! Plans for groups of Kafka clusters: one cluster is active, and mirrors copy it to the others.
//!
//! The gates are the fence, as for endpoints. The phase Rescue follows: the node of the mirror copies what the old
//! cluster still gives, and stops the mirror. A switchover goes on only if that was everything.

use super::Origin;
use super::block::{block, unblock, why_no_candidate};
use super::endpoint::{self, give_up, phase_since};
use super::{Context, Step, acknowledgements, repeated_failovers};
use crate::decide::detect::{self, Health, kafka};
use crate::decide::{lease, sync_standby, transaction_boundary};
use primacy_core::{
    BlockReason, Cause, Command, FailoverMode, Loss, MemberName, Phase, Primary, StandbyLag, StartTransition,
    Transition, lost_transaction_words,
};
use std::time::Duration;

/// How long a switchover waits for the gates to close.
const CLOSE_WITHIN: Duration = Duration::from_secs(1);

/// How much longer than the drain it waits for the node of the mirror. That node gives up first, and says why.
const REPORTED_WITHIN: Duration = Duration::from_secs(1);

pub(super) fn steps(c: &Context<'_>) -> Vec<Step> {
    if let Some(command) = acknowledgements::confirm(c) {
        return endpoint::one(Some(("acknowledgements", command)));
    }
    let step = match &c.group.transition {
        Some(t) if t.phase == Phase::Fence => fence(c, t).map(|command| ("fence", command)),
        Some(t) if t.phase == Phase::Rescue => drain(c, t).map(|command| ("drain", command)),
        Some(_) | None => match record_export(c) {
            Some(command) => Some(("record_export", command)),
            None => return watch_clusters(c),
        },
    };
    endpoint::one(step)
}

/// A paused group still gets its synchronous standby, because producers depend on that.
fn watch_clusters(c: &Context<'_>) -> Vec<Step> {
    let steps = endpoint::steps_of(c, watch);
    if !steps.is_empty() || c.group.transition.as_ref().is_some_and(|t| t.phase.refuses_writes()) {
        return steps;
    }
    endpoint::one(
        sync_standby::change(c.group, c.view, c.now, c.wall).map(|command| ("sync_standby", command)),
    )
}

fn fence(c: &Context<'_>, t: &Transition) -> Option<Command> {
    let Some(mut command) = endpoint::fence(c, t) else {
        let is_late = t.planned && c.now.since(phase_since(c)) >= CLOSE_WITHIN;
        let awaited = match c.group.sync_standby() {
            Some(standby) => {
                format!("; a write may wait for the active cluster, or for {} to confirm it", standby.member)
            }
            None => String::new(),
        };
        return is_late.then(|| give_up(c, t, format!("the gates did not close within a second{awaited}")));
    };
    if let Command::ConfirmFence { rescue, .. } = &mut command {
        *rescue = Some(kafka::mirror(c.group, &t.to, c.view).map_or(c.view.me, |(node, _)| node));
    }
    Some(command)
}

/// Waits until no mirror writes to the candidate any more.
fn drain(c: &Context<'_>, t: &Transition) -> Option<Command> {
    let passed = |lost: Loss, aborted_transactions: Option<Vec<String>>, note: String| {
        let (group, epoch, note) =
            (t.group.clone(), t.epoch, note + &kafka::left_out(c.group, &t.to, c.view));
        let lost_time = t.lost_time.filter(|_| !lost.exact());
        Some(Command::ConfirmRescue {
            group,
            epoch,
            end: None,
            fetched_bytes: 0,
            lost,
            lost_time,
            aborted_transactions,
            note,
            at: c.wall,
        })
    };
    if t.keeps_primary() {
        return passed(t.lost, None, format!("{} stays the active cluster, with what it has now", t.to));
    }
    let undrained = |why: &str| match sync_standby::proof(c.group, &t.to, c.view) {
        Some(proof) => passed(t.lost, None, format!("{proof}, {}", t.lost)),
        // The standby was given up between the plan and the start of this transition.
        None if t.lost.exact() && c.group.spec.has_sync_standby() => {
            Some(give_up(c, t, format!("{} is no longer proven to have every record", t.to)))
        }
        None => passed(t.lost, None, format!("{why}, {}", t.lost)),
    };
    let Some(ending) = kafka::ending(c.group, t, c.view) else {
        let over_at = kafka::mirror_over_at(c.group, &t.to, c.view);
        let within = lease::drain_within(&c.group.spec, t, c.view.times.lease_ttl) + REPORTED_WITHIN;
        let until = if t.planned { phase_since(c).after(within) } else { over_at };
        if c.now < until {
            c.wait(format!("the mirror to {} must stop", t.to), phase_since(c), Some(until));
            return None;
        }
        if t.planned {
            return Some(give_up(c, t, format!("no node has drained the mirror to {}", t.to)));
        }
        return undrained("the lease of the mirror is over");
    };
    let aborted = lost_transaction_words(Some(&ending.aborted));
    let with_aborted = |why: &String| aborted.iter().fold(why.clone(), |why, ids| format!("{why}; {ids}"));
    let uncompared = (t.planned && transaction_boundary::has_uncompared_change(c.group, &t.to, c.view))
        .then(|| "a client has changed settings while the switchover began; try again".to_owned());
    match ending.failure.as_ref().or(uncompared.as_ref()) {
        None => {
            let note = format!("{} has every record, and the offsets of the groups", t.to);
            passed(Loss::Records(0), Some(ending.aborted.clone()), note)
        }
        Some(why) if t.planned => Some(give_up(c, t, with_aborted(why))),
        Some(why) => undrained(&with_aborted(why)),
    }
}

/// Commits what only a former active cluster had. Its mirror deletes no topic before that.
fn record_export(c: &Context<'_>) -> Option<Command> {
    c.group.spec.members.iter().find_map(|m| {
        let replaced = c.group.replacement_of(&m.name).filter(|t| t.orphaned_bytes.is_none())?;
        let exported = kafka::mirror(c.group, &m.name, c.view)?.1.exported.as_ref()?;
        Some(Command::RecordOrphaned {
            group: c.group.spec.name.clone(),
            epoch: replaced.epoch,
            member: m.name.clone(),
            bytes: exported.bytes,
            records: (!exported.is_incomplete).then_some(exported.records),
            partitions: exported.partitions.clone(),
            lost: None,
            at: c.wall,
        })
    })
}

/// Replaces an active cluster that is down, or says why not.
fn watch(c: &Context<'_>, primary: &Primary) -> Option<endpoint::Proposal> {
    let verdict = detect::verdict(c.group, &primary.member, c.view, c.now);
    let is_reset = verdict.health == Health::Restarted || c.group.reset_since().is_some();
    let command = match verdict.health {
        Health::Up if !kafka::is_unavailable(c.group, &primary.member, c.view, c.now) => reopen(c, primary),
        Health::Suspected | Health::Unseen => None,
        Health::Up | Health::Silent | Health::Busy | Health::Dead | Health::Restarted | Health::Demoted => {
            match fail_over(c, primary) {
                Ok(_) if is_reset && repeated_failovers::must_wait(c) => down(c, primary, is_reset),
                Ok(_) if repeated_failovers::must_wait(c) => unblock(c),
                Ok(start) => return Some(("fail_over", Command::StartTransition(Box::new(start)))),
                Err(why) => {
                    c.wait(why, verdict.since.unwrap_or(c.now), None);
                    down(c, primary, is_reset)
                }
            }
        }
    };
    Some(("watch_cluster", command?))
}

/// Ends the block, unless a node still misses data.
fn reopen(c: &Context<'_>, primary: &Primary) -> Option<Command> {
    let Some((node, since)) = kafka::doubting_node(c.group, c.view).zip(c.group.reset_since()) else {
        return unblock(c);
    };
    let reason = format!("n{node} has not confirmed that {} has its data back", primary.member);
    c.wait(reason, c.now.before(c.wall.since(since)), None);
    None
}

/// The intent of an automatic failover, or what prevents it.
fn fail_over(c: &Context<'_>, primary: &Primary) -> Result<StartTransition, String> {
    let (group, view, now) = (c.group, c.view, c.now);
    if let Some(refusal) = kafka::refusal(group, &primary.member, view, now) {
        return Err(format!("{} refuses the nodes, and may serve its clients: {refusal}", primary.member));
    }
    if let Some(why) = kafka::why_no_gates(group, view, now) {
        return Err(why);
    }
    let mirror = group.spec.mirror().filter(|_| group.spec.failover == FailoverMode::Automatic);
    let mirror = mirror.ok_or("an operator must decide, because the group says failover = \"manual\"")?;
    let best = kafka::best_standby(group, view, now);
    let (to, estimate) = best.ok_or_else(|| format!("no standby answers: {}", why_no_candidate(c)))?;
    if let Some(why) = kafka::why_unproven(group, &to.name, view) {
        return Err(format!("an operator must accept a failover: {why}"));
    }
    if !kafka::is_within_budget(group, &to.name, view, estimate) {
        let (lost, max_lag) = (estimate.lost, mirror.max_lag);
        return Err(format!("an operator must accept a failover to {}: {lost} (max_lag {max_lag})", to.name));
    }
    let start = endpoint::start(c, Some(primary), to, Origin::by_rule(Cause::Silence));
    Ok(StartTransition { lost: estimate.lost, lost_time: estimate.time, ..start })
}

/// Reports it once, with the lag of the standbys at that time. `primacy status` shows the present lag.
fn down(c: &Context<'_>, primary: &Primary, is_reset: bool) -> Option<Command> {
    let said = c.group.blocked.as_ref().map(|blocked| &blocked.reason);
    if let Some(BlockReason::ClusterDown { member, is_reset: was_reset, .. }) = said
        && *member == primary.member
        && (*was_reset || !is_reset)
    {
        return None;
    }
    let standbys = c.group.spec.members.iter().filter_map(|m| lag(c, &m.name)).collect();
    block(c, BlockReason::ClusterDown { member: primary.member.clone(), standbys, is_reset })
}

fn lag(c: &Context<'_>, member: &MemberName) -> Option<StandbyLag> {
    let (_, report) = kafka::mirror(c.group, member, c.view)?;
    let age = c.now.since(report.sampled_at?);
    Some(StandbyLag {
        member: member.clone(),
        records: report.lag.records,
        sample_age_ms: u64::try_from(age.as_millis()).unwrap_or(u64::MAX),
    })
}
