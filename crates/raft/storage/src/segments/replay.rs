//! Reads the segments of a log batch by batch, up to the state after the last one.

use super::frame::Segment;
use super::reader::{BatchPlace, BatchPlaces};
use super::{Extent, LogDirectory};
use crate::StorageError;
use crate::files::{self, Context};
use crate::record::{Batch, Fault, State, decode_batch};
use bytes::Bytes;
use std::collections::VecDeque;
use std::fs;
use std::path::{Path, PathBuf};

/// The content of the segments. The entries are not checked yet.
#[derive(Debug, Default)]
pub(crate) struct SegmentContent {
    pub(crate) state: State,
    /// The index of the first entry; meaningless when there is none.
    pub(crate) first: u64,
    pub(crate) entries: VecDeque<Bytes>,
    pub(super) extents: VecDeque<Extent>,
    pub(super) places: BatchPlaces,
    /// The last batch, and its offset in the last segment.
    pub(super) last_body: Bytes,
    pub(super) last_at: u64,
    /// The offset at which the last batch ends.
    pub(super) end: u64,
    /// The length of the last segment.
    pub(super) length: u64,
    /// Whether an incomplete batch follows the last one. It was never acknowledged.
    pub(super) torn: bool,
}

/// Reads the log without changing it.
pub(crate) fn replay(place: &LogDirectory) -> Result<SegmentContent, StorageError> {
    let segments = list(&place.dir)?;
    let mut replayed = SegmentContent::default();
    for (number, first_batch) in (1..).zip(&segments) {
        let path = place.path(*first_batch);
        let expected = replayed.state.batch + 1;
        if number > 1 && *first_batch != expected {
            let fault = damaged(expected, "it is missing or damaged, and later batches are whole");
            return Err(fault.at(&replayed.last_path(place)));
        }
        let content = Bytes::from(fs::read(&path).context(&path, "read the file")?);
        replayed
            .read(place.segment(*first_batch), &content, number == segments.len())
            .map_err(|fault| fault.at(&path))?;
    }
    if segments.is_empty() {
        return Err(Fault::new("segments", "all are missing").at(&place.dir));
    }
    Ok(replayed)
}

/// The numbers of the segments, in order. Ignores files with other names.
fn list(dir: &Path) -> Result<Vec<u64>, StorageError> {
    if !dir.exists() {
        return Ok(Vec::new());
    }
    let names = files::list(dir)?;
    let numbers = names.iter().filter_map(|path| path.file_name()?.to_str()?.parse().ok());
    let mut segments: Vec<u64> = numbers.collect();
    segments.sort_unstable();
    Ok(segments)
}

impl SegmentContent {
    /// The last file of the log.
    pub(crate) fn last_path(&self, place: &LogDirectory) -> PathBuf {
        place.path(self.extents.back().map_or(0, |last| last.first_batch))
    }

    fn read(&mut self, segment: Segment, content: &Bytes, is_last: bool) -> Result<(), Fault> {
        self.extents.push_back(Extent { first_batch: segment.first_batch, highest: None });
        let mut end = 0;
        while let Some(range) = segment.find(content, end) {
            let batch = decode_batch(content.slice(range.clone()))?;
            let expected = if end == 0 { segment.first_batch } else { self.state.batch + 1 };
            if batch.state.batch != expected {
                return Err(damaged(expected, format!("batch {} was found instead", batch.state.batch)));
            }
            self.last_body = content.slice(range.clone());
            self.last_at = end as u64;
            end = range.end;
            if !batch.entries.is_empty() {
                let place = BatchPlace { segment: segment.first_batch, bytes: self.last_at..end as u64 };
                self.places.add(batch.first, place);
            }
            self.apply(batch);
        }
        if end == 0 {
            return Err(damaged(segment.first_batch, "it is damaged"));
        }
        if is_last {
            self.torn = content[end..].iter().any(|byte| *byte != 0);
            if self.torn && segment.goes_on_after(content, end) {
                return Err(damaged(self.state.batch + 1, "it is damaged, and later batches are whole"));
            }
            (self.end, self.length) = (end as u64, content.len() as u64);
        }
        Ok(())
    }

    fn apply(&mut self, batch: Batch) {
        let Batch { state, first, entries } = batch;
        let end = if entries.is_empty() { state.last.map_or(0, |last| last.index + 1) } else { first };
        self.entries.truncate(end.saturating_sub(self.first) as usize);
        if self.entries.is_empty() || self.first + (self.entries.len() as u64) < first {
            self.entries.clear();
            self.first = first;
        }
        if let Some(extent) = self.extents.back_mut() {
            let last = (first + entries.len() as u64).checked_sub(1).filter(|_| !entries.is_empty());
            extent.highest = extent.highest.max(last);
        }
        self.entries.extend(entries);
        while state.purged.is_some_and(|purged| self.first <= purged.index)
            && self.entries.pop_front().is_some()
        {
            self.first += 1;
        }
        self.state = state;
    }
}

fn damaged(batch: u64, reason: impl Into<String>) -> Fault {
    Fault::new(format!("batch {batch}"), reason)
}
