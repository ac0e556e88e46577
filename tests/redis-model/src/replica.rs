//! A server as a replica: its link, and what a source's answer or a promotion does to its replication ids.

use crate::Model;

/// The progress of the connection to the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The server has to connect.
    Down,
    /// The server waits for the connection.
    Dialing,
    /// The server logs in, and asks for the stream.
    Asking,
    /// The server receives a full copy.
    Copying,
    /// The server reads the stream.
    Up,
}

impl<Id: PartialEq, Source, Conn, Peer> Model<Id, Source, Conn, Peer> {
    /// Whether the server reads the stream of its source.
    pub fn link_up(&self) -> bool {
        self.stage == Stage::Up
    }

    /// Whether the server gives up its connection to the source, at its next timer.
    pub fn link_is_silent(&self, now_s: i64) -> bool {
        self.stage != Stage::Down && now_s - self.link_heard_s > self.timeout_s
    }

    /// `REPLICAOF NO ONE`. The new id continues the history of the old one. The caller closes the link and all replicas.
    pub fn promote(&mut self, fresh: Id, offset: u64) {
        self.source = None;
        self.shift_id(fresh, offset);
    }

    /// The source has answered `+CONTINUE`. Returns true if the id has changed, and the caller must close all replicas.
    pub fn continue_under(&mut self, theirs: Id, offset: u64) -> bool {
        self.stage = Stage::Up;
        self.backlog_from.get_or_insert(offset);
        let has_changed = theirs != self.replid;
        if has_changed {
            self.shift_id(theirs, offset);
        }
        has_changed
    }

    /// The server has loaded a full copy, and forgets its earlier history. The caller closes all replicas.
    pub fn load_copy(&mut self, theirs: Id, offset: u64) {
        (self.stage, self.replid, self.replid2, self.backlog_from) = (Stage::Up, theirs, None, Some(offset));
    }

    fn shift_id(&mut self, next: Id, offset: u64) {
        self.replid2 = Some((std::mem::replace(&mut self.replid, next), offset + 1));
    }
}
