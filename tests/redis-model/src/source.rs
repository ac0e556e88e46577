//! A server as the source of a stream: its backlog, its answer to `PSYNC`, and the count of its replicas.

use crate::{Model, Stage};

/// A connection that has asked for the stream.
#[derive(Clone, Debug)]
pub struct Replica<Peer> {
    /// What else the simulator keeps for this connection.
    pub peer: Peer,
    /// Whether the replica needed no copy, or its copy has left. It counts from then on, before it acknowledges anything.
    pub online: bool,
    /// Whether the server sends it the stream: it needed no copy, or has acknowledged something.
    pub fed: bool,
    /// When the replica last sent something.
    pub heard_s: i64,
    /// Whether its last message arrived while the server was frozen.
    pub heard_late: bool,
    /// The highest offset that it has acknowledged.
    pub acked: u64,
}

/// How a server serves a request for its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resync {
    /// The backlog has all that the replica lacks.
    Partial,
    /// The replica gets a full copy.
    Full,
}

impl<Id: PartialEq, Source, Conn: Ord + Copy, Peer> Model<Id, Source, Conn, Peer> {
    /// How the server at `offset` answers a replica that has the history `wanted` up to an offset. None if it refuses,
    /// because it is a replica without a link.
    pub fn resync(&mut self, wanted: Option<(Id, u64)>, offset: u64) -> Option<Resync> {
        if !self.is_primary() && self.stage != Stage::Up {
            return None;
        }
        let kept_from = self.trim_backlog(offset);
        let continues = wanted.is_some_and(|(id, from)| {
            let is_former = self.replid2.as_ref().is_some_and(|(former, end)| id == *former && from < *end);
            (id == self.replid || is_former) && kept_from.is_some_and(|kept| (kept..=offset).contains(&from))
        });
        Some(if continues { Resync::Partial } else { Resync::Full })
    }

    /// A server without a backlog begins one for its first replica. Its offset has not counted bytes so far, so it takes
    /// a new id and forgets the earlier ones.
    pub fn begin_backlog(&mut self, fresh: impl FnOnce() -> Id, offset: u64) {
        if self.backlog_from.is_none() {
            (self.replid, self.replid2, self.backlog_from) = (fresh(), None, Some(offset));
        }
    }

    /// Drops what exceeds the size of the backlog. Returns the offset at which the backlog then begins.
    pub fn trim_backlog(&mut self, offset: u64) -> Option<u64> {
        self.backlog_from = self.backlog_from.map(|from| from.max(offset.saturating_sub(self.backlog_bytes)));
        self.backlog_from
    }

    /// Lists a replica whose request the server serves.
    pub fn attach(&mut self, conn: Conn, peer: Peer, resync: Resync, now_s: i64) {
        let online = resync == Resync::Partial;
        self.replicas
            .insert(conn, Replica { peer, online, fed: online, heard_s: now_s, heard_late: false, acked: 0 });
        if online {
            self.count_good(now_s);
        }
    }

    /// The copy for a replica has left. Returns false if the replica did not wait for one.
    pub fn copy_sent(&mut self, conn: Conn, now_s: i64) -> bool {
        let Some(replica) = self.replicas.get_mut(&conn).filter(|replica| !replica.online) else {
            return false;
        };
        (replica.online, replica.heard_s) = (true, now_s);
        self.count_good(now_s);
        true
    }

    /// A replica has sent something. A replica that loads a copy sends only newlines.
    pub fn hear(&mut self, conn: Conn, now_s: i64) -> Option<&mut Replica<Peer>> {
        let replica = self.replicas.get_mut(&conn)?;
        (replica.heard_s, replica.heard_late) = (now_s, self.first_turn);
        Some(replica)
    }

    /// `REPLCONF ACK`. Returns true if the stream to that replica begins now.
    pub fn acknowledge(&mut self, conn: Conn, offset: u64, now_s: i64) -> bool {
        let Some(replica) = self.hear(conn, now_s) else { return false };
        replica.acked = replica.acked.max(offset);
        let begins = !replica.fed;
        if begins {
            (replica.online, replica.fed) = (true, true);
            self.count_good(now_s);
        }
        begins
    }

    /// A connection has ended. If it was a replica, that no longer counts.
    pub fn detach(&mut self, conn: Conn, now_s: i64) {
        if self.replicas.remove(&conn).is_some() {
            self.count_good(now_s);
        }
    }

    /// The replicas that the server closes at its next timer.
    pub fn silent_replicas(&self, now_s: i64) -> Vec<Conn> {
        let silent = self.replicas.iter().filter(|(_, it)| it.online && now_s - it.heard_s > self.timeout_s);
        silent.map(|(conn, _)| *conn).collect()
    }

    /// Counts the replicas that were not silent for long. A server does that once a second, and when a replica or a
    /// setting changes.
    pub fn count_good(&mut self, now_s: i64) {
        let good = self.replicas.values().filter(|it| it.online && now_s - it.heard_s <= self.lag_max_s);
        self.writes.good = good.count() as u64;
    }
}
