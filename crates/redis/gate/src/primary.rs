//! What the connections of a gate share about the primary of one epoch.

use crate::durability::Durability;
use crate::route::Route;
use crate::tracker::DurabilityTracker;
use parking_lot::Mutex;
use primacy_core::{Epoch, Moment};
use primacy_redis::Server;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;

/// A primary that refuses writes for longer is not being replaced, and clients get its errors.
pub(crate) const REFUSALS_HIDDEN_FOR: Duration = Duration::from_secs(3);
/// Refusals that are further apart have different causes.
const REFUSALS_APART: Duration = Duration::from_secs(1);

pub(crate) struct Primary {
    pub(crate) epoch: Epoch,
    pub(crate) replid: String,
    pub(crate) run_id: String,
    pub(crate) server: Server,
    pub(crate) is_far: bool,
    pub(crate) durability: Durability,
    /// How long a reply is held at most.
    pub(crate) patience: Duration,
    /// An offset that covers each reply of this primary that has passed.
    pub(crate) mark: AtomicU64,
    /// Requests pass before this moment.
    pub(crate) until_us: AtomicU64,
    /// Whether the primary has the scripts and the replicas that requests need.
    pub(crate) is_ready: AtomicBool,
    /// Whether the primary takes requests while it still lacks them. The gate could not hide the refusal of a script.
    pub(crate) delays_scripts: AtomicBool,
    /// Each connection that is subscribed here has a clone.
    pub(crate) subscribers: Arc<()>,
    /// Ensures one log line about the connections that cannot move to this primary.
    pub(crate) first_cut: Once,
    /// The first and the last refusal of the present series.
    refusals: Mutex<Option<(Moment, Moment)>>,
}

impl Primary {
    pub(crate) fn new(route: &Route, tracker: Arc<dyn DurabilityTracker>) -> Primary {
        Primary {
            epoch: route.epoch,
            replid: route.lineage.start.replid.clone(),
            run_id: route.lineage.run_id.clone(),
            server: route.primary.clone(),
            is_far: route.is_far,
            patience: tracker.patience(),
            durability: Durability::new(tracker, route.lineage.start.offset_bytes),
            mark: AtomicU64::new(0),
            until_us: AtomicU64::new(0),
            is_ready: AtomicBool::new(false),
            delays_scripts: AtomicBool::new(false),
            subscribers: Arc::default(),
            first_cut: Once::new(),
            refusals: Mutex::default(),
        }
    }

    pub(crate) fn takes_requests(&self, at: Moment) -> bool {
        at.0 < self.until_us.load(Ordering::SeqCst) && self.is_ready.load(Ordering::SeqCst)
    }

    pub(crate) fn has_subscribers(&self) -> bool {
        Arc::strong_count(&self.subscribers) > 1
    }

    /// Notes a refused write. Returns whether a switch may be the cause, of which the gate may hear only later.
    pub(crate) fn may_be_replaced(&self, at: Moment) -> bool {
        let mut refusals = self.refusals.lock();
        let first =
            refusals.filter(|(_, last)| at.since(*last) < REFUSALS_APART).map_or(at, |(first, _)| first);
        *refusals = Some((first, at));
        at.since(first) < REFUSALS_HIDDEN_FOR || !self.takes_requests(at)
    }
}
