//! A copy of the log in sled that finds an entry by its index, for followers that lag behind the entries in
//! memory.
//!
//! The node can do without this copy. It is never synced, and it is built again from the segments at each
//! start, so sled never has to recover from a crash. If sled fails, readers use the segments until the next
//! start.

use crate::database::{data_file, guarded, open_sled, tree};
use crate::files::{Context, Lock, remove_tree};
use crate::record::{Fault, Key, decode_entry, frame, unframe};
use crate::{Entry, StorageError};
use bytes::Bytes;
use std::collections::VecDeque;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

/// The size limit of one value. sled puts leaves above 128 KiB into separate files, which is slow.
const PART_BYTES: usize = 4096;

/// How many parts an entry has besides the first.
pub(super) fn parts(entry: &[u8]) -> u16 {
    entry.len().saturating_sub(1).div_euclid(PART_BYTES) as u16
}

/// How long a reader waits for the copy to catch up before it reads the segments.
const PATIENCE: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_millis(1);
/// Changes gather for this long, unless a reader waits. A copy after each commit would take CPU time from the next.
const GATHER: Duration = Duration::from_millis(200);

/// A change of the log that the copy must repeat.
pub(super) enum TableChange {
    Put(u64, Bytes),
    /// The index, and the number of parts besides the first.
    Remove(u64, u16),
}

/// The copy, for its readers.
pub(crate) struct Table {
    path: PathBuf,
    tree: OnceLock<sled::Tree>,
    /// How many groups of changes the writer of the log made, and how many of them were copied.
    made: AtomicU64,
    copied: AtomicU64,
    given_up: AtomicBool,
    copier: OnceLock<thread::Thread>,
}

/// Sends the changes of the log to the copy.
pub(crate) struct TableSender {
    pub(super) table: Arc<Table>,
    queue: Sender<Vec<TableChange>>,
}

/// Applies the changes to the copy on its own thread, so that writes to the log never wait for sled.
pub(crate) struct Copier {
    table: Arc<Table>,
    dir: PathBuf,
    queue: Receiver<Vec<TableChange>>,
}

/// A copy in `dir` of a log whose entries start at the index `first`.
pub(crate) fn table(dir: &Path, first: u64, entries: VecDeque<Bytes>) -> (TableSender, Copier) {
    let (queue, changes) = mpsc::channel();
    let table = Arc::new(Table {
        path: data_file(dir),
        tree: OnceLock::new(),
        made: AtomicU64::new(0),
        copied: AtomicU64::new(0),
        given_up: AtomicBool::new(false),
        copier: OnceLock::new(),
    });
    let copier = Copier { table: table.clone(), dir: dir.to_owned(), queue: changes };
    let changes = TableSender { table, queue };
    changes.send((first..).zip(entries).map(|(index, entry)| TableChange::Put(index, entry)).collect());
    (changes, copier)
}

impl TableSender {
    pub(super) fn send(&self, changes: Vec<TableChange>) {
        if !changes.is_empty() {
            self.table.made.fetch_add(1, Ordering::Release);
            // Fails when the copy was abandoned. It then needs no changes.
            drop(self.queue.send(changes));
        }
    }
}

impl Drop for TableSender {
    /// A closed log needs no copy.
    fn drop(&mut self) {
        self.table.given_up.store(true, Ordering::Release);
        self.table.wake_copier();
    }
}

impl Copier {
    /// Starts the thread. It ends when the writer of the log is dropped, and holds `lock` until then.
    pub(crate) fn start(self, lock: Arc<Lock>) {
        let table = self.table.clone();
        let thread = thread::Builder::new().name("log-table".to_owned());
        let started = thread.spawn(move || {
            if let Err(error) = self.run() {
                self.table.give_up(&error);
            }
            drop(lock);
        });
        if let Err(error) = started.context(&table.path, "start a thread to copy the log") {
            table.give_up(&error);
        }
    }

    fn run(&self) -> Result<(), StorageError> {
        let path = &self.table.path;
        self.table.copier.get_or_init(thread::current);
        remove_tree(&self.dir)?;
        let tree = tree(&open_sled(&self.dir)?, path)?;
        let tree = self.table.tree.get_or_init(|| tree);
        let wanted = || !self.table.given_up.load(Ordering::Acquire);
        while let Ok(first) = self.queue.recv()
            && wanted()
        {
            thread::park_timeout(GATHER);
            // Only those that are queued now: otherwise the copy would keep step with the commits.
            let queued: Vec<_> = std::iter::once(first).chain(self.queue.try_iter()).collect();
            for changes in queued {
                let mut wanted = changes.iter().take_while(|_| wanted());
                guarded(path, "write", || wanted.try_for_each(|change| apply(tree, change)))?;
                self.table.copied.fetch_add(1, Ordering::Release);
            }
        }
        Ok(())
    }
}

impl Table {
    /// The entries of `range`, or none when one of them is missing here.
    pub(super) fn fetch(&self, range: &Range<u64>) -> Option<Vec<Entry>> {
        match fetch(self.up_to_date()?, &self.path, range) {
            Ok(entries) => Some(entries).filter(|entries| entries.len() as u64 == range.end - range.start),
            Err(error) => {
                self.give_up(&error);
                None
            }
        }
    }

    fn wake_copier(&self) {
        self.copier.get().inspect(|copier| copier.unpark());
    }

    /// The tree, when it holds every change that was made before this call.
    fn up_to_date(&self) -> Option<&sled::Tree> {
        let made = self.made.load(Ordering::Acquire);
        let give_up = Instant::now() + PATIENCE;
        while !self.given_up.load(Ordering::Acquire) && Instant::now() < give_up {
            if self.copied.load(Ordering::Acquire) >= made
                && let Some(tree) = self.tree.get()
            {
                return Some(tree);
            }
            self.wake_copier();
            thread::sleep(RETRY);
        }
        None
    }

    fn give_up(&self, error: &StorageError) {
        if !self.given_up.swap(true, Ordering::AcqRel) {
            tracing::warn!(
                cause = error.cause(),
                "sled failed; no data is lost: until its next start this node reads older entries from the segments of \
                 the log"
            );
        }
    }
}

fn apply(tree: &sled::Tree, change: &TableChange) -> sled::Result<()> {
    match change {
        TableChange::Put(index, entry) => {
            for (part, bytes) in (0..).zip(entry.chunks(PART_BYTES)) {
                let key = key(*index, part).bytes();
                tree.insert(&key, frame(&key, bytes))?;
            }
        }
        TableChange::Remove(index, parts) => {
            for part in 0..=*parts {
                tree.remove(key(*index, part).bytes())?;
            }
        }
    }
    Ok(())
}

fn key(index: u64, part: u16) -> Key {
    if part == 0 { Key::Entry(index) } else { Key::Part(index, part) }
}

/// The entries of `range` up to the first one that is missing.
fn fetch(tree: &sled::Tree, path: &Path, range: &Range<u64>) -> Result<Vec<Entry>, StorageError> {
    let mut entries = Vec::with_capacity((range.end - range.start) as usize);
    let (mut next, mut body) = (range.start, None);
    let mut records = tree.range(Key::Entry(range.start).bytes()..Key::Entry(range.end).bytes());
    while let Some((key, value)) = guarded(path, "read", || records.next().transpose())? {
        let name = Key::parse(&key);
        match (name, &mut body) {
            (Some(name @ Key::Entry(index)), _) => {
                finish(&mut entries, next, body.take()).map_err(|fault| fault.at(path))?;
                if index != range.start + entries.len() as u64 {
                    return Ok(entries);
                }
                next = index;
                body = Some(Vec::from(unframe(name, &key, &value).map_err(|fault| fault.at(path))?));
            }
            (Some(name @ Key::Part(index, _)), Some(body)) if index == next => {
                body.extend_from_slice(&unframe(name, &key, &value).map_err(|fault| fault.at(path))?);
            }
            _ => return Err(Fault::new(format!("{key:02x?}"), "it is out of place").at(path)),
        }
    }
    finish(&mut entries, next, body).map_err(|fault| fault.at(path))?;
    Ok(entries)
}

/// Decodes the entry whose parts were collected, if there is one.
fn finish(entries: &mut Vec<Entry>, index: u64, body: Option<Vec<u8>>) -> Result<(), Fault> {
    if let Some(body) = body {
        entries.push(decode_entry(index, body.into())?.entry);
    }
    Ok(())
}
