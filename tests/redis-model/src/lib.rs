//! The model of Redis that all simulators share: when a server accepts a write, which replicas count, and how replication
//! ids and the backlog decide a resynchronisation.
//!
//! The problem: safety rests on these rules, and a simulator with its own copy of them proves nothing about another one.
//! The idea: [`Model`] has the rules once, without data, sockets or a clock. Each simulator adds the form that it needs:
//! messages and places in a history, or bytes and keys. The scripts of `tests/conformance` compare both forms with real
//! servers.
//!
//! An offset is the number of bytes of the stream that a server has. Times named `_s` are whole seconds of the server's
//! wall clock. This crate must not know groups, epochs or leases.

mod replica;
mod source;
mod writes;

pub use replica::Stage;
pub use source::{Replica, Resync};
pub use writes::{Refusal, WriteCheck};

use std::collections::BTreeMap;

/// One process. A simulator chooses the types of a replication id, a source's address, a connection, and what else it
/// keeps for a replica.
#[derive(Clone, Debug)]
pub struct Model<Id, Source, Conn, Peer> {
    /// The server that this one replicates from. None for a primary.
    pub source: Option<Source>,
    /// The progress of the connection to the source.
    pub stage: Stage,
    /// When the source last sent something.
    pub link_heard_s: i64,
    /// The replication id.
    pub replid: Id,
    /// The previous replication id, and `second_repl_offset`: one more than the offset at which it ended.
    pub replid2: Option<(Id, u64)>,
    /// The offset at which the backlog begins. A server has no backlog before it had a source or a replica.
    pub backlog_from: Option<u64>,
    /// `repl-backlog-size`.
    pub backlog_bytes: u64,
    /// `repl-timeout`.
    pub timeout_s: i64,
    /// `min-replicas-max-lag`.
    pub lag_max_s: i64,
    /// What decides about a client's write.
    pub writes: WriteCheck,
    /// The connections that have asked for the stream.
    pub replicas: BTreeMap<Conn, Replica<Peer>>,
    /// Whether the server was thawed and has not run its timers yet.
    pub first_turn: bool,
}

impl<Id, Source, Conn, Peer> Model<Id, Source, Conn, Peer> {
    /// A process that has just started, with the default settings of Redis.
    pub fn new(source: Option<Source>, replid: Id) -> Self {
        Model {
            source,
            stage: Stage::Down,
            link_heard_s: 0,
            replid,
            replid2: None,
            backlog_from: None,
            backlog_bytes: 1 << 20,
            timeout_s: 60,
            lag_max_s: 10,
            writes: WriteCheck::default(),
            replicas: BTreeMap::new(),
            first_turn: false,
        }
    }

    /// Whether the server has no source.
    pub fn is_primary(&self) -> bool {
        self.source.is_none()
    }

    /// Why the server would refuse a client's write. None if it would run the write, now or after a pause.
    pub fn refusal(&self) -> Option<Refusal> {
        if self.is_primary() { self.writes.primary_refusal() } else { self.writes.replica_refusal() }
    }

    /// Whether the server accepts writes only because it was frozen: it is in its first turn, or it counts
    /// acknowledgements that arrived meanwhile. `deploy/manual/safety.md` names these writes as an exception.
    pub fn writes_because_of_freeze(&self) -> bool {
        let late =
            self.replicas.values().filter(|replica| replica.online && replica.heard_late).count() as u64;
        self.first_turn || (late > 0 && self.writes.good < self.writes.min_replicas + late)
    }
}
