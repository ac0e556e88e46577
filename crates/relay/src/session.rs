//! A period in which a gate leads to one target under one epoch, and the connections that live in it.

use crate::stats::{Counters, add};
use crate::upstream::Upstream;
use parking_lot::Mutex;
use primacy_base::{Address, Epoch, Moment};
use primacy_runtime::{Task, now, spawn, watch};
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub(crate) struct UpstreamSession {
    epoch: Epoch,
    target: Address,
    /// The end of the lease, or 0 once the session has ended.
    until_us: AtomicU64,
    /// Set when the gate stops: see [`crate::Gate::drain`].
    quiet: watch::Sender<Option<Duration>>,
    counters: Arc<Counters>,
    tasks: Mutex<Tasks>,
}

/// The tasks of a session. Dropping a task ends it and closes the sockets of its connection.
#[derive(Default)]
struct Tasks {
    has_ended: bool,
    next: u64,
    connections: BTreeMap<u64, Task<()>>,
}

impl UpstreamSession {
    pub(crate) fn new(upstream: &Upstream, counters: Arc<Counters>) -> Arc<Self> {
        Arc::new(UpstreamSession {
            epoch: upstream.epoch,
            target: upstream.target.clone(),
            until_us: AtomicU64::new(upstream.until.0),
            quiet: watch::channel(None).0,
            counters,
            tasks: Mutex::default(),
        })
    }

    pub(crate) fn epoch(&self) -> Epoch {
        self.epoch
    }

    pub(crate) fn target(&self) -> &Address {
        &self.target
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Whether bytes may pass now. The relays check this right before each write, because the process can
    /// freeze at any other point.
    pub(crate) fn is_open(&self) -> bool {
        let until = Moment(self.until_us.load(Ordering::SeqCst));
        now() < until
    }

    /// [`UpstreamSession::is_open`] as an error.
    pub(crate) fn check(&self) -> io::Result<()> {
        if self.is_open() { Ok(()) } else { Err(io::Error::other("the gate's session has ended")) }
    }

    /// Whether `upstream` only renews this session.
    pub(crate) fn continues(&self, upstream: &Upstream) -> bool {
        self.epoch == upstream.epoch && self.target == upstream.target
    }

    /// The controller renews only its present session, which has not ended.
    pub(crate) fn renew(&self, until: Moment) {
        self.until_us.store(until.0, Ordering::SeqCst);
    }

    pub(crate) fn drain(&self, quiet: Duration) {
        self.quiet.send(Some(quiet));
    }

    /// How long the target must be quiet before a connection ends; none unless the gate stops.
    pub(crate) fn quiet(&self) -> Option<Duration> {
        *self.quiet.borrow()
    }

    /// Ready once the gate stops.
    pub(crate) async fn stopping(&self) {
        // The sender lives as long as the session.
        let _ = self.quiet.subscribe().wait_for(Option::is_some).await;
    }

    /// Runs `connection` until the connection or the session ends. Does nothing if the session has ended
    /// already.
    pub(crate) fn run(self: &Arc<Self>, connection: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.tasks.lock();
        if tasks.has_ended {
            return;
        }
        let key = tasks.next;
        tasks.next += 1;
        let session = self.clone();
        // Spawned under the lock, so that the connection cannot end before it is in the table.
        let task = spawn(async move {
            connection.await;
            let own = session.tasks.lock().connections.remove(&key);
            // The task drops its own handle here. The abort does no harm, because the task is at its end.
            drop(own);
        });
        tasks.connections.insert(key, task);
    }

    /// When this returns, no byte passes any more and every connection is being closed. Returns the number of
    /// connections.
    pub(crate) fn end(&self) -> usize {
        self.until_us.store(0, Ordering::SeqCst);
        let connections = {
            let mut tasks = self.tasks.lock();
            tasks.has_ended = true;
            std::mem::take(&mut tasks.connections)
        };
        add(&self.counters.cut, connections.len());
        connections.len()
    }
}
