//! What the connections of a gate share.

use crate::commands::Commands;
use crate::primary::Primary;
use crate::route::{GateTls, RedisGateOptions};
use crate::scripts::Scripts;
use crate::standby::Standby;
use parking_lot::Mutex;
use primacy_core::{Address, Moment};
use primacy_gate::Counters;
use primacy_redis::Server;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::Waker;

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

/// Where a gate leads.
#[derive(Clone)]
pub(crate) struct View {
    pub(crate) primary: Option<Arc<Primary>>,
    pub(crate) standby: Option<Arc<Standby>>,
    /// The member that is about to become the primary.
    pub(crate) next: Option<Address>,
    /// Whether connections to the primary may be opened.
    pub(crate) may_connect: bool,
    /// None while the gate is open.
    pub(crate) closed_since: Option<Moment>,
    pub(crate) commands: Arc<Commands>,
    pub(crate) is_draining: bool,
    pub(crate) is_ended: bool,
}

impl View {
    /// Since when the gate is closed, or its primary is lost without a successor.
    pub(crate) fn without_primary_since(&self) -> Option<Moment> {
        // A gate that holds no replies serves also where its node cannot log in.
        let holding = self.primary.as_ref().filter(|primary| primary.durability.holds_replies());
        self.closed_since.or_else(|| holding?.durability.failing_since())
    }
}

pub(crate) struct Shared {
    pub(crate) options: RedisGateOptions,
    pub(crate) tls: Mutex<GateTls>,
    pub(crate) scripts: Mutex<Scripts>,
    /// The members that get a script as soon as a client loads it.
    pub(crate) standbys: Mutex<Vec<Server>>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) reads: [AtomicU64; ReadReason::ALL.len()],
    pub(crate) moved: AtomicU64,
    /// The requests and replies that all connections keep.
    pub(crate) memory_bytes: AtomicUsize,
    pub(crate) wakers: Mutex<HashMap<u64, Waker>>,
    view: Mutex<Arc<View>>,
    version: AtomicU64,
}

impl Shared {
    pub(crate) fn new(options: RedisGateOptions, tls: GateTls, at: Moment) -> Shared {
        let view = View {
            primary: None,
            standby: None,
            next: None,
            may_connect: false,
            closed_since: Some(at),
            commands: Arc::new(Commands::new(&[])),
            is_draining: false,
            is_ended: false,
        };
        Shared {
            options,
            tls: Mutex::new(tls),
            scripts: Mutex::default(),
            standbys: Mutex::default(),
            counters: Arc::default(),
            reads: Default::default(),
            moved: AtomicU64::new(0),
            memory_bytes: AtomicUsize::new(0),
            wakers: Mutex::default(),
            view: Mutex::new(Arc::new(view)),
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
        self.wakers.lock().values().for_each(Waker::wake_by_ref);
    }
}
