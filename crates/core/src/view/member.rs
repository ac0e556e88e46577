//! What a member reports of itself: its role, its history and its condition.

use super::{ClusterStatus, Condition};
use crate::{Address, Moment};
use std::time::Duration;

/// A replica in the list of its primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttachedReplica {
    /// The address that the replica announced.
    pub host: String,
    /// The port that the replica announced.
    pub port: u16,
    /// Whether the primary counts it as online.
    pub online: bool,
    /// The last offset it acknowledged.
    pub offset_bytes: u64,
}

impl AttachedReplica {
    /// Whether the replica announced that address.
    pub fn is_at(&self, address: &Address) -> bool {
        self.host == address.host && self.port == address.port
    }
}

/// The role a server reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberRole {
    /// The server reports itself as a primary.
    Primary {
        /// The replicas that the primary lists.
        replicas: Vec<AttachedReplica>,
    },
    /// The server is a replica.
    Replica {
        /// The host of its source.
        host: String,
        /// The port of its source.
        port: u16,
        /// Whether the link is up.
        link_up: bool,
        /// How far the replica has read its source's stream, with an incomplete command if the server reports that.
        read_offset_bytes: u64,
        /// Whether the replica refuses writes of clients.
        read_only: bool,
    },
    /// The member is an endpoint. An endpoint has no role.
    Endpoint,
    /// The member is a Kafka cluster. A cluster does not know whether it is the active one.
    Cluster(Box<ClusterStatus>),
}

impl MemberRole {
    /// Whether the server is a replica of the server at that address.
    pub fn follows(&self, address: &Address) -> bool {
        matches!(self, MemberRole::Replica { host, port, .. } if *host == address.host && *port == address.port)
    }
}

/// What a server does after a restart, by its configuration on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BootFence {
    /// The server refuses writes and follows no primary until an action changes that.
    Fenced,
    /// The server may accept writes, or follow a primary by itself.
    Open {
        /// The setting that allows this, or that is missing.
        why: String,
    },
    /// The node that reports it cannot find this out.
    Unproven {
        /// What prevents it.
        why: String,
    },
}

/// What a server reported of itself in one answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Changes with every start of the process.
    pub run_id: String,
    /// Process id on its host.
    pub pid: u32,
    /// Seconds since the process started.
    pub uptime_s: u64,
    /// The version of the server, such as `7.0.15`.
    pub version: String,
    /// The role of the server, with the details of that role.
    pub role: MemberRole,
    /// The replication id of its history.
    pub replid: String,
    /// The replication id before the last promotion, if there is one; valid up to `second_offset_bytes`.
    pub replid2: Option<String>,
    /// Up to where `replid2` is valid; 0 without one.
    pub second_offset_bytes: u64,
    /// Bytes of its replication stream.
    pub offset_bytes: u64,
    /// `min-replicas-to-write`: low on a primary that accepts writes, 1000000 on a fenced member.
    pub min_replicas: u64,
    /// Whether, as a primary, it notices a silent replica within the passive bound: `min-replicas-max-lag` is 1,
    /// and `repl-timeout` is at most 2.
    pub notices_silence: bool,
    /// Whether the server is still loading its data.
    pub loading: bool,
    /// Number of keys in all databases.
    pub keys: u64,
    /// Client connections.
    pub clients: u64,
    /// How many clients listen on the channel of Redis Sentinel. Each Sentinel that watches the server does.
    pub sentinels: u64,
    /// What the server does after a restart, as far as the node that asked it can tell.
    pub boot: BootFence,
    /// What the server reports of its condition.
    pub condition: Condition,
    /// Round trip of the probe in microseconds.
    pub rtt_us: u64,
}

/// `min-replicas-to-write` of a fenced member.
pub const FENCED_MIN_REPLICAS: u64 = 1_000_000;

impl MemberStatus {
    /// What a message says of a member that [`MemberStatus::is_half_rewound`].
    pub const HALF_REWOUND: &str = "is half rewound: until the rewind or a full copy ends, its keys mix two histories and its functions are missing";

    /// Whether its data is from the middle of a rewind. An append-only file keeps no replication id, so the mark tells too.
    /// The mark of a server that has had a link since may be outdated.
    pub fn is_half_rewound(&self) -> bool {
        let mark = self.condition.mark.as_ref().filter(|_| self.condition.from_disk);
        let promoted_from = self.replid2.as_ref().filter(|_| self.is_primary());
        let mut ids = mark.map(|mark| &mark.replid).into_iter().chain([&self.replid]).chain(promoted_from);
        ids.any(|id| id.starts_with(crate::Rewind::ID_PREFIX))
    }

    /// The latest time at which the process began, if it answered `at` that time. Redis counts whole seconds, so its
    /// uptime can be one too high.
    pub fn began_by(&self, at: Moment) -> Moment {
        at.before(Duration::from_secs(self.uptime_s.saturating_sub(1)))
    }

    /// The status of an endpoint that answered. Nothing else is known of it.
    pub fn endpoint(rtt_us: u64) -> MemberStatus {
        MemberStatus {
            run_id: String::new(),
            pid: 0,
            uptime_s: 0,
            version: String::new(),
            role: MemberRole::Endpoint,
            replid: String::new(),
            replid2: None,
            second_offset_bytes: 0,
            offset_bytes: 0,
            min_replicas: 0,
            notices_silence: true,
            loading: false,
            keys: 0,
            clients: 0,
            sentinels: 0,
            boot: BootFence::Fenced,
            condition: Condition::default(),
            rtt_us,
        }
    }

    /// The answer of a Kafka cluster. Nothing but its cluster id identifies it, so that is its run id.
    pub fn cluster(cluster_id: String, version: String, status: ClusterStatus, rtt_us: u64) -> MemberStatus {
        MemberStatus {
            run_id: cluster_id,
            version,
            role: MemberRole::Cluster(Box::new(status)),
            ..MemberStatus::endpoint(rtt_us)
        }
    }

    /// The status of the member as a Kafka cluster, if it is one.
    pub fn as_cluster(&self) -> Option<&ClusterStatus> {
        match &self.role {
            MemberRole::Cluster(status) => Some(status),
            MemberRole::Primary { .. } | MemberRole::Replica { .. } | MemberRole::Endpoint => None,
        }
    }

    /// Whether the server would accept a client's write, by its own report.
    pub fn accepts_writes(&self) -> bool {
        match &self.role {
            MemberRole::Primary { .. } => self.min_replicas <= self.replicas_online(),
            MemberRole::Replica { read_only, .. } => !read_only,
            MemberRole::Endpoint | MemberRole::Cluster(_) => false,
        }
    }

    /// Whether the server refuses every client's write, whatever replicas attach to it.
    pub fn is_fenced(&self) -> bool {
        match &self.role {
            MemberRole::Primary { .. } => self.min_replicas >= FENCED_MIN_REPLICAS,
            MemberRole::Replica { read_only, .. } => *read_only,
            MemberRole::Endpoint | MemberRole::Cluster(_) => true,
        }
    }

    /// The replicas that it counts as attached, by its own list.
    pub fn counted(&self) -> impl Iterator<Item = &AttachedReplica> {
        let replicas = match &self.role {
            MemberRole::Primary { replicas } => replicas.as_slice(),
            MemberRole::Replica { .. } | MemberRole::Endpoint | MemberRole::Cluster(_) => &[],
        };
        replicas.iter().filter(|r| r.online)
    }

    /// Whether the server counts the replica at that address.
    pub fn counts(&self, address: &Address) -> bool {
        self.counted().any(|r| r.is_at(address))
    }

    /// How many replicas the server counts as online.
    pub fn replicas_online(&self) -> u64 {
        self.counted().count() as u64
    }

    /// How far the server's own data reaches: what it would have as the primary.
    pub fn reach_bytes(&self) -> u64 {
        match &self.role {
            MemberRole::Primary { .. } | MemberRole::Endpoint | MemberRole::Cluster(_) => self.offset_bytes,
            MemberRole::Replica { read_offset_bytes, .. } => (*read_offset_bytes).max(self.offset_bytes),
        }
    }

    /// Whether the server reports itself as a primary.
    pub fn is_primary(&self) -> bool {
        matches!(self.role, MemberRole::Primary { .. })
    }
}
