//! The primary is down: start a failover, or say why not.

pub(super) mod busy;
mod demoted;

use self::busy::BusyResponse;
use super::write_access;
use crate::decide::detect::{self, Candidate, Health, Tail, Until, Verdict};
use crate::decide::plan::block::{block, unblock, why_no_candidate};
use crate::decide::plan::{Context, Origin, Step, StepKind, repeated_failovers};
use crate::decide::shards;
use primacy_core::view::vouch::PATH_EVERY;
use primacy_core::view::{CURRENT_WITHIN, ConnectFailure, Observation, Reach};
use primacy_core::{
    BlockReason, Cause, Command, Durability, Estimate, FailoverMode, FencePolicy, MaxLoss, MemberName,
    Moment, Position, Primary, Proof, RepliesOn, StartTransition, TransitionOutcome, WallTime,
};
use std::time::Duration;

const RULE: &str = "fail_over";
/// After a failover for silence was rolled back because the primary answered again, the next one waits this
/// long while a node still gets answers. It would be rolled back again, and clients would be refused meanwhile.
/// A failover to a member whose promotion has failed twice waits as long.
const HOLD_OFF: Duration = Duration::from_secs(5);
/// Replies may have relied on a node's copy of the stream. If that node is silent, the failover of a dead primary
/// waits this long for it.
const COPY_NODE_WITHIN: Duration = Duration::from_secs(2);

fn steps(c: &Context<'_>) -> Vec<Step> {
    let Some(primary) = &c.group.primary else { return vec![] };
    let verdict = detect::verdict(c.group, &primary.member, c.view, c.now);
    let step = match decide(c, primary, &verdict) {
        Decision::Start(start) => Some(Command::StartTransition(start)),
        Decision::Block(reason) => block(c, reason),
        Decision::Healthy => say_who_keeps_it_shut(c),
        Decision::Pause => unblock(c),
        Decision::Wait => None,
    };
    step.map(|command| Step { rule: RULE, kind: StepKind::Propose(command) }).into_iter().collect()
}

/// The steps for a primary that may be down or restarted. A member whose promotion keeps failing is tried only now and then.
pub(super) fn steps_with_restarts(c: &Context<'_>) -> Vec<Step> {
    let steps = super::restart::steps(c, steps(c));
    let Some(StepKind::Propose(Command::StartTransition(start))) = steps.first().map(|step| &step.kind)
    else {
        return steps;
    };
    match c.view.failed_promotions(c.group, &start.to, c.now).skip(1).last() {
        Some(last) if c.now.since(last.at) < HOLD_OFF => {
            let detail = format!("{} is next, and its promotion keeps failing: {}", start.to, last.message);
            block(c, BlockReason::NoCandidate { detail })
                .map_or_default(|block| Context::propose(RULE, block))
        }
        Some(_) | None => steps,
    }
}

/// Reports the member that keeps the primary from accepting writes: one that accepts writes itself; or one
/// that does not answer and may accept them, while the group's first primary has not accepted writes yet.
pub(super) fn say_who_keeps_it_shut(c: &Context<'_>) -> Option<Command> {
    if let Some(member) = write_access::never_fenced(c) {
        let detail = format!("{} does not answer and may accept writes", member.name);
        return block(c, BlockReason::NoFirstPrimary { detail });
    }
    match write_access::other_writer(c) {
        Some(member) => block(c, BlockReason::FenceUnproven { member: member.name.clone() }),
        None => unblock(c),
    }
}

fn just_rolled_back(c: &Context<'_>, primary: &Primary) -> bool {
    let last = c.group.history.back();
    let rolled_back =
        last.is_some_and(|t| t.cause == Cause::Silence && t.outcome == Some(TransitionOutcome::RolledBack));
    let ended = c.view.phase_since.get(&c.group.spec.name);
    let answers = c.view.answer(&c.group.spec.name, &primary.member, c.now).is_some();
    rolled_back && answers && ended.is_some_and(|at| c.now.since(*at) < HOLD_OFF)
}

enum Decision {
    Start(Box<StartTransition>),
    Block(BlockReason),
    /// The primary answers as it should.
    Healthy,
    /// The failover starts after a pause, and needs no operator.
    Pause,
    /// Nothing is certain yet.
    Wait,
}

fn decide(c: &Context<'_>, primary: &Primary, verdict: &Verdict) -> Decision {
    let (cause, proof) = match (verdict.health, c.group.spec.fence()) {
        (Health::Up, _) => return Decision::Healthy,
        (Health::Suspected | Health::Unseen, _) => {
            let reason = format!(
                "{} does not answer, and a quorum of sites has not confirmed that yet",
                primary.member
            );
            c.wait(reason, verdict.since.unwrap_or(c.now), None);
            return Decision::Wait;
        }
        (Health::Busy, _) => match busy::course(c, primary, verdict.since.unwrap_or(c.now)) {
            BusyResponse::Wait => {
                busy::wait(c, &primary.member, verdict.since.unwrap_or(c.now));
                return Decision::Wait;
            }
            BusyResponse::Tell(reason) => return Decision::Block(reason),
            BusyResponse::End => (Cause::Silence, None),
        },
        (Health::Dead, _) => (Cause::Death, Some(Proof::ProcessDead { evidence: verdict.evidence.clone() })),
        (Health::Silent, _) if busy::may_be_unreported(c, primary) => {
            let reason = format!("the nodes beside {} have not reported to this leader yet", primary.member);
            c.wait(reason, c.view.leading_since, None);
            return Decision::Wait;
        }
        (Health::Silent, FencePolicy::None) => (Cause::Silence, Some(Proof::Waived)),
        (Health::Silent, _) if just_rolled_back(c, primary) => {
            let since = c.view.phase_since.get(&c.group.spec.name).copied().unwrap_or(c.now);
            let reason = format!("{} answered again during the last failover", primary.member);
            c.wait(reason, since, Some(since.after(HOLD_OFF)));
            return Decision::Wait;
        }
        (Health::Silent, FencePolicy::Witness) if detect::can_be_waited_out(c.group, c.view, c.now) => {
            (Cause::Silence, None)
        }
        (Health::Silent, FencePolicy::Witness) => {
            return Decision::Block(BlockReason::FenceUnproven { member: primary.member.clone() });
        }
        (Health::Restarted | Health::Demoted, _) if out_of_reach(c, primary) => {
            return Decision::Block(BlockReason::FenceUnproven { member: primary.member.clone() });
        }
        // A restarted or demoted primary answers, so the transition fences it by an action.
        (Health::Restarted, _) => (Cause::Death, None),
        (Health::Demoted, _) => (Cause::Demotion, None),
    };
    if let Some(start) = demoted::start(c, primary, verdict) {
        return Decision::Start(Box::new(start));
    }
    if c.group.spec.failover == FailoverMode::Manual {
        return Decision::Block(BlockReason::ManualFailover { member: primary.member.clone() });
    }
    let ended = verdict.since.unwrap_or(c.now);
    let candidates = detect::candidates(c.group, c.view, c.now);
    let Some(best) = candidates.first() else {
        return Decision::Block(BlockReason::NoCandidate { detail: why_no_candidate(c) });
    };
    if cause == Cause::Death && waits_for_copy_node(c, best, verdict) {
        let reason = format!("the node that has the last writes of {} does not answer", primary.member);
        c.wait(reason, ended, Some(ended.after(COPY_NODE_WITHIN)));
        return Decision::Wait;
    }
    let until = Until::of(verdict, c.now);
    let estimate = detect::expected_loss(c.group, c.view, best, until, c.now);
    if !c.group.may_lose(with_proof(c, &best.member.name, estimate, until)) {
        return Decision::Block(over_budget(c, &best.member.name, estimate));
    }
    if may_lack_later_answers(c, primary) {
        c.wait_for_reports();
        return Decision::Wait;
    }
    // A silent primary is fenced first and the transition pauses then, so that the pause adds nothing to the loss.
    let is_waited_out = verdict.health == Health::Silent && proof.is_none();
    if !is_waited_out && repeated_failovers::must_wait(c) {
        return Decision::Pause;
    }
    let origin = Origin::by_rule(cause);
    Decision::Start(Box::new(start(c, primary, best, verdict, proof, estimate, origin)))
}

/// An estimate with what is proven if `to` reads the tail that it can read now.
pub(super) fn with_proof(c: &Context<'_>, to: &MemberName, estimate: Estimate, until: Until) -> Estimate {
    detect::for_gates(estimate, c.group, c.view, (to, detect::tail(c.group, c.view, to, c.now)), until, c.now)
}

/// The reason for which a failover to `to` needs an operator. The reason has no place for times, so the group waits
/// with them.
pub(super) fn over_budget(c: &Context<'_>, to: &MemberName, estimate: Estimate) -> BlockReason {
    let budget = c.group.spec.max_loss();
    let excess = match (budget, estimate.time) {
        _ if shards::is_loss_unknown(c.group, c.view) => Some(shards::KEYS_ON_THEIR_WAY.to_owned()),
        _ if c.group.needs_proof_of_no_loss() => c
            .group
            .primary
            .as_ref()
            .map(|primary| format!("{}, and {to} may lack those writes", primary.alone_words())),
        (MaxLoss::Bytes(_) | MaxLoss::Any, _) => None,
        (MaxLoss::Auto | MaxLoss::Ms(_), None) => Some(format!("no node knows how far {to} is behind")),
        (MaxLoss::Auto, Some(_)) if budget.allows(estimate) => Some(format!(
            "{to} cannot read the copy at a second site, and may lack writes that gates have acknowledged"
        )),
        (MaxLoss::Auto, Some(time)) => {
            Some(format!("{to} is about {} s behind", time.lag_ms.div_ceil(1_000)))
        }
        (MaxLoss::Ms(_), Some(time)) => {
            Some(format!("{to} is about {} s behind, and the window comes on top", time.lag_ms / 1_000))
        }
    };
    if let Some(excess) = excess {
        let heard_at = c.view.last_of_primary(c.group).map_or(c.view.leading_since, |(at, _)| at);
        c.wait(format!("an operator must accept the loss: {excess} (max_loss {budget})"), heard_at, None);
    }
    BlockReason::LossOverBudget { loss: estimate.lost, budget: budget.in_bytes() }
}

/// Whether a new leader knows only an old answer of the primary, and a node has not reported yet. That answer may come
/// from a site that was cut off with its standby, and then hides how far the standby is behind.
fn may_lack_later_answers(c: &Context<'_>, primary: &Primary) -> bool {
    let is_old = |at: Moment| c.now.since(at) > detect::window_max(&c.group.spec, &c.view.times);
    c.now.since(c.view.leading_since) < CURRENT_WITHIN
        && c.view.last_of_primary(c.group).is_some_and(|(at, _)| is_old(at))
        && c.view.of(&c.group.spec.name, &primary.member).count() < c.view.nodes.len()
}

/// Whether the primary answers other nodes but not this leader, which would have to fence it.
fn out_of_reach(c: &Context<'_>, primary: &Primary) -> bool {
    let key = (c.group.spec.name.clone(), primary.member.clone());
    let mine = c.view.seen.get(&key).and_then(|seen| seen.get(&c.view.me));
    // A leader that relies on vouches has not asked for some time.
    let is_missed =
        |seen: &&Observation| seen.status().is_none() || !c.view.is_current(c.view.me, seen, c.now);
    // A refusal may be older than the process. Among many refused members, the next connection waits for its turn.
    let next = c.view.freshest(&key.0, &key.1);
    let is_new = next.is_some_and(|(_, next)| Duration::from_secs(next.uptime_s) <= PATH_EVERY);
    let is_outdated = |seen: &&Observation| {
        is_new && matches!(seen.reach, Reach::Down { connect: Some(ConnectFailure::Refused), .. })
    };
    let answered =
        mine.filter(|seen| is_missed(seen) && !is_outdated(seen)).map(|seen| detect::answered(seen, c.view));
    answered.is_some_and(|at| c.now.since(at) > Duration::from_millis(c.group.spec.down_after_ms))
}

/// Whether to wait a moment for the copy that replies relied on: its node does not report yet, and there is
/// no other tail.
fn waits_for_copy_node(c: &Context<'_>, best: &Candidate<'_>, verdict: &Verdict) -> bool {
    // Only the last answer of a replaced process is known. An answer of the next process does not show when
    // the replaced one ended.
    let gone_at = match verdict.health {
        Health::Restarted => c.view.last_of_primary(c.group).map_or_default(|(at, _)| at),
        _ => verdict.since.unwrap_or(c.now),
    };
    let waited = c.now.since(gone_at.max(c.view.leading_since));
    let missing = match c.group.replies_on() {
        RepliesOn::Witness => detect::witness_stalls(c.group, c.view, c.now),
        RepliesOn::RemoteCopy(_) | RepliesOn::NoNode => detect::copy_node_is_missing(c.group, c.view, c.now),
    };
    let late = c.group.spec.durability() != Durability::Async
        && missing
        && waited < COPY_NODE_WITHIN
        && detect::tail(c.group, c.view, &best.member.name, c.now) == Tail::None;
    late || c.awaits_a_tail(&best.member.name)
}

/// The intent to replace the primary with `best`.
pub(crate) fn start(
    c: &Context<'_>,
    primary: &Primary,
    best: &Candidate<'_>,
    verdict: &Verdict,
    proof: Option<Proof>,
    estimate: Estimate,
    origin: Origin,
) -> StartTransition {
    let end = c
        .view
        .last_of_primary(c.group)
        .map(|(_, s)| Position { replid: s.replid.clone(), offset_bytes: s.offset_bytes });
    // A switchover drains the old primary, so it needs no tail. A failover may need one even if the old
    // primary can still be fenced: that may have sent the candidate nothing for long. After a silence the
    // tail is chosen again.
    let tail = (!origin.planned).then(|| detect::tail(c.group, c.view, &best.member.name, c.now));
    let rescue = tail.and_then(Tail::node);
    let estimate = if origin.planned {
        estimate
    } else {
        with_proof(c, &best.member.name, estimate, Until::of(verdict, c.now))
    };
    StartTransition {
        group: c.group.spec.name.clone(),
        from: Some((primary.member.clone(), primary.epoch)),
        to: best.member.name.clone(),
        cause: origin.cause,
        planned: origin.planned,
        requested_by: origin.requested_by,
        reason: origin.reason,
        evidence: verdict.evidence.clone(),
        proof,
        expected: Some(best.history.clone()),
        to_run_id: c.view.freshest(&c.group.spec.name, &best.member.name).map(|(_, s)| s.run_id.clone()),
        end,
        rescue,
        lost: estimate.lost,
        lost_time: estimate.time,
        loss_accepted: origin.loss_accepted,
        replaced: Some(primary.lineage.clone()),
        slots: shards::record(c.group, c.view),
        detected_at: c
            .view
            .failed_at(c.group, wall_of(c, down_since(c, primary, &best.member.name, verdict))),
        at: c.wall,
    }
}

/// A restarted primary has been down at least since its next process began, and since `to` lost its link after the
/// last answer. That can be long ago, after a pause or a wait for other groups.
fn down_since(c: &Context<'_>, primary: &Primary, to: &MemberName, verdict: &Verdict) -> Moment {
    let since = verdict.since.unwrap_or(c.now);
    let next =
        c.view.freshest(&c.group.spec.name, &primary.member).filter(|_| verdict.health == Health::Restarted);
    let Some(((_, next), (heard_at, _))) = next.zip(c.view.last_of_primary(c.group)) else {
        // Nodes that have restarted never saw its last process.
        let block = next.and(c.group.outage_block());
        return block.map_or(since, |block| since.min(c.now.before(c.wall.since(block.since))));
    };
    // The block shows that the nodes have missed it since then. `to` may have been down too, and cannot tell.
    if c.group.outage_block().is_some() {
        return heard_at.min(since);
    }
    let began = next.began_by(since).max(heard_at).min(since);
    let unlinked = c.view.unlinked_since(&c.group.spec.name, to, c.now).filter(|at| *at >= heard_at);
    unlinked.map_or(began, |at| at.min(began))
}

/// The leader's wall clock at a moment of its monotonic clock.
fn wall_of(c: &Context<'_>, moment: Moment) -> WallTime {
    c.wall.before(c.now.since(moment))
}
