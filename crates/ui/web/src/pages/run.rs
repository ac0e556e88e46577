//! A drill, an evacuation or a return: its plan, and how far it has come.

use crate::layout::Page;
use crate::params::Params;
use crate::parts::{badge, checks, named, notice, paged, prose, table, when};
use crate::problem::Problem;
use crate::visit::Visit;
use maud::{Html, html};
use primacy_show::run::RunReport;
use primacy_show::screen::table::Tone;
use primacy_show::screen::units::millis;
use primacy_show::vocabulary::{RunOutcome, StepState};
use primacy_wire::v1;

pub(super) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let id = visit.params.number("id").ok_or_else(|| Problem::missing("run", visit.params.text("id")))?;
    let run = RunReport::from(match visit.committed.run.clone().filter(|run| run.id == id) {
        Some(run) => run,
        None => visit.recovery().get_run(v1::GetRunRequest { id }).await?.into_inner(),
    });
    let body = html! {
        div.heading { h1 { (title(&run)) } (outcome(&run.outcome)) }
        div.card.stack {
            p {
                "Started " (when(visit.now_us, run.started_at)) " by " (run.requested_by) @if let Some(reason) = &run.reason {
                    ": " (reason)
                }
            }
            @if run.ended_at.is_some() { p { (run.result()) } } @else { (progress(&run)) }
        }
        @if let Some(why) = run.failure() { (notice(Tone::Bad, "It has failed", &prose(&why))) }
        (steps(&run, &visit.params))
        section #checks { h2 { "Checked before" } (checks(&run.checks)) }
    };
    Ok(Page { title: title(&run), body })
}

/// Empty while nothing runs.
pub(crate) fn under_way(visit: &Visit) -> Html {
    html! {
        @if let Some(run) = visit.committed.run.clone().map(RunReport::from) {
            (notice(Tone::Busy, &format!("{} is under way", title(&run)), &html! {
                (progress(&run)) a href={ "run?id=" (run.id) } { "Follow it" }
            }))
        }
    }
}

pub(crate) fn steps(run: &RunReport, params: &Params) -> Html {
    let (shown, pager) = paged(&run.steps, params, "steps");
    let rows = html! {
        @for step in shown {
            tr {
                td { (named("group", &step.group)) }
                td { span.name { (step.from) " → " (step.to) @if step.undoes { " (back)" } } }
                td { (state(&step.state)) }
                td {
                    @match step.outage_ms {
                        Some(ms) => (millis(ms)), None => { "about " (millis(step.expected_ms as f64)) }
                    }
                }
                td.text {
                    @if let Some(lost) = step.lost { (lost.words()) "; " } (prose(&step.note))
                    @if let Some(canary) = &step.canary { p { (canary.words()) } }
                }
            }
        }
    };
    html! {
        section #steps {
            h2 { "Plan" }
            (table("Plan", &["Group", "Primary", "State", "Outage", "Note"], "No group has to move.", &rows))
            (pager)
        }
    }
}

pub(super) fn title(run: &RunReport) -> String {
    let (first, rest) = run.kind.word().split_at_checked(1).unwrap_or_default();
    format!("{}{rest} of {}", first.to_uppercase(), run.subject)
}

pub(super) fn outcome(outcome: &RunOutcome) -> Html {
    let tone = match outcome {
        RunOutcome::Passed => Tone::Good,
        RunOutcome::Failed => Tone::Bad,
        RunOutcome::UnderWay => Tone::Busy,
        RunOutcome::Planned | RunOutcome::NothingToMove | RunOutcome::Other(_) => Tone::Plain,
    };
    badge(tone, outcome.word())
}

fn state(state: &StepState) -> Html {
    let tone = match state {
        StepState::Done => Tone::Good,
        StepState::Failed => Tone::Bad,
        StepState::Moving => Tone::Busy,
        StepState::Waiting | StepState::Skipped | StepState::Other(_) => Tone::Plain,
    };
    badge(tone, state.word())
}

fn progress(run: &RunReport) -> Html {
    let (done, all) =
        (run.steps.iter().filter(|step| step.state == StepState::Done).count(), run.steps.len());
    html! { p { progress aria-label="Steps done" value=(done) max=(all) {} " " (done) " of " (all) " done" } }
}
