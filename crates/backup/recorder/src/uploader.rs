//! Stores the cuts in their order, and repeats each until the store takes it. So a chain has no holes.

use crate::cutter::Cutter;
use crate::session::Session;
use crate::shared::{Job, Shared};
use crate::{Standby, Trouble};
use primacy_backup_store::{
    ChainWriter, Cut, Error, Mark, SLOTS_KNOWN_AFTER, Segment, ServerVersion, Timing,
};
use primacy_runtime::{Task, now, sleep, spawn, timeout};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// The memory for cuts that wait or are being stored.
const QUEUE_BYTES: usize = 9 << 20;
/// What a cut counts for at least.
const CUT_BYTES_MIN: usize = 4 << 10;
const RETRY_AFTER: Duration = Duration::from_millis(500);
const VERSION_WITHIN: Duration = Duration::from_secs(1);

pub(crate) struct Queue {
    room: Arc<Semaphore>,
    uploads: mpsc::UnboundedSender<Upload>,
}

enum Upload {
    /// With the primary that writes its stream.
    Chain(Box<ChainWriter>, Option<Standby>),
    Cut(Cut, OwnedSemaphorePermit),
}

/// The future ends when the queue is dropped and all is stored.
pub(crate) fn new(shared: Arc<Shared>) -> (Queue, impl Future<Output = ()>) {
    let (uploads, receiver) = mpsc::unbounded_channel();
    (Queue { room: Arc::new(Semaphore::new(QUEUE_BYTES)), uploads }, run(shared, receiver))
}

impl Queue {
    /// The next cuts belong to this chain. The writer keeps the version that it has if the primary does not tell its own.
    pub(crate) fn begin(&self, writer: ChainWriter, primary: Option<Standby>) {
        self.send(Upload::Chain(Box::new(writer), primary));
    }

    /// Waits for room, and only then cuts. So it can be cancelled.
    pub(crate) async fn take_from(&self, cutter: &mut Cutter) {
        if let Ok(room) =
            self.room.clone().acquire_many_owned(cutter.size_bytes().max(CUT_BYTES_MIN) as u32).await
        {
            self.send(Upload::Cut(cutter.cut(now()), room));
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.room.available_permits() == QUEUE_BYTES
    }

    pub(crate) async fn emptied(&self) {
        drop(self.room.acquire_many(QUEUE_BYTES as u32).await);
    }

    fn send(&self, upload: Upload) {
        // The receiver runs in the same task, and outlives the queue.
        let _ = self.uploads.send(upload);
    }
}

async fn run(shared: Arc<Shared>, mut uploads: mpsc::UnboundedReceiver<Upload>) {
    let (mut chain, mut version) = (None, None);
    while let Some(upload) = uploads.recv().await {
        match upload {
            Upload::Chain(mut writer, primary) => {
                version = primary.map(|primary| spawn(version_of(primary)));
                take_version(&mut writer, &mut version).await;
                chain = Some(writer);
            }
            Upload::Cut(cut, _room) => {
                let Some(writer) = &mut chain else { continue };
                if version.as_ref().is_some_and(Task::is_finished) {
                    take_version(writer, &mut version).await;
                }
                writer.clock_ahead_ms = shared.state.lock().clock_ahead_ms;
                writer.slots = shared.state.lock().slots.clone();
                let live = cut.marks.iter().rfind(|mark| mark.timing == Timing::Live).copied();
                let segment = store(&shared, writer, cut).await;
                note(&shared, segment, live);
            }
        }
    }
}

/// Until the primary has answered, the segments have the version of the standby.
async fn take_version(writer: &mut ChainWriter, asked: &mut Option<Task<ServerVersion>>) {
    if let Some(task) = asked
        && let Ok(answer) = timeout(VERSION_WITHIN, task).await
    {
        (writer.primary, *asked) = (answer.ok().or(writer.primary.take()), None);
    }
}

async fn version_of(member: Standby) -> ServerVersion {
    loop {
        if let Ok(mut session) = Session::log_in(&member).await
            && let Ok(info) = session.info("server").await
        {
            return info.server_version();
        }
        sleep(VERSION_WITHIN).await;
    }
}

async fn store(shared: &Shared, writer: &mut ChainWriter, cut: Cut) -> Segment {
    let pause = |error: Error| {
        shared.fails(Job::Upload, Trouble::Store, &error.to_string());
        sleep(RETRY_AFTER)
    };
    let (segment, sealed) = loop {
        match writer.seal(&shared.backup, cut.clone()).await {
            Ok(sealed) => break sealed,
            Err(error) => pause(error).await,
        }
    };
    drop(cut);
    while let Err(error) = shared.backup.put(&sealed).await {
        pause(error).await;
    }
    shared.works(Job::Upload);
    segment
}

fn note(shared: &Shared, segment: Segment, live: Option<Mark>) {
    let mut state = shared.state.lock();
    let end = segment.end_point();
    state.slots.forget_before(end.time.before(SLOTS_KNOWN_AFTER));
    let reached = state.current_with.take_if(|(position, _)| {
        position.replid == end.position.replid && position.offset_bytes <= end.position.offset_bytes
    });
    state.stored = Some(end.position.clone());
    state.tip = Some((end.position, end.time));
    state.current_at = live.map(|mark| mark.time).or(state.current_at).max(reached.map(|(_, time)| time));
    if let Some(unlisted) = &mut state.unlisted {
        unlisted.push(segment.clone());
    }
    if let Some(catalogue) = &mut state.catalogue {
        catalogue.add_segment(segment);
    }
    shared.wake_keeper.notify_one();
}
