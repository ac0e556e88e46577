//! The setup of a run, drawn from its seed by swarm testing (Groce et al., "Swarm Testing", 2012). Each
//! run leaves out most kinds of events, so that the remaining ones combine in ways that a mix of
//! everything never reaches.

use crate::dice::Dice;
use crate::fault::{self, Fault};
use crate::incident::Incident;
use crate::kafka::TopicTrouble;
use primacy_core::{
    Address, Durability, Entrance, FailoverMode, FencePolicy, GapPolicy, GroupKind, GroupName, GroupSpec,
    KafkaSpec, LagBudget, MaxLoss, MemberName, MemberSpec, MirrorEngine, MirrorSpec, NodeId, OnNoSite, Probe,
    RedisSpec, Shard, SiteName,
};

/// The timings of a cluster in microseconds, those of the two profiles that ship.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timings {
    pub(crate) heartbeat: u64,
    pub(crate) election_min: u64,
    pub(crate) election_max: u64,
    pub(crate) lease_ttl: u64,
    pub(crate) lease_renew: u64,
}

const LAN: Timings = Timings {
    heartbeat: 100_000,
    election_min: 300_000,
    election_max: 600_000,
    lease_ttl: 3_000_000,
    lease_renew: 900_000,
};
const WAN: Timings = Timings {
    heartbeat: 200_000,
    election_min: 600_000,
    election_max: 1_200_000,
    lease_ttl: 4_000_000,
    lease_renew: 1_000_000,
};

/// Everything about a run except the random events during it.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    pub(crate) seed: u64,
    pub(crate) timings: Timings,
    /// The site of each node.
    pub(crate) nodes: Vec<usize>,
    /// The site of each server.
    pub(crate) members: Vec<usize>,
    pub(crate) clients: Vec<ClientSetup>,
    /// The one-way delays in microseconds.
    pub(crate) delay: Vec<Vec<u64>>,
    /// The duration of the leases that each node grants as leader, in microseconds. The values differ while
    /// an operator changes them.
    pub(crate) lease_ttl: Vec<u64>,
    /// The drift of each node's clock, in millionths.
    pub(crate) drift_ppm: Vec<i64>,
    /// The longest time that each node takes to apply a committed entry, in microseconds.
    pub(crate) apply_lag: Vec<u64>,
    /// The longest time that each node's disk takes to store an entry, in microseconds.
    pub(crate) disk: Vec<u64>,
    /// The server that runs on the host of each node.
    pub(crate) same_host: Vec<Option<usize>>,
    /// Whether a node has a gate.
    pub(crate) gates: Vec<bool>,
    /// Whether a gate that holds replies passes requests on, whatever the probes of its node say.
    pub(crate) ignores_probes: bool,
    pub(crate) spec: GroupSpec,
    /// Whether brokers refuse an older owner of a mirror at once.
    pub(crate) authorizer: bool,
    /// Set in the runs in which a standby refuses the records of a topic for a while.
    pub(crate) trouble: Option<TopicTrouble>,
    /// The size of the backlog that a primary keeps for replicas that reconnect.
    pub(crate) backlog_bytes: u64,
    /// Members that have data of their own before the group has its first primary.
    pub(crate) with_data: usize,
    /// Members that serve clients before the group is configured. One means that the first member is the
    /// primary of all others. More mean separate primaries.
    pub(crate) running: usize,
    pub(crate) faults: Vec<Fault>,
    /// None in a run with random faults.
    pub(crate) incident: Option<Incident>,
    /// The latest time at which the last fault ends.
    pub(crate) calm_at: u64,
    /// When the run ends.
    pub(crate) end_at: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientSetup {
    pub(crate) site: usize,
    /// The node whose gate the client uses. None if the client connects to members directly.
    pub(crate) gate: Option<usize>,
    pub(crate) every: u64,
}

/// The number of sites of a run.
pub(crate) const SITES: usize = 3;
/// No group has more members.
pub(crate) const MEMBERS_MAX: usize = 4;

thread_local! {
    /// Created once, because every plan and every report needs it.
    static GROUP: GroupName = name(GroupName::new("g-1"));
}

pub(crate) fn group() -> GroupName {
    GROUP.with(GroupName::clone)
}

/// The place of that group in a Redis Cluster.
pub(crate) fn shard() -> Shard {
    Shard { cluster: name(GroupName::new("g")), number: 1 }
}

pub(crate) fn site(n: usize) -> SiteName {
    name(SiteName::new(["east", "north", "west"][n % SITES]))
}

pub(crate) fn member(n: usize) -> MemberName {
    name(MemberName::new(format!("m{n}")))
}

/// The number of a member with a name of the form `m0`.
pub(crate) fn member_number(name: &MemberName) -> usize {
    name.as_str().get(1..).and_then(|n| n.parse().ok()).unwrap_or(usize::MAX)
}

pub(crate) fn node_id(n: usize) -> NodeId {
    NodeId(n as u64 + 1)
}

pub(crate) fn node_number(id: NodeId) -> usize {
    (id.0 as usize).saturating_sub(1)
}

pub(crate) fn name<T, E>(name: Result<T, E>) -> T {
    match name {
        Ok(name) => name,
        Err(_) => unreachable!("it is one of a few that are written here"),
    }
}

impl Setup {
    /// The setup of a seed.
    pub(crate) fn draw(seed: u64) -> Setup {
        let dice = &mut Dice::new(seed, 1);
        let timings = if dice.chance(75) { LAN } else { WAN };
        let nodes = if dice.chance(75) { vec![0, 1, 2] } else { vec![0, 1, 2, 0, 1] };
        let members = match dice.below(10) {
            0..=4 => vec![0, 1, 2],
            5..=6 => vec![0, 1],
            7 => vec![0, 0, 1],
            8 => vec![0, 1, 1],
            _ => vec![0, 0, 1, 2],
        };
        let endpoint = dice.chance(12);
        let spec = spec(dice, &members, endpoint);
        let others = &mut Dice::new(seed, 7);
        let kafka = others.chance(6) && !endpoint;
        let spec = if kafka { as_kafka(spec, &mut Dice::new(seed, 8)) } else { spec };
        let has_gate = |drawn: bool| spec.mirror().map_or(drawn, |mirror| mirror.entrance == Entrance::Gate);
        let gates = nodes.iter().map(|_| has_gate(dice.chance(if endpoint { 90 } else { 50 }))).collect();
        let mut setup = Setup {
            seed,
            timings,
            clients: vec![],
            delay: delays(dice, timings),
            lease_ttl: lease_ttl(seed, timings, nodes.len()),
            drift_ppm: nodes.iter().map(|_| dice.range(0, 8_000).cast_signed() - 4_000).collect(),
            apply_lag: nodes
                .iter()
                .map(|_| if dice.chance(15) { dice.range(1_000, 400_000) } else { 0 })
                .collect(),
            disk: nodes
                .iter()
                .map(|_| if dice.chance(15) { dice.range(5_000, 60_000) } else { 1_500 })
                .collect(),
            same_host: nodes.iter().map(|_| None).collect(),
            gates,
            ignores_probes: false,
            spec,
            authorizer: others.chance(50),
            trouble: None,
            backlog_bytes: 1 << 20,
            with_data: 0,
            running: 0,
            faults: vec![],
            incident: None,
            calm_at: 0,
            end_at: 0,
            nodes,
            members,
        };
        setup.draw_hosts(dice);
        setup.draw_clients(dice);
        setup.ignores_probes = setup.clients.last().is_some_and(|client| client.every % 2 == 0);
        let (faults, calm_at) = fault::draw(&setup, &mut Dice::new(seed, 2));
        setup.calm_at = calm_at;
        setup.end_at = (calm_at + 22_000_000).max(60_000_000);
        setup.faults = faults;
        setup.draw_beginning(&mut Dice::new(seed, 5));
        setup.draw_running(&mut Dice::new(seed, 6));
        if kafka && setup.gates.contains(&true) {
            let switchovers: Vec<_> =
                setup.faults.iter().map(|f| fault::switchover_before(f, others)).collect();
            setup.faults.extend(switchovers);
            setup.faults.sort_by_key(|f| f.at);
        }
        if kafka && others.chance(50) {
            setup.faults.push(fault::freeze_owner(others));
            setup.faults.sort_by_key(|f| f.at);
        }
        if seed % 29 == 14 {
            let dice = &mut Dice::new(seed, 9);
            let runs: Vec<_> = setup.faults.iter().map(|fault| fault::run_beside(fault, dice)).collect();
            setup.faults.extend(runs);
            setup.faults.sort_by_key(|f| f.at);
        }
        if setup.spec.has_sync_standby() && seed.is_multiple_of(3) {
            setup.draw_trouble(&mut Dice::new(seed, 20));
        }
        setup
    }

    /// In half of these runs nothing else happens, until the active site is lost at about the end of the trouble.
    fn draw_trouble(&mut self, dice: &mut Dice) {
        let only = dice.chance(30).then(|| dice.index(self.members.len()));
        let mut during = dice.range(3_000_000, 16_000_000)..dice.range(17_000_000, self.calm_at);
        if dice.chance(50) {
            (during.end, self.calm_at, self.end_at) = (35_000_000, 55_000_000, 77_000_000);
            self.faults = vec![fault::lose_primary_site(dice.range(25_000_000, 42_000_000))];
        }
        self.trouble = Some(TopicTrouble { only, during });
    }

    /// Rare situations that the other draws would hardly ever produce.
    fn draw_beginning(&mut self, dice: &mut Dice) {
        if dice.chance(20) {
            self.backlog_bytes = dice.pick(&[4 << 10, 16 << 10, 64 << 10]);
        }
        let (late, with_data) = (dice.chance(4), dice.chance(3));
        if self.spec.is_redis() && late {
            let m = dice.index(self.members.len());
            self.faults.insert(0, fault::late(m, dice.range(7_000_000, 12_000_000)));
        } else if self.spec.is_redis() && with_data {
            self.with_data = 2;
        }
        if self.spec.is_redis() && dice.chance(12) {
            self.faults.push(fault::restart_candidate(dice));
            self.faults.sort_by_key(|f| f.at);
        }
    }

    /// A deployment that ran before Primacy manages it, with faults while it is taken over.
    fn draw_running(&mut self, dice: &mut Dice) {
        if !self.spec.is_redis() || !dice.chance(12) {
            return;
        }
        self.running = if dice.chance(70) { 1 } else { dice.range(2, self.members.len() as u64) as usize };
        for _ in 0..dice.below(3) {
            self.faults.extend(fault::early(self, dice));
        }
        self.faults.sort_by_key(|f| f.at);
    }

    fn draw_hosts(&mut self, dice: &mut Dice) {
        for node in 0..self.nodes.len() {
            let beside: Vec<usize> =
                (0..self.members.len()).filter(|m| self.members[*m] == self.nodes[node]).collect();
            if !beside.is_empty() && dice.chance(40) {
                self.same_host[node] = Some(beside[dice.index(beside.len())]);
            }
        }
    }

    fn draw_clients(&mut self, dice: &mut Dice) {
        let is_direct = |mirror: &MirrorSpec| mirror.entrance == Entrance::Direct;
        if self.spec.is_redis() || self.spec.mirror().is_some_and(is_direct) {
            for _ in 0..dice.range(1, 2) {
                let every = dice.range(40_000, 200_000);
                self.clients.push(ClientSetup { site: dice.index(SITES), gate: None, every });
            }
        }
        let gates: Vec<usize> = (0..self.nodes.len()).filter(|n| self.gates[*n]).collect();
        for _ in 0..if gates.is_empty() { 0 } else { dice.range(1, 3) } {
            let gate = gates[dice.index(gates.len())];
            let every = dice.range(40_000, 200_000);
            self.clients.push(ClientSetup { site: self.nodes[gate], gate: Some(gate), every });
        }
    }
}

fn spec(dice: &mut Dice, members: &[usize], endpoint: bool) -> GroupSpec {
    let specs = members.iter().enumerate().map(|(n, at)| {
        let (host, port) = crate::redis::member_address(n);
        MemberSpec {
            name: member(n),
            site: site(*at),
            address: Address { host, port, tls: false },
            priority: if n == 0 { 100 } else { 100 - 10 * dice.below(4) as u32 },
            probe: if endpoint { Probe::Tcp } else { Probe::Native },
        }
    });
    let members = specs.collect();
    let fence = if !endpoint && dice.chance(3) { FencePolicy::None } else { FencePolicy::Witness };
    let durability = match dice.below(10) {
        _ if endpoint || fence == FencePolicy::None => Durability::Async,
        0..=1 => Durability::Async,
        2..=5 => Durability::Local,
        _ => Durability::Site,
    };
    let failover = if dice.chance(94) { FailoverMode::Automatic } else { FailoverMode::Manual };
    let down_after_ms = dice.pick(&[500, 1_000, 1_000, 2_000]);
    let redis = RedisSpec {
        max_loss: match dice.below(4) {
            0 => MaxLoss::Any,
            1 => MaxLoss::Bytes(0),
            2 => MaxLoss::Bytes(1 << 20),
            _ => MaxLoss::Auto,
        },
        fence,
        may_kill: !endpoint && dice.chance(20),
        durability,
        rewinds: false,
        users: primacy_core::UserPolicy::Compare,
        on_no_site: if dice.chance(50) { OnNoSite::Refuse } else { OnNoSite::Degrade },
        ..RedisSpec::default()
    };
    let kind = if endpoint { GroupKind::Endpoint } else { GroupKind::Redis(redis) };
    GroupSpec {
        name: group(),
        kind,
        failover,
        down_after_ms,
        members,
        policy: primacy_core::Policy::default(),
    }
}

/// Turns the group into one of Kafka clusters. Only a group with gates changes its active cluster.
fn as_kafka(spec: GroupSpec, dice: &mut Dice) -> GroupSpec {
    let bootstrapped =
        |m: MemberSpec| MemberSpec { probe: Probe::Cluster { bootstrap: vec![m.address.clone()] }, ..m };
    let failover = dice.pick(&[FailoverMode::Manual, FailoverMode::Automatic]);
    let mut kafka = KafkaSpec::local(MirrorSpec {
        engine: MirrorEngine::Builtin,
        topics: vec![".*".to_owned()],
        groups: vec![".*".to_owned()],
        rate_max_bytes: None,
        gaps: GapPolicy::Fill,
        exclude_topics: vec![],
        delete_after_ms: MirrorSpec::DELETE_AFTER_MS,
        max_lag: LagBudget::Any,
        entrance: if dice.chance(75) { Entrance::Gate } else { Entrance::Direct },
        rejoin: primacy_core::Rejoin::Whole,
    });
    if (failover, kafka.mirror.entrance) == (FailoverMode::Automatic, Entrance::Gate) && dice.chance(60) {
        (kafka.durability, kafka.mirror.max_lag) = (Durability::Site, LagBudget::Auto);
        kafka.on_no_site = dice.pick(&[OnNoSite::Refuse, OnNoSite::Degrade]);
    }
    GroupSpec {
        failover,
        kind: GroupKind::Kafka(kafka),
        members: spec.members.into_iter().map(bootstrapped).collect(),
        ..spec
    }
}

/// In some runs one node grants leases that last twice as long.
fn lease_ttl(seed: u64, timings: Timings, nodes: usize) -> Vec<u64> {
    let longer = (seed % 8 == 3).then_some(seed as usize / 8 % nodes);
    (0..nodes).map(|n| if longer == Some(n) { timings.lease_ttl * 2 } else { timings.lease_ttl }).collect()
}

fn delays(dice: &mut Dice, timings: Timings) -> Vec<Vec<u64>> {
    let far = if timings.heartbeat == LAN.heartbeat {
        dice.pick(&[300, 1_000, 5_000])
    } else {
        dice.pick(&[5_000, 25_000, 45_000])
    };
    let mut delay = vec![vec![100; SITES]; SITES];
    for (a, b) in [(0, 1), (0, 2), (1, 2)] {
        let one_way = dice.range(far / 2, far);
        delay[a][b] = one_way;
        delay[b][a] = one_way;
    }
    delay
}
