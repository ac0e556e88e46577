//! Drills, evacuations and returns.
//!
//! The problem: a run outlasts a leader. The idea: its whole state is in the replicated journal. The leader reads that,
//! finds the next thing to do, and writes it back, unless another leader has written meanwhile.
//!
//! A run starts transitions only through the checks of an operator's request. No failover waits for a run.

mod planning;
mod runner;
pub(crate) mod schedule;
mod window;

pub use planning::plan;
pub use runner::{Effect, Runner, Trial};
pub use window::Window;

use crate::check::Refusal;
use crate::view::Facts;
use crate::{Draft, GroupName, Journal, PeriodKind, Record, Run, RunKind, RunRequest, RunStep, StepState};
use std::time::Duration;

/// Starts a planned run, and returns it with its id. A drill that has failed its checks ends at once, so that the
/// record has it.
///
/// # Errors
/// Another run is under way. Only an evacuation may end one, and only a drill.
pub fn start(mut run: Run, draft: &mut Draft) -> Result<Run, Refusal> {
    let replaces =
        |other: &mut Run| (run.request.kind, other.request.kind) == (RunKind::Evacuation, RunKind::Drill);
    if let Some(drill) = draft.progress.run.take_if(replaces) {
        end(drill, draft);
    }
    if let Some(other) = &draft.progress.run {
        let message =
            format!("{} {} is under way; wait until it has ended", other.request.kind.word(), other.id);
        return Err(Refusal { code: "run_in_progress", message });
    }
    run.id = draft.next_number();
    if let Some(group) = run.request.drilled_group() {
        draft.progress.drills.entry(group).or_default().tried_at = Some(draft.at);
    }
    if !run.may_start() {
        return Ok(end(run, draft));
    }
    draft.progress.run = Some(run.clone());
    Ok(run)
}

/// Starts the drill of the first group that is due and passes its checks, unless a group is down or a site is
/// evacuated.
pub(crate) fn start_scheduled(facts: &Facts<'_>, due: &[GroupName], rtt: Duration, draft: &mut Draft) {
    let is_down = draft.progress.open.iter().any(|period| period.kind == PeriodKind::Outage);
    if is_down || draft.progress.run.is_some() || !draft.progress.evacuated.is_empty() {
        return;
    }
    let planned = |group: &GroupName| {
        let request = RunRequest::new(RunKind::Drill, group.as_str(), "schedule");
        plan(facts, request, rtt).ok().filter(Run::may_start)
    };
    if let Some(run) = due.iter().find_map(planned) {
        let started = start(run, draft);
        debug_assert!(started.is_ok(), "no other run is under way");
    }
}

/// Moves a run into the record.
fn end(mut run: Run, draft: &mut Draft) -> Run {
    for step in
        run.steps.iter_mut().filter(|step| matches!(step.state, StepState::Waiting | StepState::Moving))
    {
        step.state = StepState::Skipped;
    }
    let (request, drilled) = (&run.request, run.request.drilled_group());
    let is_late = |step: &RunStep| {
        step.rto_ms.zip(step.outage_us).is_some_and(|(rto_ms, us)| us > rto_ms.saturating_mul(1_000))
    };
    run.passed =
        run.steps.iter().all(|step| step.state == StepState::Done && !(drilled.is_some() && is_late(step)));
    run.ended_at = Some(draft.at);
    if let Some(group) = drilled.clone().filter(|_| run.passed) {
        let times = draft.progress.drills.entry(group).or_default();
        (times.passed_at, times.announced_at) = (Some(draft.at), None);
    }
    if request.kind == RunKind::Return && run.passed {
        draft.progress.evacuated.retain(|evacuated| evacuated.site != request.subject);
    }
    let (name, (severity, verdict)) =
        (request.kind.word(), if run.passed { ("info", "passed") } else { ("warning", "failed") });
    let summary = format!("{name} {} of {} has {verdict}", run.id, request.subject);
    draft.alert(name, drilled.as_ref(), (severity, "event"), summary);
    draft.put(Journal::key_of_number(run.id), draft.at, Record::Run(run.clone()));
    run
}
