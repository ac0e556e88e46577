//! The number of the last batch that this node has acknowledged, in a small file beside the log.
//!
//! The problem: a damaged last batch looks like a batch that a crash left incomplete, and incomplete batches
//! are removed. Acknowledged entries and votes would be lost, and the rest of the log would look complete.
//! The idea: the watermark names the last acknowledged batch. A log that ends before that batch has lost
//! data.
//!
//! The watermark is written after the batch is durable and before the batch is acknowledged, so it is never
//! ahead of the log. It survives a killed process. A power loss may take it back to its last sync, which is
//! at most [`Watermark::SYNC_AFTER`] old. After a vote the caller syncs it at once.

use crate::StorageError;
use crate::files::{Context, DurableFile};
use crate::record::{Fault, frame, unframe};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The two slots are written in turn. Each lies in its own block, so that a torn write damages one slot only.
const SLOT_BYTES: u64 = 512;
const RECORD_BYTES: usize = 13;
const NAME: &str = "watermark";

#[derive(Debug)]
pub(crate) struct Watermark {
    file: DurableFile,
    path: PathBuf,
    dirty: bool,
}

impl Watermark {
    /// The highest age of an unsynced watermark.
    pub(crate) const SYNC_AFTER: Duration = Duration::from_secs(1);

    /// Creates the file with batch 0 in both slots. The caller syncs it.
    pub(crate) fn create(path: &Path) -> Result<(), StorageError> {
        let file = DurableFile::create(path)?;
        for slot in [0, SLOT_BYTES] {
            let record = frame(NAME.as_bytes(), &0_u64.to_le_bytes());
            file.write_at(&record, slot)?;
        }
        Ok(())
    }

    /// Opens the file.
    pub(crate) fn open(path: &Path) -> Result<Self, StorageError> {
        match DurableFile::open(path) {
            Ok(file) => Ok(Self { file, path: path.to_owned(), dirty: false }),
            Err(StorageError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {
                Err(Fault::new(NAME, "it is missing").at(path))
            }
            Err(error) => Err(error),
        }
    }

    /// The last acknowledged batch.
    pub(crate) fn read(&self) -> Result<u64, StorageError> {
        let slots = [self.slot(0)?, self.slot(SLOT_BYTES)?];
        let [first, second] = &slots;
        match (first, second) {
            (Err(fault), Err(_)) => Err(fault.clone().at(&self.path)),
            _ => Ok(slots.into_iter().flatten().max().unwrap_or(0)),
        }
    }

    fn slot(&self, at: u64) -> Result<Result<u64, Fault>, StorageError> {
        let mut record = [0; RECORD_BYTES];
        match self.file.read_exact_at(&mut record, at) {
            Err(e) if e.kind() == ErrorKind::UnexpectedEof => {
                return Ok(Err(Fault::new(NAME, "the file is too short")));
            }
            read => read.context(&self.path, "read the file")?,
        }
        let number = unframe(NAME, NAME.as_bytes(), &record).and_then(|body| {
            let bytes = body[..].try_into().map_err(|_| Fault::new(NAME, "it is not a number"))?;
            Ok(u64::from_le_bytes(bytes))
        });
        Ok(number)
    }

    /// Records that `batch` is durable.
    pub(crate) fn raise(&mut self, batch: u64) -> Result<(), StorageError> {
        let record = frame(NAME.as_bytes(), &batch.to_le_bytes());
        self.file.write_at(&record, batch % 2 * SLOT_BYTES)?;
        self.dirty = true;
        Ok(())
    }

    /// Whether the last change is not synced yet.
    pub(crate) fn is_dirty(&self) -> bool {
        self.dirty
    }

    /// Makes the watermark survive a power loss.
    pub(crate) fn sync(&mut self) -> Result<(), StorageError> {
        self.file.sync_data()?;
        self.dirty = false;
        Ok(())
    }
}
