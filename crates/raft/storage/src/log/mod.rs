//! openraft's log storage: a cache in memory and one writer for the disk.

mod flusher;
mod memory;
mod reader;

pub(crate) use memory::KEPT_ENTRIES;
pub use reader::LogReader;

use crate::disk::{Disk, DiskReader, Found};
use crate::engine::{CheckedLog, Engine};
use crate::files::{Context, Lock};
use crate::{Entry, LogId, StorageError, TypeConfig, Vote};
use flusher::{DurableReply, LogChange, Queue};
use memory::LogCache;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use parking_lot::{Mutex, MutexGuard};
use std::fmt::{self, Debug};
use std::io;
use std::ops::RangeBounds;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc;
use tokio::sync::oneshot;

/// The durable log of one node. When it is dropped, the queued changes are still written. The directory is
/// released once the readers are dropped too.
#[derive(Debug)]
pub struct LogStore {
    queue: Queue,
    reader: LogReader,
}

/// What the store, its readers and its writer share.
struct LogShared {
    memory: Mutex<LogCache>,
    source: Box<dyn DiskReader>,
    /// The path that errors name.
    path: PathBuf,
    /// Held as long as there is a reader or a writer.
    _lock: Option<Lock>,
}

impl LogShared {
    fn memory(&self) -> MutexGuard<'_, LogCache> {
        self.memory.lock()
    }
}

impl Debug for LogShared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("path", &self.path).finish_non_exhaustive()
    }
}

impl LogStore {
    /// Continues the loaded log. Errors name `path`. Holds `lock` until the last reader and the writer end.
    pub(crate) fn start(
        engine: Engine,
        loaded: CheckedLog,
        path: PathBuf,
        lock: Lock,
    ) -> Result<Self, StorageError> {
        let CheckedLog { state, first, tail, .. } = loaded;
        let found = Found {
            vote: state.vote,
            committed: state.committed,
            purged: state.purged,
            last: state.last,
            first,
            tail,
        };
        let source = Box::new(engine.reader());
        let shared =
            Arc::new(LogShared { memory: Mutex::new(LogCache::new(found)), source, path, _lock: Some(lock) });
        let (queue, changes) = mpsc::channel();
        flusher::start(Box::new(engine), changes, shared.clone())
            .context(&shared.path, "start the writing thread")?;
        Ok(Self { queue: Queue::Thread(queue), reader: LogReader { shared } })
    }

    /// Continues the log that was found on `disk`. The writer is a task instead of a thread.
    pub(crate) fn start_on(disk: Box<dyn Disk>, source: Box<dyn DiskReader>, found: Found) -> Self {
        let memory = Mutex::new(LogCache::new(found));
        let path = PathBuf::from("simulated");
        let shared = Arc::new(LogShared { memory, source, path, _lock: None });
        let queue = flusher::spawn(disk, shared.clone());
        Self { queue: Queue::Task(queue), reader: LogReader { shared } }
    }

    /// Changes what readers see and queues the change for the disk, both under one lock, so that both have
    /// the same order.
    fn change(&self, change: impl FnOnce(&mut LogCache) -> io::Result<Option<LogChange>>) -> io::Result<()> {
        let mut memory = self.reader.shared.memory();
        let Some(change) = change(&mut memory)? else {
            return Ok(());
        };
        if self.queue.send(change) { Ok(()) } else { Err(gone()) }
    }

    /// Like `change`, but waits until the change is durable. Returns at once when there is no change.
    async fn change_durably(
        &self,
        change: impl FnOnce(&mut LogCache, DurableReply) -> Option<LogChange>,
    ) -> io::Result<()> {
        let (done, durable) = oneshot::channel();
        let mut changed = false;
        self.change(|memory| {
            let change = change(memory, done);
            changed = change.is_some();
            Ok(change)
        })?;
        if changed { durable.await.map_err(|_| gone())? } else { Ok(()) }
    }
}

fn gone() -> io::Error {
    StorageError::Closed { reason: "the writer of the log is gone".to_owned() }.into()
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.reader.try_get_log_entries(range).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        self.reader.read_vote().await
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let memory = self.reader.shared.memory();
        Ok(LogState { last_purged_log_id: memory.purged, last_log_id: memory.last })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        self.reader.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let vote = *vote;
        self.change_durably(|memory, done| {
            memory.vote = Some(vote);
            Some(LogChange::Vote { vote, done })
        })
        .await
    }

    /// Durable with the next batch, or after a second or two. After a crash openraft finds out again what is
    /// committed.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.change(|memory| {
            memory.committed = committed;
            Ok(Some(LogChange::Committed(committed)))
        })
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.reader.shared.memory().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        self.change(|memory| {
            for entry in &entries {
                memory.push(entry.clone())?;
            }
            let truncations = memory.truncations();
            Ok(Some(LogChange::Append { entries, truncations, done: callback }))
        })
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        self.change_durably(|memory, done| {
            memory.truncate_after(last_log_id).then_some(LogChange::Truncate { after: last_log_id, done })
        })
        .await
    }

    /// Does not wait: if a crash undoes the purge, openraft purges again.
    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        self.change(|memory| Ok(memory.purge(log_id).then_some(LogChange::Purge(log_id))))
    }
}
