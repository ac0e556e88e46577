//! The requests of nodes to a server over control connections. The server runs each pipeline without
//! interruption and answers it.
//!
//! The pipelines have the same commands in the same order as those of `crates/redis/control`.

use super::{Source, id_of, replid};
use crate::defect::Defect;
use crate::message::{Answer, Control, Payload, Who};
use crate::net::{ConnId, End, Kind};
use crate::world::World;
use primacy_core::view::{FENCED_MIN_REPLICAS, MemberStatus};
use std::sync::Arc;

impl World {
    pub(crate) fn control_arrives(&mut self, m: usize, conn: ConnId, id: u32, control: Control) {
        self.servers[m].controls.insert(conn);
        let answer = self.refusal_in_shard(m, &control).unwrap_or_else(|| self.run_control(m, conn, control));
        self.end_pauses(m);
        self.send(conn, End::Server(m), Payload::Answer { id, answer: Box::new(answer) });
    }

    fn run_control(&mut self, m: usize, conn: ConnId, control: Control) -> Answer {
        let now = self.now;
        match control {
            Control::Probe if self.is_endpoint() => Answer::Status(Arc::new(MemberStatus::endpoint(100))),
            Control::Probe if self.is_kafka() => Answer::Status(Arc::new(self.cluster_status(m))),
            Control::Claim => self.claim(m),
            Control::Fetch { from, sum } => self.fetch(m, from, sum),
            Control::Append { claim, records, committed } => {
                self.append_records(m, claim, &records, committed)
            }
            Control::Probe => Answer::Status(Arc::new(self.status_with_disk(m))),
            Control::Mark(mark) if self.servers[m].is_open(now) => {
                self.write_mark(m, mark);
                Answer::Done
            }
            Control::Mark(_) => Answer::Refused("it refuses writes".to_owned(), false),
            Control::RaiseEpoch { above } => self.raise_epoch(m, above),
            Control::Reach => self.reach(m),
            Control::Fence { pause_us } => self.run_fence(m, conn, pause_us),
            Control::Detach { promoted } => {
                self.close_other_controls(m, conn);
                self.shut(m);
                self.servers[m].model.writes.replica_writes = false;
                if !promoted {
                    self.point_at(m, Source::Nowhere);
                } else if !self.servers[m].is_primary() {
                    return Answer::Refused("it is no primary".to_owned(), false);
                }
                Answer::Done
            }
            Control::Lift { min_replicas } => {
                self.servers[m].pings = true;
                self.set_min(m, min_replicas);
                self.unpause(m);
                self.verify_open(m)
            }
            Control::Open { min_replicas } => {
                self.set_min(m, min_replicas);
                self.unpause(m);
                self.servers[m].pings = true;
                self.verify_open(m)
            }
            Control::Look => {
                self.close_other_controls(m, conn);
                self.shut(m);
                self.servers[m].model.writes.replica_writes = false;
                self.reach(m)
            }
            Control::Promote { pause_us, expected, admit, refuse } => {
                self.servers[m].model.writes.pause_until(now + pause_us);
                self.close_other_controls(m, conn);
                self.run_promote(m, expected.as_deref(), &admit, &refuse)
            }
            Control::SetFence { min_replicas, admit, refuse, to_commit } => {
                if to_commit && self.servers[m].is_primary() {
                    self.close_other_controls(m, conn);
                }
                self.run_set_fence(m, min_replicas, &admit, &refuse)
            }
            Control::Follow { primary, evict } => {
                self.shut(m);
                self.servers[m].model.writes.replica_writes = false;
                if !self.point_at(m, Source::Member(primary)) {
                    return Answer::Refused("gossip names another primary".to_owned(), false);
                }
                self.servers[m].promoted_from = None;
                self.servers[m].pings = true;
                self.unpause(m);
                if evict {
                    self.evict(m);
                }
                Answer::Done
            }
            Control::ReadTail { node } => {
                self.shut(m);
                self.point_at(m, Source::Tail(node));
                Answer::Done
            }
            Control::CloseReplica { member } => {
                self.close_replication_of(m, member);
                Answer::Done
            }
        }
    }

    fn shut(&mut self, m: usize) {
        self.servers[m].model.writes.min_replicas = FENCED_MIN_REPLICAS;
    }

    pub(crate) fn set_min(&mut self, m: usize, min_replicas: u64) {
        let now = self.now;
        self.servers[m].model.writes.min_replicas = min_replicas;
        self.servers[m].count_good(now);
    }

    fn reach(&self, m: usize) -> Answer {
        let server = &self.servers[m];
        Answer::Reach {
            run_id: server.run_id(m),
            replid: replid(server.model.replid),
            read: server.reach(),
            applied: server.place.offset,
            primary: server.is_primary(),
            second: server.model.replid2.map(|(id, second)| (replid(id), second.saturating_sub(1))),
            syncing: server.model.stage == super::Stage::Copying,
        }
    }

    fn run_fence(&mut self, m: usize, conn: ConnId, pause_us: u64) -> Answer {
        self.close_other_controls(m, conn);
        self.shut(m);
        let now = self.now;
        let server = &mut self.servers[m];
        server.model.writes.replica_writes = false;
        server.count_good(now);
        server.model.writes.paused_until_us = now + pause_us;
        server.pings = false;
        let code = if server.is_primary() { "NOREPLICAS" } else { "READONLY" };
        let end = server.reach();
        Answer::Fenced { code, run_id: server.run_id(m), replid: replid(server.model.replid), end }
    }

    /// Checks that the server is a primary, so that it accepts writes as soon as its fence quorum is
    /// attached. Otherwise fences it again.
    fn verify_open(&mut self, m: usize) -> Answer {
        if self.servers[m].is_primary() {
            return Answer::Done;
        }
        self.shut(m);
        Answer::Refused("it is no primary".to_owned(), false)
    }

    fn run_promote(&mut self, m: usize, expected: Option<&str>, admit: &[usize], refuse: &[usize]) -> Answer {
        self.shut(m);
        let server = &self.servers[m];
        let before = [server.model.replid2.map(|(second, _)| second), server.promoted_from];
        let promoted =
            |id: &str| server.is_primary() && before.into_iter().flatten().any(|b| replid(b) == id);
        if let Some(id) = expected.filter(|id| replid(server.model.replid) != **id && !promoted(id)) {
            return Answer::Refused(format!("it holds another history than {id}"), true);
        }
        self.stop_replicating(m);
        self.servers[m].promoted_from = expected.map(id_of);
        if !self.has(Defect::NotRefusedAtPromotion) {
            self.switch_users(m, admit, refuse);
        }
        if self.is_shard() {
            self.take_over(m);
        }
        let server = &self.servers[m];
        let (previous, start) = match server.model.replid2 {
            Some((id, second)) => (Some(replid(id)), second.saturating_sub(1)),
            None => (None, server.place.offset),
        };
        Answer::Promoted {
            run_id: server.run_id(m),
            replid: replid(server.model.replid),
            start,
            previous: previous.or(expected.map(str::to_owned)),
            refused: refuse.to_vec(),
        }
    }

    fn run_set_fence(&mut self, m: usize, min: u64, admit: &[usize], refuse: &[usize]) -> Answer {
        if !self.servers[m].is_primary() {
            return Answer::Refused("it is no primary".to_owned(), false);
        }
        if !self.has(Defect::NotRefusedWhenDropped) {
            self.switch_users(m, admit, refuse);
        }
        self.set_min(m, if self.has(Defect::RaisedByLess) { min.saturating_sub(1) } else { min });
        Answer::Done
    }

    pub(crate) fn switch_users(&mut self, m: usize, admit: &[usize], refuse: &[usize]) {
        for other in admit {
            self.servers[m].refused.remove(other);
        }
        self.servers[m].refused.extend(refuse);
        let refused = refuse.to_vec();
        self.disconnect_replicas(m, |who| matches!(who, Who::Member(other) if refused.contains(&other)));
    }

    /// Closes the replication connections of `member` at `m`, also those on which the handshake has not ended.
    fn close_replication_of(&mut self, m: usize, member: usize) {
        self.disconnect_replicas(m, |who| who == Who::Member(member));
        for conn in self.net.held_by(End::Server(m)) {
            let c = &self.net.conns[conn as usize];
            if c.kind == Kind::Replication && c.ends[0] == End::Server(member) {
                self.close(conn, End::Server(m), Payload::Fin);
            }
        }
    }

    /// Closes the other control connections. Requests on them that the server has not run yet never run. A
    /// prober does not take this for the end of the process, because its quiet connection stays open.
    fn close_other_controls(&mut self, m: usize, but: ConnId) {
        for conn in self.net.held_by(End::Server(m)) {
            if conn != but && self.net.conns[conn as usize].kind == Kind::Control {
                self.close(conn, End::Server(m), Payload::Rst);
            }
        }
        self.servers[m].controls.retain(|c| *c == but);
    }

    fn evict(&mut self, m: usize) {
        for conn in std::mem::take(&mut self.servers[m].clients) {
            self.close(conn, End::Server(m), Payload::Fin);
        }
    }
}
