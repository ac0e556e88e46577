//! A server as the source of a stream.

use super::{Peer, Source, Stage, id_of, replid};
use crate::coverage::Mark;
use crate::history::Place;
use crate::message::{Payload, Who};
use crate::net::{ConnId, End};
use crate::world::{Event, World};
use primacy_redis_model::Resync;

impl World {
    /// A replica or a witness asks for the stream after `from` of a replication id.
    pub(crate) fn psync_arrives(&mut self, m: usize, conn: ConnId, who: Who, history: &str, from: u64) {
        let now = self.now;
        let server = &mut self.servers[m];
        let (place, now_s, mine) = (server.place, server.wall_s(now), replid(server.model.replid));
        let unwanted = matches!(who, Who::Member(other) if server.refused.contains(&other));
        let resync = server.model.resync(Some((id_of(history), from)), place.offset);
        let Some(resync) = resync.filter(|_| !unwanted && !server.loading) else {
            self.send(conn, End::Server(m), Payload::Declined);
            return;
        };
        let sent = if resync == Resync::Partial { from } else { place.offset };
        server.model.attach(conn, Peer { who, heard_at: now, sent }, resync, now_s);
        let replica = server.model.replicas[&conn].clone();
        crate::invariant::shard::feeds(self, m, conn, &replica);
        match resync {
            Resync::Partial => {
                self.coverage.mark(Mark::PartialResync);
                self.send(conn, End::Server(m), Payload::Continue { replid: mine, from });
                self.turn_ends_soon(m);
                self.end_pauses(m);
            }
            Resync::Full => {
                self.coverage.mark(Mark::FullResync);
                self.send(conn, End::Server(m), Payload::Copy { replid: mine, at: place });
                let (run, took) = (self.servers[m].run, self.dice.range(2_000, 200_000));
                self.schedule(now + took, Event::CopySent { server: m, run, conn });
            }
        }
    }

    pub(crate) fn ack_arrives(&mut self, m: usize, conn: ConnId, offset: u64) {
        self.hear_replica(m, conn);
        let now_s = self.servers[m].wall_s(self.now);
        if self.servers[m].model.acknowledge(conn, offset, now_s) {
            self.turn_ends_soon(m);
        }
    }

    pub(crate) fn copy_sent(&mut self, m: usize, conn: ConnId) {
        let server = &mut self.servers[m];
        if server.model.copy_sent(conn, server.wall_s(self.now)) {
            server.model.replicas.entry(conn).and_modify(|replica| replica.peer.heard_at = self.now);
        }
    }

    pub(crate) fn hear_replica(&mut self, m: usize, conn: ConnId) {
        let server = &mut self.servers[m];
        if let Some(replica) = server.model.hear(conn, server.wall_s(self.now)) {
            replica.peer.heard_at = self.now;
        }
    }

    pub(crate) fn replica_gone(&mut self, m: usize, conn: ConnId) {
        let server = &mut self.servers[m];
        server.model.detach(conn, server.wall_s(self.now));
    }

    pub(crate) fn stream_to_replicas(&mut self, m: usize, to: Place) {
        let due: Vec<(ConnId, u64)> = self.servers[m]
            .model
            .replicas
            .iter()
            .filter(|(_, r)| r.peer.sent < to.offset && r.fed)
            .map(|(c, r)| (*c, r.peer.sent))
            .collect();
        for (conn, from) in due {
            if let Some(r) = self.servers[m].model.replicas.get_mut(&conn) {
                r.peer.sent = to.offset;
            }
            self.send(conn, End::Server(m), Payload::Stream { from, to });
        }
    }

    /// Closes the connections of some of its replicas. They must connect again and ask
    /// for its current history.
    pub(crate) fn disconnect_replicas(&mut self, m: usize, which: impl Fn(Who) -> bool) {
        let all: Vec<ConnId> = self.servers[m]
            .model
            .replicas
            .iter()
            .filter(|(_, r)| which(r.peer.who))
            .map(|(c, _)| *c)
            .collect();
        for conn in all {
            self.servers[m].model.replicas.remove(&conn);
            self.close(conn, End::Server(m), Payload::Fin);
        }
        let now = self.now;
        self.servers[m].count_good(now);
    }

    /// The server replicates from another source from now on and keeps its data.
    pub(crate) fn replicate_from(&mut self, m: usize, source: Source) {
        if self.servers[m].model.source == Some(source) {
            return;
        }
        // The server's own replicas stay attached until its replication id changes.
        self.drop_link(m);
        let server = &mut self.servers[m];
        server.model.source = Some(source);
        server.model.stage = Stage::Down;
        server.read = server.place.offset;
        self.connect_link(m);
    }

    /// The server becomes a primary with a new replication id that continues its history.
    pub(crate) fn stop_replicating(&mut self, m: usize) {
        if self.servers[m].model.source.is_none() {
            return;
        }
        self.drop_link(m);
        self.disconnect_replicas(m, |_| true);
        let fresh = self.fresh_replid();
        let server = &mut self.servers[m];
        (server.was_linked, server.read) = (false, server.place.offset);
        server.model.promote(fresh, server.place.offset);
        // The action that promotes a server also makes it begin a backlog.
        server.model.begin_backlog(|| fresh, server.place.offset);
        let at = server.place;
        self.truth.begun.insert(fresh, at);
    }
}
