//! The charts of the HTML report.
//!
//! A chart of bars is a table. So the browser lays out each label whole, and repeats the axis on each page.

use super::axis::{self, LogAxis, Tick, TimeAxis};
use super::html::prose;
use super::series::{Quantity, SeriesReport};
use super::words::{date, percent, time};
use super::{GroupRecoveryReport, IncidentReport, RecoveryReport, verdict};
use crate::Stamp;
use crate::transition::TransitionReport;
use crate::vocabulary::TransitionState;
use maud::{Html, html};
use std::fmt::Write;

/// The tables have all recoveries and all series.
const BARS_MAX: usize = 20;
const SERIES_MAX: usize = 12;
/// The least share of its axis that a bar takes, so that a short outage can be seen.
const BAR_MIN: f64 = 0.005;

/// The plot within a chart of a series, which is 240 by 100.
const LEFT: f64 = 52.0;
const WIDTH: f64 = 162.0;
const TOP: f64 = 22.0;
const HEIGHT: f64 = 60.0;

/// The class and the meaning of each mark in such a chart.
const FAILOVER: (&str, &str) = ("failover", "failover");
const SWITCHOVER: (&str, &str) = ("switchover", "switchover");
const ROLLED_BACK: (&str, &str) = ("rolled-back", "rolled back");

/// The groups whose series get charts: those with the worst verdicts.
pub fn charted(report: &RecoveryReport) -> Vec<String> {
    let groups = verdict::verdicts(report).into_iter().map(|one| one.group);
    let measured = groups.filter(|group| report.series.iter().any(|series| series.group == *group));
    measured.take(SERIES_MAX).map(str::to_owned).collect()
}

pub(super) fn timelines(report: &RecoveryReport) -> Html {
    let axis = TimeAxis { from: report.since, to: report.until };
    let span =
        |class, from, to: Option<Stamp>| bar(class, axis.place(from), to.map_or(1.0, |to| axis.place(to)));
    let bars = |group: &GroupRecoveryReport| {
        let planned = group.incidents.iter().map(|incident| &incident.transition).filter(|t| t.planned);
        html! {
            @for managed in &group.managed { (span("up", managed.from, managed.to)) }
            @for unwatched in &report.unwatched { (span("unknown", unwatched.from, unwatched.to)) }
            @for t in planned { (span("plan", t.started_at, t.opened_at.or(Some(t.started_at)))) }
            @for outage in &group.outages { (span("down", outage.from, outage.to)) }
        }
    };
    let rows = report.groups.iter().map(|g| BarRow {
        label: g.group.clone(),
        bars: bars(g),
        value: percent(g.availability.ratio),
    });
    html! {
        p {
            (legend(&[("up", "up"), ("down", "outage"), ("plan", "planned change"), ("unknown", "no leader watched")]))
            (prose(&axis.words())) " Short times are drawn wider than they were."
        }
        (bar_chart(["GROUP", "AVAILABILITY"], &axis.ticks(5), rows))
    }
}

pub(super) fn longest_recoveries(report: &RecoveryReport) -> Html {
    let mut all: Vec<&IncidentReport> = report.groups.iter().flat_map(|group| &group.incidents).collect();
    let count = all.len();
    all.sort_by(|a, b| b.recovery_ms.total_cmp(&a.recovery_ms));
    all.truncate(BARS_MAX);
    let ends = all.iter().map(|one| one.recovery_ms.max(one.rto_ms.unwrap_or(0) as f64));
    let axis = LogAxis::up_to(ends.fold(0.0, f64::max));
    let row = |one: &&IncidentReport| {
        let bars = html! {
            (bar(if one.rto_met == Some(false) { "down" } else { "plan" }, 0.0, axis.place(one.recovery_ms)))
            @if let Some(rto_ms) = one.rto_ms { (rule("objective", axis.place(rto_ms as f64))) }
        };
        let label = format!("{} {}", one.transition.group, date(one.transition.started_at));
        BarRow { label, bars, value: time(one.recovery_ms) }
    };
    html! {
        p {
            (legend(&[("plan", "time without writes"), ("down", "RTO missed"), ("objective", "RTO")]))
            @if count > BARS_MAX { "The " (BARS_MAX) " longest of " (count) ". " }
            "The scale is logarithmic."
        }
        (bar_chart(["RECOVERY", "TOOK"], &axis.ticks(), all.iter().map(row)))
    }
}

pub(super) fn series(report: &RecoveryReport) -> Html {
    let of_group = |group: &String| report.series.iter().find(|series| series.group == *group);
    let shown: Vec<&SeriesReport> = charted(report).iter().filter_map(of_group).collect();
    let from = shown.iter().map(|series| series.from).min().unwrap_or(report.since).max(report.since);
    let axis = TimeAxis { from, to: report.until };
    html! {
        p {
            (legend(&[("mean", "mean"), ("peak", "peak")])) (prose(&axis.words())) " A gap was not measured. " (marks_legend())
            @if shown.len() < report.series.len() {
                " These are the first " (shown.len()) " groups of the verdicts; "
                code { "primacy report GROUP -o html" } " draws any other."
            }
        }
        @for series in shown {
            figure {
                figcaption { (series.group) }
                @let incidents = report.groups.iter().filter(|g| g.group == series.group).flat_map(|g| &g.incidents);
                @let transitions: Vec<_> = incidents.map(|incident| &incident.transition).collect();
                @for quantity in Quantity::ALL { (line_chart(series, quantity, axis, &transitions)) }
            }
        }
    }
}

fn share(place: f64) -> String {
    format!("{:.2}%", 100.0 * place)
}

fn bar(class: &str, from: f64, to: f64) -> Html {
    let width = (to - from).max(BAR_MIN);
    html! { rect class=(class) x=(share(from.min(1.0 - width))) y="18%" width=(share(width)) height="64%" {} }
}

fn rule(class: &str, place: f64) -> Html {
    html! { line class=(class) x1=(share(place)) x2=(share(place)) y2="100%" {} }
}

fn legend(keys: &[(&str, &str)]) -> Html {
    html! { @for (class, meaning) in keys { span.key { svg { rect class=(class) width="100%" height="100%" {} } (meaning) } " " } }
}

struct BarRow {
    label: String,
    bars: Html,
    value: String,
}

fn bar_chart(titles: [&str; 2], ticks: &[Tick], rows: impl Iterator<Item = BarRow>) -> Html {
    html! {
        table.bars {
            thead { tr {
                th scope="col" { (titles[0]) }
                th.plot scope="col" { svg.axis {
                    @for Tick { place, label } in ticks { text x=(share(*place)) y="11" text-anchor="middle" { (label) } }
                } }
                th scope="col" { (titles[1]) }
            } }
            tbody { @for BarRow { label, bars, value } in rows { tr {
                td { (prose(&label)) }
                td.plot { svg role="img" aria-label={ (label) ": " (value) } {
                    @for Tick { place, .. } in ticks { (rule("grid", *place)) }
                    (bars)
                } }
                td.short { (value) }
            } } }
        }
    }
}

/// Explains the marks of [`line_chart`].
pub fn marks_legend() -> Html {
    html! {
        @for (class, meaning) in [FAILOVER, SWITCHOVER, ROLLED_BACK] {
            span.key { svg aria-hidden="true" { line.mark.(class) x1="50%" x2="50%" y2="100%" {} } (meaning) } " "
        }
    }
}

fn marks(transitions: &[&TransitionReport], time: TimeAxis) -> Html {
    let mark = |t: &TransitionReport| {
        let from = t.from.as_ref().filter(|_| (time.from..=time.to).contains(&t.started_at))?;
        let settled = if t.planned { SWITCHOVER } else { FAILOVER };
        let (class, kind) = if t.outcome == TransitionState::RolledBack { ROLLED_BACK } else { settled };
        let x = format!("{:.1}", LEFT + WIDTH * time.place(t.started_at));
        Some(html! {
            g.mark.(class) {
                title { (kind) ": " (from) " to " (t.to) ", " (date(t.started_at)) " UTC" }
                line x1=(x) x2=(x) y1=(TOP - 3.0) y2=(TOP + HEIGHT) {}
                circle cx=(x) cy=(TOP - 3.0) r="1.8" {}
            }
        })
    };
    html! { @for one in transitions.iter().copied().filter_map(mark) { (one) } }
}

pub fn line_chart(
    series: &SeriesReport,
    quantity: Quantity,
    time: TimeAxis,
    transitions: &[&TransitionReport],
) -> Html {
    let whole = quantity.of(&series.points);
    let units = if quantity == Quantity::WriteRate { axis::OF_BYTES_PER_SECOND } else { axis::OF_MS };
    let (top, ticks) = axis::linear(whole.map_or(0.0, |figure| figure.max), units);
    let x = |place: f64| format!("{:.1}", LEFT + WIDTH * place);
    let y = |place: f64| format!("{:.1}", TOP + HEIGHT * (1.0 - place));
    let (mut mean, mut peak, mut drawn_until) = (String::new(), String::new(), None);
    for point in &series.points {
        let Some(figure) = quantity.of(&[*point]) else { continue };
        let [from, to] = [point.from_us, point.to_us].map(|us| x(time.place(Stamp(us))));
        let pen = if drawn_until.replace(point.to_us) == Some(point.from_us) { 'L' } else { 'M' };
        // Writing to a string cannot fail.
        let _ = write!(mean, "{pen}{from} {}H{to}", y(figure.mean / top));
        let _ = write!(peak, "M{from} {0}V{1}H{to}V{0}z", y(0.0), y(figure.max / top));
    }
    let title = match whole {
        Some(figure) => format!("{}, peak {}", quantity.title(), quantity.words(figure.max)),
        None => format!("{}: not measured", quantity.title()),
    };
    html! {
        svg.series viewBox="0 0 240 100" role="img" aria-label={ (series.group) ": " (title) } {
            text.title x=(LEFT) y="12" { (title) }
            @if whole.is_some() {
                path.peak d=(peak) {}
                @for Tick { place, label } in &ticks {
                    path.grid d={ "M" (LEFT) " " (y(*place)) "h" (WIDTH) } {}
                    text x=(LEFT - 4.0) y=(y(*place)) dy="3" text-anchor="end" { (label) }
                }
                @for Tick { place, label } in time.ticks(3) {
                    path.grid d={ "M" (x(place)) " " (TOP) "v" (HEIGHT + 3.0) } {}
                    text x=(x(place)) y=(TOP + HEIGHT + 13.0) text-anchor="middle" { (label) }
                }
                path.mean d=(mean) {}
                (marks(transitions, time))
            }
        }
    }
}
