//! A server as a replica: it connects to its source, asks to continue at its offset, and reads the stream.

use super::{Source, Stage, replid};
use crate::history::Place;
use crate::message::{Payload, Who};
use crate::net::{ConnId, End, Kind};
use crate::world::{Event, World};

impl World {
    pub(crate) fn drop_link(&mut self, m: usize) {
        if let Some(conn) = self.servers[m].link.take() {
            self.close(conn, End::Server(m), Payload::Fin);
        }
        self.link_is_down(m);
    }

    fn link_is_down(&mut self, m: usize) {
        let server = &mut self.servers[m];
        server.link = None;
        server.model.stage = Stage::Down;
        // A command that was read only in part is lost with the connection.
        server.read = server.place.offset;
        server.loading = false;
    }

    pub(crate) fn connect_link(&mut self, m: usize) {
        let server = &self.servers[m];
        let to = match server.model.source {
            Some(Source::Member(p)) => End::Server(p),
            Some(Source::Tail(n)) => End::Node(n),
            Some(Source::Nowhere | Source::Foreign) | None => return,
        };
        if server.model.stage != Stage::Down || to == End::Server(m) || !self.may_log_in(m) {
            return;
        }
        let at = server.wall_s(self.now);
        let conn = self.dial(End::Server(m), to, Kind::Replication);
        let server = &mut self.servers[m];
        server.link = Some(conn);
        server.model.stage = Stage::Dialing;
        server.model.link_heard_s = at;
    }

    pub(crate) fn link_accepted(&mut self, m: usize, conn: ConnId) {
        let server = &mut self.servers[m];
        if server.link != Some(conn) {
            return;
        }
        server.model.stage = Stage::Asking;
        self.send(conn, End::Server(m), Payload::Greet);
    }

    fn ask_to_go_on(&mut self, m: usize, conn: ConnId) {
        let server = &self.servers[m];
        let psync = Payload::Psync {
            who: Who::Member(m),
            replid: replid(server.model.replid),
            from: server.place.offset,
        };
        self.send(conn, End::Server(m), psync);
    }

    /// Data from its source.
    pub(crate) fn link_says(&mut self, m: usize, conn: ConnId, payload: Payload) {
        if self.servers[m].link != Some(conn) {
            return;
        }
        let now = self.now;
        let heard = self.servers[m].wall_s(now);
        self.servers[m].model.link_heard_s = heard;
        match payload {
            Payload::Greeted => self.ask_to_go_on(m, conn),
            Payload::Continue { replid: theirs, from } => self.go_on(m, &theirs, from),
            Payload::Copy { replid: theirs, at } => {
                self.servers[m].model.stage = Stage::Copying;
                // A large copy takes longer to load than the time after which a primary closes silent
                // replicas.
                let most = if self.dice.chance(10) { 6_000_000 } else { 400_000 };
                let (run, took) = (self.servers[m].run, self.dice.range(5_000, most));
                self.schedule(now + took, Event::Copied { server: m, run, conn, replid: id_of(&theirs), at });
            }
            Payload::Stream { from, to } => self.read_stream(m, from, to),
            Payload::Declined | Payload::Fin | Payload::Rst | Payload::Refused => {
                self.close(conn, End::Server(m), Payload::Fin);
                self.link_is_down(m);
            }
            _ => {}
        }
    }

    fn go_on(&mut self, m: usize, theirs: &str, from: u64) {
        let server = &mut self.servers[m];
        (server.was_linked, server.read) = (true, from);
        if server.model.continue_under(id_of(theirs), server.place.offset) {
            self.disconnect_replicas(m, |_| true);
        }
        self.acknowledge(m);
    }

    /// A full copy has arrived and is loaded.
    pub(crate) fn copied(&mut self, m: usize, conn: ConnId, id: u32, at: Place) {
        let server = &mut self.servers[m];
        if server.link != Some(conn) || server.model.stage != Stage::Copying {
            return;
        }
        server.place = at;
        server.read = at.offset;
        server.model.load_copy(id, at.offset);
        (server.keys, server.was_linked) = (1, true);
        // A full copy arrives as a file, whatever the persistence is.
        if self.persistence().is_some() {
            self.save(m);
        }
        self.disconnect_replicas(m, |_| true);
        self.acknowledge(m);
    }

    fn read_stream(&mut self, m: usize, from: u64, to: Place) {
        let server = &self.servers[m];
        if server.model.stage != Stage::Up || from != server.read {
            return;
        }
        let before = server.place;
        let whole = self.histories.floor(to);
        if !self.histories.continues(before, to) {
            self.diverged(m, before, to);
        }
        let server = &mut self.servers[m];
        server.read = to.offset;
        if whole.offset > before.offset {
            server.place = whole;
            server.keys += 1;
        }
        // The replicas of this replica receive the same stream.
        self.turn_ends_soon(m);
    }

    pub(crate) fn acknowledge(&mut self, m: usize) {
        let server = &self.servers[m];
        if let (Some(conn), Stage::Up) = (server.link, server.model.stage) {
            let offset = server.place.offset;
            self.send(conn, End::Server(m), Payload::Ack { offset });
        }
    }

    /// Runs once a second, by the server's own timer.
    pub(crate) fn tend_link(&mut self, m: usize) {
        let server = &self.servers[m];
        let is_silent = server.model.link_is_silent(server.wall_s(self.now));
        match server.model.stage {
            Stage::Up | Stage::Asking | Stage::Dialing if is_silent => self.drop_link(m),
            Stage::Up => self.acknowledge(m),
            Stage::Copying => {
                if let Some(conn) = server.link {
                    self.send(conn, End::Server(m), Payload::Newline);
                }
            }
            Stage::Down | Stage::Dialing | Stage::Asking => {}
        }
        self.connect_link(m);
    }
}

/// The number of a replication id.
pub(crate) fn id_of(replid: &str) -> u32 {
    replid.get(1..).and_then(|n| n.parse().ok()).unwrap_or(0)
}
