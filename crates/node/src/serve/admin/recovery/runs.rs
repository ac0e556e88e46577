//! Carries out a run, step by step.
//!
//! A step is committed as begun before its transition starts, and the transition names the step in its reason. So the next
//! leader finds that transition, and starts another only if that one was rolled back.

use super::super::super::Shared;
use super::super::super::forward::UNARY_WITHIN;
use super::draft::{Draft, key_of_number};
use super::plans::{Facts, primary};
use futures::future::join_all;
use primacy_core::detect::{self, Health};
use primacy_core::{Command, GroupKind, GroupName, MemberSpec, StartTransition, TransitionOutcome, WallTime};
use primacy_wire::v1::{self, OnFailure, RunKind, StepState};
use std::time::Duration;

/// How long a step waits for its checks to pass. A former Kafka cluster needs some seconds to be a standby.
const STARTS_WITHIN: Duration = Duration::from_secs(45);
const ENDS_WITHIN: Duration = Duration::from_mins(2);

pub(super) fn word(kind: RunKind) -> &'static str {
    match kind {
        RunKind::Drill | RunKind::Unspecified => "drill",
        RunKind::Evacuation => "evacuation",
        RunKind::Return => "return",
    }
}

/// Returns the run with its id. One that has failed its checks ends at once.
pub(super) fn start(mut run: v1::Run, draft: &mut Draft<'_>) -> v1::Run {
    run.id = draft.next_number();
    if let Some(request) = run.request.as_ref().filter(|request| request.kind() == RunKind::Drill) {
        draft.drilled(&request.subject).tried_at_us = Some(draft.at.0);
    }
    if run.checks.iter().all(|check| check.passed) {
        draft.progress.run = Some(run.clone());
        run
    } else {
        end(run, draft)
    }
}

pub(super) fn end(mut run: v1::Run, draft: &mut Draft<'_>) -> v1::Run {
    let request = run.request.clone().unwrap_or_default();
    let is_drill = request.kind() == RunKind::Drill;
    for step in
        run.steps.iter_mut().filter(|step| matches!(step.state(), StepState::Waiting | StepState::Moving))
    {
        step.set_state(StepState::Skipped);
    }
    let is_late = |step: &v1::RunStep| {
        step.rto_ms.zip(step.outage_us).is_some_and(|(rto_ms, us)| us > rto_ms.saturating_mul(1_000))
    };
    run.passed = run.steps.iter().all(|step| step.state() == StepState::Done && !(is_drill && is_late(step)));
    run.ended_at_us = Some(draft.at.0);
    if is_drill && run.passed {
        let at_us = draft.at.0;
        let drilled = draft.drilled(&request.subject);
        (drilled.passed_at_us, drilled.announced_at_us) = (Some(at_us), None);
    }
    if request.kind() == RunKind::Return && run.passed {
        draft.progress.evacuated.retain(|evacuated| evacuated.site != request.subject);
    }
    let (name, (severity, verdict)) =
        (word(request.kind()), if run.passed { ("info", "passed") } else { ("warning", "failed") });
    let group = if is_drill { request.subject.as_str() } else { "" };
    draft.alert(
        name,
        group,
        (severity, "event"),
        format!("{name} {} of {} has {verdict}", run.id, request.subject),
    );
    draft.put(
        key_of_number(run.id),
        draft.at,
        &v1::RecoveryRecord { run: Some(run.clone()), ..Default::default() },
    );
    run
}

pub(super) async fn advance(shared: &Shared, draft: &mut Draft<'_>) {
    let Some(mut run) = draft.progress.run.take() else { return };
    let (request, id, at) = (run.request.clone().unwrap_or_default(), run.id, draft.at);
    let moving = run.steps.iter_mut().enumerate().filter(|(_, step)| step.state() == StepState::Moving);
    let reason = |n: usize| format!("{} {id} of {}, step {}", word(request.kind()), request.subject, n + 1);
    for step in join_all(moving.map(|(n, step)| pursue(shared, &request, step, reason(n), at)))
        .await
        .into_iter()
        .flatten()
    {
        note_move(&request, step, &mut draft.progress.evacuated);
    }
    let count = |run: &v1::Run, state| run.steps.iter().filter(|step| step.state() == state).count();
    let has_failed = count(&run, StepState::Failed) > 0;
    if has_failed
        && request.on_failure() == OnFailure::RollBack
        && count(&run, StepState::Moving) == 0
        && !run.steps.iter().any(|step| step.undoes)
    {
        roll_back(&mut run.steps);
    }
    let mut room = (request.at_once.max(1) as usize).saturating_sub(count(&run, StepState::Moving));
    for n in 0..run.steps.len() {
        let step = &run.steps[n];
        let is_allowed = step.undoes || !has_failed || request.on_failure() == OnFailure::Continue;
        let is_passed = |other: &u32| {
            run.steps.get(*other as usize).is_none_or(|other| {
                other.state() == StepState::Done || (step.undoes && other.state() == StepState::Failed)
            })
        };
        if room > 0 && is_allowed && step.state() == StepState::Waiting && step.after.iter().all(is_passed) {
            enter(&mut run.steps[n], StepState::Moving, at);
            room -= 1;
        }
    }
    if count(&run, StepState::Moving) == 0 {
        end(run, draft);
    } else {
        draft.progress.run = Some(run);
    }
}

fn enter(step: &mut v1::RunStep, state: StepState, at: WallTime) {
    step.set_state(state);
    step.since_us = at.0;
}

/// Adds a step back for each move, in the reverse order.
fn roll_back(steps: &mut Vec<v1::RunStep>) {
    let moved: Vec<v1::RunStep> =
        steps.iter().rev().filter(|step| step.state() == StepState::Done).cloned().collect();
    for v1::RunStep { group, from, to, expected_ms, rto_ms, .. } in moved {
        let after =
            steps.last().filter(|last| last.undoes).map(|_| steps.len() as u32 - 1).into_iter().collect();
        steps.push(v1::RunStep {
            group,
            from: to,
            to: from,
            after,
            expected_ms,
            rto_ms,
            undoes: true,
            ..Default::default()
        });
    }
}

/// Keeps track of what a return must bring back.
fn note_move(request: &v1::StartRunRequest, step: &v1::RunStep, evacuated: &mut Vec<v1::Evacuated>) {
    if request.kind() != RunKind::Drill {
        evacuated.retain(|one| one.group != step.group || one.site != request.subject);
        let member = match (request.kind(), step.undoes) {
            (RunKind::Evacuation, false) | (RunKind::Return, true) => step.from.clone(),
            _ => return,
        };
        evacuated.push(v1::Evacuated { group: step.group.clone(), site: request.subject.clone(), member });
    }
}

/// What a step needs next.
enum Next {
    Start(Box<StartTransition>),
    /// The new primary is open. A Redis server is tried.
    Try(GroupName, Option<MemberSpec>),
    /// For so long from the begin of the step.
    Wait(Duration, String),
}

/// Returns the step if its group has arrived.
async fn pursue<'a>(
    shared: &Shared,
    request: &v1::StartRunRequest,
    step: &'a mut v1::RunStep,
    reason: String,
    at: WallTime,
) -> Option<&'a v1::RunStep> {
    let (within, why) = match shared.with_facts(|facts| look(facts, request, step, reason, at)).ok()? {
        Next::Wait(within, why) => (within, why),
        Next::Start(start) => {
            let started = shared.consensus.propose(Command::StartTransition(start), UNARY_WITHIN).await;
            (ENDS_WITHIN, started.err()?.to_string())
        }
        Next::Try(group, server) => {
            let tried = match server {
                Some(server) => shared
                    .services
                    .links
                    .try_read_and_write(&group, &server)
                    .await
                    .map(|()| "answers a read and a write"),
                None => Ok("answers its probe"),
            };
            match tried {
                Ok(found) => {
                    step.note = format!("{} {found}", step.to);
                    enter(step, StepState::Done, at);
                    return Some(step);
                }
                Err(why) => (STARTS_WITHIN, format!("{} is the primary, and fails: {why}", step.to)),
            }
        }
    };
    if at.since(WallTime(step.since_us)) < within {
        return None;
    }
    step.note = why;
    enter(step, StepState::Failed, at);
    step.outage_us.is_some().then_some(step)
}

fn look(
    facts: &Facts<'_>,
    request: &v1::StartRunRequest,
    step: &mut v1::RunStep,
    reason: String,
    at: WallTime,
) -> Next {
    let fail = |why: &str| Next::Wait(Duration::ZERO, why.to_owned());
    let Some((group, present)) = facts.group(&step.group).and_then(|group| Some((group, primary(group)?)))
    else {
        return fail("the group was removed");
    };
    let leaves = (request.kind() == RunKind::Evacuation && !step.undoes).then_some(request.subject.as_str());
    let newest_first = group.transition.iter().chain(group.history.iter().rev());
    let attempts: Vec<_> = newest_first.filter(|t| t.reason.as_ref() == Some(&reason)).collect();
    let mut own = attempts.first().copied();
    if let Some(t) = own.filter(|t| t.outcome == Some(TransitionOutcome::RolledBack)) {
        let why = t.failure.as_deref().unwrap_or("it was rolled back");
        match pause_after(attempts.len(), request.kind()) {
            None => return fail(why),
            Some(pause) if at.since(t.phase_since) < pause => return Next::Wait(ENDS_WITHIN, why.to_owned()),
            Some(_) => own = None,
        }
    }
    // A failover may have done the work of the step.
    let has_arrived = leaves.map_or(present.name.as_str() == step.to, |site| present.site.as_str() != site);
    match own.or_else(|| group.promotion().filter(|_| has_arrived)) {
        Some(t) if t.opened_at.is_none() => {
            Next::Wait(ENDS_WITHIN, format!("transition {} is still in phase {}", t.epoch, t.phase))
        }
        Some(t) => {
            (step.to, step.epoch, step.lost) = (t.to.to_string(), Some(t.epoch.0), Some((&t.lost).into()));
            step.outage_us = Some((t.outage_ms().unwrap_or(0.0) * 1_000.0) as u64);
            match detect::verdict(group, &present.name, facts.view, facts.at).health {
                _ if present.name != t.to => fail("another failover has followed"),
                Health::Up => {
                    Next::Try(group.spec.name.clone(), (group.spec.is_redis()).then(|| present.clone()))
                }
                health => Next::Wait(STARTS_WITHIN, format!("{} is {}", t.to, health.word())),
            }
        }
        None if request.kind() == RunKind::Drill && present.name.as_str() != step.from => {
            fail("a failover has come between")
        }
        None => {
            let to = match leaves {
                Some(site) => facts.outside(group, site).first().copied(),
                None => group.spec.members.iter().find(|member| member.name.as_str() == step.to),
            };
            let start = to.ok_or_else(|| "no standby can take over".to_owned());
            match start.and_then(|to| facts.transition(group, &to.name, request, reason)) {
                Ok(start) => Next::Start(Box::new(start)),
                // The plan has known that already.
                Err(why) if step.to.is_empty() => fail(&why),
                Err(why) => Next::Wait(STARTS_WITHIN, why),
            }
        }
    }
}

/// How long a step waits after so many switchovers that were rolled back; none if it gives up. A busy server may miss a
/// time limit once, but each attempt interrupts the writes. A drill must report the first failure.
fn pause_after(attempts: usize, kind: RunKind) -> Option<Duration> {
    let pauses = [2, 5, 10].map(Duration::from_secs);
    pauses.get(attempts.checked_sub(1)?).copied().filter(|_| kind != RunKind::Drill)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_switchover_is_repeated_three_times_in_an_evacuation_and_never_in_a_drill() {
        let pauses = |kind| (1..).map_while(|attempts| pause_after(attempts, kind)).collect::<Vec<_>>();
        assert_eq!((pauses(RunKind::Evacuation).len(), pauses(RunKind::Drill).len()), (3, 0));
        assert!(pauses(RunKind::Return).iter().sum::<Duration>() < STARTS_WITHIN / 2);
    }
}
