//! Objectives with their verdicts, drills and their schedule, and evacuations.

use super::{report, run, site};
use crate::action::{self, Verb};
use crate::layout::Page;
use crate::params::Period;
use crate::parts::{badge, field, is_found, named, notice, or_dash, paged, prose, table, when};
use crate::visit::Visit;
use maud::{Html, html};
use primacy_core::Scope;
use primacy_show::recovery::{self, LastDrill, RecoveryReport, Verdict, date, percent};
use primacy_show::screen::table::Tone;
use primacy_show::screen::units::millis;
use std::sync::Arc;
use std::time::Duration;

/// A report reads the archive, and asks every standby for its memory.
const REPORT_LASTS: Duration = Duration::from_secs(30);

pub(super) async fn page(visit: &Visit) -> Page {
    let (params, committed) = (&visit.params, &visit.committed);
    // Viewers of all groups share a report. Each change of the grants is an entry of the audit trail.
    let viewer = visit.visitor.identity().filter(|_| !visit.sees_all);
    let key = format!("{viewer:?} {} {}", committed.audit_last, committed.run.is_some());
    let read = async { report::read(visit, &[], Period::default()).await.map(Arc::new) };
    let report = visit.web.reports.get(key, REPORT_LASTS, read).await;
    let body = html! {
        h1 { "Recovery" }
        (run::under_way(visit))
        @match &report {
            Ok(report) => { (objectives(visit, report)) (runs(visit, report)) },
            Err(problem) => (problem.notice()),
        }
        div.columns #plans {
            section { h2 { "Schedule of drills" } (schedule(visit)) }
            section { h2 { "Evacuation" } (sites(visit)) }
        }
        section #report {
            h2 { "Report" }
            p.soft {
                "The verdicts with their evidence, to print or to save. Without dates it covers "
                (report::DAYS) " days."
            }
            form.card.filter action="report" {
                (field(params, "Only the group", "group", "text")) (field(params, "From", "since", "date"))
                (field(params, "To", "until", "date"))
                button { "Open the report" }
            }
        }
    };
    Page { title: "Recovery".to_owned(), body }
}

fn objectives(visit: &Visit, report: &RecoveryReport) -> Html {
    let mut verdicts = recovery::verdicts(report);
    let (headline, tone) = recovery::headline(&verdicts);
    verdicts.retain(|verdict| is_found(&visit.params, verdict.group));
    let (shown, pager) = paged(&verdicts, &visit.params, "objectives");
    let columns =
        ["Group", "Recovery time", "Recovery point", "Availability", "Last drill", "Next drill", "Action"];
    html! {
        (notice(tone, &headline, &html! {
            "Since " (date(report.since)) ", judged " (when(visit.now_us, report.until)) ". "
            (recovery::caveat(report).unwrap_or_default())
            " " a href="report" { "The report has the evidence." }
        }))
        section #objectives {
            div.heading {
                h2 { "Objectives" }
                form.filter role="search" { (field(&visit.params, "Group", "q", "search")) button { "Search" } }
            }
            (table("Objectives", &columns, "No such group has a record.", &html! {
                @for verdict in shown { (objective(visit, verdict)) }
            }))
            (pager)
        }
    }
}

fn objective(visit: &Visit, verdict: &Verdict<'_>) -> Html {
    let (record, outlook) = (verdict.record, verdict.record.outlook.as_ref());
    html! {
        tr {
            td { (named("group", verdict.group)) }
            @for (standing, objective) in [(verdict.rto, record.rto_ms.map(|ms| millis(ms as f64))), (verdict.rpo, record.rpo.clone())] {
                td {
                    (badge(standing.tone(), standing.word())) @if let Some(objective) = objective {
                        span.soft { " · " (objective) }
                    }
                }
            }
            td { (percent(record.availability.ratio)) }
            td { (or_dash(verdict.last_drill.as_ref().map(LastDrill::words))) }
            td {
                (or_dash(outlook.and_then(|outlook| outlook.drill_planned_at).map(date)))
                @if outlook.is_some_and(|outlook| outlook.drill_overdue) { " " (badge(Tone::Busy, "overdue")) }
            }
            td {
                @if let Ok(group) = visit.group(verdict.group) {
                    (action::button(visit, Verb::Drill, verdict.group, Scope::Group(group.name())))
                }
            }
        }
        @for advice in verdict.advice() {
            tr.advice { td colspan="7" { (badge(Tone::Busy, "needs action")) " " (prose(advice)) } }
        }
    }
}

fn runs(visit: &Visit, report: &RecoveryReport) -> Html {
    let found: Vec<_> =
        report.runs.iter().rev().filter(|run| is_found(&visit.params, &run.subject)).collect();
    let (shown, pager) = paged(&found, &visit.params, "runs");
    let rows = html! {
        @for one in shown {
            tr {
                td { a.name href={ "run?id=" (one.id) } { (run::title(one)) } }
                td { (when(visit.now_us, one.started_at)) }
                td { (one.requested_by) } td { (run::outcome(&one.outcome)) }
                td.text { @if one.ended_at.is_some() { (one.failure().unwrap_or_else(|| one.result())) } }
            }
        }
    };
    html! {
        section #runs {
            h2 { "Drills and evacuations" }
            (table("Drills and evacuations", &["Run", "Started", "By", "Outcome", "Result"], "None has run in this period.", &rows))
            (pager)
        }
    }
}

fn schedule(visit: &Visit) -> Html {
    let rows = html! {
        @for plan in visit.committed.access.settings.iter().flat_map(|settings| &settings.drills) {
            tr {
                td { span.name { (plan.groups.join(", ")) } }
                td { (millis(plan.every_ms as f64)) } td { (millis(plan.notice_ms as f64)) }
                td { (plan.window.as_deref().unwrap_or("any time")) }
            }
        }
    };
    table(
        "Schedule of drills",
        &["Groups", "Every", "Notice", "Window"],
        "No drill is scheduled. `[[drill]]` in groups.toml schedules one.",
        &rows,
    )
}

fn sites(visit: &Visit) -> Html {
    let rows = html! {
        @for name in visit.sites() {
            tr {
                td {
                    (named("site", name)) @if site::is_evacuated(visit, name) {
                        " " (badge(Tone::Busy, "evacuated"))
                    }
                }
                td { (visit.groups().filter(|group| group.has_primary_at(name)).count()) }
                td {
                    @for verb in [Verb::Evacuate, Verb::Return] {
                        (action::button(visit, verb, name, Scope::Cluster)) " "
                    }
                }
            }
        }
    };
    table("Sites", &["Site", "Primaries", "Action"], "", &rows)
}
