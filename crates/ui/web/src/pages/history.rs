//! The transitions of a group, each as a timeline of its phases with the evidence.

use crate::params::link;
use crate::parts::{badge, paged, when};
use crate::problem::Problem;
use crate::snapshot::GroupView;
use crate::visit::Visit;
use maud::{Html, html};
use primacy_core::{Group, Transition};
use primacy_show::recovery::date;
use primacy_show::screen::units::millis;
use primacy_show::transition::{PhaseReport, TransitionReport, outcome_tone, why};
use primacy_show::vocabulary::TransitionState;
use primacy_show::{Stamp, ms};

/// The transition under way, or else the one that the URL names.
pub(super) fn in_focus(visit: &Visit, group: &GroupView) -> Result<Html, Problem> {
    let is_meant = |t: &Transition| t.outcome.is_none() || Some(t.epoch.0) == visit.params.number("epoch");
    Ok(html! {
        @if let Some(transition) = transitions(visit, group)?.into_iter().find(is_meant) {
            section #transition {
                h2 { "Transition " (transition.epoch.0) }
                div.card.stack {
                    div.summary { (summary(visit, &(&transition).into())) } (timeline(visit, &transition))
                }
            }
        } @else if let Some(epoch) = visit.params.number("epoch") {
            p.card { "This node has no transition " (epoch) " of this group. The report has old ones." }
        }
    })
}

pub(super) fn list(visit: &Visit, group: &GroupView) -> Result<Html, Problem> {
    let (all, name) = (transitions(visit, group)?, group.name().as_str());
    let (shown, pager) = paged(&all, &visit.params, "history");
    Ok(html! {
        @if all.is_empty() { p.card.empty { "No transition yet." } }
        @for transition in shown {
            @let epoch = transition.epoch.0.to_string();
            details.card id={ "epoch-" (epoch) } {
                summary { span.summary { (summary(visit, &transition.into())) } }
                (timeline(visit, transition))
                a.small href=(link("group", &[("name", name), ("epoch", &epoch)])) {
                    "Link to transition " (epoch)
                }
            }
        }
        (pager)
        @if all.len() >= Group::HISTORY_MAX {
            p { a href=(link("report", &[("group", name)])) { "The report has the earlier transitions." } }
        }
    })
}

/// The newest first.
pub(super) fn transitions(visit: &Visit, group: &GroupView) -> Result<Vec<Transition>, Problem> {
    let kept = visit.visitor.history(group.name()).unwrap_or_default().transitions;
    Ok(kept.into_iter().rev().map(Transition::try_from).collect::<Result<_, _>>()?)
}

fn summary(visit: &Visit, t: &TransitionReport) -> Html {
    html! {
        strong { @if let Some(from) = &t.from { (from) " " } "→ " (t.to) }
        (badge(outcome_tone(&t.outcome), if t.outcome == TransitionState::Waiting { "under way" } else { t.outcome.word() }))
        span {
            @if t.from.is_none() {
                "first primary"
            } @else {
                @if t.planned { "switchover" } @else { "failover" } " (" (t.cause) ")"
            }
        }
        @if let Some(outage) = t.outage_ms.filter(|_| t.from.is_some()) {
            span { (millis(outage)) " without writes, " (t.loss_words()) }
        } @else if t.writes_wait() {
            span { "writes still wait for a standby, " (t.loss_words()) }
        } @else if t.from.is_none() && !t.is_first_ever() {
            span { (t.loss_words()) }
        }
        span.soft { (when(visit.now_us, t.started_at)) }
    }
}

fn timeline(visit: &Visit, transition: &Transition) -> Html {
    let mut report = TransitionReport::from(transition);
    let phase = |name: &str, started_at, ms, note: &str| PhaseReport {
        name: name.to_owned(),
        started_at,
        ms,
        note: note.to_owned(),
    };
    let detection = (report.detected_ms > 0.0).then(|| {
        phase("detect", report.detected_at, report.detected_ms, "from the first sign to the decision")
    });
    let since_us = transition.phase_since.0;
    let running = transition.outcome.is_none().then(|| {
        phase(
            transition.phase.word(),
            Stamp(since_us),
            ms(visit.now_us.saturating_sub(since_us)),
            "under way",
        )
    });
    let phases: Vec<_> =
        detection.into_iter().chain(std::mem::take(&mut report.phases)).chain(running).collect();
    let begin_ms = |phase: &PhaseReport| ms(phase.started_at.0.saturating_sub(report.detected_at.0));
    let whole_ms = phases.iter().map(|phase| begin_ms(phase) + phase.ms).fold(0.001, f64::max);
    // The last percent is for the least width of a bar.
    let share = |part_ms: f64, least: f64| format!("{:.1}%", 99.0 * part_ms / whole_ms + least);
    html! {
        ol.timeline.running[transition.outcome.is_none()] {
            @for phase in &phases {
                li {
                    span { (phase.name) }
                    svg aria-hidden="true" {
                        rect x=(share(begin_ms(phase), 0.0)) width=(share(phase.ms, 1.0)) height="100%"
                            rx="2" {}
                    }
                    span { (millis(phase.ms)) }
                    span.soft { (phase.note) }
                }
            }
        }
        ul.evidence aria-label="Evidence" {
            li { "started " (date(report.started_at)) " UTC" }
            @for line in why(&report) { li { (line) } }
        }
    }
}
