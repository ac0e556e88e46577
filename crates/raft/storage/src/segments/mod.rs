//! The log in append-only files: `segments/NUMBER`, where the number is that of the first batch in the file.
//!
//! The problem: acknowledged data must be readable after any power loss, and damage must not pass for the end
//! of the log. The idea: a commit appends one batch and syncs it before the next one is written. So only the
//! last batch can be incomplete, and no caller got an answer for it: it is removed. An incomplete batch
//! before a complete one is damage, and the log is refused. A segment gets its final name when its first
//! batch is durable, and is removed when all its entries are purged.
//!
//! Space for later batches is filled with zeros in advance, because a sync is faster when the length of the
//! file does not change.

mod frame;
mod reader;
mod replay;

pub(crate) use reader::SegmentReader;
pub(crate) use replay::{SegmentContent, replay};

use crate::StorageError;
use crate::files::{self, DurableFile, remove_file, sync_dir};
use frame::Segment;
use parking_lot::Mutex;
use reader::{BatchPlace, BatchPlaces};
use std::collections::VecDeque;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The size at which a segment is full. Small in tests of power loss, which need several segments.
const FULL_BYTES: u64 = if cfg!(test) { 64 << 10 } else { 4 << 20 };

/// The extension of a segment without a durable batch.
const UNFINISHED: &str = "new";

/// The length of a file grows in steps of this size.
const ROOM_BYTES: u64 = if cfg!(test) { 16 << 10 } else { 256 << 10 };

/// The directory of a log and the id of its data directory.
#[derive(Clone, Debug)]
pub(crate) struct LogDirectory {
    pub(crate) dir: PathBuf,
    /// Part of each checksum, so that segments of another node are refused.
    pub(crate) store_id: u64,
}

impl LogDirectory {
    fn path(&self, first_batch: u64) -> PathBuf {
        self.dir.join(format!("{first_batch:020}"))
    }

    fn segment(&self, first_batch: u64) -> Segment {
        Segment { store_id: self.store_id, first_batch }
    }
}

/// One segment, with the index that decides when it can be removed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Extent {
    first_batch: u64,
    /// The highest index of its entries.
    highest: Option<u64>,
}

/// The open segments of one log.
#[derive(Debug)]
pub(crate) struct Segments {
    place: LogDirectory,
    /// The full segments, in order.
    full: VecDeque<Extent>,
    last: Extent,
    places: Arc<Mutex<BatchPlaces>>,
    file: DurableFile,
    /// The offset of the next batch.
    end: u64,
    /// The length of the file.
    length: u64,
}

impl Segments {
    /// Creates a log with a first batch in an empty directory.
    pub(crate) fn create(place: LogDirectory, batch: u64, body: &[u8]) -> Result<Self, StorageError> {
        let (file, end, length) = begin(&place, batch, body)?;
        let last = Extent { first_batch: batch, highest: None };
        Ok(Self { place, full: VecDeque::new(), last, places: Arc::default(), file, end, length })
    }

    /// Continues the log that was read. Removes an incomplete last batch. Reserves space for the next
    /// batches, so that a full disk is noticed at the start.
    pub(crate) fn resume(place: LogDirectory, replayed: &SegmentContent) -> Result<Self, StorageError> {
        remove_unfinished(&place.dir)?;
        let mut full = replayed.extents.clone();
        let last = full.pop_back().unwrap_or_default();
        let file = DurableFile::open(&place.path(last.first_batch))?;
        let end = replayed.end;
        let mut length = replayed.length;
        if replayed.torn {
            file.cut(end)?;
            length = end;
        }
        let until = room(end + ROOM_BYTES / 2);
        let until = if length < until { until } else { 0 };
        // Write the last batch again. The process that wrote it may have ended before the sync, or the sync
        // may have failed. Then the batch is only in the page cache, and only a new write makes the next sync
        // include it.
        let segment = place.segment(last.first_batch);
        file.write_at(&segment.frame(replayed.last_at, &replayed.last_body, until), replayed.last_at)?;
        file.sync_all()?;
        sync_dir(&place.dir)?;
        let places = Arc::new(Mutex::new(replayed.places.clone()));
        Ok(Self { place, full, last, places, file, end, length: length.max(until) })
    }

    /// Reads entries while these segments are written.
    pub(crate) fn reader(&self) -> SegmentReader {
        SegmentReader { log: self.place.clone(), places: self.places.clone() }
    }

    /// Appends a batch. It is durable when this returns. `indexes` are those of its entries.
    pub(crate) fn append(
        &mut self,
        batch: u64,
        body: &[u8],
        indexes: Range<u64>,
    ) -> Result<(), StorageError> {
        let mut start = self.end;
        if self.end >= FULL_BYTES {
            (self.file, self.end, self.length) = begin(&self.place, batch, body)?;
            self.full
                .push_back(std::mem::replace(&mut self.last, Extent { first_batch: batch, highest: None }));
            start = 0;
        } else {
            self.extend_last(body)?;
        }
        if !indexes.is_empty() {
            self.last.highest = self.last.highest.max(Some(indexes.end - 1));
            let place = BatchPlace { segment: self.last.first_batch, bytes: start..self.end };
            self.places.lock().add(indexes.start, place);
        }
        Ok(())
    }

    fn extend_last(&mut self, body: &[u8]) -> Result<(), StorageError> {
        let mut bytes = self.place.segment(self.last.first_batch).frame(self.end, body, 0);
        let end = self.end + bytes.len() as u64;
        if end > self.length {
            self.length = room(end);
            bytes.resize((self.length - self.end) as usize, 0);
        }
        self.file.write_at(&bytes, self.end)?;
        self.file.sync_data()?;
        self.end = end;
        Ok(())
    }

    /// Removes the segments whose entries are all purged. `purged` must be durable.
    pub(crate) fn remove_purged(&mut self, purged: u64) -> Result<(), StorageError> {
        while let Some(oldest) = self.full.pop_front_if(|oldest| oldest.highest <= Some(purged)) {
            self.places.lock().remove_segment(oldest.first_batch);
            remove_file(&self.place.path(oldest.first_batch))?;
        }
        Ok(())
    }
}

/// The length of a file that must hold data up to `end`.
fn room(end: u64) -> u64 {
    (end + 1).next_multiple_of(ROOM_BYTES)
}

/// Writes a new segment, and renames it once its first batch is durable. Returns the file, the end of that
/// batch and the length of the file.
fn begin(place: &LogDirectory, batch: u64, body: &[u8]) -> Result<(DurableFile, u64, u64), StorageError> {
    let (path, segment) = (place.path(batch), place.segment(batch));
    let end = segment.frame(0, body, 0).len() as u64;
    let length = room(end);
    let mut file = DurableFile::create(&path.with_extension(UNFINISHED))?;
    file.write_at(&segment.frame(0, body, length), 0)?;
    file.sync_all()?;
    file.rename(&path)?;
    Ok((file, end, length))
}

/// Removes segments that never got their final name.
fn remove_unfinished(dir: &Path) -> Result<(), StorageError> {
    for path in files::list(dir)? {
        if path.extension().is_some_and(|extension| extension == UNFINISHED) {
            remove_file(&path)?;
        }
    }
    Ok(())
}
