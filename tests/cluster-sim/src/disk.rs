//! The disk of a node. Synced data stays, other data may be lost, and a sync takes time.
//!
//! A batch is written completely or not at all, as `storage` guarantees for its segments
//! (`engine/power_loss.rs` there cuts the power at every step of their files). After a crash, batches that
//! were under way may be on the disk or not, because no caller had an acknowledgement for them.

use crate::executor::Executor;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use primacy_sim::Dice;
use primacy_storage::{
    Disk, DiskReader, Entry, Found, LogId, MountedDisk, SnapshotDisk, SnapshotMeta, StorageError, Vote, Wait,
};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

/// What a deliberate defect does to a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DiskDefects {
    /// The disk acknowledges a vote before it is written.
    pub(crate) about_votes: bool,
    /// The disk acknowledges an entry before it is written.
    pub(crate) about_entries: bool,
}

/// The duration of a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Speed {
    /// The shortest duration in microseconds.
    pub(crate) sync_min_us: u64,
    /// The longest duration in microseconds.
    pub(crate) sync_max_us: u64,
}

/// One disk. It outlives the processes that use it.
#[derive(Clone)]
pub(crate) struct SimulatedDisk(Arc<Mutex<Content>>);

struct Content {
    executor: Executor,
    dice: Dice,
    speed: Speed,
    is_full: bool,
    was_full: bool,
    disk_defects: DiskDefects,
    log: Log,
    /// Batches that the disk has received and not written yet.
    under_way: Vec<Change>,
    /// Changes that a faulty disk has acknowledged and not written.
    cached: Vec<Change>,
    snapshot: Option<(SnapshotMeta, Bytes)>,
    store_id: u64,
}

#[derive(Clone, Default)]
struct Log {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    entries: BTreeMap<u64, Entry>,
}

enum Change {
    Append(Entry),
    Truncate(Option<LogId>),
    Purge(LogId),
    Vote(Vote),
    Committed(Option<LogId>),
}

/// The number of acknowledged changes that a faulty disk keeps in its cache.
const CACHED_MAX: usize = 8;

impl DiskDefects {
    fn affects(self, change: &Change) -> bool {
        match change {
            Change::Vote(_) => self.about_votes,
            Change::Append(_) | Change::Truncate(_) | Change::Purge(_) | Change::Committed(_) => {
                self.about_entries
            }
        }
    }
}

impl Log {
    fn last(&self) -> Option<LogId> {
        self.entries.last_key_value().map(|(_, entry)| entry.log_id).or(self.purged)
    }

    fn apply(&mut self, change: &Change) {
        match change {
            Change::Append(entry) => {
                self.entries.insert(entry.log_id.index, entry.clone());
            }
            Change::Truncate(after) => {
                let keep = after.map_or(0, |id| id.index + 1);
                self.entries.split_off(&keep);
            }
            Change::Purge(upto) => {
                self.entries = self.entries.split_off(&(upto.index + 1));
                self.purged = self.purged.max(Some(*upto));
            }
            Change::Vote(vote) => self.vote = Some(*vote),
            Change::Committed(committed) => self.committed = *committed,
        }
    }
}

impl SimulatedDisk {
    /// An empty disk. Its random numbers depend on the seed and on `node`.
    pub(crate) fn new(
        executor: Executor,
        seed: u64,
        node: u64,
        speed: Speed,
        disk_defects: DiskDefects,
    ) -> Self {
        let mut dice = Dice::new(seed, 200 + node);
        let store_id = 1 + dice.below(1 << 40);
        Self(Arc::new(Mutex::new(Content {
            executor,
            dice,
            speed,
            is_full: false,
            was_full: false,
            disk_defects,
            log: Log::default(),
            under_way: Vec::new(),
            cached: Vec::new(),
            snapshot: None,
            store_id,
        })))
    }

    fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock()
    }

    /// Changes the speed of the disk.
    pub(crate) fn set_speed(&self, speed: Speed) {
        self.content().speed = speed;
    }

    /// Sets whether the disk refuses every write.
    pub(crate) fn set_full(&self, is_full: bool) {
        let mut content = self.content();
        (content.is_full, content.was_full) = (is_full, true);
    }

    /// Whether the disk is full, or was so.
    pub(crate) fn was_full(&self) -> bool {
        self.content().was_full
    }

    /// The process or the power is lost. Batches under way may be written or not.
    /// Returns whether any were lost.
    pub(crate) fn crash(&self) -> bool {
        let mut content = self.content();
        for changes in [std::mem::take(&mut content.cached), std::mem::take(&mut content.under_way)] {
            if changes.is_empty() {
                continue;
            }
            if !content.dice.chance(50) {
                // Later batches are lost with it.
                content.under_way.clear();
                return true;
            }
            for change in &changes {
                content.log.apply(change);
            }
        }
        false
    }

    /// Another disk with what this one has written so far.
    pub(crate) fn image(&self) -> SimulatedDisk {
        let mut content = self.content();
        Self(Arc::new(Mutex::new(Content {
            is_full: false,
            was_full: false,
            executor: content.executor.clone(),
            dice: Dice::new(content.dice.below(u64::MAX), 200),
            speed: content.speed,
            disk_defects: content.disk_defects,
            log: content.log.clone(),
            under_way: Vec::new(),
            cached: Vec::new(),
            snapshot: content.snapshot.clone(),
            store_id: content.store_id,
        })))
    }

    /// Removes all data. With `keeps_name` the next process does not notice that.
    pub(crate) fn empty(&self, keeps_name: bool) {
        let mut content = self.content();
        content.log = Log::default();
        content.under_way.clear();
        content.cached.clear();
        content.snapshot = None;
        if !keeps_name {
            content.store_id = 1 + content.dice.below(1 << 40);
        }
    }

    /// Opens the disk for a new process.
    pub(crate) fn mount(&self) -> MountedDisk {
        let content = self.content();
        let log = &content.log;
        let tail: VecDeque<Entry> = log.entries.values().cloned().collect();
        let found = Found {
            vote: log.vote,
            committed: log.committed,
            purged: log.purged,
            last: log.last(),
            first: tail.front().map_or(0, |entry| entry.log_id.index),
            tail,
        };
        let store_id = content.store_id;
        drop(content);
        MountedDisk {
            disk: Box::new(Writer { disk: self.clone(), batch: Vec::new(), bytes: 0 }),
            reader: Box::new(self.clone()),
            snapshots: Box::new(self.clone()),
            found,
            store_id,
        }
    }

    fn sleep(&self) -> Wait {
        let mut content = self.content();
        let Speed { sync_min_us, sync_max_us } = content.speed;
        let us = content.dice.range(sync_min_us, sync_max_us);
        let at_us = content.executor.now_us() + us;
        Box::pin(content.executor.sleep_until_us(at_us))
    }
}

/// The writes of one process.
struct Writer {
    disk: SimulatedDisk,
    batch: Vec<Change>,
    bytes: usize,
}

/// The approximate size of an entry.
const ENTRY_BYTES: usize = 64;

impl Writer {
    fn put(&mut self, change: Change) {
        self.bytes += ENTRY_BYTES;
        self.batch.push(change);
    }
}

impl Disk for Writer {
    fn append(&mut self, entry: &Entry) {
        self.put(Change::Append(entry.clone()));
    }

    fn truncate_after(&mut self, last: Option<LogId>) {
        self.put(Change::Truncate(last));
    }

    fn purge(&mut self, upto: LogId, _: usize) -> bool {
        self.put(Change::Purge(upto));
        true
    }

    fn set_vote(&mut self, vote: Vote) {
        self.put(Change::Vote(vote));
    }

    fn set_committed(&mut self, committed: Option<LogId>) {
        self.batch.push(Change::Committed(committed));
    }

    fn batch_bytes(&self) -> usize {
        self.bytes
    }

    fn wait(&mut self) -> Wait {
        self.bytes = 0;
        let batch = std::mem::take(&mut self.batch);
        let mut content = self.disk.content();
        let told_early = batch.iter().all(|change| content.disk_defects.affects(change));
        content.under_way.extend(batch);
        drop(content);
        if told_early {
            return Box::pin(std::future::ready(()));
        }
        self.disk.sleep()
    }

    fn commit(&mut self) -> Result<(), StorageError> {
        self.bytes = 0;
        let batch = std::mem::take(&mut self.batch);
        let mut content = self.disk.content();
        if content.is_full {
            content.under_way.clear();
            return Err(StorageError::Io {
                path: "log".into(),
                doing: "write",
                source: std::io::ErrorKind::StorageFull.into(),
            });
        }
        content.under_way.extend(batch);
        for change in std::mem::take(&mut content.under_way) {
            if content.disk_defects.affects(&change) {
                content.cached.push(change);
            } else {
                content.log.apply(&change);
            }
        }
        if content.cached.len() > CACHED_MAX {
            let cached = std::mem::take(&mut content.cached);
            for change in &cached {
                content.log.apply(change);
            }
        }
        Ok(())
    }
}

impl DiskReader for SimulatedDisk {
    fn fetch(&self, range: Range<u64>) -> Result<Vec<Entry>, StorageError> {
        let content = self.content();
        let mut entries = Vec::new();
        for index in range {
            match content.log.entries.get(&index) {
                Some(entry) => entries.push(entry.clone()),
                None => break,
            }
        }
        Ok(entries)
    }
}

impl SnapshotDisk for SimulatedDisk {
    fn wait(&self, _: usize) -> Wait {
        self.sleep()
    }

    fn replace(&self, meta: &SnapshotMeta, data: &Bytes) -> Result<(), StorageError> {
        self.content().snapshot = Some((meta.clone(), data.clone()));
        Ok(())
    }

    fn load(&self) -> Result<Option<(SnapshotMeta, Bytes)>, StorageError> {
        Ok(self.content().snapshot.clone())
    }
}
