//! Continues a transition: one action for each phase, or a rollback if it cannot go on.

mod gates;
mod host_off;
mod loss;
mod recover_tail;
mod roll_back;

use self::gates::BeforeFence;
use self::loss::{lost_at_last, lost_by_now};
use super::fail_over::{self, busy};
use super::fence_quorum;
use super::maintain::followers;
use super::write_access::{answers, may_open};
use crate::decide::detect::{self, Health, Tail, Until, Verdict};
use crate::decide::lost_sites::keeps_its_data;
use crate::decide::plan::block::block;
use crate::decide::plan::{Context, Step, acknowledgements, repeated_failovers};
use crate::decide::{hindrances, shards};
use primacy_core::view::{CURRENT_WITHIN, MemberRole, MemberStatus};
use primacy_core::{
    ActionKind, ActionVerb, Cause, Command, Estimate, FencePolicy, MemberName, MemberSpec, Moment, NodeId,
    Phase, Promotion, Proof, Transition,
};
use std::ops::Range;
use std::time::Duration;

/// How long a fence with its drain may take before a switchover is rolled back. The old primary refuses
/// writes meanwhile, and the whole switchover must end well within `repl-timeout`.
const FENCE_WITHIN: Duration = Duration::from_millis(1_500);
/// How long a promotion may take, and how long a candidate may be silent before it is given up.
const PROMOTE_WITHIN: Duration = Duration::from_secs(3);
/// How long a promotion that may lose any amount waits for the other shards.
const OTHER_SHARDS_WITHIN: Duration = Duration::from_millis(1_500);
/// How long the passive bound may be waited for while too few standbys answer.
const WAIT_OUT_WITHIN: Duration = Duration::from_secs(10);
/// How long a phase waits for a candidate that answers only now and then.
const CANDIDATE_WITHIN: Duration = Duration::from_secs(20);
/// How long the candidate may take to read the tail.
const RESCUE_WITHIN: Duration = Duration::from_secs(2);
/// How often an action is tried before the transition is given up.
const TRIES_MAX: u32 = 5;
/// How long the old primary may stay away before the transition counts as settled without it.
const SETTLE_WITHIN: Duration = Duration::from_secs(5);

pub(super) fn steps(c: &Context<'_>) -> Vec<Step> {
    let Some(t) = &c.group.transition else { return vec![] };
    if let Some(why) = host_off::contradiction(c, t) {
        return give_up(c, t, "host_off", why);
    }
    match t.phase {
        Phase::Fence => fence(c, t),
        Phase::Rescue => recover_tail::steps(c, t),
        Phase::Promote => promote(c, t),
        Phase::Redirect => redirect(c, t),
        Phase::Settle => settle(c, t),
        Phase::RollBack => roll_back::steps(c, t),
    }
}

fn fence(c: &Context<'_>, t: &Transition) -> Vec<Step> {
    const RULE: &str = "fence";
    let Some(from) = old_primary(c, t) else {
        return give_up(c, t, RULE, "the old primary is no longer a member".to_owned());
    };
    let verdict = detect::verdict(c.group, &from.name, c.view, c.now);
    match verdict.health {
        Health::Dead if t.planned => {
            return give_up(c, t, RULE, format!("{} died during the switchover", from.name));
        }
        Health::Dead => {
            let ended = verdict.since.unwrap_or(c.now);
            let proof = Proof::ProcessDead { evidence: verdict.evidence };
            // If the primary was silent before, clients behind a firewall may have used it until it died.
            let gone = if t.cause == Cause::Silence { c.now } else { ended };
            return confirm_fence(c, t, RULE, proof, Until::Gone(gone), ended);
        }
        Health::Silent if !t.planned && c.group.spec.fence() == FencePolicy::None => {
            let silent = verdict.since.unwrap_or(c.now);
            return confirm_fence(c, t, RULE, Proof::Waived, Until::Notices, silent);
        }
        Health::Busy if !t.planned => return busy::steps(c, t, from, verdict.since.unwrap_or(c.now)),
        Health::Silent | Health::Suspected if waits_out(c, t, from) => return wait_out(c, t, from, &verdict),
        Health::Up | Health::Silent | Health::Suspected
            if primacy_core::view::failing_sites::overrides_answer(c.group, t) =>
        {
            return wait_out(c, t, from, &verdict);
        }
        Health::Up if !t.planned && t.cause == Cause::Silence => {
            return give_up(c, t, RULE, format!("{} answers again", from.name));
        }
        Health::Up
        | Health::Suspected
        | Health::Silent
        | Health::Busy
        | Health::Restarted
        | Health::Demoted
        | Health::Unseen => {}
    }
    match gates::before_fence(c, t, from) {
        BeforeFence::Proceed => {}
        BeforeFence::Wait(wait) => {
            c.wait(wait.reason, wait.since, wait.until);
            return vec![];
        }
        BeforeFence::RollBack(why) => return give_up(c, t, RULE, why),
    }
    // However long the gates took to stop, the fence gets one attempt with all of its time.
    let tries = u32::from(gates::stop_first(c, t))..TRIES_MAX;
    if let Some(why) = hopeless_after(c, t, &from.name, ActionVerb::Fence, FENCE_WITHIN, tries) {
        return give_up(c, t, RULE, why);
    }
    let to = c.group.spec.member(&t.to);
    // A quorum of sites finds the silence. A node at another site may already have reached the next process.
    let itself = answer_of(c, t, from).is_some_and(|s| is_itself(c, s) && s.is_primary());
    let drain = to.filter(|_| t.planned || itself).map(|m| (m.name.clone(), m.address.clone()));
    let kind = ActionKind::Fence { drain, within: FENCE_WITHIN };
    c.perform(RULE, t.epoch, from, kind).into_iter().collect()
}

fn confirm_fence(
    c: &Context<'_>,
    t: &Transition,
    rule: &'static str,
    proof: Proof,
    until: Until,
    closed: Moment,
) -> Vec<Step> {
    let tail = detect::tail(c.group, c.view, &t.to, c.now);
    if let Some(silent) = silent_for(c, t) {
        return without_candidate(c, t, rule, silent);
    }
    if c.awaits_a_tail(&t.to) || (tail == Tail::None && t.rescue.is_some_and(|node| stalls(c, node))) {
        let since = phase_since(c);
        c.wait("the node that has the last writes does not answer", since, Some(since.after(RESCUE_WITHIN)));
        return vec![];
    }
    let estimate = loss::for_gates(c, t, tail, lost_by_now(c, t, until), until);
    if !t.may_lose(estimate, c.group) {
        return match better(c, t, until) {
            Some(why) => give_up(c, t, rule, why),
            None => over_budget(c, t, rule, estimate),
        };
    }
    if t.cause.automatic() && repeated_failovers::must_wait(c) {
        return vec![];
    }
    // Nodes that have restarted have seen only a part of a silence.
    let seen_at = c.wall.before(c.now.since(closed));
    let closed_at =
        if matches!(until, Until::Gone(_)) { seen_at } else { c.view.failed_at(c.group, seen_at) };
    let command = Command::ConfirmFence {
        group: t.group.clone(),
        epoch: t.epoch,
        proof,
        end: None,
        drained_us: None,
        closed_at,
        rescue: tail.node(),
        lost: Some(estimate.lost),
        lost_time: estimate.time,
        at: c.wall,
    };
    Context::propose(rule, command)
}

/// Whether a node has been silent only for a moment, or has not reported to this leader yet. It may report
/// again.
fn stalls(c: &Context<'_>, node: NodeId) -> bool {
    let unheard = c.now.since(c.view.heard_at(node));
    let unmet = !c.view.heard.contains_key(&node);
    (unmet || unheard > CURRENT_WITHIN) && unheard <= RESCUE_WITHIN
}

/// How long the candidate has been silent; none if it answers. While it is silent, nothing shows what it
/// holds and whether a tail joins that.
fn silent_for(c: &Context<'_>, t: &Transition) -> Option<Duration> {
    let to = c.group.spec.member(&t.to)?;
    if answer_of(c, t, to).is_some() {
        return None;
    }
    let answers = c.view.of(&t.group, &t.to).filter_map(|(_, _, seen)| seen.last_answer());
    Some(c.now.since(answers.map(|(at, _)| at).max().unwrap_or(c.view.leading_since)))
}

/// Waits for a silent candidate that may answer again soon. Then gives the transition up, so that another one
/// is chosen.
fn without_candidate(c: &Context<'_>, t: &Transition, rule: &'static str, silent: Duration) -> Vec<Step> {
    let dead = detect::verdict(c.group, &t.to, c.view, c.now).health == Health::Dead;
    // The wait for the candidate counts only once the old primary is fenced, and not while an operator must
    // decide.
    let shut_at =
        if t.phase == Phase::Fence { detect::expires_at(c.group, t, c.view) } else { phase_since(c) };
    let waited = c.now.since(shut_at.max(phase_since(c)));
    let late = silent >= PROMOTE_WITHIN || (waited >= CANDIDATE_WITHIN && c.group.blocked.is_none());
    if !dead && (c.has_just_woken() || !late) {
        let since = c.now.before(silent);
        c.wait(format!("{}, the next primary, does not answer", t.to), since, None);
        return vec![];
    }
    give_up(c, t, rule, format!("{} has not answered for {} s", t.to, silent.as_secs()))
}

/// Why the promotion must not go on: the passive bound has expired, but the old primary answers and accepts
/// writes. A replica that is not a member kept it open, or its machine had been paused.
fn is_open_after_all(c: &Context<'_>, t: &Transition) -> Option<String> {
    let waited_out = matches!(t.proof, Some(Proof::Expired { .. }));
    let from = old_primary(c, t).filter(|_| waited_out)?;
    let open = answer_of(c, t, from).is_some_and(MemberStatus::accepts_writes);
    open.then(|| format!("{} accepts writes after all", from.name))
}

/// Why another candidate is better by now, within the loss budget: it has read more, or a tail joins only its
/// data.
fn better(c: &Context<'_>, t: &Transition, until: Until) -> Option<String> {
    let candidates = detect::candidates(c.group, c.view, c.now);
    let best = candidates.first().filter(|best| best.member.name != t.to && t.cause.automatic())?;
    let estimate = detect::expected_loss(c.group, c.view, best, until, c.now);
    let fits = c.group.may_lose(fail_over::with_proof(c, &best.member.name, estimate, until));
    let why = format!("{} holds more than {}", best.member.name, t.to);
    // Try this only once. If it changed nothing, an operator is told.
    let again = c.group.history.back().is_some_and(|last| last.failure.as_ref() == Some(&why));
    (fits && !again).then_some(why)
}

/// Why the candidate must not be promoted: it is another process than the chosen one, and may hold less data.
fn restarted(c: &Context<'_>, t: &Transition, to: &MemberSpec) -> Option<String> {
    let status = answer_of(c, t, to)?;
    let other = t.to_run_id.as_ref().is_some_and(|chosen| *chosen != status.run_id);
    other.then(|| format!("{} was restarted before it was promoted", to.name))
}

/// Why a switchover would do harm after all: since its checks the candidate has begun to refuse writes. An operator may
/// move between two members that both refuse them.
fn would_refuse(c: &Context<'_>, t: &Transition, to: &MemberSpec) -> Option<String> {
    let obstacle =
        answer_of(c, t, to).filter(|status| t.planned && !status.is_primary())?.condition.obstacle?;
    let is_no_worse =
        t.cause != Cause::Refusal && hindrances::would_refuse(c.group, t.from.as_ref()?, c.view).is_some();
    (!is_no_worse).then(|| format!("{} would refuse writes as the primary: {obstacle}", to.name))
}

/// The transition waits. An operator may accept the loss, or the missing data may come back.
fn over_budget(c: &Context<'_>, t: &Transition, rule: &'static str, estimate: Estimate) -> Vec<Step> {
    let reason = fail_over::over_budget(c, &t.to, estimate);
    block(c, reason).map_or_default(|command| Context::propose(rule, command))
}

/// Why the transition is given up: the old primary answers again, and it has all the data that would be lost. After a
/// restart its disk may have that data. The rules for restarts find out, once no tail is left to wait for.
fn is_back(c: &Context<'_>, t: &Transition) -> Option<String> {
    let from = old_primary(c, t)?;
    // The last answer to a node that has died with it may still count.
    let is_dead = detect::verdict(c.group, &from.name, c.view, c.now).health == detect::Health::Dead;
    let status = answer_of(c, t, from).filter(|_| !is_dead)?;
    if is_itself(c, status) {
        return status.is_primary().then(|| format!("{} answers again", from.name));
    }
    let has_no_tail = detect::tail(c.group, c.view, &t.to, c.now) == Tail::None;
    has_no_tail.then(|| format!("{} has restarted, and may hold more than {}", from.name, t.to))
}

/// Whether to wait for the passive bound of the old primary, because no node gets an answer from it.
fn waits_out(c: &Context<'_>, t: &Transition, from: &MemberSpec) -> bool {
    !t.planned && answer_of(c, t, from).is_none() && c.group.spec.fence() == FencePolicy::Witness
}

/// The status of a member, if it answers now.
fn answer_of<'a>(c: &Context<'a>, t: &Transition, m: &MemberSpec) -> Option<&'a MemberStatus> {
    c.view.answer(&t.group, &m.name, c.now).map(|(_, status)| status)
}

/// Whether this is the process that was promoted.
fn is_itself(c: &Context<'_>, status: &MemberStatus) -> bool {
    c.group.primary.as_ref().is_some_and(|p| p.lineage.run_id == status.run_id)
}

/// The old primary is silent. The leader detaches the replicas that keep it open, and waits until it has
/// noticed that. Meanwhile it keeps asking the primary to refuse writes, in case that still receives
/// requests. A node on its host kills it, if the group allows that. Where gates are the fence, their proof comes sooner.
fn wait_out(c: &Context<'_>, t: &Transition, from: &MemberSpec, verdict: &Verdict) -> Vec<Step> {
    const RULE: &str = "wait_out";
    let waived_at = host_off::counts_from(c, t);
    let waived = waived_at.filter(|at| *at <= c.now).map(|_| Proof::Waived);
    if let Some(proof) = detect::expired(c.group, t, c.view, c.now).or(waived) {
        let silent = verdict.since.unwrap_or(c.now);
        return confirm_fence(
            c,
            t,
            RULE,
            proof,
            Until::Shut(detect::shut_at(c.group, t, c.view, c.now)),
            silent,
        );
    }
    if let Some((proof, until)) = detect::seal::proof(c.group, t, c.view, c.now) {
        return confirm_fence(c, t, RULE, proof, until, verdict.since.unwrap_or(c.now));
    }
    let (risk, until) = match detect::seal::due_at(c.group, t, c.view, c.now).filter(|at| *at > c.now) {
        Some(at) => ("gates may pass on its replies until their leases are over", at),
        None => (
            "may accept writes until it notices that its replicas are gone",
            detect::expires_at(c.group, t, c.view),
        ),
    };
    c.wait(format!("{} does not answer, and {risk}", from.name), phase_since(c), Some(until));
    let stuck = waived_at.is_none() && c.now.since(phase_since(c)) >= WAIT_OUT_WITHIN;
    if stuck && !detect::can_be_waited_out(c.group, c.view, c.now) {
        let failure = format!("{} does not answer, and too few of its standbys do", from.name);
        return give_up(c, t, RULE, failure);
    }
    let mut steps: Vec<Step> = kill(c, t, from).into_iter().collect();
    let taken = detect::to_take_away(c.group, t, c.view, c.now);
    let detach = |m: &MemberSpec| {
        let promoted = answer_of(c, t, m).is_some_and(MemberStatus::is_primary);
        c.perform(RULE, t.epoch, m, ActionKind::Detach { promoted })
    };
    steps.extend(taken.filter_map(detach));
    let kind = ActionKind::Fence { drain: None, within: FENCE_WITHIN };
    steps.extend(c.perform(RULE, t.epoch, from, kind));
    steps
}

pub(super) fn kill(c: &Context<'_>, t: &Transition, from: &MemberSpec) -> Option<Step> {
    let (_, last) = c.view.last_of_primary(c.group).filter(|_| c.group.spec.may_kill())?;
    let kind = ActionKind::Kill { run_id: last.run_id.clone(), pid: last.pid };
    c.perform("kill", t.epoch, from, kind)
}

fn promote(c: &Context<'_>, t: &Transition) -> Vec<Step> {
    const RULE: &str = "promote";
    let Some(to) = c.group.spec.member(&t.to) else {
        return give_up(c, t, RULE, format!("{} is no longer a member", t.to));
    };
    if detect::verdict(c.group, &to.name, c.view, c.now).health == Health::Dead {
        return give_up(c, t, RULE, format!("{} died before it was promoted", t.to));
    }
    if let Some(why) =
        restarted(c, t, to).or_else(|| is_open_after_all(c, t)).or_else(|| would_refuse(c, t, to))
    {
        return give_up(c, t, RULE, why);
    }
    let estimate = lost_at_last(c, t);
    if !t.may_lose(estimate, c.group) {
        return match is_back(c, t) {
            Some(why) => give_up(c, t, RULE, why),
            None => over_budget(c, t, RULE, estimate),
        };
    }
    let wrong_claim = shards::wrong_claim(c.group, c.view, t).or_else(|| unheard_shard(c, t));
    if let Some(why) = hopeless(c, t, &to.name, ActionVerb::Promote, PROMOTE_WITHIN) {
        return give_up(c, t, RULE, wrong_claim.unwrap_or(why));
    }
    if let Some(why) = wrong_claim {
        c.wait(why, phase_since(c), Some(phase_since(c).after(PROMOTE_WITHIN)));
        return vec![];
    }
    c.perform(RULE, t.epoch, to, ActionKind::Promote(promotion(c, t, to))).into_iter().collect()
}

/// Why a shard whose slots move waits for another one. That may know of a move which no probe has seen.
fn unheard_shard(c: &Context<'_>, t: &Transition) -> Option<String> {
    let other = shards::unheard_shard(c.group, c.view, phase_since(c))?;
    let goes_on_without = t.may_lose(Estimate::UNKNOWN, c.group) || t.keeps_primary();
    (!goes_on_without || c.now.since(phase_since(c)) < OTHER_SHARDS_WITHIN)
        .then(|| format!("slots are moving, and the primary of {other} has not answered"))
}

fn promotion(c: &Context<'_>, t: &Transition, to: &MemberSpec) -> Promotion {
    let others: Vec<&MemberSpec> = c.group.spec.members.iter().filter(|m| m.name != to.name).collect();
    // Without a fence no replica counts. So none is refused, and none has to be admitted again later.
    let admitted = |m: &&MemberSpec| {
        let waits = || keeps_its_data(c.group, m, c.view) || super::rewind::may_diverge(c, t, m);
        c.group.spec.fence() == FencePolicy::None || (answers(c, m) && !waits())
    };
    let names =
        |admit: bool| others.iter().filter(|m| admitted(m) == admit).map(|m| m.name.clone()).collect();
    Promotion {
        expected: t.expected.clone(),
        run_id: t.to_run_id.clone(),
        admit: names(true),
        refuse: names(false),
        witness: fence_quorum::witness_for(c, to, None, None),
        pause: gates::candidate_pause(c, t),
        slots: shards::slots_to_claim(c.group, c.view, &to.name),
        handover: shards::handover(c.group, c.view, t).map(Box::new),
    }
}

/// Fences the other members before the new primary accepts writes. Those that still accept writes come first.
fn redirect(c: &Context<'_>, t: &Transition) -> Vec<Step> {
    const RULE: &str = "redirect";
    // An earlier leader may have opened the primary. The members that it saw fenced may not answer now.
    if let Some(opened) = super::maintain::opened_late(c) {
        return Context::propose(RULE, opened);
    }
    // The new primary may fail before it accepts writes. Then another member takes over, or an operator is
    // told.
    let instead = if c.group.paused.is_some() {
        let said = fail_over::say_who_keeps_it_shut(c);
        said.map_or_default(|said| Context::propose(RULE, said))
    } else {
        fail_over::steps_with_restarts(c)
    };
    if !instead.is_empty() {
        return instead;
    }
    let mut steps = followers(c, RULE);
    let gone = matches!(
        detect::verdict(c.group, &t.to, c.view, c.now).health,
        Health::Dead | Health::Restarted | Health::Demoted
    );
    if let Some(to) = c.group.spec.member(&t.to).filter(|_| may_open(c) && !gone) {
        if gates::have_subscribers_at_old_primary(c, t) {
            // As a replica it would run the messages that its fence has delayed, and they would get them twice.
            steps.retain(|step| step.action().is_none_or(|action| Some(&action.member) != t.from.as_ref()));
        }
        if let Some(wait) = gates::wait(c, t) {
            c.wait(wait.reason, wait.since, wait.until);
            return steps;
        }
        let min_replicas = c.group.primary.as_ref().map_or(0, |p| p.fence.min_replicas);
        steps.extend(c.perform(RULE, t.epoch, to, ActionKind::Open { min_replicas }));
    } else {
        c.wait(format!("another member than {} may accept writes", t.to), phase_since(c), None);
    }
    steps
}

fn settle(c: &Context<'_>, t: &Transition) -> Vec<Step> {
    const RULE: &str = "settle";
    let steps = followers(c, RULE);
    if !steps.is_empty() {
        return steps;
    }
    let away: Vec<&str> = c
        .group
        .spec
        .members
        .iter()
        .filter(|m| m.name != t.to && !attached(c, m))
        .map(|m| m.name.as_str())
        .collect();
    let waited = c.now.since(phase_since(c));
    let note = if away.is_empty() {
        "every member follows".to_owned()
    } else if waited >= SETTLE_WITHIN {
        format!("{} not back yet", away.join(", "))
    } else {
        let since = phase_since(c);
        c.wait(format!("{} must follow {}", away.join(", "), t.to), since, Some(since.after(SETTLE_WITHIN)));
        return vec![];
    };
    let outage_lasts = !away.is_empty() && acknowledgements::none_has_passed(c, t);
    let command = Command::Settle { group: t.group.clone(), epoch: t.epoch, note, outage_lasts, at: c.wall };
    Context::propose(RULE, command)
}

pub(super) fn give_up(c: &Context<'_>, t: &Transition, rule: &'static str, failure: String) -> Vec<Step> {
    let command = Command::RollBack { group: t.group.clone(), epoch: t.epoch, failure, at: c.wall };
    Context::propose(rule, command)
}

/// Why the action of this phase is given up; none while it may still succeed.
fn hopeless(
    c: &Context<'_>,
    t: &Transition,
    member: &MemberName,
    verb: ActionVerb,
    within: Duration,
) -> Option<String> {
    hopeless_after(c, t, member, verb, within, 0..TRIES_MAX)
}

/// Why an action is given up; none while it may still succeed. The time limit counts only after `tries.start`
/// failures; `tries.end` failures always end the attempts.
pub(super) fn hopeless_after(
    c: &Context<'_>,
    t: &Transition,
    member: &MemberName,
    verb: ActionVerb,
    within: Duration,
    tries: Range<u32>,
) -> Option<String> {
    let key = c.key(t.epoch, member, verb);
    if c.view.running.contains(&key) {
        return None;
    }
    let failure = c.view.failures.get(&key);
    if let Some(f) = failure.filter(|f| f.permanent || f.count >= tries.end) {
        return Some(f.message.clone());
    }
    let tried = failure.map_or(0, |f| f.count);
    let late = c.now.since(phase_since(c)) >= within && tried >= tries.start;
    late.then(|| {
        let why = failure.map_or_else(|| "no answer".to_owned(), |f| f.message.clone());
        format!("{} of {member} took longer than {} ms: {why}", verb.word(), within.as_millis())
    })
}

fn phase_since(c: &Context<'_>) -> Moment {
    c.view.phase_since.get(&c.group.spec.name).copied().unwrap_or(c.now)
}

fn old_primary<'a>(c: &Context<'a>, t: &Transition) -> Option<&'a MemberSpec> {
    t.from.as_ref().and_then(|from| c.group.spec.member(from))
}

/// Whether a member follows the primary and has completed its link.
fn attached(c: &Context<'_>, m: &MemberSpec) -> bool {
    let Some(primary) = &c.group.primary else { return false };
    // After a full copy a replica may report its link as up before it is attached. The primary's own list is
    // reliable.
    let counted =
        c.view.freshest(&c.group.spec.name, &primary.member).is_some_and(|(_, s)| s.counts(&m.address));
    let Some((_, status)) = c.view.answer(&c.group.spec.name, &m.name, c.now).filter(|_| counted) else {
        return false;
    };
    let link_up = matches!(&status.role, MemberRole::Replica { link_up: true, .. });
    link_up && status.replid == primary.lineage.start.replid
}
