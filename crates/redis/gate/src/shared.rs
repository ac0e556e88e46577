//! What the connections of a gate share.

use crate::clients::Clients;
use crate::cluster::Shard;
use crate::departures::Departures;
use crate::handles::Aliases;
use crate::rights::Rights;
use crate::route::{GateTls, RedisGateOptions};
use crate::scripts::Scripts;
use crate::sharing::{Load, SharedLink, SharedLinks};
use crate::threads::Threads;
use crate::traffic::Traffic;
use crate::view::View;
use bytes::Bytes;
use parking_lot::Mutex;
use primacy_core::Moment;
use primacy_redis::Server;
use primacy_relay::Counters;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::sync::mpsc::UnboundedSender;

/// Above this for all connections, each may keep [`QUOTA_BYTES`] of requests, and of replies.
const GATE_BYTES_MAX: usize = 256 << 20;
pub(crate) const QUOTA_BYTES: usize = 64 << 10;
/// Each time that it knows so many more users, the gate forgets those without a connection.
const USERS_BATCH: usize = 1_024;

/// Why a member answered a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadReason {
    /// The standby answered, because it had all that the read must see.
    Fresh,
    /// The gate has `reads = "strong"`.
    Strong,
    /// The primary is at the gate's site, or no standby is.
    NoStandby,
    /// The session has a transaction, a `WATCH`, a subscription or a client-side cache.
    Session,
    /// The read lay between two requests for the primary.
    Pipeline,
    /// The standby lacked a write that the read must see.
    Behind,
    /// The standby was not known to be within `stale_max`.
    Stale,
    /// The standby did not answer, or answered with an error.
    StandbyFailed,
}

impl ReadReason {
    /// Each reason, with the member that answered and its word in metrics.
    pub const ALL: [(ReadReason, &str, &str); 8] = [
        (ReadReason::Fresh, "standby", "fresh"),
        (ReadReason::Strong, "primary", "strong"),
        (ReadReason::NoStandby, "primary", "no_standby"),
        (ReadReason::Session, "primary", "session"),
        (ReadReason::Pipeline, "primary", "pipeline"),
        (ReadReason::Behind, "primary", "behind"),
        (ReadReason::Stale, "primary", "stale"),
        (ReadReason::StandbyFailed, "primary", "standby_failed"),
    ];
}

/// What a connection has its gate do.
pub(crate) enum Job {
    LookUp(Arc<Rights>),
    LoadScript(Server, Bytes),
    Multiplex(Arc<SharedLink>),
    /// The gate sends the primary a write that changes no data, and notes whether the primary has run it.
    TryWrite(Arc<OnceLock<bool>>),
}

pub(crate) struct Shared {
    pub(crate) options: RedisGateOptions,
    /// None for a plain group.
    pub(crate) shard: Option<Shard>,
    pub(crate) next_id: AtomicU64,
    pub(crate) tls: Mutex<GateTls>,
    pub(crate) scripts: Mutex<Scripts>,
    /// The members that get a script as soon as a client loads it.
    pub(crate) standbys: Mutex<Vec<Server>>,
    /// The names in `standby_commands` that are no reads by the primary's table.
    pub(crate) ignored_commands: Mutex<Vec<String>>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) reads: [AtomicU64; ReadReason::ALL.len()],
    pub(crate) moved: AtomicU64,
    /// The requests and replies that all connections keep.
    pub(crate) memory_bytes: AtomicUsize,
    /// Locked after the view.
    pub(crate) clients: Mutex<Clients>,
    pub(crate) departures: Departures,
    pub(crate) threads: Threads,
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) load: Load,
    pub(crate) links: SharedLinks,
    pub(crate) aliases: Mutex<Aliases>,
    pub(crate) on_change: OnceLock<Box<dyn Fn() + Send + Sync>>,
    rights: Mutex<HashMap<Box<[u8]>, Arc<Rights>>>,
    jobs: UnboundedSender<Job>,
    view: Mutex<Arc<View>>,
    version: AtomicU64,
}

impl Shared {
    pub(crate) fn new(
        options: RedisGateOptions,
        shard: Option<Shard>,
        tls: GateTls,
        jobs: UnboundedSender<Job>,
        threads: Threads,
        at: Moment,
    ) -> Shared {
        Shared {
            options,
            shard,
            next_id: AtomicU64::new(0),
            tls: Mutex::new(tls),
            scripts: Mutex::default(),
            standbys: Mutex::default(),
            ignored_commands: Mutex::default(),
            counters: Arc::default(),
            reads: Default::default(),
            moved: AtomicU64::new(0),
            memory_bytes: AtomicUsize::new(0),
            clients: Mutex::default(),
            departures: Departures::default(),
            threads,
            traffic: Arc::default(),
            load: Load::default(),
            links: SharedLinks::default(),
            aliases: Mutex::default(),
            on_change: OnceLock::new(),
            rights: Mutex::default(),
            jobs,
            view: Mutex::new(Arc::new(View::closed(at))),
            version: AtomicU64::new(0),
        }
    }

    /// Rises with each change of the view.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::SeqCst)
    }

    pub(crate) fn view(&self) -> Arc<View> {
        self.view.lock().clone()
    }

    /// Changes the view, and wakes every connection.
    pub(crate) fn change(&self, change: impl FnOnce(&mut View)) {
        change(Arc::make_mut(&mut self.view.lock()));
        self.version.fetch_add(1, Ordering::SeqCst);
        self.wake_all();
    }

    pub(crate) fn wake_all(&self) {
        self.clients.lock().wake_all();
        self.links.wake_all();
    }

    /// What a connection may keep now, of something with this limit.
    pub(crate) fn quota(&self, bytes_max: usize) -> usize {
        if self.memory_bytes.load(Ordering::Relaxed) < GATE_BYTES_MAX { bytes_max } else { QUOTA_BYTES }
    }

    /// Whether a request could get an answer, now or after a short wait.
    pub(crate) fn may_serve(&self, view: &View, at: Moment) -> bool {
        let is_overdue =
            view.without_primary_since().is_some_and(|since| at.since(since) >= self.options.wait_max);
        !view.is_ended
            && (!is_overdue || view.standby.as_ref().is_some_and(|standby| standby.check(at).is_ok()))
    }

    /// Notes that a connection has no request under way in a switchover.
    pub(crate) fn note_stopped(&self, view: &View, id: u64) {
        let mut busy = view.stopping.as_ref().map(|busy| busy.lock());
        let is_last = busy.as_mut().is_some_and(|busy| busy.remove(&id) && busy.is_empty());
        drop(busy);
        if is_last {
            self.tell_node();
        }
    }

    pub(crate) fn tell_node(&self) {
        self.on_change.get().inspect(|wake| wake());
    }

    pub(crate) fn rights_of(&self, user: &[u8]) -> Arc<Rights> {
        let mut all = self.rights.lock();
        if let Some(known) = all.get(user) {
            return known.clone();
        }
        if all.len().is_multiple_of(USERS_BATCH) {
            all.retain(|_, rights| Arc::strong_count(rights) > 1);
        }
        all.entry(user.into()).or_insert_with(|| Arc::new(Rights::new(user))).clone()
    }

    pub(crate) fn start(&self, job: Job) {
        // A gate that is dropped needs no more jobs done.
        let _ = self.jobs.send(job);
    }
}
