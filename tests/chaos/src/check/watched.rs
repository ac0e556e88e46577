//! Checks that a watch returns each revision once and in order, and leaves none out.
//!
//! One watcher alone cannot know what it missed. So all watchers are compared: within the revisions that a
//! watcher covered, it must have each batch that any other watcher has, with the same events.

use std::collections::BTreeMap;

use super::Violation;
use crate::record::{WatchContent, WatchLine};

const CHECKER: &str = "watch";

/// All violations by watches.
pub(crate) fn check(lines: &[WatchLine]) -> Vec<Violation> {
    let mut found = Vec::new();
    let mut batches: BTreeMap<u64, &WatchLine> = BTreeMap::new();
    let mut watchers: BTreeMap<usize, Vec<&WatchLine>> = BTreeMap::new();
    for line in lines {
        watchers.entry(line.watcher).or_default().push(line);
        if let WatchContent::Batch { text, .. } = &line.seen {
            let first = batches.entry(line.revision).or_insert(line);
            if !matches!(&first.seen, WatchContent::Batch { text: known, .. } if known == text) {
                found.push(Violation::at(
                    CHECKER,
                    line.at,
                    format!("two batches of one revision: {first:?}, {line:?}"),
                ));
            }
        }
    }
    for lines in watchers.values() {
        found.extend(in_order(lines));
        for span in spans(lines) {
            found.extend(complete(&span, &batches));
        }
    }
    found
}

/// Checks that each batch is newer than everything before it, and that a progress message does not go back.
fn in_order(lines: &[&WatchLine]) -> Vec<Violation> {
    let mut found = Vec::new();
    for pair in lines.windows(2) {
        let [before, after] = [pair[0], pair[1]];
        let fell = match after.seen {
            // After a compaction the watcher begins again.
            _ if before.seen == WatchContent::Compacted => false,
            WatchContent::Batch { .. } => after.revision <= before.revision,
            WatchContent::Progress => after.revision < before.revision,
            WatchContent::Compacted => false,
        };
        if fell {
            let evidence = format!("a revision came again or fell: {before:?}, then {after:?}");
            found.push(Violation::at(CHECKER, after.at, evidence));
        }
    }
    found
}

/// Consecutive responses without a compaction between them.
struct Span<'a> {
    lines: Vec<&'a WatchLine>,
}

fn spans<'a>(lines: &[&'a WatchLine]) -> Vec<Span<'a>> {
    lines
        .split(|line| line.seen == WatchContent::Compacted)
        .filter(|lines| !lines.is_empty())
        .map(|lines| Span { lines: lines.to_vec() })
        .collect()
}

/// Checks that the span has every known batch after its first revision and up to its last one.
fn complete(span: &Span<'_>, batches: &BTreeMap<u64, &WatchLine>) -> Vec<Violation> {
    let (Some(first), Some(last)) = (span.lines.first(), span.lines.last()) else { return Vec::new() };
    if first.revision >= last.revision {
        return Vec::new();
    }
    let has = |revision: u64| {
        span.lines
            .iter()
            .any(|line| line.revision == revision && matches!(line.seen, WatchContent::Batch { .. }))
    };
    batches
        .range(first.revision + 1..=last.revision)
        .filter(|(revision, _)| !has(**revision))
        .map(|(_, line)| {
            let evidence = format!(
                "watcher {} was shown {} to {} without this: {line:?}",
                first.watcher, first.revision, last.revision
            );
            Violation::at(CHECKER, line.at, evidence)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;
    use std::time::Instant;

    /// `p5` is a progress message, `b6` a batch, `c` a compaction.
    fn watcher(number: usize, words: &str) -> Vec<WatchLine> {
        let line = |word: &str| {
            let (kind, revision) = word.split_at(1);
            let seen = match kind {
                "p" => WatchContent::Progress,
                "b" => WatchContent::Batch { events: Vec::new(), text: revision.to_owned() },
                _ => WatchContent::Compacted,
            };
            let revision = revision.parse().unwrap_or(0);
            WatchLine { at: Instant::now(), watcher: number, first: false, revision, seen }
        };
        words.split(' ').map(line).collect()
    }

    fn found(watchers: &[&str]) -> usize {
        let lines: Vec<WatchLine> =
            watchers.iter().enumerate().flat_map(|(number, words)| watcher(number, words)).collect();
        check(&lines).len()
    }

    #[test]
    fn complete_watches_pass() {
        assert_eq!(found(&["p3 b4 b6 p6 p6 b9", "p4 b6 b9", "p9"]), 0);
        assert_eq!(found(&["p3 b4 c p8 b9", "p4 b6 b9"]), 0);
    }

    #[test]
    fn gaps_falls_and_repeats_are_found() {
        assert_eq!(found(&["p3 b4 b9", "p4 b6 b9"]), 1, "a gap");
        assert_eq!(found(&["p3 b4 b4"]), 1, "a repeat");
        assert_eq!(found(&["p3 b9 b4"]), 1, "a fall");
        assert_eq!(found(&["p3 b9 p8"]), 1, "a progress message that falls");
        assert_eq!(found(&["p3 b4 p9", "p4 b6 b9"]), 2, "a progress message after missing batches");
    }
}
