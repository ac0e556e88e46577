//! The faults of a run, drawn from its seed. Each run has a few kinds of fault, in any number.

mod ambush;
mod draw;

pub(crate) use draw::{
    draw, early, freeze_owner, late, lose_primary_site, restart_candidate, run_beside, switchover_before,
};

use crate::incident::restart::Stop;
use crate::message::{Payload, Who};
use crate::net::{ConnId, End, Kind};
use crate::redis::{ShardFault, Source};
use crate::setup::{SITES, Setup};
use crate::world::World;
use primacy_core::{FencePolicy, OnFailure, RunKind};

/// The requests of an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OperatorRequest {
    Switchover(Option<usize>),
    Failback,
    Failover { to: Option<usize>, allow_data_loss: bool },
    HostIsOff,
    Pause,
    Resume,
    Configure,
    SetEntrance,
    Run { kind: RunKind, on_failure: OnFailure, ungraceful: bool },
}

/// One kind of fault. Some kinds choose their target only when they begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Act {
    KillPrimary {
        child: bool,
        /// Whether the primary dies in the turn of its event loop that answers the next write.
        amid: bool,
    },
    /// The primary dies while its replicas do not receive its stream.
    KillBehind {
        after: u64,
    },
    KillServer {
        m: usize,
    },
    StopServer {
        m: usize,
        stop: Stop,
    },
    FreezePrimary,
    FreezeServer {
        m: usize,
    },
    CrashLeader,
    CrashNode {
        n: usize,
    },
    FreezeLeader,
    FreezeNode {
        n: usize,
    },
    CrashAllNodes {
        /// The node that goes on running.
        but: Option<usize>,
    },
    CutSite {
        site: usize,
    },
    CutPrimarySite,
    CutOneWay {
        from: usize,
        to: usize,
    },
    CutNodeServer {
        n: usize,
        m: usize,
    },
    FirewallResets {
        m: usize,
    },
    Slow {
        a: usize,
        b: usize,
        by: u64,
    },
    Lossy {
        a: usize,
        b: usize,
        percent: u64,
    },
    LoseSite {
        site: usize,
    },
    LosePrimarySite,
    WallStep {
        m: usize,
        by_ms: i64,
    },
    Unmanaged,
    DemoteByHand,
    Shard(ShardFault),
    /// The next candidate restarts at the moment of its promotion.
    RestartCandidate,
    /// The next owner of a mirror freezes after it checked its lease and before it writes.
    FreezeOwner,
    Operator(OperatorRequest),
}

pub(crate) const WORDS: &[&str] = &[
    "kill_primary",
    "kill_behind",
    "kill_server",
    "freeze_primary",
    "freeze_server",
    "crash_leader",
    "crash_node",
    "freeze_leader",
    "freeze_node",
    "crash_all_nodes",
    "cut_site",
    "cut_primary_site",
    "cut_one_way",
    "cut_node_server",
    "firewall_resets",
    "slow",
    "lossy",
    "lose_site",
    "lose_primary_site",
    "wall_step",
    "unmanaged",
    "demote_by_hand",
    "restart_candidate",
    "freeze_owner",
    "switchover",
    "failback",
    "failover",
    "pause",
    "configure",
    "run",
];

impl Act {
    pub(crate) fn word(&self) -> &'static str {
        match self {
            Act::KillPrimary { .. } => "kill_primary",
            Act::KillBehind { .. } => "kill_behind",
            Act::KillServer { .. } | Act::StopServer { .. } => "kill_server",
            Act::FreezePrimary => "freeze_primary",
            Act::FreezeServer { .. } => "freeze_server",
            Act::CrashLeader => "crash_leader",
            Act::CrashNode { .. } => "crash_node",
            Act::FreezeLeader => "freeze_leader",
            Act::FreezeNode { .. } => "freeze_node",
            Act::CrashAllNodes { .. } => "crash_all_nodes",
            Act::CutSite { .. } => "cut_site",
            Act::CutPrimarySite => "cut_primary_site",
            Act::CutOneWay { .. } => "cut_one_way",
            Act::CutNodeServer { .. } => "cut_node_server",
            Act::FirewallResets { .. } => "firewall_resets",
            Act::Slow { .. } => "slow",
            Act::Lossy { .. } => "lossy",
            Act::LoseSite { .. } => "lose_site",
            Act::LosePrimarySite => "lose_primary_site",
            Act::WallStep { .. } => "wall_step",
            Act::Unmanaged => "unmanaged",
            Act::DemoteByHand => "demote_by_hand",
            Act::Shard(_) => "shard",
            Act::RestartCandidate => "restart_candidate",
            Act::FreezeOwner => "freeze_owner",
            Act::Operator(OperatorRequest::Switchover(_)) => "switchover",
            Act::Operator(OperatorRequest::Failback) => "failback",
            Act::Operator(OperatorRequest::Failover { .. } | OperatorRequest::HostIsOff) => "failover",
            Act::Operator(OperatorRequest::Pause | OperatorRequest::Resume) => "pause",
            Act::Operator(OperatorRequest::Configure | OperatorRequest::SetEntrance) => "configure",
            Act::Operator(OperatorRequest::Run { .. }) => "run",
        }
    }
}

/// A fault with its time. The fields of its targets are set when it begins.
#[derive(Clone, Debug)]
pub(crate) struct Fault {
    pub(crate) at: u64,
    pub(crate) lasts: u64,
    pub(crate) act: Act,
    hit: Vec<usize>,
    ends: Vec<(End, End)>,
    conn: Option<ConnId>,
    pub(crate) begun: bool,
}

/// A leader that has just changed has commits under way, so the operator moves no leader
/// in the last 5 s of a run.
const LAST_MOVE_US: u64 = 5_000_000;

impl Fault {
    pub(crate) fn new(at: u64, lasts: u64, act: Act) -> Fault {
        Fault { at, lasts, act, hit: vec![], ends: vec![], conn: None, begun: false }
    }
}

impl World {
    pub(crate) fn begin_fault(&mut self, i: usize) {
        let act = self.fault(i).act;
        self.coverage.count("fault", act.word());
        self.setup.faults[i].begun = true;
        self.say(None, || format!("{act:?}"));
        self.truth.faults_now += 1;
        let primary = self.truth.primary();
        let leader = (0..self.nodes.len()).find(|n| self.nodes[*n].alive && self.nodes[*n].raft.leads());
        match act {
            Act::KillPrimary { amid: true, .. } => {
                self.hit_server(i, primary, |w, m| w.servers[m].doomed = true);
            }
            Act::KillPrimary { child, .. } => self.hit_server(i, primary, |w, m| w.kill_seen(m, child)),
            Act::KillBehind { after } => self.deafen(i, primary, after),
            Act::KillServer { m } => self.hit_server(i, Some(m), |w, m| w.kill_seen(m, false)),
            Act::StopServer { m, stop } => self.stop_server(m, stop),
            Act::FreezePrimary => self.hit_server(i, primary, World::freeze_server),
            Act::FreezeServer { m } => self.hit_server(i, Some(m), World::freeze_server),
            Act::CrashLeader => self.hit_node(i, leader, |w, n| w.crash_node(n, false)),
            Act::CrashNode { n } => self.hit_node(i, Some(n), |w, n| w.crash_node(n, false)),
            Act::FreezeLeader => self.hit_node(i, leader, |w, n| w.nodes[n].frozen = w.nodes[n].alive),
            Act::FreezeNode { n } => self.hit_node(i, Some(n), |w, n| w.nodes[n].frozen = w.nodes[n].alive),
            Act::CrashAllNodes { but } => {
                for n in (0..self.nodes.len()).filter(|n| Some(*n) != but) {
                    self.hit_node(i, Some(n), |w, n| w.crash_node(n, false));
                }
            }
            Act::CutSite { site } => self.cut_site(site, true),
            Act::CutPrimarySite => {
                if let Some(m) = primary {
                    self.setup.faults[i].hit = vec![self.servers[m].site];
                    self.cut_site(self.servers[m].site, true);
                }
            }
            Act::CutOneWay { from, to } => self.net.cut_sites(from, to, true),
            Act::CutNodeServer { n, m } => self.cut_pair(i, End::Node(n), End::Server(m)),
            Act::FirewallResets { m } => self.firewall(i, m),
            Act::Slow { a, b, by } => {
                *self.net.slow.entry((a, b)).or_insert(0) += by;
            }
            Act::Lossy { a, b, percent } => {
                self.net.loss.insert((a, b), percent);
                self.net.loss.insert((b, a), percent);
            }
            Act::LoseSite { site } => self.lose_site(i, site),
            Act::LosePrimarySite => {
                if let Some(m) = primary {
                    self.lose_site(i, self.servers[m].site);
                }
            }
            Act::WallStep { m, by_ms } => self.servers[m].wall_offset += by_ms * 1_000,
            Act::Unmanaged => self.attach_unmanaged_replica(i, primary),
            Act::Shard(fault) => self.begin_shard_fault(fault),
            Act::DemoteByHand if self.is_shard() => self.take_over_by_hand(),
            Act::DemoteByHand => {
                if let Some(m) = primary.filter(|m| self.servers[*m].runs()) {
                    self.replicate_from(m, Source::Foreign);
                    self.server_changed(m);
                }
            }
            Act::RestartCandidate => self.truth.candidate_is_doomed = true,
            Act::FreezeOwner => self.truth.owner_is_doomed = true,
            Act::Operator(request) => {
                self.request(request);
            }
        }
    }

    fn hit_server(&mut self, i: usize, m: Option<usize>, strike: impl Fn(&mut World, usize)) {
        if let Some(m) = m.filter(|m| self.servers[*m].up && !self.servers[*m].frozen) {
            self.setup.faults[i].hit.push(m);
            strike(self, m);
        }
    }

    fn hit_node(&mut self, i: usize, n: Option<usize>, strike: impl Fn(&mut World, usize)) {
        if let Some(n) = n.filter(|n| self.nodes[*n].alive && !self.nodes[*n].frozen) {
            self.setup.faults[i].hit.push(n);
            strike(self, n);
        }
    }

    /// A process dies, and the node on its host notices.
    pub(crate) fn kill_seen(&mut self, m: usize, child: bool) {
        self.kill_server(m, child);
        for n in 0..self.nodes.len() {
            if self.setup.same_host[n] == Some(m) && self.nodes[n].alive && !self.nodes[n].frozen {
                self.exit_seen(n, m);
            }
        }
    }

    /// The replicas no longer receive the primary's stream, and a moment later the primary is killed.
    fn deafen(&mut self, i: usize, primary: Option<usize>, after: u64) {
        let Some(p) = primary.filter(|m| self.servers[*m].runs()) else { return };
        for m in (0..self.servers.len()).filter(|m| *m != p) {
            self.net.cut_ends(End::Server(p), End::Server(m), true);
            self.setup.faults[i].ends.push((End::Server(p), End::Server(m)));
        }
        self.setup.faults[i].hit = vec![p];
        self.schedule(self.now + after, crate::world::Event::Strike { server: p });
    }

    fn cut_site(&mut self, site: usize, add: bool) {
        for other in (0..SITES).filter(|s| *s != site) {
            self.net.cut_sites(site, other, add);
            self.net.cut_sites(other, site, add);
        }
    }

    fn cut_pair(&mut self, i: usize, a: End, b: End) {
        self.net.cut_ends(a, b, true);
        self.net.cut_ends(b, a, true);
        self.setup.faults[i].ends = vec![(a, b), (b, a)];
    }

    /// A firewall resets all connections to a server and drops everything that the server sends.
    fn firewall(&mut self, i: usize, m: usize) {
        for conn in self.net.held_by(End::Server(m)) {
            let side = self.net.side(conn, End::Server(m));
            let other = self.net.conns[conn as usize].ends[1 - side];
            if matches!(other, End::Node(_) | End::Server(_)) {
                self.close(conn, End::Server(m), Payload::Rst);
                // The server itself receives no reset.
                self.net.conns[conn as usize].open[side] = true;
            }
        }
        let others: Vec<End> = (0..self.nodes.len())
            .map(End::Node)
            .chain((0..self.servers.len()).filter(|s| *s != m).map(End::Server))
            .collect();
        for other in others {
            self.net.reject(other, End::Server(m), true);
            self.net.cut_ends(End::Server(m), other, true);
            self.setup.faults[i].ends.push((End::Server(m), other));
        }
    }

    fn lose_site(&mut self, i: usize, site: usize) {
        self.setup.faults[i].hit = vec![site];
        for n in 0..self.nodes.len() {
            if self.setup.nodes[n] == site {
                self.crash_node(n, true);
            }
        }
        for m in 0..self.servers.len() {
            if self.servers[m].site == site {
                self.lose_host(m);
            }
        }
    }

    fn attach_unmanaged_replica(&mut self, i: usize, primary: Option<usize>) {
        if let Some(m) = primary.filter(|m| self.servers[*m].runs()) {
            let conn = self.dial(End::Unmanaged, End::Server(m), Kind::Replication);
            self.setup.faults[i].conn = Some(conn);
        }
    }

    pub(crate) fn unmanaged_replica_hears(&mut self, conn: ConnId, payload: &Payload) {
        match payload {
            Payload::Accepted => {
                let psync = Payload::Psync { who: Who::Unmanaged, replid: "?".to_owned(), from: 0 };
                self.send(conn, End::Unmanaged, psync);
            }
            Payload::Copy { at, .. } | Payload::Stream { to: at, .. } => {
                self.send(conn, End::Unmanaged, Payload::Ack { offset: at.offset });
            }
            _ => {}
        }
    }

    pub(crate) fn end_fault(&mut self, i: usize) {
        if !self.fault(i).begun {
            return;
        }
        // A fault may end early.
        self.setup.faults[i].begun = false;
        let Fault { act, hit, ends, conn, .. } = self.fault(i).clone();
        self.truth.faults_now -= 1;
        self.say(None, || format!("{} is over", act.word()));
        match act {
            Act::KillPrimary { .. } | Act::KillServer { .. } => {
                self.each(&hit, |w, m| w.servers[m].doomed = false);
                self.each(&hit, World::start_server);
            }
            Act::StopServer { m, .. } => {
                self.servers[m].host_up = true;
                self.start_server(m);
            }
            Act::KillBehind { .. } => {
                for (a, b) in ends {
                    self.net.cut_ends(a, b, false);
                }
                self.each(&hit, World::start_server);
            }
            Act::FreezePrimary | Act::FreezeServer { .. } => self.each(&hit, World::thaw_server),
            Act::CrashLeader | Act::CrashNode { .. } | Act::CrashAllNodes { .. } => {
                self.each(&hit, World::start_node);
            }
            Act::FreezeLeader | Act::FreezeNode { .. } => self.each(&hit, World::thaw_node),
            Act::CutSite { site } => self.cut_site(site, false),
            Act::CutPrimarySite => self.each(&hit, |w, s| w.cut_site(s, false)),
            Act::CutOneWay { from, to } => self.net.cut_sites(from, to, false),
            Act::CutNodeServer { .. } => {
                for (a, b) in ends {
                    self.net.cut_ends(a, b, false);
                }
            }
            Act::FirewallResets { .. } => {
                for (server, other) in ends {
                    self.net.cut_ends(server, other, false);
                    self.net.reject(other, server, false);
                }
            }
            Act::Slow { a, b, by } => {
                if let Some(extra) = self.net.slow.get_mut(&(a, b)) {
                    *extra = extra.saturating_sub(by);
                }
                self.net.slow.retain(|_, extra| *extra > 0);
            }
            Act::Lossy { a, b, .. } => {
                self.net.loss.remove(&(a, b));
                self.net.loss.remove(&(b, a));
            }
            Act::LoseSite { .. } | Act::LosePrimarySite => self.each(&hit, World::site_returns),
            Act::Unmanaged => {
                if let Some(conn) = conn {
                    self.close(conn, End::Unmanaged, Payload::Fin);
                }
            }
            Act::Operator(OperatorRequest::Pause) => {
                self.request(OperatorRequest::Resume);
            }
            Act::Operator(OperatorRequest::Run { kind: RunKind::Evacuation, on_failure, .. }) => {
                self.request(OperatorRequest::Run { kind: RunKind::Return, on_failure, ungraceful: false });
            }
            Act::RestartCandidate => self.truth.candidate_is_doomed = false,
            Act::FreezeOwner => self.truth.owner_is_doomed = false,
            Act::Shard(fault) => self.end_shard_fault(fault),
            Act::WallStep { .. } | Act::DemoteByHand | Act::Operator(_) => {}
        }
        self.release_stalled();
    }

    fn each(&mut self, hit: &[usize], undo: impl Fn(&mut World, usize)) {
        for one in hit {
            undo(self, *one);
        }
    }

    fn site_returns(&mut self, site: usize) {
        for m in 0..self.servers.len() {
            if self.servers[m].site == site {
                self.servers[m].host_up = true;
                self.start_server(m);
            }
        }
        for n in 0..self.nodes.len() {
            if self.setup.nodes[n] == site {
                self.start_node(n);
            }
        }
    }

    /// After the last fault: starts and thaws everything that is still down or frozen.
    pub(crate) fn calm_down(&mut self) {
        self.calm = true;
        self.say(None, || "all faults are over".to_owned());
        for m in 0..self.servers.len() {
            self.servers[m].host_up = true;
            self.start_server(m);
            self.thaw_server(m);
        }
        for n in 0..self.nodes.len() {
            self.start_node(n);
            self.thaw_node(n);
        }
        self.truth.calm_since = self.now;
    }

    /// Runs twice a second. The operator configures the group, moves the leader, deletes topics that a mirror
    /// reports as unaligned and, after the last fault, unblocks the group. A client watches events.
    pub(crate) fn operator_helps(&mut self) {
        self.schedule(self.now + 500_000, crate::world::Event::Operator);
        if self.truth.group().is_none() {
            self.found();
            return;
        }
        if self.now + LAST_MOVE_US < self.setup.end_at {
            self.place_leader();
        }
        crate::invariant::watch::look(self);
        crate::invariant::unstable::look(self);
        crate::invariant::runs::wait_for_end(self);
        if self.is_kafka() {
            self.delete_unaligned();
        }
        // A staged incident must end by itself, unless the primary has served without a second copy.
        let was_alone = self.truth.group().is_some_and(primacy_core::Group::needs_proof_of_no_loss);
        if self.calm && (self.setup.incident.is_none() || was_alone) {
            crate::invariant::converge::wait_for_pause(self);
            crate::invariant::converge::help(self);
        }
    }
}

/// Whether the operator permits two writers.
pub(crate) fn unfenced(setup: &Setup) -> bool {
    setup.spec.fence() == FencePolicy::None
}
