//! Carries out a run, step by step.
//!
//! A step is committed as begun before its transition starts, and the transition names the step in its reason. So the next
//! leader finds that transition, and starts another only if that one was rolled back.
//!
//! Each leader times a step by its own monotonic clock, from when it first finds the step begun.

use super::planning::{StepDirection, standbys_outside, transition};
use crate::decide::detect::{self, Health};
use crate::decide::transaction_boundary::{self, Boundary};
use crate::report::canary;
use primacy_core::view::Facts;
use primacy_core::{
    CollectOrdered, Draft, Epoch, EvacuatedGroup, GroupKind, GroupName, MemberSpec, Moment, OnFailure, Run,
    RunKind, RunRequest, RunStep, StartTransition, StepState, TransitionOutcome, lost_transaction_words,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a step waits for its checks to pass, and later for the new primary to work. A former Kafka cluster needs
/// some seconds to be a standby.
const STARTS_WITHIN: Duration = Duration::from_secs(45);
/// How long a step tries to start its transition.
const ENDS_WITHIN: Duration = Duration::from_mins(2);
/// How long a step that was rolled back waits with its failure, so that it can name the outage.
const OUTAGE_ENDS_WITHIN: Duration = Duration::from_secs(2);

/// What the leader does for a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Propose this transition, once it has reached its [boundary](transaction_boundary).
    Start(Box<StartTransition>),
    /// Try a read and a write, and pass the result to [`Runner::tried`].
    Try(Trial),
}

/// A read and a write on a Redis server that a step has made the primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trial {
    /// The group.
    pub group: GroupName,
    /// The server.
    pub member: MemberSpec,
    epoch: Epoch,
}

/// What one leader remembers of the run under way.
#[derive(Debug, Default)]
pub struct Runner {
    id: u64,
    /// Since when this leader knows that a step has begun.
    begun: BTreeMap<usize, Moment>,
    /// The trial of each group's primary, and its result once that is known.
    trials: BTreeMap<(GroupName, Epoch), Option<Result<(), String>>>,
}

/// What a step needs next.
enum Next {
    Start(Box<StartTransition>),
    /// The new primary is open, and must be tried.
    Try(Trial),
    /// The new primary serves, as the note says.
    Done(String),
    /// For so long from the begin of the step. Then it fails for this reason.
    Wait(Duration, String),
}

impl Runner {
    /// How often the leader calls [`Runner::advance`] while a run is under way.
    pub const EVERY: Duration = Duration::from_millis(20);

    /// Takes the run in `draft` as far as it can go now. The effects are only for steps that are committed as begun.
    pub fn advance(&mut self, facts: &Facts<'_>, draft: &mut Draft) -> Vec<Effect> {
        let Some(mut run) = draft.progress.run.take() else { return vec![] };
        if self.id != run.id {
            *self = Runner { id: run.id, ..Runner::default() };
        }
        let moving: Vec<usize> =
            (0..run.steps.len()).filter(|n| run.steps[*n].state == StepState::Moving).collect();
        let effects = moving.into_iter().filter_map(|n| self.pursue(facts, &mut run, n, draft)).collect();
        let must_roll_back =
            run.request.on_failure == OnFailure::RollBack && run.count(StepState::Failed) > 0;
        if must_roll_back && run.count(StepState::Moving) == 0 && !run.steps.iter().any(|step| step.undoes) {
            roll_back(&mut run.steps);
        }
        begin_steps(facts, &mut run, draft);
        if run.count(StepState::Moving) == 0 {
            if run.request.kind == RunKind::Evacuation && !must_roll_back {
                keep_away(facts, &run.request.subject, &mut draft.progress.evacuated);
                primacy_core::state::evacuated::note_emptied(
                    facts.state,
                    &run.request.subject,
                    &mut draft.progress,
                );
            }
            super::end(run, draft);
        } else {
            draft.progress.run = Some(run);
        }
        effects
    }

    /// Takes in the result of a trial.
    pub fn tried(&mut self, trial: &Trial, result: Result<(), String>) {
        if let Some(known) = self.trials.get_mut(&(trial.group.clone(), trial.epoch)) {
            *known = Some(result);
        }
    }

    fn pursue(&mut self, facts: &Facts<'_>, run: &mut Run, n: usize, draft: &mut Draft) -> Option<Effect> {
        let waited = facts.now.since(*self.begun.entry(n).or_insert(facts.now));
        let (kind, name) = (run.request.kind, run.reason_of_step(n));
        let (reason, step) = (run.reason_of_step(n), &mut run.steps[n]);
        let group = facts.state.groups.get(&step.group);
        let boundary = group.and_then(|group| transaction_boundary::present(group, facts.view, facts.now));
        let boundary =
            boundary.filter(|(wait, _)| wait.reason.as_ref() == Some(&name)).map(|(_, boundary)| boundary);
        if let Some(Boundary::Awaited { .. }) = boundary {
            // The wait for a transaction boundary has a time limit of its own.
            self.begun.insert(n, facts.now);
        }
        let ended = match next(facts, &run.request, step, reason) {
            // A check may fail for a moment when a long transaction has ended. That must not force a failover.
            Next::Start(start) if boundary.is_some() && !start.planned => return None,
            Next::Start(start) if let Some(Boundary::Missed(why)) = boundary => {
                if run.request.forces(step.undoes) {
                    return Some(Effect::Start(Box::new(StartTransition { loss_accepted: true, ..*start })));
                }
                Err(why)
            }
            Next::Start(_)
                if let Some((within, why)) =
                    canary::drill::delays_start(facts, kind, step, &name, waited) =>
            {
                if waited < within {
                    return None;
                }
                Err(why)
            }
            Next::Try(_) | Next::Done(_) if canary::drill::delays_end(facts, kind, step, &name) => {
                return None;
            }
            Next::Start(start) if waited < ENDS_WITHIN => return Some(Effect::Start(start)),
            Next::Start(start) => Err(format!("the transition to {} was not committed", start.to)),
            Next::Wait(within, _) if waited < within => return None,
            Next::Wait(_, why) => Err(why),
            Next::Done(note) => Ok(note),
            Next::Try(trial) => {
                let (key, to) = ((trial.group.clone(), trial.epoch), &trial.member.name);
                match self.trials.insert(key, None) {
                    Some(None) => return None,
                    Some(Some(Ok(()))) => Ok(format!("{to} answers a read and a write")),
                    Some(Some(Err(why))) if waited >= STARTS_WITHIN => {
                        Err(format!("{to} is the primary, and fails: {why}"))
                    }
                    Some(Some(Err(_))) | None => return Some(Effect::Try(trial)),
                }
            }
        };
        self.trials.retain(|(group, _), _| *group != step.group);
        (step.state, step.note) = match ended {
            Ok(note) => (StepState::Done, note),
            Err(why) => (StepState::Failed, why),
        };
        step.since = draft.at;
        if step.outage_us.is_some() {
            note_move(&run.request, step, &mut draft.progress.evacuated);
        }
        None
    }
}

/// Begins the steps that wait for no other, as many as may move at once. The shards of a Redis Cluster count as one:
/// their clients are the same, and are interrupted only once.
fn begin_steps(facts: &Facts<'_>, run: &mut Run, draft: &Draft) {
    let goes_on = run.count(StepState::Failed) == 0 || run.request.on_failure == OnFailure::Continue;
    let unit = |step: &RunStep| {
        facts.state.groups.get(&step.group).map_or(&step.group, |group| group.spec.service_name()).clone()
    };
    let mut moving: BTreeSet<GroupName> =
        run.steps.iter().filter(|step| step.state == StepState::Moving).map(unit).collect_ordered();
    let mut takes_room = |step: &RunStep| {
        moving.contains(&unit(step))
            || (moving.len() < run.request.at_once.max(1) as usize && moving.insert(unit(step)))
    };
    let may_begin = |step: &RunStep| {
        let has_ended = |other: &RunStep| {
            other.state == StepState::Done || (step.undoes && other.state == StepState::Failed)
        };
        let is_free = step.after.iter().all(|other| run.steps.get(*other as usize).is_none_or(has_ended));
        step.state == StepState::Waiting && (goes_on || step.undoes) && is_free
    };
    let beginning: Vec<usize> =
        (0..run.steps.len()).filter(|n| may_begin(&run.steps[*n]) && takes_room(&run.steps[*n])).collect();
    for n in beginning {
        (run.steps[n].state, run.steps[n].since) = (StepState::Moving, draft.at);
    }
}

/// Adds a step back for each move, in the reverse order.
fn roll_back(steps: &mut Vec<RunStep>) {
    let moved: Vec<RunStep> =
        steps.iter().rev().filter(|step| step.state == StepState::Done).cloned().collect();
    for RunStep { group, from, to, expected_ms, rto_ms, .. } in moved {
        let after =
            steps.last().filter(|last| last.undoes).map(|_| steps.len() as u32 - 1).into_iter().collect();
        steps.push(RunStep { after, undoes: true, ..RunStep::new(group, to, from, expected_ms, rto_ms) });
    }
}

/// Keeps track of what a return must bring back.
fn note_move(request: &RunRequest, step: &RunStep, evacuated: &mut Vec<EvacuatedGroup>) {
    let leaves_site = match request.kind {
        RunKind::Drill => return,
        RunKind::Evacuation => !step.undoes,
        RunKind::Return => step.undoes,
    };
    evacuated.retain(|one| one.group != step.group || one.site != request.subject);
    if leaves_site {
        evacuated.push(EvacuatedGroup {
            group: step.group.clone(),
            site: request.subject.clone(),
            member: step.from.clone(),
        });
    }
}

/// A group that had left its home at `site` before the evacuation must not fail back to it. A return brings it back.
fn keep_away(facts: &Facts<'_>, site: &str, evacuated: &mut Vec<EvacuatedGroup>) {
    for group in facts.state.groups.values().filter(|group| group.spec.policy.failback_ms.is_some()) {
        let is_known = evacuated.iter().any(|one| one.group == group.spec.name && one.site == site);
        let home = group.away_from().filter(|home| home.site.as_str() == site && !is_known);
        evacuated.extend(home.map(|home| EvacuatedGroup {
            group: group.spec.name.clone(),
            site: site.to_owned(),
            member: Some(home.name.clone()),
        }));
    }
}

/// Decides what a step does next, and notes in the step what its transition has cost.
fn next(facts: &Facts<'_>, request: &RunRequest, step: &mut RunStep, reason: String) -> Next {
    let fail = |why: &str| Next::Wait(Duration::ZERO, why.to_owned());
    let found = facts.state.groups.get(&step.group).and_then(|group| Some((group, group.primary_member()?)));
    let Some((group, present)) = found else { return fail("the group was removed") };
    let leaves = (request.kind == RunKind::Evacuation && !step.undoes).then_some(request.subject.as_str());
    let attempts: Vec<_> = group.newest_first().filter(|t| t.reason.as_ref() == Some(&reason)).collect();
    let mut own = attempts.first().copied();
    let outage_us = |t: &primacy_core::Transition| t.outage_ms().map(|ms| (ms * 1_000.0) as u64);
    let rolled_back = attempts.iter().copied().filter(|t| t.outcome == Some(TransitionOutcome::RolledBack));
    step.outage_us = step.outage_us.max(rolled_back.filter_map(outage_us).max());
    if let Some(t) = own.filter(|t| t.outcome == Some(TransitionOutcome::RolledBack)) {
        let why = t.failure.as_deref().unwrap_or("it was rolled back");
        let ended_at = facts.view.phase_since.get(&step.group).copied().unwrap_or(facts.view.leading_since);
        match pause_after(attempts.len(), request.kind) {
            None if t.holds_acknowledgements() && facts.now.since(ended_at) < OUTAGE_ENDS_WITHIN => {
                return Next::Wait(ENDS_WITHIN, why.to_owned());
            }
            None => return fail(why),
            Some(pause) if facts.now.since(ended_at) < pause => {
                return Next::Wait(ENDS_WITHIN, why.to_owned());
            }
            Some(_) => own = None,
        }
    }
    // A failover may have done the work of the step. A drill must show that a switchover works.
    let has_arrived = request.kind != RunKind::Drill
        && leaves.map_or(step.to.as_ref() == Some(&present.name), |site| present.site.as_str() != site);
    match own.or_else(|| group.promotion().filter(|_| has_arrived)) {
        Some(t) if t.opened_at.is_none() => {
            Next::Wait(ENDS_WITHIN, format!("transition {} is still in phase {}", t.epoch, t.phase))
        }
        // After a failover there may be no standby until the lost site is back.
        Some(t) if t.holds_acknowledgements() && (t.planned || t.outcome.is_none()) => {
            Next::Wait(ENDS_WITHIN, format!("the producers of {} wait for a standby", t.to))
        }
        Some(t) => {
            (step.to, step.epoch, step.lost) = (Some(t.to.clone()), Some(t.epoch), Some(t.lost_by_clients()));
            step.outage_us = step.outage_us.max(outage_us(t));
            match (detect::verdict(group, &present.name, facts.view, facts.now).health, &group.spec.kind) {
                _ if present.name != t.to => fail("another failover has followed"),
                (Health::Up, GroupKind::Redis(_)) => {
                    Next::Try(Trial { group: step.group.clone(), member: present.clone(), epoch: t.epoch })
                }
                (Health::Up, GroupKind::Kafka(_)) => {
                    let waits = t.holds_acknowledgements();
                    let state = if waits {
                        "is active, and its producers wait for a standby"
                    } else {
                        "answers its probe"
                    };
                    let lost = lost_transaction_words(t.lost_transactions()).map(|lost| format!("; {lost}"));
                    Next::Done(format!("{} {state}{}", t.to, lost.unwrap_or_default()))
                }
                (Health::Up, GroupKind::Endpoint) => Next::Done(format!("{} answers its probe", t.to)),
                (health, _) => Next::Wait(STARTS_WITHIN, format!("{} is {}", t.to, health.word())),
            }
        }
        None if request.kind == RunKind::Drill && step.from.as_ref() != Some(&present.name) => {
            fail("a failover has come between")
        }
        None => {
            let to = match leaves {
                Some(site) => standbys_outside(facts, group, site).first().copied(),
                None => step.to.as_ref().and_then(|to| group.spec.member(to)),
            };
            let start = to.ok_or_else(|| "no standby can take over".to_owned());
            let goes_back = step.undoes || (request.kind == RunKind::Drill && !step.after.is_empty());
            let direction = if goes_back { StepDirection::Back } else { StepDirection::Forward };
            match start.and_then(|to| transition(facts, group, &to.name, request, direction, reason)) {
                // An open transaction may have rolled the last attempt back.
                Ok(start) if group.spec.is_kafka() && request.forces(goes_back) && !attempts.is_empty() => {
                    Next::Start(Box::new(StartTransition { loss_accepted: true, ..start }))
                }
                Ok(start) => Next::Start(Box::new(start)),
                // The plan has known that already.
                Err(why) if step.to.is_none() => fail(&why),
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
