//! Reads old entries from the segments, for followers that lag behind the entries in memory.

use super::LogDirectory;
use crate::disk::DiskReader;
use crate::files::read_part;
use crate::record::{Batch, Fault, Key, decode_batch, decode_entry};
use crate::{Entry, StorageError};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Where a batch is, with its frame.
#[derive(Clone, Debug)]
pub(super) struct BatchPlace {
    /// The number of its segment.
    pub(super) segment: u64,
    pub(super) bytes: Range<u64>,
}

/// The batches that have entries, by the index of their first entry.
#[derive(Clone, Debug, Default)]
pub(super) struct BatchPlaces(BTreeMap<u64, BatchPlace>);

impl BatchPlaces {
    /// The batch replaces all entries from `first` on.
    pub(super) fn add(&mut self, first: u64, place: BatchPlace) {
        while self.0.last_key_value().is_some_and(|(last, _)| *last >= first) {
            self.0.pop_last();
        }
        self.0.insert(first, place);
    }

    pub(super) fn remove_segment(&mut self, segment: u64) {
        self.0.retain(|_, place| place.segment != segment);
    }

    /// The batch that may hold the entry, and the index from which a later batch replaces its entries.
    fn of(&self, index: u64) -> Option<(BatchPlace, u64)> {
        let (_, place) = self.0.range(..=index).next_back()?;
        let next = self.0.range(index + 1..).next().map_or(u64::MAX, |(first, _)| *first);
        Some((place.clone(), next))
    }
}

/// Reads the log while its writer writes. The writer never waits for a read of the disk.
pub(crate) struct SegmentReader {
    pub(super) log: LogDirectory,
    pub(super) places: Arc<Mutex<BatchPlaces>>,
}

impl DiskReader for SegmentReader {
    fn fetch(&self, range: Range<u64>) -> Result<Vec<Entry>, StorageError> {
        let (mut entries, mut next) = (Vec::new(), range.start);
        while next < range.end {
            let Some((place, replaced)) = self.places.lock().of(next) else { break };
            let Some(batch) = self.batch(&place, next)? else { break };
            let wanted = next..range.end.min(replaced);
            for (index, body) in
                (batch.first..).zip(batch.entries).filter(|(index, _)| wanted.contains(index))
            {
                let decoded =
                    decode_entry(index, body).map_err(|fault| fault.at(&self.log.path(place.segment)));
                entries.push(decoded?.entry);
                next = index + 1;
            }
            if next == wanted.start {
                break;
            }
        }
        Ok(entries)
    }
}

impl SegmentReader {
    /// None if its segment was purged meanwhile. An error names the entry `index`.
    fn batch(&self, place: &BatchPlace, index: u64) -> Result<Option<Batch>, StorageError> {
        let path = self.log.path(place.segment);
        let Some(framed) = read_part(&path, place.bytes.clone())?.map(Bytes::from) else { return Ok(None) };
        let body = self.log.segment(place.segment).body(&framed, place.bytes.start);
        let body = body.ok_or_else(|| Fault::new(Key::Entry(index), "its batch is damaged"));
        body.and_then(|body| decode_batch(framed.slice(body))).map(Some).map_err(|fault| fault.at(&path))
    }
}
