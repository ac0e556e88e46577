//! Keeps this node's archive whole, indexed and checked.

use super::Archivist;
use metrics::gauge;
use primacy_consensus::archive::{Archive, ChainLink};
use primacy_core::{ArchiveHead, ArchiveSeries, Moment};
use primacy_runtime::{now, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(1);
/// How soon a node asks again for volumes that no node gave.
const ASKED_AGAIN_AFTER: Duration = Duration::from_secs(5);
/// How soon a node tries again to build an index.
const INDEXED_AGAIN_AFTER: Duration = Duration::from_mins(1);
/// Each volume is read and compared with its hash so often, and after a start.
const CHECKED_EVERY: Duration = Duration::from_hours(24);
/// The check reads so many volumes a second.
const CHECKED_AT_ONCE: usize = 10;

/// Fetches the missing volumes and removes the expired ones. `status` shows what fails.
pub(super) async fn complete(archivist: &Archivist) {
    let mut tidied = BTreeMap::new();
    loop {
        let mut problems = Vec::new();
        for series in ArchiveSeries::ALL {
            problems
                .extend(complete_series(archivist, series, tidied.entry(series).or_default()).await.err());
        }
        let problem = (!problems.is_empty()).then(|| problems.join("; "));
        archivist.neighbours.note_file_problem("archive", problem);
        sleep(if problems.is_empty() { EVERY } else { ASKED_AGAIN_AFTER }).await;
    }
}

async fn complete_series(
    archivist: &Archivist,
    series: ArchiveSeries,
    tidied: &mut ArchiveHead,
) -> Result<(), String> {
    let (head, word) = (archivist.head(series), series.word());
    let count_missing = || {
        let missing = archivist.files.count_missing(series, &head);
        gauge!("primacy_archive_volumes", "series" => word)
            .set(head.last.saturating_sub(head.expired) as f64);
        gauge!("primacy_archive_missing_volumes", "series" => word).set(missing as f64);
        missing
    };
    let failed = |cause| format!("archive/{word} cannot be kept: {cause}");
    if count_missing() > 0 {
        archivist.fetch_missing(series).await.map_err(failed)?;
        count_missing();
    }
    if head != *tidied {
        let of = head.clone();
        archivist.on_disk(move |files| files.tidy(series, &of)).await.map_err(failed)?;
        tidied.clone_from(&head);
    }
    let unobtainable = archivist.unobtainable.lock().get(&series).cloned().unwrap_or_default();
    let mut missing = archivist.files.missing(series, &head);
    missing.retain(|number| unobtainable.contains(number));
    missing.last().map_or(Ok(()), |last| {
        let earlier = if missing.len() > 1 { format!(" and {} earlier ones", missing.len() - 1) } else { String::new() };
        Err(format!(
            "archive/{word} lacks volume {last}{earlier}, which no node gives; start the nodes that are down, or copy \
             the files from a backup"
        ))
    })
}

/// Adds new volumes to the index, and reads all volumes in turn. A damaged one is missing afterwards.
pub(super) async fn index_and_check(archivist: &Archivist) {
    let (mut checked, mut checked_since, mut indexed_at) = (BTreeSet::new(), now(), Moment(0));
    loop {
        sleep(EVERY).await;
        while now() >= indexed_at {
            match archivist.on_disk(Archive::index_next).await {
                Ok(true) => {}
                Ok(false) => break,
                Err(cause) => {
                    tracing::warn!(cause, "the archive has no index; reports are slower until it has one");
                    indexed_at = now().after(INDEXED_AGAIN_AFTER);
                }
            }
        }
        if now().since(checked_since) >= CHECKED_EVERY {
            (checked, checked_since) = (BTreeSet::new(), now());
        }
        let unchecked = archivist.files.volumes().into_iter().filter(|volume| checked.insert(*volume));
        let next: Vec<_> = unchecked.take(CHECKED_AT_ONCE).collect();
        for (series, number) in next {
            let read = move |files: &Archive| files.load(series, &ChainLink { number, hash: None }).map(drop);
            if let Err(cause) = archivist.on_disk(read).await {
                tracing::warn!(cause, "a volume is unreadable; this node fetches it from another node");
            }
        }
    }
}
