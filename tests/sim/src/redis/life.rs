//! Starts, deaths and freezes of servers.

use super::{Server, Stage};
use crate::message::Payload;
use crate::net::{End, Kind};
use crate::world::{Event, World};

/// How long a child process that saves keeps the sockets open after its parent was killed.
const CHILD_US: u64 = 860_000;

/// What a starting process finds on its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disk {
    /// A dump, which contains the replication id.
    Dump,
    /// An append-only file, which has the data but no replication id.
    Log,
    Nothing,
}

impl World {
    /// The process is killed. Its kernel closes its connections, later if a child process is saving.
    pub(crate) fn kill_server(&mut self, m: usize, child: bool) {
        if !self.servers[m].up {
            return;
        }
        self.flush_a_part(m);
        let server = &mut self.servers[m];
        (server.up, server.frozen) = (false, false);
        let unread = !server.inbox.is_empty();
        server.inbox.clear();
        let run = server.run;
        if child {
            self.schedule(self.now + CHILD_US, Event::SocketsClosed { server: m, run });
        } else {
            self.close_sockets(m, unread);
        }
        self.server_changed(m);
    }

    pub(crate) fn close_sockets(&mut self, m: usize, unread: bool) {
        for conn in self.net.held_by(End::Server(m)) {
            // Unread data makes the kernel send a reset instead of an EOF. A prober has one
            // connection without unread data.
            let control = self.net.conns[conn as usize].kind == Kind::Control;
            let reset = unread && self.dice.chance(50) && !control;
            self.close(conn, End::Server(m), if reset { Payload::Rst } else { Payload::Fin });
        }
        self.forget_connections(m);
    }

    /// The host loses power, and its kernel sends nothing.
    pub(crate) fn lose_host(&mut self, m: usize) {
        let server = &mut self.servers[m];
        (server.up, server.frozen, server.host_up) = (false, false, false);
        server.inbox.clear();
        self.net_forget(End::Server(m));
        self.forget_connections(m);
        self.server_changed(m);
    }

    fn forget_connections(&mut self, m: usize) {
        let server = &mut self.servers[m];
        server.model.replicas.clear();
        server.clients.clear();
        server.controls.clear();
        server.paused.clear();
        server.link = None;
        server.model.stage = Stage::Down;
        server.model.writes.good = 0;
    }

    /// The server starts from its configuration file: fenced, and detached from every source.
    pub(crate) fn start_server(&mut self, m: usize) {
        if self.servers[m].up || !self.servers[m].host_up {
            return;
        }
        let disk = self.disk_at_start();
        self.start_from(m, disk);
    }

    pub(crate) fn start_from(&mut self, m: usize, disk: Disk) {
        self.net_forget(End::Server(m));
        self.forget_connections(m);
        let before = self.servers[m].clone();
        let (place, replid, keys) = match (disk, before.saved) {
            (Disk::Dump, Some((place, replid))) => (place, replid, 1),
            (Disk::Log, _) if before.keys > 0 => (before.place, self.fresh_replid(), before.keys),
            _ => (self.histories.plant(0), self.fresh_replid(), 0),
        };
        let server = &mut self.servers[m];
        *server = Server {
            run: before.run + 1,
            restarted_s: Some(before.wall_s(self.now)),
            wall_offset: before.wall_offset,
            keys,
            saved: before.saved,
            ..Server::new(before.site, place, replid, self.setup.backlog_bytes)
        };
        let run = server.run;
        if self.is_shard() {
            self.boot_in_cluster(m, before.cluster, disk);
        }
        let phase = self.dice.below(1_000_000);
        self.schedule(self.now + phase, Event::Cron { server: m, run });
        self.server_changed(m);
    }

    pub(crate) fn freeze_server(&mut self, m: usize) {
        if self.servers[m].up {
            self.servers[m].frozen = true;
        }
    }

    /// The server resumes. It first processes what its kernel has received, and then its timers.
    pub(crate) fn thaw_server(&mut self, m: usize) {
        if !self.servers[m].frozen {
            return;
        }
        let now = self.now;
        let server = &mut self.servers[m];
        (server.frozen, server.model.first_turn, server.unwatched_at) = (false, true, now);
        let (timers, mut arrived): (Vec<Event>, Vec<Event>) =
            std::mem::take(&mut server.inbox).into_iter().partition(|e| {
                matches!(
                    e,
                    Event::Cron { .. } | Event::Flush { .. } | Event::Copied { .. } | Event::CopySent { .. }
                )
            });
        arrived.extend(timers);
        for event in arrived {
            self.handle(event);
        }
        self.server_changed(m);
    }
}
