//! A store in a directory, which may be on a network and may hang.
//!
//! The user of the nodes may have another id on each host. So folders and files get the rights of the store's directory,
//! whatever the umask is.

use super::{Entry, Medium, MediumResult, Passing};
use crate::OBJECT_BYTES_MAX;
use async_trait::async_trait;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// What follows a message about missing rights.
pub const SHARING_HINT: &str = "; give the user of the nodes the same id on every host, or give the store a group that they all \
                                have, with `chgrp -R` and `chmod -R g+rwXs`";
/// A volume that hangs takes no more threads than these.
const THREADS_MAX: usize = 8;
const PARTIAL: &str = ".partial-";
/// A partial file of this age was left by a process that died.
const ABANDONED_AFTER: Duration = Duration::from_hours(1);

pub(super) struct Directory {
    root: PathBuf,
    threads: Arc<Semaphore>,
    /// The file by which this process tries a folder.
    trial_name: String,
}

impl Directory {
    pub(super) fn new(root: &Path) -> Directory {
        Directory {
            root: root.to_owned(),
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
            trial_name: partial_name(),
        }
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> MediumResult<T> {
        let root = self.root.clone();
        let thread = self.threads.clone().acquire_owned().await;
        let done = primacy_runtime::blocking(move || {
            let _thread = thread;
            if !root.try_exists()? {
                return Err(io::Error::other("the directory does not exist; create or mount it"));
            }
            work(&root)
        });
        done.await?.map_err(|error| match error.kind() {
            ErrorKind::Other
            | ErrorKind::PermissionDenied
            | ErrorKind::ReadOnlyFilesystem
            | ErrorKind::StorageFull
            | ErrorKind::QuotaExceeded
            | ErrorKind::NotADirectory
            | ErrorKind::IsADirectory
            | ErrorKind::InvalidFilename => error.into(),
            // Such as an error of the network, or a stale handle of NFS.
            _ => Passing::Failed(error.to_string()).into(),
        })
    }
}

#[async_trait]
impl Medium for Directory {
    async fn put(&self, name: &str, bytes: Bytes) -> MediumResult<()> {
        let path = self.root.join(name);
        self.run(move |root| {
            let folder = path.parent().unwrap_or(root);
            create_folder(root, folder)?;
            let partial = folder.join(partial_name());
            let written = write(&partial, &path, &bytes);
            // A volume that forbids deletions keeps it, and listings skip it.
            let _ = fs::remove_file(partial);
            written.and_then(|()| File::open(folder)?.sync_all())
        })
        .await
    }

    async fn try_folder(&self, folder: &str) -> MediumResult<()> {
        let (partial, name) = (self.root.join(folder).join(&self.trial_name), folder.to_owned());
        self.run(move |_| {
            match existing(File::create(&partial)) {
                // A volume that forbids deletions keeps it, and listings skip it.
                Ok(_) => fs::remove_file(partial).or(Ok(())),
                Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                    Err(io::Error::other(format!("this user may not write into {name}{SHARING_HINT}")))
                }
                Err(error) => Err(error),
            }
        })
        .await
    }

    async fn get(&self, name: &str) -> MediumResult<Option<Bytes>> {
        let path = self.root.join(name);
        self.run(move |_| {
            let Some(file) = existing(File::open(path))? else { return Ok(None) };
            let length = file.metadata()?.len().min(OBJECT_BYTES_MAX as u64);
            let mut bytes = Vec::with_capacity(length as usize);
            file.take(length).read_to_end(&mut bytes)?;
            Ok(Some(bytes.into()))
        })
        .await
    }

    async fn list(&self, folder: &str) -> MediumResult<Vec<Entry>> {
        let path = self.root.join(folder);
        self.run(move |_| {
            let mut entries = Vec::new();
            for entry in existing(fs::read_dir(path))?.into_iter().flatten() {
                let entry = entry?;
                let name = entry.file_name().to_string_lossy().into_owned();
                match existing(fs::metadata(entry.path()))?.filter(|_| !name.starts_with('.')) {
                    Some(found) if found.is_dir() => entries.push(Entry { name: name + "/", bytes: 0 }),
                    Some(found) => entries.push(Entry { name, bytes: found.len() }),
                    None => {}
                }
            }
            Ok(entries)
        })
        .await
    }

    async fn delete(&self, names: Vec<String>) -> MediumResult<()> {
        self.run(move |root| {
            for name in &names {
                existing(fs::remove_file(root.join(name)))?;
            }
            let folders: BTreeSet<_> =
                names.iter().flat_map(|name| Path::new(name).ancestors().skip(1)).collect();
            // The folders directly below a group stay, because others write into them at any time.
            for folder in folders.into_iter().rev().filter(|folder| folder.components().count() > 2) {
                // The removal fails while the folder has objects.
                let _ = remove_folder(&root.join(folder));
            }
            Ok(())
        })
        .await
    }
}

fn partial_name() -> String {
    format!("{PARTIAL}{:016x}", primacy_runtime::random_u64())
}

fn write(partial: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create_new(partial)?;
    inherit_rights(partial, 0o664);
    file.write_all(bytes)?;
    file.sync_all()?;
    // A link never replaces a file. Some file systems have no links.
    if fs::hard_link(partial, path).is_ok() || path.try_exists()? {
        Ok(())
    } else {
        fs::rename(partial, path)
    }
}

fn create_folder(root: &Path, folder: &Path) -> io::Result<()> {
    let Some(parent) = folder.parent().filter(|_| folder != root && !folder.is_dir()) else { return Ok(()) };
    create_folder(root, parent)?;
    match fs::create_dir(folder) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => {
            inherit_rights(folder, 0o2777);
            File::open(parent)?.sync_all()
        }
    }
}

/// Gives a new file or folder the rights of its parent, as far as `mask` has them. Some file systems have no rights.
pub fn inherit_rights(path: &Path, mask: u32) {
    if let Some(parent) = path.parent().and_then(|parent| fs::metadata(parent).ok()) {
        let _ = fs::set_permissions(path, Permissions::from_mode(parent.permissions().mode() & mask));
    }
}

fn remove_folder(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)?.flatten() {
        if entry.file_name().to_string_lossy().starts_with(PARTIAL)
            && entry.metadata()?.modified()?.elapsed().is_ok_and(|age| age > ABANDONED_AFTER)
        {
            fs::remove_file(entry.path())?;
        }
    }
    fs::remove_dir(folder)
}

fn existing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
