//! A model of a Redis server, as far as the rules see it.

use primacy_core::view::LinkEnd;
use primacy_core::view::{AttachedReplica, BootFence, ClusterStatus, Condition, MemberRole, MemberStatus};
use primacy_core::{Address, Epoch, Moment, NodeId};
use std::collections::BTreeSet;

/// A witness connection.
#[derive(Clone)]
pub struct Witness {
    pub node: NodeId,
    pub of: (Epoch, String),
    /// When the lease of the witness ends.
    pub until: Moment,
    pub attached: bool,
    pub ended: Option<LinkEnd>,
    pub start: u64,
    pub end: u64,
    pub replid: String,
    pub heard_at: Moment,
}

#[derive(Clone, Debug)]
pub struct Server {
    pub address: Address,
    /// A stateless service, and not a Redis server.
    pub endpoint: bool,
    /// An endpoint that is a Kafka cluster.
    pub kafka: bool,
    pub run: u32,
    pub pid: u32,
    pub alive: bool,
    pub frozen: bool,
    /// The server's replication link is up, but no data arrives.
    pub stuck: bool,
    /// The server's connections end by a reset, and new ones are refused, as with a firewall.
    pub resets: bool,
    /// The address of its source; none if it is a primary.
    pub source: Option<(String, u16)>,
    pub link_up: bool,
    pub replid: String,
    pub replid2: Option<String>,
    pub second_offset: u64,
    pub offset: u64,
    pub min_replicas: u64,
    pub keys: u64,
    pub read_only: bool,
    /// The highest rate at which its stream grew, in bytes a second; none if no node watched it for long
    /// enough.
    pub rate: Option<u64>,
    /// An operator has configured it not to notice silent replicas.
    pub patient: bool,
    /// The server closes the connection of its witness, and lets no witness attach.
    pub sheds: bool,
    /// A replica that is not a member is attached.
    pub has_unmanaged_replica: bool,
    /// The members that it refuses as replicas.
    pub refuses: BTreeSet<String>,
}

impl Server {
    pub fn fenced(name: &str, address: Address) -> Self {
        Server {
            address,
            endpoint: false,
            kafka: false,
            run: 1,
            pid: 1000,
            alive: true,
            frozen: false,
            stuck: false,
            resets: false,
            source: Some(("127.0.0.1".to_owned(), 1)),
            link_up: false,
            replid: format!("{name}-0"),
            replid2: None,
            second_offset: 0,
            offset: 0,
            min_replicas: 1_000_000,
            keys: 0,
            read_only: true,
            rate: Some(0),
            patient: false,
            sheds: false,
            has_unmanaged_replica: false,
            refuses: BTreeSet::new(),
        }
    }

    pub fn answers(&self) -> bool {
        self.alive && !self.frozen && !self.resets
    }

    pub fn is_primary(&self) -> bool {
        self.source.is_none()
    }

    /// Whether the server accepts writes with this many replicas attached.
    pub fn accepts_writes(&self, attached: u64) -> bool {
        self.answers() && if self.is_primary() { self.min_replicas <= attached } else { !self.read_only }
    }

    pub fn run_id(&self, name: &str) -> String {
        format!("run-{name}-{}", self.run)
    }

    pub fn status(&self, name: &str, attached: &[(Address, u64)]) -> MemberStatus {
        if self.kafka {
            let status = ClusterStatus {
                brokers: 1,
                controller: Some(1),
                end_records: self.offset,
                ..ClusterStatus::default()
            };
            return MemberStatus::cluster(name.to_owned(), "4.1".to_owned(), status, 100);
        }
        if self.endpoint {
            return MemberStatus::endpoint(100);
        }
        let role = match &self.source {
            None => MemberRole::Primary {
                replicas: attached
                    .iter()
                    .map(|(a, offset_bytes)| AttachedReplica {
                        host: a.host.clone(),
                        port: a.port,
                        online: true,
                        offset_bytes: *offset_bytes,
                    })
                    .collect(),
            },
            Some((host, port)) => MemberRole::Replica {
                host: host.clone(),
                port: *port,
                link_up: self.link_up,
                read_offset_bytes: self.offset,
                read_only: self.read_only,
            },
        };
        MemberStatus {
            run_id: self.run_id(name),
            pid: self.pid,
            // A server that a scenario restarts has not run for long.
            uptime_s: if self.run == 1 { 100 } else { 1 },
            version: "7.0.15".to_owned(),
            role,
            replid: self.replid.clone(),
            replid2: self.replid2.clone(),
            second_offset_bytes: self.second_offset,
            offset_bytes: self.offset,
            min_replicas: self.min_replicas,
            notices_silence: !self.patient,
            loading: false,
            keys: self.keys,
            clients: 0,
            sentinels: 0,
            boot: BootFence::Fenced,
            condition: Condition::default(),
            rtt_us: 100,
        }
    }
}
