//! A coordinator node: the code that `crates/node/engine` has around core, on simulated parts.
//!
//! `primacy-rules` decides everything. This module only passes observations in and performs the steps that
//! come out, in the order and within the time limits of `crates/node/engine`. A node knows what other processes have
//! told it. It must not know the true time or the true state of the servers.

mod act;
mod gate;
mod lead;
pub(crate) mod leader_state;
mod lease;
mod mirror;
mod operator;
mod probe;
pub(crate) mod raft;
mod remote_copy;
mod report;
mod rescue;
mod runs;
mod stale_replicas;
mod tail;
mod witness;

pub(crate) use gate::Gate;
pub(crate) use lease::Leases;
use mirror::Mirrors;
pub(crate) use remote_copy::RemoteCopy;
pub(crate) use witness::{Tail, WitnessSession};

use crate::message::Message;
use crate::world::{Event, World};
use leader_state::LeaderState;
use primacy_core::view::{GateReport, Observation, RemoteCopyReport, SafetyTimes, WitnessReport};
use primacy_core::{Group, Moment, State, WallTime};
use primacy_rules::decide::stale_replicas::StaleReplicas;
use probe::Prober;
use raft::Raft;
use rescue::Job;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// How often a node checks its clock.
const TICK_US: u64 = 10_000;
/// The clocks of two nodes differ so much that a time of one is meaningless to the other.
const CLOCKS_APART_US: u64 = 500_000_000;
const WALL_US: u64 = 1_700_000_000_000_000;

pub(crate) struct Node {
    pub(crate) alive: bool,
    pub(crate) frozen: bool,
    pub(crate) host_up: bool,
    pub(crate) boot: u32,
    pub(crate) inbox: Vec<Event>,
    pub(crate) raft: Raft,
    pub(crate) state: State,
    pub(crate) applied: usize,
    pub(crate) applied_term: u64,
    apply_due: Option<u64>,
    pub(crate) probers: Vec<Prober>,
    /// Stale replicas of the primary, if the primary is at this node's site.
    stale_replicas: StaleReplicas,
    /// The last observation of each member.
    pub(crate) own: BTreeMap<usize, Rc<Observation>>,
    /// The last observation of the previous process of each member.
    pub(crate) previous: BTreeMap<usize, Rc<Observation>>,
    pub(crate) own_witness: Option<WitnessReport>,
    pub(crate) own_remote_copy: Option<RemoteCopyReport>,
    pub(crate) own_gates: Option<GateReport>,
    report_at: u64,
    news: bool,
    pub(crate) leader_state: Option<LeaderState>,
    pub(crate) leases: Leases,
    pub(crate) witness_session: Option<WitnessSession>,
    pub(crate) remote_copy: Option<RemoteCopy>,
    pub(crate) gate: Option<Gate>,
    pub(crate) mirrors: Mirrors,
    /// Nodes that follow the stream that this node keeps, and how far each was told.
    followers: BTreeMap<(usize, bool), tail::Follower>,
    jobs: Vec<Job>,
    /// The tail that is offered to a candidate, and the job that offers it.
    offer: Option<(u32, Tail)>,
    reconcile: bool,
    /// When time alone may next change the witness, the remote copy or the gate. No tick checks them earlier.
    reconcile_at: Moment,
    /// When time alone may next change the probers.
    probe_at: Moment,
}

impl Node {
    pub(crate) fn new(world: &World, n: usize) -> Node {
        let members = world.setup.members.len();
        Node {
            alive: true,
            frozen: false,
            host_up: true,
            boot: 1,
            inbox: vec![],
            raft: Raft::new(world.setup.nodes.len()),
            state: State::default(),
            applied: 0,
            applied_term: 0,
            apply_due: None,
            probers: (0..members).map(|_| Prober::default()).collect(),
            stale_replicas: StaleReplicas::default(),
            own: BTreeMap::new(),
            previous: BTreeMap::new(),
            own_witness: None,
            own_remote_copy: None,
            own_gates: None,
            report_at: 0,
            news: false,
            leader_state: None,
            leases: Leases::default(),
            witness_session: None,
            remote_copy: None,
            gate: world.setup.gates[n].then(Gate::default),
            mirrors: Mirrors::default(),
            followers: BTreeMap::new(),
            jobs: vec![],
            offer: None,
            reconcile: true,
            reconcile_at: Moment(0),
            probe_at: Moment(0),
        }
    }

    pub(crate) fn group(&self) -> Option<&Group> {
        self.state.groups.values().next()
    }
}

impl World {
    /// The clock of a node. It is monotonic, and slightly fast or slow.
    pub(crate) fn clock(&self, n: usize) -> Moment {
        let now = self.now.cast_signed();
        let drift = now * self.setup.drift_ppm[n] / 1_000_000;
        Moment((now + drift).cast_unsigned() + CLOCKS_APART_US * (n as u64 + 1))
    }

    pub(crate) fn wall(&self) -> WallTime {
        WallTime(WALL_US + self.now)
    }

    pub(crate) fn times(&self, n: usize) -> SafetyTimes {
        let times = SafetyTimes::of(Duration::from_micros(self.setup.lease_ttl[n]));
        crate::defect::bend_times(self.defect, times)
    }

    pub(crate) fn tick(&mut self, n: usize) {
        let (at, boot) = (self.now + TICK_US - 2_000 + self.dice.below(4_000), self.nodes[n].boot);
        self.schedule(at, Event::Tick { node: n, boot });
        self.raft_tick(n);
        self.apply_when_due(n);
        self.probe_tick(n);
        if self.clock(n) >= self.nodes[n].reconcile_at {
            self.reconcile(n);
        }
        self.lease_tick(n);
        self.witness_tick(n);
        self.hold_tick(n);
        self.gate_tick(n);
        self.mirror_tick(n);
        self.rescue_tick(n);
        self.act_tick(n);
        self.report_tick(n);
        self.run_tick(n);
        self.record_failures(n);
        self.lead(n);
    }

    /// Makes the witness, the remote copy and the gate follow the replicated state and the leases.
    pub(crate) fn reconcile(&mut self, n: usize) {
        (self.nodes[n].reconcile, self.nodes[n].reconcile_at) = (false, Moment(u64::MAX));
        self.reconcile_witness_session(n);
        self.reconcile_holding(n);
        self.reconcile_gate(n);
        let at = self.clock(n);
        let node = &mut self.nodes[n];
        let witness_session = node.witness_session.as_ref().map(|p| p.until);
        let gate = node.gate.as_ref().and_then(|gate| gate.look_at(at));
        let times = [Some(node.leases.until), Some(node.leases.witness_until), witness_session, gate];
        let next = times.into_iter().flatten().filter(|until| *until > at).min();
        node.reconcile_at = node.reconcile_at.min(next.unwrap_or(Moment(u64::MAX)));
    }

    pub(crate) fn node_hears(&mut self, n: usize, from: usize, message: Message) {
        match message {
            Message::RequestVote { .. }
            | Message::Vote { .. }
            | Message::Append { .. }
            | Message::Appended { .. } => {
                self.raft_hears(n, from, message);
            }
            Message::Report(batch) => self.take_in_report(n, from, *batch),
            Message::Renew { id, asks } => self.grant(n, from, id, &asks),
            Message::Renewed { id, ttl, grants } => self.granted(n, id, ttl, grants.as_deref()),
            Message::Seal { id, epoch, of } => {
                let sealed = self.seal_for(n, epoch, of);
                self.send_to_node(n, from, Message::SealedIs { id, sealed: sealed.map(Box::new) });
            }
            Message::SealedIs { id, sealed } => self.job_sealed(n, id, sealed.map(|s| *s)),
            Message::Rescue { id, action, within_us } => self.begin_rescue(n, from, id, *action, within_us),
            Message::Rescued { id, result, fetched, promoted } => {
                self.rescue_answered(n, id, result.map(|s| *s), fetched, promoted.map(|p| *p));
            }
            Message::Fetch { id, of, from: offset } => {
                let tail = self.kept_tail(n, of).filter(|t| t.start <= offset).map(|t| t.end);
                self.send_to_node(n, from, Message::Fetched { id, tail });
            }
            Message::Fetched { id, tail } => self.job_fetched(n, id, tail),
            Message::Kill { id, epoch, member, run_id } => {
                let result = self.kill_here(n, epoch, member, &run_id);
                self.send_to_node(n, from, Message::Killed { id, result });
            }
            Message::Killed { id, result } => self.kill_answered(n, id, result),
            Message::Follow { of, from: at, acknowledged } => {
                self.follow_asked(n, from, of, at, acknowledged);
            }
            Message::Chunk(chunk) => self.chunk_arrives(n, from, &chunk),
        }
        if self.nodes[n].reconcile {
            self.reconcile(n);
        }
        self.lead(n);
    }

    /// The process ends. Its kernel closes its connections, unless the host has lost power as well.
    pub(crate) fn crash_node(&mut self, n: usize, power: bool) {
        if !self.nodes[n].alive {
            if power {
                self.nodes[n].host_up = false;
            }
            return;
        }
        let was_leading = self.nodes[n].raft.leads();
        let term = self.nodes[n].raft.term;
        self.nodes[n].alive = false;
        self.nodes[n].frozen = false;
        self.nodes[n].inbox.clear();
        self.nodes[n].raft.crash();
        if power {
            self.nodes[n].host_up = false;
            self.net_forget(crate::net::End::Node(n));
        } else {
            for conn in self.net.held_by(crate::net::End::Node(n)) {
                self.close(conn, crate::net::End::Node(n), crate::message::Payload::Fin);
            }
            if was_leading {
                self.announce_leader_gone(n, term);
            }
        }
        let fresh = Node::new(self, n);
        let node = &mut self.nodes[n];
        let kept = Node {
            alive: false,
            host_up: node.host_up,
            boot: node.boot,
            raft: std::mem::replace(&mut node.raft, Raft::new(0)),
            state: std::mem::take(&mut node.state),
            applied: node.applied,
            applied_term: node.applied_term,
            ..fresh
        };
        self.nodes[n] = kept;
    }

    pub(crate) fn start_node(&mut self, n: usize) {
        if self.nodes[n].alive {
            return;
        }
        self.net_forget(crate::net::End::Node(n));
        let node = &mut self.nodes[n];
        (node.alive, node.host_up) = (true, true);
        node.boot += 1;
        let boot = node.boot;
        let at = self.clock(n);
        self.nodes[n].raft.restart(at);
        self.nodes[n].leases.let_go(at);
        let phase = self.dice.below(10_000);
        self.schedule(self.now + phase, Event::Tick { node: n, boot });
    }

    pub(crate) fn thaw_node(&mut self, n: usize) {
        if !self.nodes[n].frozen {
            return;
        }
        self.nodes[n].frozen = false;
        self.truth.frozen_at.insert(n, self.now);
        (self.touched.authority, self.touched.witness) = (true, true);
        for event in std::mem::take(&mut self.nodes[n].inbox) {
            self.handle(event);
        }
    }
}
