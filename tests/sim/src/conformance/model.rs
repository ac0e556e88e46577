//! Modelled servers in a world without nodes and without faults.

use super::{Look, Order, Servers, Written};
use crate::message::Payload;
use crate::net::{ConnId, End, Kind};
use crate::redis::{Disk, Source, status};
use crate::setup::{ClientSetup, Setup};
use crate::trace::Trace;
use crate::world::{Event, World};
use primacy_core::GroupKind;
use primacy_core::view::MemberRole;

const HOUR_US: u64 = 3_600_000_000;
/// Longer than any delay within a site.
const TURN_MS: u64 = 10;

pub(super) struct Model {
    world: World,
    /// The last write to each server, and the replica that the script attached to it.
    writes: Vec<u32>,
    attached: Vec<Option<ConnId>>,
}

impl Model {
    pub(super) fn start(count: usize, backlog_bytes: u64) -> Model {
        let mut setup = Setup::draw(1);
        setup.members = vec![0; count];
        if !setup.spec.is_redis() {
            setup.spec.kind = GroupKind::Redis(primacy_core::RedisSpec {
                durability: primacy_core::Durability::Local,
                rewinds: false,
                ..Default::default()
            });
        }
        (setup.nodes, setup.gates, setup.same_host, setup.faults) = (vec![], vec![], vec![], vec![]);
        // The client writes only when the script says so.
        setup.clients = vec![ClientSetup { site: 0, gate: None, every: HOUR_US }];
        setup.backlog_bytes = backlog_bytes;
        (setup.calm_at, setup.end_at) = (HOUR_US, HOUR_US);
        let world = World::new(setup, None, Trace::new(false));
        Model { world, writes: vec![0; count], attached: vec![None; count] }
    }

    fn outcome(&self, m: usize) -> Written {
        let (server, id) = (&self.world.servers[m], self.writes[m]);
        match self.world.truth.writes[id as usize].accepted {
            _ if !server.up => Written::NoConnection,
            Some(_) => Written::Accepted,
            None if server.frozen || server.holds_back(id) => Written::NoAnswer,
            None if server.is_primary() => Written::NoReplicas,
            None => Written::ReadOnly,
        }
    }
}

impl Servers for Model {
    fn wait(&mut self, ms: u64) {
        let until = self.world.now + ms * 1_000;
        // An event without effect ends the wait.
        self.world.schedule(until, Event::SocketsClosed { server: 0, run: 0 });
        while self.world.now < until {
            self.world.step();
            // A script may have two writers, but no server may mix two histories.
            let violation = self.world.violation.take();
            assert!(violation.as_ref().is_none_or(|v| v.invariant != "one_history"), "{violation:?}");
        }
    }

    fn now_ms(&self) -> u64 {
        self.world.now / 1_000
    }

    fn order(&mut self, m: usize, order: Order) {
        let world = &mut self.world;
        match order {
            Order::Promote => world.stop_replicating(m),
            Order::Follow(Some(whom)) => world.replicate_from(m, Source::Member(whom)),
            Order::Follow(None) => world.replicate_from(m, Source::Nowhere),
            Order::MinReplicas(min) => world.set_min(m, min),
            Order::Patience(seconds) => world.servers[m].model.timeout_s = seconds.cast_signed(),
            Order::Pause => world.servers[m].model.writes.paused_until_us = HOUR_US,
            Order::Unpause => world.unpause(m),
            Order::Admit(whom, true) => world.switch_users(m, &[whom], &[]),
            Order::Admit(whom, false) => world.switch_users(m, &[], &[whom]),
            Order::Save => world.save(m),
            Order::Kill => world.kill_server(m, false),
            Order::Start if world.servers[m].saved.is_some() => world.start_from(m, Disk::Dump),
            Order::Start => world.start_from(m, Disk::Nothing),
            Order::Freeze => world.freeze_server(m),
            Order::Thaw => world.thaw_server(m),
            Order::Attach => {
                self.attached[m] = Some(world.dial(End::Unmanaged, End::Server(m), Kind::Replication));
            }
            Order::Silence(silent) => {
                world.net.cut_ends(End::Unmanaged, End::Server(m), silent);
                world.release_stalled();
            }
            Order::Detach => {
                if let Some(conn) = self.attached[m].take() {
                    world.close(conn, End::Unmanaged, Payload::Fin);
                }
            }
        }
        self.wait(TURN_MS);
    }

    fn write(&mut self, m: usize, bytes: usize) -> Written {
        let id = self.world.truth.new_write(bytes as u64);
        self.writes[m] = id;
        let conn = self.world.dial(End::Client(0), End::Server(m), Kind::Client);
        self.wait(TURN_MS);
        self.world.send(conn, End::Client(0), Payload::Write { id, bytes: bytes as u64 });
        self.wait(TURN_MS);
        self.outcome(m)
    }

    fn answer(&mut self, m: usize) -> Written {
        self.wait(TURN_MS);
        self.outcome(m)
    }

    fn look(&mut self, m: usize) -> Option<Look> {
        let server = Some(&self.world.servers[m]).filter(|server| server.runs())?;
        let said = status(server, m, self.world.now);
        Some(Look {
            primary: matches!(said.role, MemberRole::Primary { .. }),
            follows: match server.model.source {
                Some(Source::Member(whom)) => Some(whom),
                Some(Source::Nowhere | Source::Tail(_) | Source::Foreign) | None => None,
            },
            linked: matches!(said.role, MemberRole::Replica { link_up: true, .. }),
            history: said.replid,
            before: said.replid2,
            offset: said.offset_bytes,
            replicas: server.model.replicas.values().filter(|r| r.online).count() as u64,
        })
    }

    fn resyncs(&mut self) -> (u64, u64) {
        self.world.coverage.resyncs()
    }
}
