//! What a server does once a second: count its replicas, close silent ones and keep links alive.

use crate::invariant::residue;
use crate::message::Payload;
use crate::net::End;
use crate::world::{Event, World};

const SECOND_US: u64 = 1_000_000;
/// A keep-alive is a command in the stream.
const PING_BYTES: u64 = 14;

impl World {
    pub(crate) fn cron(&mut self, m: usize) {
        let now = self.now;
        let run = self.servers[m].run;
        self.schedule(now + SECOND_US, Event::Cron { server: m, run });
        self.servers[m].model.first_turn = false;
        if !residue::is_watched(self, m) {
            self.servers[m].unwatched_at = now;
        }
        if self.is_shard() {
            self.gossip(m);
        }
        self.tend_link(m);
        self.close_silent(m);
        self.servers[m].count_good(now);
        self.end_pauses(m);
        let server = &self.servers[m];
        if server.is_primary() && server.pings && !server.model.replicas.is_empty() {
            self.append(m, PING_BYTES);
        }
        if self.saves_now() && !self.servers[m].loading {
            self.save(m);
        }
    }

    /// Writes a dump, which a later start of the server may load.
    pub(crate) fn save(&mut self, m: usize) {
        let server = &mut self.servers[m];
        server.saved = Some((server.place, server.model.replid));
    }

    fn close_silent(&mut self, m: usize) {
        let server = &self.servers[m];
        for conn in server.model.silent_replicas(server.wall_s(self.now)) {
            self.servers[m].model.replicas.remove(&conn);
            self.close(conn, End::Server(m), Payload::Fin);
        }
    }
}
