//! The tables of a report, for a terminal and for HTML alike.

use super::{GroupRecoveryReport, IncidentReport, RecoveryReport};
use crate::screen::Screen;
use crate::screen::table::{Table, Tone, left, wrapped};
use crate::screen::units::{bytes, millis};
use crate::show::outlook::{AtRiskReport, OutlookReport};
use crate::show::run::RunReport;
use crate::show::{Stamp, gathered, printable};

pub(super) struct Section {
    pub(super) title: &'static str,
    pub(super) remark: &'static str,
    /// Separated by commas.
    pub(super) columns: &'static str,
    pub(super) rows: Vec<Vec<String>>,
}

/// A cell that begins with one of these needs attention.
pub(super) fn is_bad(cell: &str) -> bool {
    ["missed", "failed", "overdue", "not proven"].iter().any(|word| cell.starts_with(word))
}

pub(super) fn time(ms: f64) -> String {
    let units = [(86_400_000.0, "d"), (3_600_000.0, "h"), (60_000.0, "min")];
    units
        .into_iter()
        .find(|(unit, _)| ms >= 2.0 * unit)
        .map_or_else(|| millis(ms), |(unit, name)| format!("{:.1} {name}", ms / unit))
}

/// Rounds down, so that an outage never shows as 100 %.
pub(super) fn percent(ratio: Option<f64>) -> String {
    or_dash(ratio.map(|ratio| format!("{:.4} %", (ratio * 1e6).floor() / 1e4)))
}

pub(super) fn date(at: Stamp) -> String {
    at.to_string().get(..19).unwrap_or_default().replace('T', " ")
}

fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".to_owned())
}

/// Only those that have rows.
pub(super) fn sections(report: &RecoveryReport) -> Vec<Section> {
    let of_groups = |rows: &dyn Fn(&GroupRecoveryReport) -> Vec<Vec<String>>| -> Vec<Vec<String>> {
        let named = |group: &GroupRecoveryReport| {
            rows(group).into_iter().map(|row| [vec![group.group.clone()], row].concat()).collect::<Vec<_>>()
        };
        report.groups.iter().flat_map(named).collect()
    };
    let of_outlooks = |rows: &dyn Fn(&GroupRecoveryReport, &OutlookReport) -> Vec<Vec<String>>| {
        of_groups(&|g| g.outlook.as_ref().map_or(vec![], |o| rows(g, o)))
    };
    let span = |s: &super::SpanReport| {
        let lasted = s
            .to
            .map_or_else(|| "still".to_owned(), |to| time(crate::show::ms(to.0.saturating_sub(s.from.0))));
        vec![date(s.from), lasted, s.kind.replace('_', " "), s.detail.clone()]
    };
    let unwatched = report.unwatched.iter().map(|s| [vec!["all".to_owned()], span(s)].concat());
    let section = |title, remark, columns, rows| Section { title, remark, columns, rows };
    let all = [
        section(
            "Availability",
            "A = MTBF / (MTBF + MTTR), of unplanned outages. MTBF is UP / FAILURES, and MTTR is DOWN / FAILURES. UNKNOWN is in no ratio.",
            "GROUP,A,WITH PLANNED,UP,DOWN,FAILURES,MTBF,MTTR,PLANNED,UNKNOWN",
            of_groups(&availability),
        ),
        section(
            "Objectives",
            "What a fault would cost now, by estimate.",
            "GROUP,RTO,RPO,KILLED,FROZEN,SITE LOST,AT RISK,VERDICT",
            of_outlooks(&objectives),
        ),
        section(
            "Recoveries",
            "Each beside the objectives of its time. RPO is not proven where only a bound of the loss is known.",
            "GROUP,TIME,CHANGE,TOOK,RTO,LOSS,RPO,EVIDENCE",
            of_groups(&|group| group.incidents.iter().map(incident).collect()),
        ),
        section(
            "Outages and risks",
            "",
            "GROUP,FROM,LASTED,KIND,DETAIL",
            of_groups(&|g| g.spans.iter().map(span).collect()).into_iter().chain(unwatched).collect(),
        ),
        section("Drills", "", "GROUP,LAST PASSED,NEXT", of_outlooks(&drills)),
        section(
            "Drills, evacuations and returns",
            "",
            "TIME,WHAT,BY,VERDICT,RESULT",
            report.runs.iter().map(run).collect(),
        ),
        section(
            "Tiers",
            "Technically capable of, not certified: the standards also ask for people, premises and procedures.",
            "GROUP,STANDARD,TIER,WHY NOT HIGHER",
            of_groups(&|g| {
                g.tiers
                    .iter()
                    .map(|t| {
                        vec![
                            t.standard.to_owned(),
                            t.tier.to_string(),
                            t.why_not_higher.unwrap_or("it is the highest").to_owned(),
                        ]
                    })
                    .collect()
            }),
        ),
        section(
            "Links",
            "",
            "GROUP,STANDBY,DELAY,AT RISK",
            of_outlooks(&|_, o| {
                o.links
                    .iter()
                    .map(|l| vec![l.member.clone(), l.words(), AtRiskReport::words(l.at_risk)])
                    .collect()
            }),
        ),
        section(
            "Sites",
            "",
            "FROM,TO,ROUND TRIP,TREND",
            report
                .delays
                .iter()
                .map(|d| vec![d.from.clone(), d.to.clone(), millis(d.round_trip_ms), d.trend.clone()])
                .collect(),
        ),
        section(
            "Cost",
            "For 30 days, if the present rate of writes lasts.",
            "GROUP,TRAFFIC BETWEEN SITES,STANDBY MEMORY,PRICE",
            of_outlooks(&|g, _| {
                vec![vec![
                    bytes(g.traffic_bytes),
                    or_dash(g.standby_memory_bytes.map(bytes)),
                    or_dash(g.cost.map(|cost| format!("{cost:.2}"))),
                ]]
            }),
        ),
    ];
    all.into_iter().filter(|section| !section.rows.is_empty()).collect()
}

fn availability(group: &GroupRecoveryReport) -> Vec<Vec<String>> {
    let a = &group.availability;
    let [mtbf, mttr] = [a.mtbf_ms, a.mttr_ms].map(|ms| or_dash(ms.map(time)));
    let [up, down, planned, unknown] = [a.up_ms, a.down_ms, a.planned_ms, a.unknown_ms]
        .map(|ms| if ms > 0.0 { time(ms) } else { "0".to_owned() });
    vec![vec![
        percent(a.ratio),
        percent(a.ratio_with_planned),
        up,
        down,
        a.failures.to_string(),
        mtbf,
        mttr,
        planned,
        unknown,
    ]]
}

fn objectives(group: &GroupRecoveryReport, outlook: &OutlookReport) -> Vec<Vec<String>> {
    let verdict = match &outlook.problems[..] {
        [] if group.rto_ms.is_none() && group.rpo.is_none() => "no objective".to_owned(),
        [] => "met".to_owned(),
        problems => format!("missed: {}", problems.join(". ")),
    };
    let wanted = [or_dash(group.rto_ms.map(|ms| time(ms as f64))), or_dash(group.rpo.clone())];
    let times = outlook.forecasts.iter().map(crate::show::outlook::ForecastReport::words);
    vec![wanted.into_iter().chain(times).chain([AtRiskReport::words(outlook.at_risk), verdict]).collect()]
}

fn incident(incident: &IncidentReport) -> Vec<String> {
    let t = &incident.transition;
    let verdict = |met: Option<bool>, objective: Option<String>| {
        or_dash(objective.map(|objective| {
            format!("{} ({objective})", met.map_or("not proven", |met| if met { "met" } else { "missed" }))
        }))
    };
    let asked =
        t.requested_by.iter().map(|by| format!("by {by}")).chain(t.reason.clone()).chain(t.failure.clone());
    let evidence: Vec<String> = asked
        .chain(gathered(&t.evidence))
        .chain(t.proof.iter().map(|proof| format!("fence: {proof}")))
        .collect();
    vec![
        date(t.started_at),
        format!("{} to {}, {}, epoch {}", t.from.as_deref().unwrap_or("none"), t.to, t.cause, t.epoch),
        time(incident.recovery_ms),
        verdict(incident.rto_met, incident.rto_ms.map(|ms| time(ms as f64))),
        t.lost.words(),
        verdict(incident.rpo_met, incident.rpo.clone()),
        evidence.join("; "),
    ]
}

fn drills(_: &GroupRecoveryReport, outlook: &OutlookReport) -> Vec<Vec<String>> {
    let next = outlook
        .drill_planned_at
        .map(|at| format!("{}{}", if outlook.drill_overdue { "overdue: " } else { "" }, date(at)));
    vec![vec![
        outlook.drill_passed_at.map_or_else(|| "never".to_owned(), date),
        next.unwrap_or_else(|| "none announced".to_owned()),
    ]]
}

fn run(run: &RunReport) -> Vec<String> {
    let verdict = run.ended_at.map_or_else(
        || "under way".to_owned(),
        |_| run.failure().map_or_else(|| "passed".to_owned(), |why| format!("failed: {why}")),
    );
    vec![
        date(run.started_at),
        format!("{} {} of {}", run.kind, run.id, run.subject),
        run.requested_by.clone(),
        verdict,
        run.result(),
    ]
}

pub(crate) fn text(report: &RecoveryReport, screen: Screen) -> String {
    let one = |section: Section| {
        let mut table = Table::new(section.columns.split(',').map(left));
        for row in &section.rows {
            table.row(row.iter().map(|cell| {
                (wrapped(&printable(cell), 60), if is_bad(cell) { Tone::Bad } else { Tone::Plain })
            }));
        }
        format!("\n{}\n{}", format!("{}. {}", section.title, section.remark).trim_end(), screen.text(&table))
    };
    let sections: String = sections(report).into_iter().map(one).collect();
    let sections = if sections.is_empty() { "\nthere is no record yet\n" } else { &sections };
    format!("{}, from {} to {} UTC\n{sections}", report.cluster, date(report.since), date(report.until))
}
