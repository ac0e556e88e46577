//! A server's process, its keys and their replication, its witness, and what a probe reads of it.

use super::World;
use super::bus::{SLOTS, Table, keys_of, real_slots};
use super::setup::{Setup, address};
use crate::setup::{SITES, node_id, node_number};
use primacy_core::view::{
    AttachedReplica, FENCED_MIN_REPLICAS, LinkEnd, MemberRole, MemberStatus, ReplicationLogin, ShardStatus,
    SlotOwner, WitnessGrant, WitnessReport,
};
use primacy_core::{Epoch, Moment, MoveDirection, MoveMethod, Position, SlotMove};
use primacy_rules::decide::lease;
use std::sync::Arc;

const WRITE_BYTES: u64 = 100;

pub(super) struct Server {
    pub(super) life: Life,
    pub(super) run: u32,
    started_ms: u64,
    pub(super) table: Table,
    /// The table as the probes have read it last.
    pub(super) probed_table: Option<Table>,
    pub(super) data: Data,
    /// The data after each write since the promotion, with the time of the write.
    pub(super) stream: Vec<(u64, Data)>,
    /// The history that its promotion has continued, up to its end.
    pub(super) previous: Option<Position>,
    pub(super) is_promoted: bool,
    pub(super) min_replicas: u64,
    pub(super) refused: Vec<usize>,
    /// The member at which its login is valid.
    pub(super) login: Option<usize>,
    pub(super) is_linked: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Life {
    Up,
    /// The process has ended, and its host says so.
    Killed,
    /// The host has lost its power.
    Off,
    /// The host is silent, and the same process goes on later.
    Frozen,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Data {
    pub(super) history: u64,
    pub(super) offset_bytes: u64,
    pub(super) keys: u32,
}

#[derive(Clone, Copy)]
pub(super) struct Witness {
    pub(super) node: usize,
    pub(super) epoch: Epoch,
    server: usize,
    run: u32,
    until: Moment,
    is_attached: bool,
    pub(super) ended: Option<LinkEnd>,
    pub(super) start_bytes: u64,
    pub(super) tail: Data,
    heard_at: Moment,
}

impl Data {
    pub(super) fn end(self) -> Position {
        Position { replid: format!("h{}", self.history), offset_bytes: self.offset_bytes }
    }
}

impl Server {
    pub(super) fn new(m: usize, setup: &Setup) -> Server {
        let table = Table::new(setup);
        let keys =
            (0..SLOTS).filter(|slot| table.owners[*slot] == Some(table.claimant(m))).map(keys_of).sum();
        Server {
            life: Life::Up,
            run: 1,
            started_ms: 0,
            probed_table: None,
            data: Data { history: (m / SITES) as u64, offset_bytes: WRITE_BYTES, keys },
            stream: Vec::new(),
            previous: None,
            is_promoted: false,
            min_replicas: if table.upstreams[m].is_none() { 0 } else { FENCED_MIN_REPLICAS },
            refused: Vec::new(),
            login: table.upstreams[m],
            is_linked: true,
            table,
        }
    }

    pub(super) fn is_up(&self) -> bool {
        self.life == Life::Up
    }
}

impl World {
    pub(super) fn run_id(&self, m: usize) -> String {
        format!("m{m}-{}", self.servers[m].run)
    }

    pub(super) fn is_primary(&self, m: usize) -> bool {
        self.servers[m].table.upstreams[m].is_none()
    }

    pub(super) fn accepts_writes(&self, m: usize) -> bool {
        let replicas = self.standbys(m).count() + usize::from(self.has_witness(m));
        self.servers[m].is_up() && self.is_primary(m) && self.servers[m].min_replicas <= replicas as u64
    }

    pub(super) fn write(&mut self, m: usize, keys: u32) {
        let server = &mut self.servers[m];
        server.data = Data { keys, offset_bytes: server.data.offset_bytes + WRITE_BYTES, ..server.data };
        server.stream.push((self.now_ms, server.data));
        if let Some(witness) = self.witnesses[m / SITES].as_mut().filter(|w| w.is_attached && w.server == m) {
            witness.tail = server.data;
        }
    }

    pub(super) fn stop(&mut self, m: usize, life: Life) {
        if self.servers[m].is_up() {
            self.note_stop(m);
        } else if life == Life::Frozen {
            return;
        }
        self.servers[m].life = life;
    }

    /// A new process has its nodes.conf and all its data. A primary imports the foreign slots of which it has keys.
    pub(super) fn start(&mut self, m: usize) {
        let server = &mut self.servers[m];
        if matches!(std::mem::replace(&mut server.life, Life::Up), Life::Killed | Life::Off) {
            (server.run, server.started_ms, server.probed_table) = (server.run + 1, self.now_ms, None);
            (server.is_promoted, server.min_replicas) = (false, FENCED_MIN_REPLICAS);
            (server.login, server.previous, server.is_linked) = (None, None, false);
            let table = &mut server.table;
            table.is_disowned = [false; SLOTS];
            for slot in (0..SLOTS).filter(|slot| server.data.keys & keys_of(*slot) != 0) {
                if table.upstreams[m].is_none() && table.importing[slot].is_none() {
                    table.importing[slot] =
                        Some(*table.owners[slot].get_or_insert(m)).filter(|owner| *owner != m);
                }
            }
        }
        for other in 0..self.servers.len() {
            self.ping(m, other);
        }
    }

    pub(super) fn replicate(&mut self) {
        for m in 0..self.servers.len() {
            let server = &self.servers[m];
            let source = server.login.filter(|at| server.is_up() && server.table.upstreams[m] == Some(*at));
            let source = source.filter(|at| self.is_primary(*at)).map(|at| &self.servers[at]);
            let source =
                source.filter(|s| s.is_up() && (s.is_promoted || s.run == 1) && !s.refused.contains(&m));
            let data = source.map(|source| {
                let mut sent =
                    source.stream.iter().rev().filter(|(at, _)| at + self.setup.lag_ms[m] <= self.now_ms);
                let sent = sent
                    .next()
                    .map(|(_, data)| *data)
                    .filter(|data| data.offset_bytes > server.data.offset_bytes);
                let continues = server.is_linked && server.data.history == source.data.history;
                if continues { sent.unwrap_or(server.data) } else { source.data }
            });
            let server = &mut self.servers[m];
            (server.is_linked, server.data) = (data.is_some(), data.unwrap_or(server.data));
        }
    }

    /// The appointed node renews its lease, attaches to the promoted process, and reports.
    pub(super) fn keep_witness(&mut self, shard: usize) {
        let (now, primary) = (self.now(), self.primary(shard));
        let Some(group) = self.state.groups.values().nth(shard) else { return };
        if let Some((committed, m)) = group.primary.as_ref().zip(primary)
            && let Some(id) = committed.witness.filter(|id| self.is_site_up(node_number(*id)))
            && lease::may_grant(group, committed.epoch).is_ok()
            && lease::may_witness(group, id, &self.nodes.view, now).is_ok()
        {
            let (epoch, node, view) = (committed.epoch, node_number(id), &mut self.nodes.view);
            view.grant(group, id, now);
            view.grant_witness(
                &group.spec.name,
                id,
                WitnessGrant { epoch, at: now, closed_before: Moment(0) },
            );
            let (until, Server { run, data: tail, .. }) = (now.after(view.times.lease_ttl), &self.servers[m]);
            let known = self.witnesses[shard].filter(|known| (known.epoch, known.node) == (epoch, node));
            self.witnesses[shard] = known.map(|known| Witness { until, ..known }).or_else(|| {
                (self.run_id(m) == committed.lineage.run_id && self.servers[m].is_up()).then_some(Witness {
                    node,
                    epoch,
                    server: m,
                    run: *run,
                    until,
                    is_attached: false,
                    ended: None,
                    start_bytes: tail.offset_bytes,
                    tail: *tail,
                    heard_at: now,
                })
            });
        }
        let Some(mut witness) = self.witnesses[shard] else { return };
        let server = &self.servers[witness.server];
        let is_over =
            server.life == Life::Killed || server.run != witness.run || !self.is_primary(witness.server);
        if is_over && witness.is_attached {
            witness.ended = Some(LinkEnd::Eof);
        }
        witness.is_attached = !is_over && witness.until > now;
        if witness.is_attached && server.is_up() {
            (witness.tail, witness.heard_at) = (server.data, now);
        }
        let report = WitnessReport {
            at: now,
            epoch: witness.epoch,
            attached: witness.is_attached,
            ended: witness.ended,
            closed_at: (witness.until <= now).then_some(now),
            replid: Some(witness.tail.end().replid),
            start_bytes: witness.start_bytes,
            end_bytes: witness.tail.offset_bytes,
            heard_at: witness.heard_at,
            copies: 0,
        };
        self.nodes.view.witnesses.insert((group.spec.name.clone(), node_id(witness.node)), report);
        self.witnesses[shard] = Some(witness);
    }

    pub(super) fn probe(&mut self, m: usize) -> MemberStatus {
        let server = &mut self.servers[m];
        let read = server.probed_table.take().filter(|read| read.upstreams[m] == server.table.upstreams[m]);
        let table = read.unwrap_or_else(|| server.table.clone());
        let (server, shard) = (&self.servers[m], self.shard_status(m, &table));
        let Position { replid, offset_bytes } = server.data.end();
        let role = if let Some(source) = table.upstreams[m].map(address) {
            let (host, port, link_up) = (source.host, source.port, server.is_linked);
            MemberRole::Replica { host, port, link_up, read_offset_bytes: offset_bytes, read_only: true }
        } else {
            let standbys =
                self.standbys(m).map(|other| (address(other), self.servers[other].data.offset_bytes));
            let witness = self.has_witness(m).then(|| (address(self.servers.len()), 0));
            let replicas = standbys.chain(witness).map(|(at, offset_bytes)| AttachedReplica {
                host: at.host,
                port: at.port,
                online: true,
                offset_bytes,
            });
            MemberRole::Primary { replicas: replicas.collect() }
        };
        let mut status = MemberStatus {
            run_id: self.run_id(m),
            uptime_s: (self.now_ms - server.started_ms) / 1_000 + if server.run == 1 { 100 } else { 0 },
            version: "7.0.15".to_owned(),
            role,
            replid,
            replid2: server.previous.as_ref().map(|end| end.replid.clone()),
            second_offset_bytes: server.previous.as_ref().map_or(0, |end| end.offset_bytes + 1),
            offset_bytes,
            min_replicas: server.min_replicas,
            keys: server.data.keys.count_ones().into(),
            ..MemberStatus::endpoint(100)
        };
        status.condition.from_disk = server.run > 1 && server.login.is_none() && !server.is_promoted;
        status.condition.shard = Some(Arc::new(shard));
        self.servers[m].probed_table = Some(table);
        status.into_plain_member()
    }

    fn shard_status(&self, m: usize, table: &Table) -> ShardStatus {
        let (server, is_primary, id) = (&self.servers[m], table.upstreams[m].is_none(), |m| format!("m{m}"));
        let open = (0..SLOTS).filter_map(|slot| {
            let outgoing = table.migrating[slot].map(|peer| (MoveDirection::Out, peer));
            let (direction, peer) =
                outgoing.or(table.importing[slot].map(|peer| (MoveDirection::In, peer)))?;
            let slots = real_slots(|other| other == slot);
            Some(SlotMove { slots, direction, peer_id: id(peer), method: MoveMethod::Keys })
        });
        let owners =
            (0..self.servers.len()).filter(|o| is_primary && *o != m && table.owners.contains(&Some(*o)));
        let is_foreign = |slot: usize| table.owners[slot] != Some(m) && table.importing[slot].is_none();
        ShardStatus {
            id: id(m),
            primary_id: table.upstreams[m].map(id),
            slots: table.slots(table.claimant(m)),
            config_epoch: table.epochs[table.claimant(m)],
            moves: open.collect(),
            assigned: real_slots(|slot| table.owners[slot].is_some()),
            owners: owners.map(|owner| SlotOwner { id: id(owner), slots: table.slots(owner) }).collect(),
            known_nodes: self.servers.len() as u32,
            login: match server.login {
                None => ReplicationLogin::None,
                login if login == table.upstreams[m] => ReplicationLogin::ForSource,
                Some(_) => ReplicationLogin::ForOther,
            },
            is_promoted: server.is_promoted,
            stranded: real_slots(|slot| {
                is_primary && is_foreign(slot) && server.data.keys & keys_of(slot) != 0
            }),
            ..ShardStatus::default()
        }
    }

    pub(super) fn standbys(&self, m: usize) -> impl Iterator<Item = usize> {
        (0..self.servers.len())
            .filter(move |s| self.servers[*s].is_linked && self.servers[*s].login == Some(m))
    }

    fn has_witness(&self, m: usize) -> bool {
        self.witnesses[m / SITES].is_some_and(|witness| witness.is_attached && witness.server == m)
    }
}
