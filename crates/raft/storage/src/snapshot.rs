//! The latest snapshot of the state machine: one file that is replaced as a whole, or the simulated disk's
//! copy.
//!
//! The log entries that a snapshot covers are purged, so a snapshot must be durable before it counts. An
//! older snapshot must never replace a newer one: openraft may build one in the background while the leader
//! sends another.

use crate::disk::SnapshotDisk;
use crate::files::{self, replace};
use crate::record::{Fault, SnapshotHead, decode_snapshot, encode_snapshot, frame, unframe};
use crate::{LogId, SnapshotMeta, StorageError};
use bytes::Bytes;
use parking_lot::Mutex;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const NAME: &str = "snapshot";
const KEY: &[u8] = b"snapshot";

/// Saves and loads the latest snapshot of one node. Clones share it.
#[derive(Clone, Debug)]
pub struct SnapshotStore {
    kept: Arc<SnapshotLocation>,
    /// The last entry that the saved snapshot covers. Locked while a snapshot is saved.
    covered: Arc<Mutex<Option<LogId>>>,
}

enum SnapshotLocation {
    File(PathBuf),
    On(Box<dyn SnapshotDisk>),
}

impl fmt::Debug for SnapshotLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SnapshotLocation::File(path) => f.debug_tuple("File").field(path).finish(),
            SnapshotLocation::On(_) => f.write_str("On"),
        }
    }
}

impl SnapshotLocation {
    fn replace(&self, meta: &SnapshotMeta, data: &Bytes) -> Result<(), StorageError> {
        match self {
            SnapshotLocation::File(path) => {
                let head = frame(KEY, &encode_snapshot(meta, data));
                replace(path, &[&(head.len() as u32).to_le_bytes(), &head, data])
            }
            SnapshotLocation::On(disk) => disk.replace(meta, data),
        }
    }

    fn load(&self) -> Result<Option<(SnapshotMeta, Bytes)>, StorageError> {
        match self {
            SnapshotLocation::File(path) => load(path),
            SnapshotLocation::On(disk) => disk.load(),
        }
    }
}

impl SnapshotStore {
    /// Opens the store and checks the snapshot in it.
    pub(crate) fn open(path: PathBuf) -> Result<(Self, Option<SnapshotMeta>), StorageError> {
        Self::keep(SnapshotLocation::File(path))
    }

    /// Like `open`, on a disk that is not a directory.
    pub(crate) fn on(disk: Box<dyn SnapshotDisk>) -> Result<(Self, Option<SnapshotMeta>), StorageError> {
        Self::keep(SnapshotLocation::On(disk))
    }

    fn keep(kept: SnapshotLocation) -> Result<(Self, Option<SnapshotMeta>), StorageError> {
        let meta = kept.load()?.map(|(meta, _)| meta);
        let covered = meta.as_ref().and_then(|meta| meta.last_log_id);
        let store = Self { kept: Arc::new(kept), covered: Arc::new(Mutex::new(covered)) };
        Ok((store, meta))
    }

    /// Replaces the latest snapshot by `data`, unless the latest one covers more. Durable when this returns.
    pub async fn save(&self, meta: &SnapshotMeta, data: Bytes) -> Result<(), StorageError> {
        if let SnapshotLocation::On(disk) = &*self.kept {
            disk.wait(data.len()).await;
        }
        let (store, meta) = (self.clone(), meta.clone());
        off_the_runtime(move || store.save_blocking(&meta, &data)).await
    }

    /// Like `save`, but blocks.
    pub(crate) fn save_blocking(&self, meta: &SnapshotMeta, data: &Bytes) -> Result<(), StorageError> {
        let mut covered = self.covered.lock();
        if *covered > meta.last_log_id {
            return Ok(());
        }
        self.kept.replace(meta, data)?;
        *covered = meta.last_log_id;
        Ok(())
    }

    /// The latest snapshot, if there is one.
    pub async fn load(&self) -> Result<Option<(SnapshotMeta, Bytes)>, StorageError> {
        let kept = self.kept.clone();
        off_the_runtime(move || kept.load()).await
    }
}

async fn off_the_runtime<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T, StorageError> {
    let done = primacy_runtime::blocking(work).await;
    done.unwrap_or_else(|cancelled| Err(StorageError::Closed { reason: cancelled.to_string() }))
}

fn load(path: &Path) -> Result<Option<(SnapshotMeta, Bytes)>, StorageError> {
    let Some(content) = files::read(path)? else {
        return Ok(None);
    };
    parse(&content.into()).map(Some).map_err(|fault| fault.at(path))
}

fn parse(content: &Bytes) -> Result<(SnapshotMeta, Bytes), Fault> {
    let too_short = || Fault::new(NAME, format!("the file ends after {} bytes", content.len()));
    let (length, rest) = content.split_first_chunk().ok_or_else(too_short)?;
    let head_bytes = u32::from_le_bytes(*length) as usize;
    let head = rest.get(..head_bytes).ok_or_else(too_short)?;
    let SnapshotHead { meta, length, crc32 } = decode_snapshot(NAME, unframe(NAME, KEY, head)?)?;
    let data = content.slice(size_of::<u32>() + head_bytes..);
    if data.len() as u64 != length {
        return Err(Fault::new(NAME, format!("it has {} bytes of data instead of {length}", data.len())));
    }
    let computed = crc32fast::hash(&data);
    if computed != crc32 {
        return Err(Fault::new(NAME, format!("CRC mismatch: stored {crc32:08x}, computed {computed:08x}")));
    }
    Ok((meta, data))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::{StoredMembership, log_id};
    use proptest::collection::vec;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_damaged_snapshot_is_refused(
            data in vec(any::<u8>(), 0..60),
            at in any::<prop::sample::Index>(),
            flip in 1_u8..,
            cut in any::<bool>(),
        ) {
            let meta = SnapshotMeta { last_log_id: Some(log_id(2, 9)), last_membership: StoredMembership::default() };
            let head = frame(KEY, &encode_snapshot(&meta, &data));
            let mut content = [&(head.len() as u32).to_le_bytes()[..], &head, &data].concat();
            prop_assert_eq!(parse(&content.clone().into()).unwrap(), (meta, data.into()));
            let at = at.index(content.len());
            if cut { content.truncate(at) } else { content[at] ^= flip }
            prop_assert!(parse(&content.into()).is_err());
        }

        #[test]
        fn arbitrary_bytes_are_refused(content in vec(any::<u8>(), 0..200)) {
            prop_assert!(parse(&content.into()).is_err());
        }
    }
}
