//! Reads old entries from the disk, for followers that lag behind the entries in memory.

use super::table::Table;
use crate::disk::DiskReader;
use crate::record::decode_entry;
use crate::segments::{LogDirectory, replay};
use crate::{Entry, StorageError};
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;

/// Reads the log while its writer writes.
pub(crate) struct Source {
    pub(super) table: Arc<Table>,
    pub(super) log: LogDirectory,
    pub(super) whole: Arc<Mutex<()>>,
}

impl DiskReader for Source {
    fn fetch(&self, range: Range<u64>) -> Result<Vec<Entry>, StorageError> {
        match self.table.fetch(&range) {
            Some(entries) => Ok(entries),
            None => self.fetch_from_segments(range),
        }
    }
}

impl Source {
    /// Reads the whole log. The writer may still be writing the last batch, so an incomplete last batch is
    /// ignored.
    fn fetch_from_segments(&self, range: Range<u64>) -> Result<Vec<Entry>, StorageError> {
        let _whole = self.whole.lock();
        let replayed = replay(&self.log)?;
        let kept = (replayed.first..).zip(replayed.entries);
        let wanted =
            kept.skip_while(|(index, _)| *index < range.start).take_while(|(index, _)| *index < range.end);
        let mut entries = Vec::new();
        for (index, body) in wanted {
            if index != range.start + entries.len() as u64 {
                break;
            }
            entries.push(decode_entry(index, body).map_err(|fault| fault.at(&self.log.dir))?.entry);
        }
        Ok(entries)
    }
}
