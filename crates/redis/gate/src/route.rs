//! What a node tells a gate.

use crate::tracker::DurabilityTracker;
use primacy_core::{Epoch, Lineage, Moment};
use primacy_redis::Server;
use std::sync::Arc;
use std::time::Duration;

/// How a gate is configured.
#[derive(Clone, Debug)]
pub struct RedisGateOptions {
    /// The gate's name in the log.
    pub name: String,
    /// The gate refuses further connections above this number.
    pub connections_max: usize,
    /// None: the primary answers every read.
    pub local_reads: Option<LocalReads>,
    /// How long requests wait for a primary. The gate closes their connections then.
    pub wait_max: Duration,
    /// What a failover does to subscribers.
    pub on_missed_messages: MissedMessages,
    /// Further commands that a standby may answer, in lower case.
    pub standby_commands: Vec<String>,
    /// When the plain commands of its clients share connections to a member.
    pub sharing: Sharing,
    /// The threads that all gates of the process have, at least 1.
    pub threads: usize,
}

/// When plain commands share connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// While requests of different clients follow each other closely.
    WhenBusy,
    /// Each client uses only its own.
    Never,
    /// At any load.
    Always,
}

/// What becomes of a subscriber that may have missed messages in a failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissedMessages {
    /// The subscriber goes on at the next primary.
    Ignore,
    /// The gate closes the subscriber's connection.
    Close,
}

/// When the standby at the gate's site may answer a read. It always has the earlier writes of the same connection.
#[derive(Clone, Copy, Debug)]
pub struct LocalReads {
    /// Whether the standby must also have all that the gate has shown to its other connections.
    pub follows_all_connections: bool,
    /// How far the standby may be behind the primary.
    pub stale_max: Duration,
}

/// The TLS settings of a gate.
#[derive(Clone, Debug, Default)]
pub struct GateTls {
    /// None: clients connect without TLS.
    pub clients: Option<Arc<rustls::ServerConfig>>,
    /// Whether clients may also connect without it.
    pub admits_plain_clients: bool,
    /// The TLS settings for members with a `rediss://` address.
    pub members: Option<Arc<rustls::ClientConfig>>,
}

/// The group as a gate must know it.
#[derive(Clone)]
pub struct Route {
    /// The epoch of the primary.
    pub epoch: Epoch,
    /// The lineage that its promotion began.
    pub lineage: Lineage,
    /// Whether the primary has read the last byte of its predecessor, as after a switchover.
    pub has_all: bool,
    /// An offset that a member has had in this lineage; 0 if none is known.
    pub probed_bytes: u64,
    /// The primary.
    pub primary: Server,
    /// Whether the primary is at another site than the gate.
    pub is_far: bool,
    /// The members other than the primary.
    pub standbys: Vec<Server>,
    /// The one among them that may answer reads.
    pub local_standby: Option<Server>,
    /// None: the tracker that this epoch had last.
    pub tracker: Option<Arc<dyn DurabilityTracker>>,
    /// Whether replies wait until their writes are durable.
    pub holds_replies: bool,
    /// What passes.
    pub stage: Stage,
}

/// Whether requests pass to the primary.
#[derive(Clone, Debug)]
pub enum Stage {
    /// Requests pass, until this moment if there is one.
    Open(Option<Moment>),
    /// Requests wait: the node has no lease, and the members do not confirm the primary.
    Closed,
    /// Like `Closed`, but no reply has passed since this moment, so the time of waiting counts from there.
    Stalled {
        /// When replies stopped.
        since: Moment,
        /// Whether the primary may still work on the requests that it has, so that their clients stay.
        may_answer: bool,
    },
    /// Requests wait: `next` is about to replace the primary.
    Leaving {
        /// The candidate.
        next: Server,
        /// Whether this is a switchover.
        is_planned: bool,
    },
    /// Requests wait: the primary is promoted and does not accept writes yet. Subscriptions pass.
    Opening,
}
