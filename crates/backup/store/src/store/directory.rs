//! A store in a directory, which may be on a network and may hang.

use super::{Entry, Medium, MediumResult};
use crate::OBJECT_BYTES_MAX;
use async_trait::async_trait;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

const TIME_LIMIT: Duration = Duration::from_mins(1);
/// A volume that hangs takes no more threads than these.
const THREADS_MAX: usize = 8;
const PARTIAL: &str = ".partial-";
/// A partial file of this age was left by a process that died.
const ABANDONED_AFTER: Duration = Duration::from_hours(1);

pub(super) struct Directory {
    root: PathBuf,
    threads: Arc<Semaphore>,
}

impl Directory {
    pub(super) fn new(root: &Path) -> Directory {
        Directory { root: root.to_owned(), threads: Arc::new(Semaphore::new(THREADS_MAX)) }
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> MediumResult<T> {
        let root = self.root.clone();
        let done = primacy_runtime::timeout(TIME_LIMIT, async {
            let thread = self.threads.clone().acquire_owned().await;
            primacy_runtime::blocking(move || {
                let _thread = thread;
                if !root.try_exists()? {
                    return Err(io::Error::other("the directory does not exist; create or mount it"));
                }
                work(&root)
            })
            .await
        });
        Ok(done.await.map_err(|_| format!("no answer within {TIME_LIMIT:?}"))???)
    }
}

#[async_trait]
impl Medium for Directory {
    async fn put(&self, name: &str, bytes: Bytes) -> MediumResult<()> {
        let path = self.root.join(name);
        self.run(move |root| {
            let folder = path.parent().unwrap_or(root);
            create_folder(root, folder)?;
            let partial = folder.join(format!("{PARTIAL}{:016x}", primacy_runtime::random_u64()));
            let written = write(&partial, &path, &bytes);
            // A volume that forbids deletions keeps it, and listings skip it.
            let _ = fs::remove_file(partial);
            written.and_then(|()| File::open(folder)?.sync_all())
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

fn write(partial: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create_new(partial)?;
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
        _ => File::open(parent)?.sync_all(),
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
