//! The report as one file without scripts, for a browser and for A4 paper.

use super::sections::{self, AVAILABILITY, MEASUREMENTS, RECOVERIES};
use super::table::{Row, Section};
use super::verdict::{self, Standing, Verdict};
use super::words::{date, unbreakable};
use super::{RecoveryReport, charts};
use crate::screen::table::Tone;
use maud::{DOCTYPE, Html, html};

/// How many verdicts fit in a table on the first page. With more, that page names the groups and the table follows.
const FIRST_PAGE_ROWS: usize = 12;
/// A cell of so many characters stays on one line.
const SHORT_CHARS: usize = 20;
/// A longer word may break, so that no table becomes wider than the page.
const WORD_CHARS_MAX: usize = 28;

/// The content of the element `style`.
pub const STYLE: &str = include_str!("style.css");

pub fn html(report: &RecoveryReport) -> String {
    let title = format!("Recovery report of {}", report.cluster);
    let period = format!("From {} to {} UTC.", date(report.since), date(report.until));
    let verdicts = verdict::verdicts(report);
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) }
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body {
                header {
                    h1 { (title) }
                    p { (prose(&period)) " Written by Primacy " (env!("CARGO_PKG_VERSION")) "." }
                    @if verdicts.is_empty() { p { "There is no record yet." } } @else { (first_page(report, &verdicts)) }
                }
                main {
                    @if verdicts.len() > FIRST_PAGE_ROWS { (section(&sections::verdicts_section(&verdicts), None)) }
                    @for one in sections::evidence_sections(report) { (section(&one, chart(report, &one))) }
                }
            }
        }
    };
    page.into_string()
}

/// Text that breaks neither within a date nor before a unit. What stands between backticks is a command.
pub(super) fn prose(text: &str) -> Html {
    let words = |text: &str| {
        html! { @for (number, part) in unbreakable(text).iter().enumerate() {
            @if number > 0 { " " }
            @if part.len() > WORD_CHARS_MAX { span.long { (part) } }
            @else if part.contains([' ', '-', '/']) { span.short { (part) } }
            @else { (part) }
        } }
    };
    let has_pairs = text.matches('`').count().is_multiple_of(2);
    html! { @for (number, part) in text.split(|c| c == '`' && has_pairs).enumerate() {
        @if number % 2 == 1 { code { (words(part)) } } @else {
            @if part.starts_with(' ') { " " } (words(part)) @if part.ends_with(' ') { " " }
        }
    } }
}

fn first_page(report: &RecoveryReport, verdicts: &[Verdict<'_>]) -> Html {
    let (headline, tone) = verdict::headline(verdicts);
    let actions = sections::actions_section(verdicts);
    let count = |standing| verdicts.iter().filter(|one| one.standing == standing).count();
    html! {
        p class={ "headline " (class(tone).unwrap_or_default()) } { (headline) }
        @if let Some(caveat) = verdict::caveat(report) { p { (prose(&caveat)) } }
        @if verdicts.len() <= FIRST_PAGE_ROWS { (section(&sections::verdicts_section(verdicts), None)) }
        @if !actions.rows.is_empty() { (section(&actions, None)) }
        @if verdicts.len() > FIRST_PAGE_ROWS {
            h2 { "All groups" }
            @for standing in Standing::ALL.into_iter().filter(|standing| count(*standing) > 0) {
                p.names {
                    strong class=[class(standing.tone())] { (count(standing)) " " (standing.word()) ": " }
                    (prose(&names(verdicts, standing)))
                }
            }
        }
    }
}

fn names(verdicts: &[Verdict<'_>], standing: Standing) -> String {
    let mut names: Vec<_> =
        verdicts.iter().filter(|one| one.standing == standing).map(|one| one.group).collect();
    names.sort_unstable();
    names.join(", ")
}

fn chart(report: &RecoveryReport, section: &Section) -> Option<Html> {
    match section.title {
        AVAILABILITY => Some(charts::timelines(report)),
        RECOVERIES => Some(charts::longest_recoveries(report)),
        MEASUREMENTS => Some(charts::series(report)),
        _ => None,
    }
}

fn section(section: &Section, chart: Option<Html>) -> Html {
    // A row whose first cell is empty continues the one before, and stays on its page.
    let entries = section.rows.chunk_by(|_, next| next.cells[0].text.is_empty());
    html! {
        section tabindex="0" {
            h2 { (section.title) }
            @if !section.remark.is_empty() { p { (section.remark) } }
            @if let Some(chart) = chart { (chart) }
            table {
                thead { tr { @for column in section.columns.split(',') { th scope="col" { (column) } } } }
                @for entry in entries { tbody { @for one in entry { (row(one)) } } }
            }
        }
    }
}

fn row(row: &Row) -> Html {
    html! {
        tr { @for cell in &row.cells {
            td class=[class(cell.tone)] {
                @if cell.text.len() <= SHORT_CHARS { span.short { (cell.text) } } @else { (prose(&cell.text)) }
            }
        } }
        @for note in &row.notes { tr { td.note colspan=(row.cells.len()) { (prose(note)) } } }
    }
}

fn class(tone: Tone) -> Option<&'static str> {
    match tone {
        Tone::Plain => None,
        Tone::Good => Some("good"),
        Tone::Busy => Some("warn"),
        Tone::Bad => Some("bad"),
        Tone::Faint => Some("faint"),
    }
}
