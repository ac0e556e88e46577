//! Operations on files and directories that can survive a crash, and the replacement of a whole file.

use crate::StorageError;
#[cfg(test)]
use crate::power_cut::{self, Step};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

/// Adds the path and the failed operation to an error of the operating system.
pub(crate) trait Context<T> {
    fn context(self, path: &Path, doing: &'static str) -> Result<T, StorageError>;
}

impl<T> Context<T> for io::Result<T> {
    fn context(self, path: &Path, doing: &'static str) -> Result<T, StorageError> {
        self.map_err(|source| StorageError::Io { path: path.to_owned(), doing, source: readable(source) })
    }
}

/// Gives a full disk the same message from the system and from sled, whose message is the debug output of its
/// error.
fn readable(error: io::Error) -> io::Error {
    match error.kind() {
        kind @ (ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => kind.into(),
        _ => error,
    }
}

/// Makes the names in `dir` durable, not the content of the files.
pub(crate) fn sync_dir(dir: &Path) -> Result<(), StorageError> {
    File::open(dir).and_then(|dir| dir.sync_all()).context(dir, "sync the directory")?;
    #[cfg(test)]
    power_cut::saw(|| Step::SyncDir(dir.to_owned()));
    Ok(())
}

/// The files and directories in `dir`.
pub(crate) fn list(dir: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let entries = fs::read_dir(dir).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    entries.context(dir, "list the directory")
}

/// Makes `dir` and everything in it durable.
pub(crate) fn sync_tree(dir: &Path) -> Result<(), StorageError> {
    for path in list(dir)? {
        if path.is_dir() {
            sync_tree(&path)?;
        } else {
            DurableFile::open(&path)?.sync_all()?;
        }
    }
    sync_dir(dir)
}

/// Creates a directory. The caller syncs its parent.
pub(crate) fn create_dir(dir: &Path) -> Result<(), StorageError> {
    fs::create_dir(dir).context(dir, "create the directory")?;
    #[cfg(test)]
    power_cut::saw(|| Step::CreateDir(dir.to_owned()));
    Ok(())
}

/// Renames a file or directory. The caller syncs the parent of `to`.
pub(crate) fn rename(from: &Path, to: &Path) -> Result<(), StorageError> {
    fs::rename(from, to).context(to, "move the file into place")?;
    #[cfg(test)]
    power_cut::saw(|| Step::Rename(from.to_owned(), to.to_owned()));
    Ok(())
}

/// Removes a file. The removal is durable when this returns.
pub(crate) fn remove_file(path: &Path) -> Result<(), StorageError> {
    fs::remove_file(path).context(path, "remove the file")?;
    #[cfg(test)]
    power_cut::saw(|| Step::Remove(path.to_owned()));
    path.parent().map_or(Ok(()), sync_dir)
}

/// Replaces the file `path` by a file with these parts. After a crash either the old or the new file is
/// there, complete.
pub(crate) fn replace(path: &Path, parts: &[&[u8]]) -> Result<(), StorageError> {
    let aside = path.with_extension("new");
    let mut file = DurableFile::create(&aside)?;
    let mut end = 0;
    for part in parts {
        file.write_at(part, end)?;
        end += part.len() as u64;
    }
    file.sync_all()?;
    file.rename(path)
}

/// A file that is written in place. Its errors name the path.
#[derive(Debug)]
pub(crate) struct DurableFile {
    file: File,
    path: PathBuf,
}

impl DurableFile {
    /// Creates the file, or empties an existing one.
    pub(crate) fn create(path: &Path) -> Result<Self, StorageError> {
        let file = File::create(path).context(path, "create the file")?;
        #[cfg(test)]
        power_cut::saw(|| Step::Create(path.to_owned()));
        Ok(Self { file, path: path.to_owned() })
    }

    pub(crate) fn open(path: &Path) -> Result<Self, StorageError> {
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).open(path).context(path, "open the file")?;
        Ok(Self { file, path: path.to_owned() })
    }

    /// Renames the file. The new name is durable when this returns.
    pub(crate) fn rename(&mut self, to: &Path) -> Result<(), StorageError> {
        rename(&self.path, to)?;
        to.clone_into(&mut self.path);
        to.parent().map_or(Ok(()), sync_dir)
    }

    pub(crate) fn read_exact_at(&self, into: &mut [u8], at: u64) -> io::Result<()> {
        self.file.read_exact_at(into, at)
    }

    pub(crate) fn write_at(&self, bytes: &[u8], at: u64) -> Result<(), StorageError> {
        self.file.write_all_at(bytes, at).context(&self.path, "write the file")?;
        #[cfg(test)]
        power_cut::saw(|| Step::Write(self.path.clone(), at, bytes.to_vec()));
        Ok(())
    }

    /// Truncates the file to `length`. Only [`DurableFile::sync_all`] makes that durable.
    pub(crate) fn cut(&self, length: u64) -> Result<(), StorageError> {
        self.file.set_len(length).context(&self.path, "cut the file short")?;
        #[cfg(test)]
        power_cut::saw(|| Step::Cut(self.path.clone(), length));
        Ok(())
    }

    /// Makes the written data durable, but not a truncation.
    pub(crate) fn sync_data(&self) -> Result<(), StorageError> {
        self.file.sync_data().context(&self.path, "sync the file")?;
        #[cfg(test)]
        power_cut::saw(|| Step::SyncData(self.path.clone()));
        Ok(())
    }

    /// Makes the written data and a truncation durable.
    pub(crate) fn sync_all(&self) -> Result<(), StorageError> {
        self.file.sync_all().context(&self.path, "sync the file")?;
        #[cfg(test)]
        power_cut::saw(|| Step::SyncAll(self.path.clone()));
        Ok(())
    }
}

/// The content of a file; none when it does not exist.
pub(crate) fn read(path: &Path) -> Result<Option<Vec<u8>>, StorageError> {
    match fs::read(path) {
        Ok(content) => Ok(Some(content)),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e).context(path, "read the file"),
    }
}

/// A part of a file; none when the file does not exist.
pub(crate) fn read_part(path: &Path, part: std::ops::Range<u64>) -> Result<Option<Vec<u8>>, StorageError> {
    let mut content = vec![0; part.end.saturating_sub(part.start) as usize];
    match File::open(path).and_then(|file| file.read_exact_at(&mut content, part.start)) {
        Ok(()) => Ok(Some(content)),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e).context(path, "read the file"),
    }
}

/// Removes a directory and everything in it, if it exists.
pub(crate) fn remove_tree(dir: &Path) -> Result<(), StorageError> {
    match fs::remove_dir_all(dir) {
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(()),
        removed => removed.context(dir, "remove the directory")?,
    }
    #[cfg(test)]
    power_cut::saw(|| Step::Remove(dir.to_owned()));
    Ok(())
}

/// Copies `from` and everything in it to `to`, which must not exist. Shares blocks if the file system can.
pub(crate) fn copy_tree(from: &Path, to: &Path) -> Result<(), StorageError> {
    fs::create_dir(to).context(to, "create the directory")?;
    for source in list(from)? {
        let target = to.join(source.file_name().unwrap_or_default());
        if source.is_dir() {
            copy_tree(&source, &target)?;
        } else {
            fs::copy(&source, &target).context(&target, "copy the log here to check it")?;
        }
    }
    Ok(())
}

/// Reserves the directory for this process while it lives.
#[derive(Debug)]
pub(crate) struct Lock {
    _file: File,
}

/// How long an earlier store of this process may take to release its directory.
const LOCK_PATIENCE: Duration = Duration::from_secs(2);
const LOCK_RETRY: Duration = Duration::from_millis(10);

/// Locks the directory that contains the file `lock`.
pub(crate) fn lock(lock: PathBuf) -> Result<Lock, StorageError> {
    let mut options = OpenOptions::new();
    let file = options
        .create(true)
        .truncate(false)
        .write(true)
        .open(&lock)
        .context(&lock, "create the lock file")?;
    let give_up = Instant::now() + LOCK_PATIENCE;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(Lock { _file: file }),
            Err(TryLockError::WouldBlock) if Instant::now() < give_up => thread::sleep(LOCK_RETRY),
            Err(TryLockError::WouldBlock) => return Err(StorageError::InUse { lock }),
            Err(TryLockError::Error(e)) => return Err(e).context(&lock, "lock the file"),
        }
    }
}
