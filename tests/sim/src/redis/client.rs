//! Writes of clients, and the turns of the event loop.
//!
//! A server writes a reply when the command has run, but sends the stream to its replicas at the end of the
//! turn. If the process dies between the two, the client has an answer for a write that no replica receives.

use crate::message::Payload;
use crate::net::{ConnId, End};
use crate::world::{Event, World};

/// The longest duration of a turn.
const TURN_US: u64 = 2_000;

impl World {
    pub(crate) fn write_arrives(&mut self, m: usize, conn: ConnId, id: u32, bytes: u64) {
        let now = self.now;
        let server = &mut self.servers[m];
        server.clients.insert(conn);
        if !server.loading && server.accepts_writes() && server.model.writes.is_paused(now) {
            server.paused.push((conn, id, bytes));
            return;
        }
        self.run_write(m, conn, id, bytes);
    }

    pub(crate) fn unpause(&mut self, m: usize) {
        self.servers[m].model.writes.paused_until_us = 0;
        for (conn, id, bytes) in std::mem::take(&mut self.servers[m].paused) {
            if self.net.holds(conn, End::Server(m)) {
                self.run_write(m, conn, id, bytes);
            }
        }
    }

    /// Runs the writes that waited for a pause, once the pause has expired.
    pub(crate) fn end_pauses(&mut self, m: usize) {
        let server = &self.servers[m];
        if !server.paused.is_empty() && !server.model.writes.is_paused(self.now) {
            self.unpause(m);
        }
    }

    fn run_write(&mut self, m: usize, conn: ConnId, id: u32, bytes: u64) {
        if self.is_kafka() {
            self.produce_arrives(m, conn, id);
            return;
        }
        let server = &self.servers[m];
        let ok = self.is_endpoint() || (!server.loading && server.accepts_writes());
        if ok && !self.is_endpoint() {
            self.append(m, bytes);
            self.servers[m].keys += 1;
            self.note_key(m);
            self.accepted(m, id, bytes);
            if std::mem::take(&mut self.servers[m].doomed) {
                let at = self.now + self.dice.below(TURN_US);
                self.schedule(at, Event::Strike { server: m });
            }
        }
        self.send(conn, End::Server(m), Payload::Reply { id, ok });
    }

    /// Appends bytes to the stream of a server. The replicas receive them at the end of the turn.
    pub(crate) fn append(&mut self, m: usize, bytes: u64) {
        let at = self.servers[m].place;
        self.servers[m].place = self.histories.append(at, bytes);
        self.servers[m].read = self.servers[m].place.offset;
        self.turn_ends_soon(m);
    }

    pub(crate) fn turn_ends_soon(&mut self, m: usize) {
        let server = &mut self.servers[m];
        if server.flushing || server.model.replicas.is_empty() {
            return;
        }
        server.flushing = true;
        let run = server.run;
        let turn = self.dice.below(TURN_US);
        self.schedule(self.now + turn, Event::Flush { server: m, run });
    }

    /// The turn has ended: sends the stream to the replicas.
    pub(crate) fn flush(&mut self, m: usize) {
        self.servers[m].flushing = false;
        let place = self.servers[m].place;
        self.stream_to_replicas(m, place);
    }

    /// A process that dies during a turn may have sent a part of the stream.
    pub(crate) fn flush_a_part(&mut self, m: usize) {
        if !self.servers[m].flushing {
            return;
        }
        let mut to = self.servers[m].place;
        let sent = self.servers[m].model.replicas.values().map(|r| r.peer.sent).min().unwrap_or(to.offset);
        to.offset = self.dice.range(sent.min(to.offset), to.offset);
        let to = if to.offset == self.servers[m].place.offset { self.servers[m].place } else { to };
        if self.dice.chance(50) {
            self.stream_to_replicas(m, to);
        }
    }
}
