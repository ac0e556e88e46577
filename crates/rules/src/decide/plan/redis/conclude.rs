//! Turns the outcome of an action into the commands that record it. Each carries its epoch, so a late one is
//! harmless.

use crate::decide::detect::last_turn_time;
use crate::decide::plan::acknowledgements::at_roll_back;
use primacy_core::{
    Acknowledgements, Action, ActionKind, Cause, Command, Estimate, FencePolicy, FenceQuorum, Group, Loss,
    LossTime, MemberName, Outcome, Phase, Position, PromotionResult, Proof, State, Transition, WallTime,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// The commands that record an outcome, in order; none if the next observation shows it anyway.
///
/// `started` is when the action began, `at` is now, both by the leader's wall clock.
pub fn conclude(
    state: &State,
    action: &Action,
    outcome: &Outcome,
    started: WallTime,
    at: WallTime,
) -> Vec<Command> {
    let Some(group) = state.groups.get(&action.group) else { return vec![] };
    if let Outcome::FenceSet { min_replicas, refused } = outcome {
        return fence_set(group, action, *min_replicas, refused, at).into_iter().collect();
    }
    if let Outcome::CaughtUp { is_over: true } = outcome {
        return super::catch_up::admit(group, action, at).into_iter().collect();
    }
    if let (Outcome::RewindEnded(end), ActionKind::Rewind(order)) = (outcome, &action.kind) {
        return super::rewind::conclude(group, &action.member, order, end).into_iter().collect();
    }
    let transition = group.transition.as_ref().filter(|t| t.epoch == action.epoch);
    let Some(transition) = transition else { return vec![] };
    if let (Outcome::TailRecovered { end, fetched_bytes, complete, promoted }, Phase::Rescue) =
        (outcome, transition.phase)
    {
        let promoting = promoted.as_ref().map_or(Duration::ZERO, |(_, took)| *took);
        let rescued_at = at.before(promoting);
        let rescued = rescued(group, transition, action, end, *fetched_bytes, *complete, rescued_at);
        let promoted = promoted.as_ref().and_then(|(promoted, _)| confirm(group, action, promoted, at));
        return [rescued].into_iter().chain(promoted).collect();
    }
    // Gates hold requests from the start of a switchover, and the fence waits for them.
    let is_held = transition.planned && state.admin.journal.progress.gate_nodes.contains_key(&action.group);
    let started = if is_held { started.min(transition.started_at) } else { started };
    single(group, transition, action, outcome, started, at).into_iter().collect()
}

fn single(
    group_state: &Group,
    transition: &Transition,
    action: &Action,
    outcome: &Outcome,
    started: WallTime,
    at: WallTime,
) -> Option<Command> {
    let (group, epoch) = (action.group.clone(), action.epoch);
    match (outcome, transition.phase) {
        (Outcome::Fenced { code, run_id, end, drained_us }, Phase::Fence) => {
            let lineage = &group_state.primary.as_ref()?.lineage;
            let drained = matches!(&action.kind, ActionKind::Fence { drain: Some(_), .. });
            let goes_on = *run_id == lineage.run_id
                && primacy_core::view::failing_sites::overrides_answer(group_state, transition);
            let failure = no_way_on(transition, drained, *run_id == lineage.run_id, *drained_us);
            if let Some(failure) = failure.filter(|_| !goes_on) {
                return Some(Command::RollBack { group, epoch, failure, at });
            }
            let proof = Proof::Acknowledged { code: code.clone() };
            let ours = *run_id == lineage.run_id
                && (end.replid == lineage.start.replid || lineage.previous.as_ref() == Some(&end.replid));
            let (end, drained_us) = (ours.then(|| end.clone()), *drained_us);
            // The witness is back with its primary.
            let witness = group_state.primary.as_ref()?.witness.filter(|_| goes_on);
            // A drained candidate already has the whole stream.
            let rescue = transition.rescue.or(witness).filter(|_| drained_us.is_none());
            let grown = end.as_ref().filter(|_| drained_us.is_none() && rescue.is_none());
            Some(Command::ConfirmFence {
                group,
                epoch,
                proof,
                lost: grown.and_then(|end| lost_by(transition, end)),
                lost_time: transition.lost_time.map(|time| until_fenced(time, transition, at)),
                end,
                drained_us,
                closed_at: if *run_id == lineage.run_id {
                    started
                } else {
                    started.min(transition.detected_at)
                },
                rescue,
                at,
            })
        }
        (Outcome::Promoted(promoted), Phase::Promote) => confirm(group_state, action, promoted, at),
        (Outcome::Opened, Phase::Redirect) => {
            Some(Command::ConfirmOpen { group, epoch, acknowledgements: Acknowledgements::AtOpen, at })
        }
        (Outcome::Lifted, Phase::RollBack) => {
            let acknowledgements = at_roll_back(group_state, transition);
            Some(Command::ConfirmRollBack { group, epoch, acknowledgements, at })
        }
        (
            Outcome::Fenced { .. }
            | Outcome::Promoted(_)
            | Outcome::Opened
            | Outcome::Lifted
            | Outcome::Detached
            | Outcome::Killed
            | Outcome::TailRecovered { .. }
            | Outcome::FenceSet { .. }
            | Outcome::Marked
            | Outcome::Tuned
            | Outcome::CaughtUp { .. }
            | Outcome::RewindEnded(_)
            | Outcome::EpochRaised
            | Outcome::SlotsRepaired
            | Outcome::Following,
            _,
        ) => None,
    }
}

/// The promotion, with the fence quorum that resulted from it.
fn confirm(group: &Group, action: &Action, promoted: &PromotionResult, at: WallTime) -> Option<Command> {
    let (ActionKind::Promote(asked) | ActionKind::RecoverTail { then: Some(asked), .. }) = &action.kind
    else {
        return None;
    };
    let refused = |m: &&MemberName| !promoted.refused.contains(*m);
    let admitted = asked.refuse.iter().filter(refused).chain(&asked.admit).cloned().collect();
    let fence = match group.spec.fence() {
        FencePolicy::Witness => FenceQuorum::at_first(admitted, asked.witness.is_some()),
        FencePolicy::None => FenceQuorum { min_replicas: 0, replicas: admitted },
    };
    Some(Command::ConfirmPromotion {
        group: action.group.clone(),
        epoch: action.epoch,
        lineage: promoted.lineage.clone(),
        fence,
        witness: asked.witness,
        at,
    })
}

/// The loss estimate, raised by what the old primary wrote after the intent, if it reported its end.
fn lost_by(t: &Transition, end: &Position) -> Option<Loss> {
    let known = t.end.as_ref().filter(|known| known.replid == end.replid)?;
    let since = end.offset_bytes.saturating_sub(known.offset_bytes);
    t.lost.bytes().filter(|_| since > 0).map(|lost| Loss::AboutBytes(lost.saturating_add(since)))
}

/// The time of the loss if the old primary wrote on from the intent until it was fenced.
fn until_fenced(time: LossTime, t: &Transition, at: WallTime) -> LossTime {
    let longer = LossTime::new(Duration::ZERO, at.since(t.started_at));
    LossTime { window_ms: time.window_ms.saturating_add(longer.window_ms), ..time }
}

/// Why the transition must be given up although the old primary is fenced: the fence found something else
/// than expected.
fn no_way_on(t: &Transition, drained: bool, same_process: bool, drained_us: Option<u64>) -> Option<String> {
    let from = t.from.as_ref().map_or("the primary", |m| m.as_str());
    let may_have_written_on = !matches!(t.cause, Cause::Death | Cause::Demotion) && !t.has_seen_restart();
    if !same_process && (drained || may_have_written_on) {
        // The new process may lack writes that the previous one accepted. Another transition starts from the
        // data that it has.
        return Some(format!("{from} is another process now"));
    }
    if t.planned && drained && drained_us.is_none() {
        return Some(format!("{} did not catch up with the old primary in time", t.to));
    }
    // The old primary is alive, and may hold writes that no other member has.
    (t.cause == Cause::Silence && !drained).then(|| format!("{from} answers again"))
}

/// The fence of a primary was changed and read back. Refused members leave the quorum, and a higher number is
/// committed.
fn fence_set(
    group: &Group,
    action: &Action,
    in_force: u64,
    refused: &[MemberName],
    at: WallTime,
) -> Option<Command> {
    let primary = group.primary.as_ref().filter(|p| p.epoch == action.epoch)?;
    let mut fence = primary.fence.clone();
    fence.replicas.retain(|m| !refused.contains(m));
    // A smaller quorum may need a lower number, which is committed before it is set.
    let ceiling = FenceQuorum::wanted(fence.replicas.len(), primary.witness.is_some());
    fence.min_replicas =
        if refused.is_empty() { in_force.max(fence.min_replicas) } else { fence.min_replicas.min(ceiling) };
    let (group, epoch, established) = (action.group.clone(), action.epoch, BTreeMap::new());
    (fence != primary.fence).then_some(Command::ChangeFence { group, epoch, fence, established, at })
}

fn rescued(
    group: &Group,
    t: &Transition,
    action: &Action,
    end: &Position,
    fetched_bytes: u64,
    complete: bool,
    at: WallTime,
) -> Command {
    let (residue, Estimate { lost: counted, time }, tail_node) = match &action.kind {
        ActionKind::RecoverTail { residue, lost, tail_node, .. } => (*residue, *lost, Some(*tail_node)),
        _ => (Loss::Unknown, Estimate::UNKNOWN, None),
    };
    let primary = group.primary.as_ref();
    let relied_on = primary.is_some_and(|p| tail_node.is_some() && p.copy_node == tail_node && !p.degraded);
    // A live primary can also end a stream by EOF. It went on after it had ended that of a former witness.
    let by_witness = primary.is_some_and(|p| p.witness == tail_node);
    let complete = complete && by_witness && matches!(t.proof, Some(Proof::ProcessDead { .. }));
    let lost = t.short_of(counted, end.offset_bytes);
    // The estimate for the committed node is that of the intent. The old primary may have written on without its witness.
    let wrote_on =
        lost != counted && tail_node == t.rescue && matches!(t.proof, Some(Proof::Acknowledged { .. }));
    let time = time.map(|time| if wrote_on { until_fenced(time, t, t.phase_since) } else { time });
    let gates_lose_nothing = time.is_some_and(|time| time.gates_lose_nothing);
    let (lost, note) = if complete {
        (
            residue,
            format!("{} has read the tail to its end at {}: {fetched_bytes} bytes", t.to, end.offset_bytes),
        )
    } else if relied_on && lost == counted && (gates_lose_nothing || !group.may_have_degraded()) {
        let note = format!(
            "{} has read all that another site held: {fetched_bytes} bytes; no reply relied on more",
            t.to
        );
        (lost, note)
    } else {
        (lost, format!("{} has read what was left of the tail: {fetched_bytes} bytes", t.to))
    };
    let (group, epoch, end) = (t.group.clone(), t.epoch, Some(end.clone()));
    let is_residue = complete && residue != t.lost;
    let LossTime { lag_ms, window_ms, .. } = last_turn_time();
    let lost_time =
        if is_residue { Some(LossTime { lag_ms, window_ms, ..time.unwrap_or_default() }) } else { time };
    Command::ConfirmRescue {
        group,
        epoch,
        end,
        fetched_bytes,
        lost,
        lost_time,
        aborted_transactions: None,
        note,
        at,
    }
}
