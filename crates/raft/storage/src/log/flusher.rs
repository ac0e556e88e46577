//! The only writer of the log: a thread, or a task in a simulation.
//!
//! The problem: an fdatasync blocks, and takes as long for one entry as for a hundred. The idea: changes
//! queue up while the disk works. When the disk is ready, all queued changes are written as one batch and
//! acknowledged together. A single entry is written at once, without waiting for others.

use super::LogShared;
use crate::disk::Disk;
use crate::engine::Watermark;
use crate::{Entry, LogId, StorageError, TypeConfig, Vote};
use openraft::storage::IOFlushed;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, TryRecvError};
use std::thread;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot;

/// A batch of this size is written even when more changes are queued. A larger limit would delay the first
/// change longer.
const BATCH_BYTES: usize = 128 << 10;

/// How many entries are purged with one batch, so that a long purge does not delay appends.
const PURGE_STEP: usize = 512;

/// A change of the log. The queue keeps the order in which readers saw the changes.
pub(crate) enum LogChange {
    Append {
        entries: Vec<Entry>,
        truncations: u64,
        done: IOFlushed<TypeConfig>,
    },
    Truncate {
        after: Option<LogId>,
        done: DurableReply,
    },
    Vote {
        vote: Vote,
        done: DurableReply,
    },
    /// Written with the next batch, or after [`Watermark::SYNC_AFTER`].
    Committed(Option<LogId>),
    /// Done in steps, together with other batches if there are any.
    Purge(LogId),
}

/// Answers the caller that waits until a change is durable.
pub(crate) type DurableReply = oneshot::Sender<io::Result<()>>;

/// Why the log was closed. Copied into each later answer.
#[derive(Clone, Debug)]
struct Refusal {
    kind: io::ErrorKind,
    reason: String,
}

impl Refusal {
    fn answer(&self, change: LogChange) {
        match change {
            LogChange::Append { done, .. } => Waiter::Append(done).answer(Err(self.error())),
            LogChange::Truncate { done, .. } | LogChange::Vote { done, .. } => {
                Waiter::Other(done).answer(Err(self.error()));
            }
            LogChange::Committed(_) | LogChange::Purge(_) => {}
        }
    }

    fn error(&self) -> io::Error {
        io::Error::new(self.kind, StorageError::Closed { reason: self.reason.clone() })
    }
}

/// Sends changes to the writer.
#[derive(Debug)]
pub(super) enum Queue {
    Thread(Sender<LogChange>),
    Task(UnboundedSender<LogChange>),
}

impl Queue {
    /// False when the writer has ended.
    pub(super) fn send(&self, change: LogChange) -> bool {
        match self {
            Queue::Thread(queue) => queue.send(change).is_ok(),
            Queue::Task(queue) => queue.send(change).is_ok(),
        }
    }
}

/// Starts the thread. It ends when the senders of the queue are dropped and all their changes are written.
pub(super) fn start(
    disk: Box<dyn Disk>,
    queue: Receiver<LogChange>,
    shared: Arc<LogShared>,
) -> io::Result<()> {
    let flusher = Flusher::new(disk, shared);
    thread::Builder::new().name("log".to_owned()).spawn(move || flusher.run(&queue)).map(drop)
}

/// Starts the writer as a task.
pub(super) fn spawn(disk: Box<dyn Disk>, shared: Arc<LogShared>) -> UnboundedSender<LogChange> {
    let (queue, changes) = mpsc::unbounded_channel();
    primacy_runtime::spawn(Flusher::new(disk, shared).run_as_task(changes)).detach();
    queue
}

struct Flusher {
    disk: Box<dyn Disk>,
    shared: Arc<LogShared>,
    /// The callers that wait for the batch.
    waiting: Vec<Waiter>,
    /// The index of the last entry in the batch, and the number of truncations before it.
    flushed: Option<(u64, u64)>,
    /// The last entry of the purge that is under way.
    purging: Option<LogId>,
    /// Whether there is a change that can wait for the next batch.
    stale: bool,
}

enum Waiter {
    Append(IOFlushed<TypeConfig>),
    Other(DurableReply),
}

impl Waiter {
    fn answer(self, outcome: io::Result<()>) {
        match self {
            Waiter::Append(done) => done.io_completed(outcome),
            // Fails when the caller was cancelled.
            Waiter::Other(done) => drop(done.send(outcome)),
        }
    }
}

/// The result of one poll of the queue.
enum QueuePoll {
    Change(LogChange),
    /// No change. Do the work that could wait.
    Idle,
    End,
}

/// What to do after a step.
enum NextAction {
    Commit,
    Wait,
    End,
}

impl Flusher {
    fn new(disk: Box<dyn Disk>, shared: Arc<LogShared>) -> Self {
        Self { disk, shared, waiting: Vec::new(), flushed: None, purging: None, stale: false }
    }

    fn run(mut self, queue: &Receiver<LogChange>) {
        let Err(closed) = self.write(queue) else { return };
        let refusal = self.close(&closed);
        while let Ok(change) = queue.recv() {
            refusal.answer(change);
        }
    }

    async fn run_as_task(mut self, mut queue: UnboundedReceiver<LogChange>) {
        let Err(closed) = self.write_as_task(&mut queue).await else { return };
        let refusal = self.close(&closed);
        while let Some(change) = queue.recv().await {
            refusal.answer(change);
        }
    }

    fn close(&mut self, closed: &StorageError) -> Refusal {
        tracing::error!(error = %closed, "the log cannot be written any more; restart this node");
        let refusal = Refusal { kind: kind(closed), reason: closed.to_string() };
        for waiter in self.waiting.drain(..) {
            waiter.answer(Err(refusal.error()));
        }
        refusal
    }

    /// Writes until the queue ends.
    fn write(&mut self, queue: &Receiver<LogChange>) -> Result<(), StorageError> {
        loop {
            let next = self.next(queue);
            match self.step(next, || queue.try_recv().ok())? {
                NextAction::Commit => self.commit()?,
                NextAction::Wait => {}
                NextAction::End => return Ok(()),
            }
        }
    }

    async fn write_as_task(&mut self, queue: &mut UnboundedReceiver<LogChange>) -> Result<(), StorageError> {
        loop {
            let next = self.next_as_task(queue).await;
            match self.step(next, || queue.try_recv().ok())? {
                NextAction::Commit => {
                    self.disk.wait().await;
                    self.commit()?;
                }
                NextAction::Wait => {}
                NextAction::End => return Ok(()),
            }
        }
    }

    /// Takes a change and as many queued changes as fit into the batch.
    fn step(
        &mut self,
        next: QueuePoll,
        mut queued: impl FnMut() -> Option<LogChange>,
    ) -> Result<NextAction, StorageError> {
        match next {
            QueuePoll::Change(change) => {
                self.take(change)?;
                while self.disk.batch_bytes() < BATCH_BYTES
                    && let Some(change) = queued()
                {
                    self.take(change)?;
                }
            }
            QueuePoll::Idle if self.purging.is_some() => {}
            QueuePoll::Idle if self.stale => return Ok(NextAction::Commit),
            QueuePoll::Idle => self.disk.sync_rest()?,
            QueuePoll::End => return self.end().map(|()| NextAction::End),
        }
        self.purge_a_step();
        let full = self.disk.batch_bytes() > 0 || !self.waiting.is_empty();
        Ok(if full { NextAction::Commit } else { NextAction::Wait })
    }

    /// Waits for the next change. Returns earlier when other work is due.
    fn next(&self, queue: &Receiver<LogChange>) -> QueuePoll {
        let or_idle = |received: Result<LogChange, TryRecvError>| match received {
            Ok(change) => QueuePoll::Change(change),
            Err(TryRecvError::Empty) => QueuePoll::Idle,
            Err(TryRecvError::Disconnected) => QueuePoll::End,
        };
        if self.purging.is_some() {
            return or_idle(queue.try_recv());
        }
        if !self.stale && !self.disk.is_dirty() {
            return or_idle(queue.recv().map_err(|_| TryRecvError::Disconnected));
        }
        match queue.recv_timeout(Watermark::SYNC_AFTER) {
            Ok(change) => QueuePoll::Change(change),
            Err(RecvTimeoutError::Timeout) => QueuePoll::Idle,
            Err(RecvTimeoutError::Disconnected) => QueuePoll::End,
        }
    }

    async fn next_as_task(&mut self, queue: &mut UnboundedReceiver<LogChange>) -> QueuePoll {
        let or_end = |received: Option<LogChange>| received.map_or(QueuePoll::End, QueuePoll::Change);
        if self.purging.is_some() {
            return match queue.try_recv() {
                Ok(change) => QueuePoll::Change(change),
                Err(mpsc::error::TryRecvError::Empty) => QueuePoll::Idle,
                Err(mpsc::error::TryRecvError::Disconnected) => QueuePoll::End,
            };
        }
        if !self.stale && !self.disk.is_dirty() {
            return or_end(queue.recv().await);
        }
        let received = primacy_runtime::timeout(Watermark::SYNC_AFTER, queue.recv()).await;
        received.map_or(QueuePoll::Idle, or_end)
    }

    fn take(&mut self, change: LogChange) -> Result<(), StorageError> {
        match change {
            LogChange::Append { entries, truncations, done } => {
                for entry in &entries {
                    if self.disk.batch_bytes() >= BATCH_BYTES
                        && let Err(error) = self.commit()
                    {
                        self.waiting.push(Waiter::Append(done));
                        return Err(error);
                    }
                    self.disk.append(entry);
                    self.flushed = Some((entry.log_id.index, truncations));
                }
                self.waiting.push(Waiter::Append(done));
            }
            LogChange::Truncate { after, done } => {
                self.disk.truncate_after(after);
                self.flushed = None;
                self.waiting.push(Waiter::Other(done));
            }
            LogChange::Vote { vote, done } => {
                self.disk.set_vote(vote);
                self.waiting.push(Waiter::Other(done));
            }
            LogChange::Committed(committed) => {
                self.disk.set_committed(committed);
                self.stale = true;
            }
            LogChange::Purge(upto) => {
                self.stale = true;
                // A purge past the end of the log is complete now: the next append must find the log empty.
                self.purging = if self.disk.purge(upto, PURGE_STEP) { None } else { Some(upto) };
            }
        }
        Ok(())
    }

    fn purge_a_step(&mut self) {
        if let Some(upto) = self.purging
            && self.disk.batch_bytes() < BATCH_BYTES
            && self.disk.purge(upto, PURGE_STEP)
        {
            self.purging = None;
        }
    }

    /// Makes the batch durable, then answers its callers.
    fn commit(&mut self) -> Result<(), StorageError> {
        self.disk.commit()?;
        self.stale = false;
        for waiter in self.waiting.drain(..) {
            waiter.answer(Ok(()));
        }
        self.disk.settle()?;
        if let Some((index, truncations)) = self.flushed.take() {
            self.shared.memory().flushed(index, truncations);
        }
        Ok(())
    }

    /// Finishes all pending work, so that a log that is closed cleanly opens in the same state.
    fn end(&mut self) -> Result<(), StorageError> {
        while self.purging.is_some() {
            if self.disk.batch_bytes() >= BATCH_BYTES {
                self.commit()?;
            }
            self.purge_a_step();
        }
        if self.stale || self.disk.batch_bytes() > 0 {
            self.commit()?;
        }
        self.disk.sync_rest()
    }
}

fn kind(error: &StorageError) -> io::ErrorKind {
    match error {
        StorageError::Io { source, .. } => source.kind(),
        _ => io::ErrorKind::Other,
    }
}
