//! The report for a terminal of 120 columns.

use super::table::Section;
use super::words::{date, unbreakable};
use super::{RecoveryReport, sections, verdict};
use crate::printable;
use crate::screen::Screen;
use crate::screen::table::{Cell, Table, left};

const WIDTH: u16 = 120;
const NOTE_INDENT: &str = "    ";
/// Stands for a space at which no line may break, until the lines are laid out.
const NO_BREAK: &str = "\u{a0}";

pub fn text(report: &RecoveryReport, screen: Screen) -> String {
    let (since, until) = (date(report.since), date(report.until));
    let mut out =
        lines(&format!("Recovery report of {}, from {since} to {until} UTC", report.cluster), WIDTH);
    out.push(String::new());
    let verdicts = verdict::verdicts(report);
    if verdicts.is_empty() {
        out.push("there is no record yet".to_owned());
    } else {
        let (headline, tone) = verdict::headline(&verdicts);
        out.extend(lines(&headline, WIDTH).iter().map(|line| screen.tone(tone, line)));
        out.extend(verdict::caveat(report));
    }
    let first = [sections::actions_section(&verdicts), sections::verdicts_section(&verdicts)];
    for section in first.into_iter().chain(sections::evidence_sections(report)).filter(|s| !s.rows.is_empty())
    {
        out.push(String::new());
        out.extend(lines(&format!("{}. {}", section.title, section.remark), WIDTH));
        out.extend(table(&section, screen));
    }
    out.join("\n").replace(NO_BREAK, " ") + "\n"
}

fn table(section: &Section, screen: Screen) -> Vec<String> {
    let mut table = Table::new(section.columns.split(',').map(left));
    for row in &section.rows {
        table.row(row.cells.iter().map(|cell| Cell::new(with_no_breaks(&cell.text), cell.tone)));
    }
    let mut out = Vec::new();
    for (row, text) in section.rows.iter().zip(table.rows_within(WIDTH, screen.colour)) {
        out.extend(text.lines().map(str::to_owned));
        let notes = row.notes.iter().flat_map(|note| lines(note, WIDTH - NOTE_INDENT.len() as u16));
        out.extend(notes.map(|line| format!("{NOTE_INDENT}{line}")));
    }
    out
}

/// `text` in lines of at most `width` columns. Only a word that is longer than a line is broken.
fn lines(text: &str, width: u16) -> Vec<String> {
    let mut paragraph = Table::new([left("")]);
    paragraph.row([with_no_breaks(text)]);
    paragraph.rows_within(width, false).concat().lines().map(str::to_owned).collect()
}

fn with_no_breaks(text: &str) -> String {
    unbreakable(&printable(text)).iter().map(|part| part.replace(' ', NO_BREAK)).collect::<Vec<_>>().join(" ")
}
