//! Records the bases and the replication stream of a Redis group (ADR 0102).
//!
//! The problem: the backup must follow failovers and changes of node, and a bad store must harm neither clients nor the
//! node. The idea: read from a standby, as its replica. Its backlog is the buffer: a recorder that has no room lets go,
//! and later continues at the last stored byte. `reader` cuts the stream, `uploader` stores the cuts, and `keeper`
//! knows what can be restored and takes a base when one is due.
//!
//! This crate must not know the state of a cluster, leases or configuration files.

mod base;
mod cutter;
mod keeper;
mod leftovers;
mod reader;
mod session;
mod shared;
mod source;
mod uploader;

pub use session::CLIENT_NAME;
pub use shared::{Status, Trouble};
pub use source::{Connection, Dial, Source, Standby};

use futures::future::BoxFuture;
use primacy_backup_store::{Backup, ShardSlots};
use primacy_base::WallTime;
use primacy_runtime::{Task, spawn};
use shared::{Job, Shared};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// What a probe says of the slots may be so much older than the probe.
const SLOTS_AGE_MAX: Duration = Duration::from_secs(1);

/// How a group is recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The longest time between two bases.
    pub base_every: Duration,
}

/// A running recorder. Dropping it stops it at once. Two recorders of one group do no harm.
pub struct Recorder {
    shared: Arc<Shared>,
    stop: oneshot::Sender<()>,
    stream: Task<()>,
    keeper: Task<()>,
}

impl Default for Options {
    fn default() -> Options {
        Options { base_every: Duration::from_hours(24) }
    }
}

impl Recorder {
    /// Continues where the store ends, or begins with a base.
    pub fn start(backup: Backup, options: Options, source: Source) -> Recorder {
        let shared = Arc::new(Shared::new(backup, source));
        let (stop, stopped) = oneshot::channel();
        let (queue, uploads) = uploader::new(shared.clone());
        let reader = reader::run(shared.clone(), queue, stopped);
        let stream = spawn(async move {
            futures::join!(reader, uploads);
        });
        Recorder { keeper: spawn(keeper::run(shared.clone(), options)), shared, stop, stream }
    }

    /// Says whom to read. The recorder soon moves to the first standby, if that one can be read.
    pub fn follow(&self, source: Source) {
        let before = std::mem::replace(&mut *self.shared.source.lock(), source);
        if before.differs_from(&self.shared.source.lock()) {
            self.shared.wake_reader.notify_one();
        }
    }

    /// What is stored, and what is wrong.
    pub fn status(&self) -> Status {
        self.shared.status()
    }

    /// The failed bases whose parts are still in the store. The recorder deletes nothing.
    pub fn leftovers(&self) -> Vec<String> {
        self.shared.state.lock().leftovers.clone()
    }

    /// Asks for a base that begins after this call.
    pub fn take_base(&self) {
        self.shared.state.lock().base_requests += 1;
        self.shared.works(Job::TakeBase);
        self.shared.wake_keeper.notify_one();
    }

    /// Lists the store again, and tries these objects and all that were unusable. That is also needed after pruning.
    pub fn survey(&self, suspects: Vec<String>) {
        let mut state = self.shared.state.lock();
        state.suspects.extend(suspects);
        state.listed_at = None;
        self.shared.wake_keeper.notify_one();
    }

    /// Says how far this clock is ahead of those of the other nodes. The next objects keep that.
    pub fn note_clock(&self, ahead_ms: Option<i64>) {
        self.shared.state.lock().clock_ahead_ms = ahead_ms;
    }

    /// Says which slots a probe of a shard has shown at that time. A change is stored at once, also without a write.
    pub fn note_slots(&self, time: WallTime, slots: ShardSlots) {
        let mut state = self.shared.state.lock();
        if time <= state.slots_seen_at {
            return;
        }
        let same_at = std::mem::replace(&mut state.slots_seen_at, time).before(SLOTS_AGE_MAX);
        state.has_new_slots |= state.slots.note(same_at, time, slots);
    }

    /// Stores what was read. That takes as long as the store refuses.
    pub fn stop(self) -> BoxFuture<'static, ()> {
        let Recorder { stop, stream, keeper, .. } = self;
        drop((stop, keeper));
        Box::pin(async move { stream.await.unwrap_or_default() })
    }
}
