//! A Redis server for the simulator of the rules: the shared [`Model`], with messages instead of bytes and places in a
//! history instead of keys.
//!
//! A server sends replies before it sends the stream, within one turn of its event loop. After a freeze a process first
//! runs the commands that its kernel has received. A restarted process has the configuration of its file and is not a
//! primary. This module must not know groups, epochs or leases.

mod client;
mod control;
mod cron;
mod disk;
mod gossip;
mod life;
mod replica;
mod source;

pub(crate) use disk::Contents;
pub(crate) use gossip::ShardFault;
#[cfg(test)]
pub(crate) use life::Disk;
pub(crate) use primacy_redis_model::Stage;
pub(crate) use replica::id_of;

use crate::history::Place;
use crate::message::Who;
use crate::net::ConnId;
use primacy_core::view::{
    AttachedReplica, BootFence, Condition, FENCED_MIN_REPLICAS, MemberRole, MemberStatus,
};
use primacy_redis_model::{Model, WriteCheck};
use std::collections::BTreeSet;

/// The source from which a server replicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// An address without a server, as in its configuration file.
    Nowhere,
    Member(usize),
    /// The tail that a node serves.
    Tail(usize),
    /// A server that is not a member.
    Foreign,
}

/// A replica or a witness, as a primary lists it.
pub(crate) type Replica = primacy_redis_model::Replica<Peer>;

/// What the simulator knows of a replica besides the model.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) who: Who,
    /// When the replica last sent something, in true time.
    pub(crate) heard_at: u64,
    /// The offset up to which the stream was sent to it.
    pub(crate) sent: u64,
}

/// One server: its process, or the lack of one.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) site: usize,
    pub(crate) up: bool,
    pub(crate) host_up: bool,
    pub(crate) frozen: bool,
    /// The last time at which the server was frozen, or no node at its site reached it.
    pub(crate) unwatched_at: u64,
    /// The server dies in the turn that answers the next write.
    pub(crate) doomed: bool,
    pub(crate) run: u32,
    /// The second, by the server's wall clock, in which a restarted process began.
    restarted_s: Option<i64>,
    /// Whether the process has completed a link to a source since it began, or since it was a primary.
    was_linked: bool,
    /// The difference of the wall clock to true time, in microseconds.
    pub(crate) wall_offset: i64,

    pub(crate) model: Model<u32, Source, ConnId, Peer>,
    pub(crate) link: Option<ConnId>,
    /// The place up to which it has whole commands.
    pub(crate) place: Place,
    /// The offset up to which it has read the stream of its source, including an incomplete command.
    pub(crate) read: u64,
    /// The replication id before its promotion, which the promotion stores in a setting.
    promoted_from: Option<u32>,

    paused: Vec<(ConnId, u32, u64)>,
    pub(crate) pings: bool,
    /// Members whose replication user is disabled.
    pub(crate) refused: BTreeSet<usize>,
    pub(crate) loading: bool,
    pub(crate) keys: u64,
    pub(crate) clients: BTreeSet<ConnId>,
    pub(crate) controls: BTreeSet<ConnId>,
    flushing: bool,
    /// What a restart would find on disk.
    pub(crate) saved: Option<(Place, u32)>,
    /// The epoch under which it was promoted or opened. Only invariants may read this.
    pub(crate) promoted: u64,
    pub(crate) cluster: gossip::ClusterMode,
    pub(crate) inbox: Vec<crate::world::Event>,
}

/// The first processes began long before the simulation.
const FIRST_UPTIME_S: u64 = 1_000;

/// The address of a replica that is not a member.
pub(crate) const UNMANAGED: &str = "10.8.8.8";

impl Server {
    pub(crate) fn new(site: usize, place: Place, replid: u32, backlog_bytes: u64) -> Server {
        Server {
            site,
            up: true,
            host_up: true,
            frozen: false,
            unwatched_at: 0,
            doomed: false,
            run: 1,
            restarted_s: None,
            was_linked: false,
            wall_offset: 0,
            model: Model {
                backlog_bytes,
                timeout_s: 2,
                lag_max_s: 1,
                writes: WriteCheck { min_replicas: FENCED_MIN_REPLICAS, ..WriteCheck::default() },
                ..Model::new(Some(Source::Nowhere), replid)
            },
            link: None,
            place,
            read: place.offset,
            promoted_from: None,
            paused: vec![],
            pings: true,
            refused: BTreeSet::new(),
            loading: false,
            keys: 0,
            clients: BTreeSet::new(),
            controls: BTreeSet::new(),
            flushing: false,
            saved: None,
            promoted: 0,
            cluster: gossip::ClusterMode::default(),
            inbox: vec![],
        }
    }

    pub(crate) fn runs(&self) -> bool {
        self.up && !self.frozen
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.model.is_primary()
    }

    /// Whether the server would accept a client's write now.
    pub(crate) fn is_open(&self, now: u64) -> bool {
        self.runs() && !self.loading && !self.model.writes.is_paused(now) && self.accepts_writes()
    }

    /// Like `is_open`, but without regard to pauses, freezes and loading.
    pub(crate) fn accepts_writes(&self) -> bool {
        self.model.refusal().is_none()
    }

    /// The reason why it accepts writes, for the text of a violation.
    pub(crate) fn kept_open_by(&self) -> String {
        let replicas: Vec<_> = self.model.replicas.values().map(|r| format!("{:?}", r.peer.who)).collect();
        format!(
            "(m {}, {} good of [{}])",
            self.model.writes.min_replicas,
            self.model.writes.good,
            replicas.join(", ")
        )
    }

    /// Whether a write waits for a pause to end.
    #[cfg(test)]
    pub(crate) fn holds_back(&self, write: u32) -> bool {
        self.paused.iter().any(|(_, id, _)| *id == write)
    }

    pub(crate) fn wall_s(&self, now: u64) -> i64 {
        (now.cast_signed() + self.wall_offset).div_euclid(1_000_000)
    }

    pub(crate) fn run_id(&self, member: usize) -> String {
        let mut id = String::with_capacity(16);
        id.push_str("run-");
        push_number(&mut id, member as u32);
        id.push('-');
        push_number(&mut id, self.run);
        id
    }

    pub(crate) fn link_up(&self) -> bool {
        self.model.link_up()
    }

    /// The offset up to which it has data, including an incomplete command.
    pub(crate) fn reach(&self) -> u64 {
        if self.is_primary() { self.place.offset } else { self.read.max(self.place.offset) }
    }

    /// Counts the replicas that are attached and were not silent for long.
    pub(crate) fn count_good(&mut self, now: u64) {
        self.model.count_good(self.wall_s(now));
    }
}

pub(crate) fn replid(id: u32) -> String {
    let mut name = String::with_capacity(8);
    name.push('h');
    push_number(&mut name, id);
    name
}

/// Faster than `format!`, which would take most of the time of a probe.
fn push_number(to: &mut String, n: u32) {
    if n >= 10 {
        push_number(to, n / 10);
    }
    to.push(char::from(b'0' + (n % 10) as u8));
}

/// The address at which clients and nodes reach a member.
pub(crate) fn member_address(member: usize) -> (String, u16) {
    (host("10.0.0.", member), 6379)
}

fn host(net: &str, number: usize) -> String {
    let mut host = String::with_capacity(12);
    host.push_str(net);
    push_number(&mut host, number as u32 + 1);
    host
}

/// The address from which a node's witness connects, and at which the node serves tails.
pub(crate) fn node_address(node: usize) -> (String, u16) {
    (host("10.0.1.", node), 7102)
}

fn source_address(source: Source) -> (String, u16) {
    match source {
        Source::Nowhere => ("127.0.0.1".to_owned(), 1),
        Source::Member(m) => member_address(m),
        Source::Tail(n) => node_address(n),
        Source::Foreign => ("10.9.9.9".to_owned(), 6379),
    }
}

/// The state that the server reports.
pub(crate) fn status(server: &Server, member: usize, now: u64) -> MemberStatus {
    let role = match server.model.source {
        None => MemberRole::Primary { replicas: server.model.replicas.values().map(attached).collect() },
        Some(source) => {
            let (host, port) = source_address(source);
            MemberRole::Replica {
                host,
                port,
                link_up: server.link_up(),
                read_offset_bytes: server.read,
                read_only: !server.model.writes.replica_writes,
            }
        }
    };
    MemberStatus {
        run_id: server.run_id(member),
        pid: pid(server),
        uptime_s: server
            .restarted_s
            .map_or(FIRST_UPTIME_S, |began| (server.wall_s(now) - began).max(0) as u64),
        version: String::new(),
        role,
        replid: replid(server.model.replid),
        replid2: server.model.replid2.map(|(id, _)| replid(id)),
        second_offset_bytes: server.model.replid2.map_or(0, |(_, offset)| offset),
        offset_bytes: server.place.offset,
        min_replicas: server.model.writes.min_replicas,
        notices_silence: true,
        loading: server.loading,
        keys: server.keys,
        // The connections of nodes count as clients.
        clients: (server.clients.len() + server.controls.len()) as u64,
        sentinels: 0,
        boot: BootFence::Fenced,
        condition: Condition {
            from_disk: !server.is_primary() && !server.was_linked,
            ..Condition::default()
        },
        rtt_us: 100,
    }
}

pub(crate) fn pid(server: &Server) -> u32 {
    1_000 + server.run
}

fn attached(replica: &Replica) -> AttachedReplica {
    let (host, port) = match replica.peer.who {
        Who::Member(m) => member_address(m),
        Who::Witness(n) => node_address(n),
        Who::Unmanaged => (UNMANAGED.to_owned(), 6379),
    };
    AttachedReplica { host, port, online: replica.online, offset_bytes: replica.acked }
}
