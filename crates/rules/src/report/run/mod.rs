//! Drills, evacuations and returns.
//!
//! The problem: a run outlasts a leader. The idea: its whole state is in the replicated journal. The leader reads that,
//! finds the next thing to do, and writes it back, unless another leader has written meanwhile.
//!
//! A run starts transitions only through the checks of an operator's request. No failover waits for a run.

mod planning;
mod runner;
pub(crate) mod schedule;

pub use planning::plan;
pub use runner::{Effect, Runner, Trial};

use crate::decide::check::Refusal;
use primacy_core::state::evacuated::evacuated_words;
use primacy_core::state::findings::Rule;
use primacy_core::view::Facts;
use primacy_core::{
    AlertStatus, Draft, GroupName, Journal, PeriodKind, Progress, Record, Run, RunKind, RunRequest, RunStep,
    StepState,
};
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
        return Err(Refusal { code: Rule::RunInProgress, message });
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

/// Starts the drill of the first group that is due and passes its checks, unless all drills are held back.
pub(crate) fn start_scheduled(facts: &Facts<'_>, due: &[GroupName], rtt: Duration, draft: &mut Draft) {
    if due.is_empty() || holds_drills(facts, &draft.progress).is_some() {
        return;
    }
    if let Some(run) = due.iter().find_map(|group| scheduled(facts, group, rtt).ok()) {
        let started = start(run, draft);
        debug_assert!(started.is_ok(), "no other run is under way");
    }
}

/// Why the drill of a group does not start although it is due. None while it runs.
pub(crate) fn why_drill_waits(facts: &Facts<'_>, group: &GroupName, rtt: Duration) -> Option<String> {
    let progress = &facts.state.admin.journal.progress;
    if progress.run.as_ref().is_some_and(|run| run.request.drilled_group().as_ref() == Some(group)) {
        return None;
    }
    holds_drills(facts, progress).or_else(|| scheduled(facts, group, rtt).err())
}

fn holds_drills(facts: &Facts<'_>, progress: &Progress) -> Option<String> {
    let under_way =
        progress.run.as_ref().map(|run| format!("{} {} is under way", run.request.kind.word(), run.id));
    // Outages are not named, because the reader may see only some groups.
    let is_down = || progress.open.iter().any(|period| period.kind == PeriodKind::Outage);
    let keeps_failing = |site| {
        Some(primacy_core::view::failing_sites::Instability::from_site(site, facts.view)?.words_of_site(site))
    };
    under_way
        .or_else(|| facts.view.evacuated.first().map(|site| evacuated_words(site)))
        .or_else(|| facts.view.nodes.values().find_map(keeps_failing))
        .or_else(|| is_down().then(|| "a group has an outage".to_owned()))
}

/// The scheduled drill of a group, or the check that it fails.
fn scheduled(facts: &Facts<'_>, group: &GroupName, rtt: Duration) -> Result<Run, String> {
    let request = RunRequest::new(RunKind::Drill, group.as_str(), "schedule");
    let run = plan(facts, request, rtt).map_err(|refusal| refusal.message)?;
    let failed = run.checks.iter().find(|check| !check.passed).map(|check| check.detail.clone());
    failed.map_or(Ok(run), Err)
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
    run.passed = run.may_start()
        && run
            .steps
            .iter()
            .all(|step| step.state == StepState::Done && !(drilled.is_some() && is_late(step)));
    run.passed &= run.steps.iter().all(crate::report::canary::drill::accepts);
    run.ended_at = Some(draft.at);
    if let Some(group) = drilled.clone().filter(|_| run.passed) {
        let times = draft.progress.drills.entry(group).or_default();
        (times.passed_at, times.announced_at) = (Some(draft.at), None);
    }
    if request.kind == RunKind::Return && run.passed {
        draft.progress.evacuated.retain(|evacuated| evacuated.site != request.subject);
        draft.progress.emptied_sites.remove(&request.subject);
    }
    let (severity, verdict) = match (run.passed, run.steps.is_empty()) {
        (true, true) => ("info", "had nothing to move"),
        (true, false) => ("info", "has passed"),
        (false, _) => ("warning", "has failed"),
    };
    let (name, reason) = (request.kind.word(), request.reason.as_ref().map(|why| format!(" ({why})")));
    let summary = format!("{name} {} of {}{} {verdict}", run.id, request.subject, reason.unwrap_or_default());
    draft.alert(name, drilled.as_ref(), severity, AlertStatus::Event, summary);
    draft.put(Journal::key_of_number(run.id), draft.at, Record::Run(run.clone()));
    run
}
