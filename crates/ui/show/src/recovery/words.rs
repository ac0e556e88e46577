//! Figures and dates as the report writes them, and where its lines may break.

use crate::Stamp;
use crate::screen::units::{bytes, millis};

/// The words that stay on the line of the number before them.
const UNITS: [&str; 13] = ["ms", "s", "min", "h", "d", "%", "B", "KiB", "MiB", "GiB", "TiB", "PiB", "UTC"];

pub(super) fn time(ms: f64) -> String {
    let units = [(86_400_000.0, "d"), (3_600_000.0, "h"), (60_000.0, "min")];
    match units.into_iter().find(|(unit, _)| ms >= 2.0 * unit) {
        Some((unit, name)) => format!("{:.1} {name}", ms / unit),
        None if ms > 0.0 => millis(ms),
        None => "0".to_owned(),
    }
}

pub(super) fn rate(bytes_per_second: f64) -> String {
    format!("{}/s", bytes(bytes_per_second.round() as u64))
}

/// Rounds down, so that an outage never shows as 100 %.
pub fn percent(ratio: Option<f64>) -> String {
    or_dash(ratio.map(|ratio| format!("{:.4} %", (ratio * 1e6).floor() / 1e4)))
}

/// `2028-02-29 12:00:00`.
pub fn date(at: Stamp) -> String {
    at.to_string().get(..19).unwrap_or_default().replace('T', " ")
}

/// `2028-02-29`.
pub(super) fn day(at: Stamp) -> String {
    at.to_string().get(..10).unwrap_or_default().to_owned()
}

pub(super) fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".to_owned())
}

/// The parts between which a line may break. A date keeps its time of day, and a number its unit.
pub(super) fn unbreakable(text: &str) -> Vec<String> {
    let mut parts: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        let bare = word.trim_end_matches([',', '.', ';', ':', ')']).trim_end_matches("/s");
        let is_clock = bare.len() == 8 && bare.split(':').all(|part| part.len() == 2);
        match parts.last_mut().filter(|last| last.ends_with(|c: char| c.is_ascii_digit())) {
            Some(last) if is_clock || UNITS.contains(&bare) => *last = format!("{last} {word}"),
            _ => parts.push(word.to_owned()),
        }
    }
    parts
}
