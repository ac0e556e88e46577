//! Checks that a paused group has no automatic transition. The order of revisions is exact, so no clock is
//! needed.

use std::collections::BTreeMap;

use super::Violation;
use crate::record::{WatchContent, WatchEvent, WatchLine};

/// Automatic transitions between a pause and the next resume, and epochs that do not rise.
pub(crate) fn check(lines: &[WatchLine]) -> Vec<Violation> {
    let batches: BTreeMap<u64, (&WatchLine, &Vec<WatchEvent>)> = lines
        .iter()
        .filter_map(|line| match &line.seen {
            WatchContent::Batch { events, .. } => Some((line.revision, (line, events))),
            WatchContent::Progress | WatchContent::Compacted => None,
        })
        .collect();
    let (mut paused, mut epoch, mut found) = (false, 0, Vec::new());
    for (line, events) in batches.into_values() {
        for event in events {
            match event {
                WatchEvent::Paused => paused = true,
                WatchEvent::Resumed => paused = false,
                WatchEvent::Started { automatic: true, .. } if paused => {
                    found.push(Violation::at("paused_is_still", line.at, format!("{line:?}")));
                }
                WatchEvent::Primary { epoch: next, .. } => {
                    if *next <= epoch {
                        found.push(Violation::at(
                            "epoch_rises",
                            line.at,
                            format!("after epoch {epoch}: {line:?}"),
                        ));
                    }
                    epoch = *next;
                }
                WatchEvent::Started { .. } | WatchEvent::Other => {}
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;
    use std::time::Instant;

    fn found(events: &[WatchEvent]) -> usize {
        let line = |(revision, event): (u64, &WatchEvent)| WatchLine {
            at: Instant::now(),
            watcher: 0,
            first: false,
            revision,
            seen: WatchContent::Batch { events: vec![event.clone()], text: String::new() },
        };
        check(&(1..).zip(events).map(line).collect::<Vec<_>>()).len()
    }

    #[test]
    fn only_automatic_transitions_of_a_paused_group_are_found() {
        let started = |automatic| WatchEvent::Started { epoch: 3, automatic };
        assert_eq!(
            found(&[started(true), WatchEvent::Paused, started(false), WatchEvent::Resumed, started(true)]),
            0
        );
        assert_eq!(found(&[WatchEvent::Paused, started(true)]), 1);
    }

    #[test]
    fn epochs_rise() {
        let primary = |epoch| WatchEvent::Primary { epoch, member: "a".to_owned() };
        assert_eq!(found(&[primary(1), primary(4)]), 0);
        assert_eq!(found(&[primary(4), primary(4)]), 1);
    }
}
