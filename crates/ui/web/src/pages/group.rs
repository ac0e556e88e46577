//! One group: its members, fence and gates, its charts, and its history.

use super::{history, redis_cluster, topology};
use crate::action::{self, Verb};
use crate::attention;
use crate::layout::Page;
use crate::parts::{badge, either, or_dash, prose, table};
use crate::problem::Problem;
use crate::snapshot::GroupView;
use crate::visit::Visit;
use maud::{Html, html};
use primacy_core::Scope;
use primacy_core::view::series::STEP_SECONDS;
use primacy_show::Stamp;
use primacy_show::away::away_words;
use primacy_show::mirror::Bar;
use primacy_show::mirror::MirrorItemReport;
use primacy_show::recovery::{Quantity, SeriesReport, TimeAxis, line_chart, marks_legend};
use primacy_show::screen::table::{Cell, Tone};
use primacy_show::screen::units::{millis, plural};
use primacy_show::transition::TransitionReport;
use primacy_wire::v1;
use std::time::Duration;

/// The value in the URL, the label, and the hours.
const RANGES: [(&str, &str, u64); 3] =
    [("1h", "1 hour", 1), ("1d", "1 day", 24), ("90d", "90 days", 90 * 24)];
const SEEN_FROM: &str = "Seen from";
/// The remarks of a member have a row of their own.
const MEMBER_COLUMNS: [&str; 10] =
    ["Member", "Site", "Address", "Role", "Health", SEEN_FROM, "Offset", "Lag", "Fence", "Probe"];

pub(super) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let (params, name) = (&visit.params, visit.params.text("name"));
    let group = match visit.group(name) {
        Ok(group) => group,
        Err(missing) => return redis_cluster::page(visit, name).ok_or(missing),
    };
    let status = &group.status;
    let range = RANGES.into_iter().find(|range| range.0 == params.text("range")).unwrap_or(RANGES[0]);
    let (key, step) = (
        format!("charts {name} {} {:?}", range.0, (status.group.epoch_words(), status.transition.is_some())),
        Duration::from_secs(STEP_SECONDS),
    );
    let charts = visit.web.fragments.get(key, step, charts(visit, group, range.2)).await;
    let mut verbs = vec![Verb::Switchover, Verb::Failover];
    verbs.extend(status.away.as_ref().map(|_| Verb::Failback));
    verbs.extend([if status.paused.is_some() { Verb::Resume } else { Verb::Pause }, Verb::Drill]);
    let body = html! {
        div.heading { h1 { (name) } (action::buttons(visit, &verbs, name, Scope::Group(group.name()))) }
        (attention::group_notice(visit, group, attention::Buttons::Omitted))
        (history::in_focus(visit, group)?)
        section #members {
            h2 { "Members" } (topology::picture(visit, &visit.sites(), &[group], "")) (members(visit, group))
        }
        div.columns #fence {
            section { h2 { "Fence, lease" @if status.backup.is_some() { ", backup" } " and outlook" } (remarks(visit, group)) }
            section { h2 { "Gates" } (gates(group)) }
        }
        @for (member, mirror) in status.members.iter().filter_map(|member| Some((&member.member, member.mirror.as_ref()?))) {
            div.columns id={ "mirror-" (member) } {
                (mirrored(&format!("Topics at {member}"), &mirror.topics, mirror.topic_count))
                (mirrored(&format!("Consumer groups at {member}"), &mirror.groups, mirror.group_count))
            }
        }
        section #charts {
            div.heading {
                h2 { "Over time" }
                div.buttons { @for (value, label, _) in RANGES {
                    a.button href={ (params.with("range", value)) "#charts" } aria-current=[(value == range.0).then_some("true")] {
                        (label)
                    }
                } }
            }
            (charts.unwrap_or_else(|problem| problem.notice()))
        }
        section #history { h2 { "History" } (history::list(visit, group)?) }
    };
    Ok(Page { title: name.to_owned(), body })
}

fn members(visit: &Visit, group: &GroupView) -> Html {
    let sites = visit.sites().len();
    let rows = html! {
        @for member in &group.status.members {
            tr { @for (Cell { text, tone }, column) in member.cells().into_iter().zip(MEMBER_COLUMNS) {
                td.words[column == SEEN_FROM] {
                    @if column != SEEN_FROM {
                        @if tone == Tone::Plain { span.lines { (text) } } @else { (badge(tone, &text)) }
                    } @else if member.reachable_from.len() == sites {
                        "all sites"
                    } @else {
                        @for site in text.split(' ') { span.phrase { (site) } " " }
                    }
                }
            } }
            @let remarks = member.remarks();
            @if !remarks.is_empty() {
                tr.advice { td.soft colspan=(MEMBER_COLUMNS.len()) { (remarks.join("; ")) } }
            }
        }
    };
    table("Members", &MEMBER_COLUMNS, "", &rows)
}

/// The lines of `primacy status`.
fn remarks(visit: &Visit, group: &GroupView) -> Html {
    let status = &group.status;
    html! {
        ul.card.facts {
            @for remark in status.remarks(visit.now_us, Bar::Omitted) {
                @if remark.text.is_empty() {
                    li { (remark.topic) }
                } @else {
                    li { strong { (remark.topic) ": " } (prose(&remark.text)) }
                }
            }
            @if let Some(away) = &status.away { li { (prose(&away_words(away, group.name().as_str()))) } }
        }
    }
}

fn gates(group: &GroupView) -> Html {
    let rows = html! {
        @for gate in &group.gates {
            tr {
                td { "n" (gate.node_id) }
                td { (gate.listen) } td { (either(gate.open, "open", "closed")) } td { (gate.connections) }
                td { (or_dash(gate.latency_us.map(|us| millis(us as f64 / 1e3)))) }
            }
        }
    };
    table(
        "Gates",
        &["Node", "Address", "State", "Clients", "Latency"],
        "No node reports a gate. `[[gate]]` in node.toml opens one.",
        &rows,
    )
}

fn mirrored(title: &str, items: &[MirrorItemReport], count: u64) -> Html {
    let rows = html! {
        @for item in items {
            tr {
                td {
                    span.name { (item.name) }
                    @if item.partitions > 0 { span.soft { " · " (plural(item.partitions, "partition")) } }
                }
                td.text {
                    (item.lag.words()) @if let Some(problem) = &item.problem {
                        p { (badge(Tone::Bad, "not copied")) " " (prose(problem)) }
                    }
                }
            }
        }
    };
    html! {
        section {
            h2 { (title) }
            (table(title, &["Name",  "Lag"], "None is mirrored.", &rows))
            @if count > items.len() as u64 {
                p.small { (items.len()) " of " (count) ". Those with a problem or a lag come first." }
            }
        }
    }
}

async fn charts(visit: &Visit, group: &GroupView, hours: u64) -> Result<Html, Problem> {
    let axis =
        TimeAxis { from: Stamp(visit.now_us.saturating_sub(hours * 3_600_000_000)), to: Stamp(visit.now_us) };
    let request = v1::ReadSeriesRequest {
        groups: vec![group.name().to_string()],
        since_us: axis.from.0,
        ..Default::default()
    };
    let series =
        visit.series().read_series(request).await?.into_inner().groups.pop().and_then(SeriesReport::new);
    let transitions: Vec<_> =
        history::transitions(visit, group)?.iter().map(TransitionReport::from).collect();
    let transitions: Vec<_> = transitions.iter().collect();
    Ok(html! {
        @if let Some(series) = series {
            @let axis = TimeAxis { from: axis.from.max(series.from), ..axis };
            div.charts {
                @for quantity in [Quantity::Lag, Quantity::WriteRate, Quantity::GateLatency, Quantity::RoundTrip] {
                    @if quantity != Quantity::GateLatency || group.spec.is_redis() {
                        (line_chart(&series, quantity, axis, &transitions))
                    }
                }
            }
            p.small {
                (marks_legend())
                "The line is the mean, and the area the peak. A gap was not measured. Gate latency is the time for which a Redis gate holds a reply."
            }
        } @else {
            p.card.empty { "Nothing was measured yet. A point is added every " (STEP_SECONDS) " seconds." }
        }
    })
}
