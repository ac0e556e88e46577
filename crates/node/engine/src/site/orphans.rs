//! Saves the part of a replaced primary's tail that the new primary does not have.
//!
//! The old primary drops these writes when it becomes a replica, so the tail may be their last copy. They are
//! written to a file as replicated commands, and an operator can replay them with `redis-cli --pipe`.

use primacy_core::{Group, GroupName, MemberName};
use primacy_redis::{Read, Tail};
use std::fs::{DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

const CHUNK_BYTES_MAX: usize = 256 * 1024;

/// The part of a tail that the current primary does not have.
pub(super) struct Orphan {
    tail: Tail,
    from_bytes: u64,
    file: String,
}

impl Orphan {
    /// `None` if the tail is of another history, or ends before the new history begins.
    pub(super) fn of(
        name: &GroupName,
        group: &Group,
        tail: Option<Tail>,
        old: &MemberName,
    ) -> Option<Orphan> {
        let primary = group.primary.as_ref().filter(|p| p.member != *old)?;
        let start = &primary.lineage.start;
        let tail = tail.filter(|tail| primary.lineage.previous.as_ref() == Some(&tail.replid()))?;
        let from_bytes = start.offset_bytes.max(tail.start());
        let file = format!("{name}-{old}-before-epoch-{}.resp", primary.epoch);
        (tail.end() > from_bytes).then_some(Orphan { tail, from_bytes, file })
    }

    /// Writes the file below `data_dir`, readable by its owner alone.
    pub(super) fn write(self, data_dir: &Path) -> io::Result<(PathBuf, u64)> {
        let dir = data_dir.join("orphaned");
        DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        let path = dir.join(&self.file);
        let mut file = OpenOptions::new().create(true).truncate(true).write(true).mode(0o600).open(&path)?;
        let mut at = self.from_bytes;
        while let Read::Bytes(bytes) = self.tail.read(at, CHUNK_BYTES_MAX) {
            file.write_all(&bytes)?;
            at += bytes.len() as u64;
        }
        file.sync_all()?;
        Ok((path, at - self.from_bytes))
    }
}
