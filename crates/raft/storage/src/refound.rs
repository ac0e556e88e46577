//! The files that founding a cluster anew leaves in a data directory.
//!
//! ```text
//! before-refound-N/   on the survivor: its log, which ended at index N, and its snapshot
//! shut-out            on a former node: it must never take part again
//! ```

use crate::StorageError;
use crate::files::{self, Context};
use std::fs;
use std::path::{Path, PathBuf};

const SHUT_OUT: &str = "shut-out";
/// All that [`crate::open`] cannot build again.
const KEPT: [&str; 4] = ["log/identity", "log/watermark", "log/segments", "snapshot"];

/// Copies the log and the snapshot of `dir` into a folder in it, and returns that folder. The caller holds the
/// directory open, and writes nothing meanwhile. A folder with that name is always complete.
///
/// # Errors
/// [`StorageError::Io`].
pub fn keep_copy(dir: &Path, last_index: u64) -> Result<PathBuf, StorageError> {
    let (draft, kept) = (dir.join("before-refound.new"), dir.join(format!("before-refound-{last_index}")));
    files::remove_tree(&draft)?;
    for name in KEPT {
        copy(&dir.join(name), &draft.join(name))?;
    }
    files::sync_tree(&draft)?;
    // An attempt that was interrupted has left the same content.
    files::remove_tree(&kept)?;
    files::rename(&draft, &kept)?;
    files::sync_dir(dir)?;
    Ok(kept)
}

/// Notes durably that the node of `dir` is shut out.
///
/// # Errors
/// [`StorageError::Io`].
pub fn mark_shut_out(dir: &Path) -> Result<(), StorageError> {
    files::replace(&dir.join(SHUT_OUT), &[b"The cluster was founded anew without this node.\n"])
}

/// Whether [`mark_shut_out`] was called for `dir`.
pub fn is_shut_out(dir: &Path) -> bool {
    dir.join(SHUT_OUT).exists()
}

/// Copies a file or a folder, if it exists.
fn copy(from: &Path, to: &Path) -> Result<(), StorageError> {
    if from.is_dir() {
        let mut paths = files::list(from)?.into_iter();
        return paths.try_for_each(|path| copy(&path, &to.join(path.file_name().unwrap_or_default())));
    }
    if from.exists() {
        to.parent().map_or(Ok(()), fs::create_dir_all).context(to, "create its directory")?;
        fs::copy(from, to).context(to, "keep a copy of the data here")?;
    }
    Ok(())
}
