//! The report as one file without scripts.

use super::sections::{date, is_bad, percent, sections, time};
use super::{GroupRecoveryReport, IncidentReport, RecoveryReport, SpanReport};
use crate::show::Stamp;
use maud::{DOCTYPE, Markup, PreEscaped, html};

/// Where the bars of a chart begin, and their full length.
const LEFT: f64 = 190.0;
const WIDTH: f64 = 400.0;
/// The table has all recoveries.
const BARS_MAX: usize = 20;

pub(crate) fn html(report: &RecoveryReport) -> String {
    let title = format!("Recovery report of {}", report.cluster);
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) }
                style { (PreEscaped(include_str!("style.css"))) }
            }
            body {
                h1 { (title) }
                p { "From " (date(report.since)) " to " (date(report.until)) " UTC. Written by Primacy " (env!("CARGO_PKG_VERSION")) "." }
                @if report.groups.is_empty() { p { "There is no record yet." } }
                @for section in sections(report) {
                    h2 { (section.title) }
                    p { (section.remark) }
                    @if section.title == "Availability" { (timelines(report)) }
                    @if section.title == "Recoveries" { (longest(report)) }
                    table {
                        thead { tr { @for column in section.columns.split(',') { th scope="col" { (column) } } } }
                        tbody { @for row in &section.rows { tr { @for cell in row { td.bad[is_bad(cell)].short[cell.len() < 16] { (cell) } } } } }
                    }
                }
            }
        }
    };
    page.into_string()
}

fn bar(class: &str, from: f64, to: f64) -> Markup {
    html! { rect class=(class) x=(format!("{:.1}", LEFT + WIDTH * from)) y="3" width=(format!("{:.1}", (WIDTH * (to - from)).max(1.5))) height="12" {} }
}

fn row(label: &str, bars: &Markup, value: &str) -> Markup {
    html! {
        svg viewBox="0 0 720 18" role="img" aria-label={ (label) ": " (value) } {
            text y="13" { (format!("{label:.32}")) }
            (bars)
            text x=(LEFT + WIDTH + 8.0) y="13" { (value) }
        }
    }
}

/// It begins where the record of the oldest group does.
fn timelines(report: &RecoveryReport) -> Markup {
    let known_us = |g: &GroupRecoveryReport| {
        1e3 * (g.availability.up_ms
            + g.availability.down_ms
            + g.availability.planned_ms
            + g.availability.unknown_ms)
    };
    let length = report.groups.iter().map(known_us).fold(1.0, f64::max);
    let x = |at: Stamp| (1.0 - report.until.0.saturating_sub(at.0) as f64 / length).max(0.0);
    let span = |class, span: &SpanReport| bar(class, x(span.from), span.to.map_or(1.0, x));
    let bars = |group: &GroupRecoveryReport| {
        html! {
            (bar("none", 0.0, 1.0))
            @if group.outlook.is_some() { (bar("up", 1.0 - known_us(group) / length, 1.0)) }
            @for unwatched in &report.unwatched { (span("unknown", unwatched)) }
            @for outage in group.spans.iter().filter(|span| span.kind == "outage") { (span("down", outage)) }
            @for t in group.incidents.iter().map(|incident| &incident.transition) {
                (bar(if t.planned { "plan" } else { "down" }, x(t.detected_at), x(t.opened_at.unwrap_or(t.started_at))))
            }
        }
    };
    html! {
        @for group in &report.groups { (row(&group.group, &bars(group), &percent(group.availability.ratio))) }
        p { "The last " (time(length / 1e3)) ". Green: up. Red: an outage. Blue: a planned change. Dark grey: unknown." }
    }
}

fn longest(report: &RecoveryReport) -> Markup {
    let mut all: Vec<&IncidentReport> = report.groups.iter().flat_map(|group| &group.incidents).collect();
    all.sort_by(|a, b| b.recovery_ms.total_cmp(&a.recovery_ms));
    all.truncate(BARS_MAX);
    let full = all.iter().map(|one| one.recovery_ms.max(one.rto_ms.unwrap_or(0) as f64)).fold(1.0, f64::max);
    let bars = |one: &IncidentReport| {
        html! {
            @if let Some(rto_ms) = one.rto_ms { (bar("none", 0.0, rto_ms as f64 / full)) }
            (bar(if one.rto_met == Some(false) { "down" } else { "plan" }, 0.0, one.recovery_ms / full))
        }
    };
    html! {
        @for one in all { (row(&format!("{}, epoch {}", one.transition.group, one.transition.epoch), &bars(one), &time(one.recovery_ms))) }
        p { "The longest recoveries. Grey: the objective. Red: it was missed." }
    }
}
