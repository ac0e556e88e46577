//! The faults of a run, drawn from the seed before the run. A seed leaves out some kinds altogether, so that
//! the others combine in different ways.

use crate::cluster::{Cluster, Crash};
use crate::disk::Speed;
use crate::net::LinkQuality;
use crate::operator;
use crate::setup::Setup;
use primacy_sim::Dice;
use std::fmt;
use std::time::Duration;

/// The target of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultTarget {
    /// The current leader, or the first node if there is none.
    Leader,
    /// This founding node.
    Node(u64),
}

/// A fault with its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    /// When the fault begins, in microseconds.
    pub(crate) at_us: u64,
    /// How long the fault lasts, in microseconds.
    pub(crate) lasts_us: u64,
    /// The target of the fault.
    pub(crate) target: FaultTarget,
    /// The kind of the fault.
    pub(crate) kind: Kind,
}

/// The kind of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The node is cut off from all others in both directions, alone or together with another node.
    Isolate {
        /// Whether the next node is cut off with it.
        with_next: bool,
    },
    /// The node is cut off in one direction.
    OneWay {
        /// Whether the node's own messages are lost, instead of those to it.
        mute: bool,
    },
    /// The node is cut off and reconnected again and again.
    Flap {
        /// Half the period in milliseconds.
        half_ms: u64,
    },
    /// All messages of the node are slow.
    Slow {
        /// The longest delay in milliseconds.
        ms: u64,
    },
    /// Packets between all nodes are lost and sent again.
    Loss {
        /// The percentage of lost packets.
        percent: u64,
    },
    /// The process is killed, and starts again when the fault ends.
    Kill,
    /// The host loses power.
    PowerLoss,
    /// All hosts lose power.
    Blackout,
    /// The process freezes.
    Freeze,
    /// Each sync of the disk is slow.
    SlowDisk {
        /// The longest duration of a sync in milliseconds.
        ms: u64,
        /// Whether all disks are slow.
        all: bool,
    },
    /// A middlebox closes all idle connections by EOF.
    EndLines,
    /// The leader transfers its leadership.
    Transfer {
        /// Whether the leader names the node as its successor, instead of choosing the node with the most recent log.
        named: bool,
    },
    /// All nodes take a snapshot.
    Snapshot,
    /// A new node replaces this one.
    Replace,
    /// The disk of the node is emptied, and a new node replaces it.
    Empty,
    /// The connection between this node and one other node is cut. All other nodes reach both.
    Pair {
        /// Whether only the messages to the other node are lost.
        one_way: bool,
    },
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (at, lasts) = (self.at_us as f64 / 1e6, self.lasts_us as f64 / 1e6);
        write!(f, "{at:.3} s for {lasts:.3} s, {:?}: {:?}", self.target, self.kind)
    }
}

/// The number of kinds.
const KINDS: u64 = 16;

/// The number of the first kind that replaces a node.
const FIRST_EXCHANGE: u64 = 13;

impl Kind {
    /// A kind that leaves each site its node.
    pub(crate) fn draw_for_whole_nodes(dice: &mut Dice) -> Kind {
        let number = dice.below(FIRST_EXCHANGE);
        Kind::draw(dice, number)
    }

    fn draw(dice: &mut Dice, number: u64) -> Kind {
        match number {
            0 => Kind::Isolate { with_next: dice.chance(30) },
            1 => Kind::OneWay { mute: dice.chance(50) },
            2 => Kind::Flap { half_ms: dice.pick(&[50, 300, 900]) },
            3 => Kind::Slow { ms: dice.pick(&[60, 300, 1_500]) },
            4 => Kind::Loss { percent: dice.pick(&[5, 30]) },
            5 => Kind::Kill,
            6 => Kind::PowerLoss,
            7 => Kind::Blackout,
            8 => Kind::Freeze,
            9 => Kind::SlowDisk { ms: dice.pick(&[50, 400, 2_000]), all: dice.chance(50) },
            10 => Kind::EndLines,
            11 => Kind::Transfer { named: dice.chance(50) },
            12 => Kind::Snapshot,
            13 => Kind::Replace,
            14 => Kind::Empty,
            _ => Kind::Pair { one_way: dice.chance(40) },
        }
    }

    /// The name of its counter.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Isolate { .. } => "isolate",
            Kind::OneWay { .. } => "one_way",
            Kind::Flap { .. } => "flap",
            Kind::Slow { .. } => "slow",
            Kind::Loss { .. } => "loss",
            Kind::Kill => "kill",
            Kind::PowerLoss => "power_loss",
            Kind::Blackout => "blackout",
            Kind::Freeze => "freeze",
            Kind::SlowDisk { .. } => "slow_disk",
            Kind::EndLines => "end_lines",
            Kind::Transfer { .. } => "transfer",
            Kind::Snapshot => "snapshot",
            Kind::Replace => "replace",
            Kind::Empty => "empty",
            Kind::Pair { .. } => "pair",
        }
    }
}

/// The time before the first fault, in microseconds.
const QUIET_US: u64 = 2_000_000;

/// The faults of a seed.
pub(crate) fn plan(setup: &Setup) -> Vec<Fault> {
    let mut dice = Dice::new(setup.seed, 105);
    let allowed: Vec<u64> = (0..KINDS).filter(|_| dice.chance(55)).collect();
    let count = if allowed.is_empty() { 0 } else { dice.range(3, 12) };
    let mut faults: Vec<Fault> = (0..count)
        .map(|_| {
            let at_us = dice.range(QUIET_US, setup.calm_us);
            let lasts_us = dice.pick(&[30_000, 500_000, 1_500_000, 4_000_000]) * dice.range(50, 150) / 100;
            let target = if dice.chance(50) {
                FaultTarget::Leader
            } else {
                FaultTarget::Node(1 + dice.below(setup.nodes))
            };
            let number = dice.pick(&allowed);
            let kind = Kind::draw(&mut dice, number);
            Fault { at_us, lasts_us: lasts_us.min(setup.calm_us - at_us), target, kind }
        })
        .collect();
    faults.sort_by_key(|fault| fault.at_us);
    faults
}

/// Begins `fault` at its time, and repairs its damage when it ends.
pub(crate) async fn strike(cluster: Cluster, fault: Fault) {
    let executor = cluster.executor().clone();
    executor.sleep_until_us(fault.at_us).await;
    let node = match fault.target {
        FaultTarget::Node(node) => node,
        FaultTarget::Leader => cluster.leading().map_or(1, |leader| leader.0),
    };
    cluster.checker().count(fault.kind.name());
    cluster.trace(|| format!("-- node {node}: {:?}", fault.kind));
    let until_us = fault.at_us + fault.lasts_us;
    inflict(&cluster, fault.kind, node, until_us, executor.sleep_until_us(until_us)).await;
}

/// Begins a fault at `node`, and repairs its damage once `over` completes. That is at `until_us` at the latest.
pub(crate) async fn inflict(
    cluster: &Cluster,
    kind: Kind,
    node: u64,
    until_us: u64,
    over: impl Future<Output = ()>,
) {
    let others: Vec<u64> = cluster.known().into_iter().filter(|other| *other != node).collect();
    match kind {
        Kind::Isolate { with_next } => {
            let next = if with_next { others.iter().find(|other| **other > node).copied() } else { None };
            let far: Vec<u64> = others.into_iter().filter(|other| Some(*other) != next).collect();
            let ways: Vec<(u64, u64)> = far
                .iter()
                .flat_map(|other| [Some(node), next].into_iter().flatten().map(|near| (near, *other)))
                .flat_map(|(near, other)| [(near, other), (other, near)])
                .collect();
            cut(cluster, &ways);
            over.await;
            mend(cluster, &ways);
        }
        Kind::Pair { one_way } => {
            let Some(other) = others.iter().find(|other| **other > node).or(others.first()) else { return };
            let there = (node, *other);
            let ways = if one_way { vec![there] } else { vec![there, (*other, node)] };
            cut(cluster, &ways);
            over.await;
            mend(cluster, &ways);
        }
        Kind::OneWay { mute } => {
            let ways: Vec<(u64, u64)> =
                others.iter().map(|other| if mute { (node, *other) } else { (*other, node) }).collect();
            cut(cluster, &ways);
            over.await;
            mend(cluster, &ways);
        }
        Kind::Flap { half_ms } => {
            let ways: Vec<(u64, u64)> =
                others.iter().flat_map(|other| [(node, *other), (*other, node)]).collect();
            while cluster.executor().now_us() < until_us {
                cut(cluster, &ways);
                primacy_runtime::sleep(Duration::from_millis(half_ms)).await;
                mend(cluster, &ways);
                primacy_runtime::sleep(Duration::from_millis(half_ms)).await;
            }
        }
        Kind::Slow { ms } => {
            let link_quality = LinkQuality { delay_max_us: ms * 1_000, ..cluster.setup().link_quality };
            degrade_links(cluster, node, &others, link_quality, over).await;
        }
        Kind::Loss { percent } => {
            let link_quality = LinkQuality { loss_percent: percent, ..cluster.setup().link_quality };
            degrade_links(cluster, node, &others, link_quality, over).await;
        }
        Kind::Kill | Kind::PowerLoss => {
            cluster.kill(node, if kind == Kind::PowerLoss { Crash::Host } else { Crash::Process });
            over.await;
            cluster.start(node);
        }
        Kind::Blackout => {
            let all = cluster.known();
            for node in &all {
                cluster.kill(*node, Crash::Host);
            }
            over.await;
            for node in &all {
                cluster.start(*node);
            }
        }
        Kind::Freeze => {
            cluster.freeze(node);
            over.await;
            cluster.thaw(node);
        }
        Kind::SlowDisk { ms, all } => {
            let struck = if all { cluster.known() } else { vec![node] };
            let slow = Speed { sync_max_us: ms * 1_000, ..cluster.setup().speed };
            for node in &struck {
                cluster.disk(*node).set_speed(slow);
            }
            over.await;
            for node in &struck {
                cluster.disk(*node).set_speed(cluster.setup().speed);
            }
        }
        Kind::EndLines => cluster.net().close_idle_connections(),
        Kind::Transfer { named } => operator::transfer(cluster, named.then_some(node)).await,
        Kind::Snapshot => {
            for running_node in cluster.running_node() {
                let taking = cluster.clone();
                cluster.beside(async move { operator::snapshot(&taking, &running_node).await });
            }
        }
        Kind::Replace => operator::replace(cluster, node).await,
        Kind::Empty => empty(cluster, node).await,
    }
}

fn cut(cluster: &Cluster, ways: &[(u64, u64)]) {
    for (from, to) in ways {
        cluster.net().cut(*from, *to);
    }
}

fn mend(cluster: &Cluster, ways: &[(u64, u64)]) {
    for (from, to) in ways {
        cluster.net().mend(*from, *to);
    }
}

async fn degrade_links(
    cluster: &Cluster,
    node: u64,
    others: &[u64],
    link_quality: LinkQuality,
    over: impl Future<Output = ()>,
) {
    let ways = || others.iter().flat_map(|other| [(node, *other), (*other, node)]);
    ways().for_each(|(from, to)| cluster.net().set_link_quality(from, to, Some(link_quality)));
    over.await;
    ways().for_each(|(from, to)| cluster.net().set_link_quality(from, to, None));
}

/// Empties the disk of only one node in a run, and only if the cluster has registered that node. Otherwise
/// the cluster could not notice.
async fn empty(cluster: &Cluster, node: u64) {
    if cluster.any_emptied() || !operator::is_registered(cluster, node).await {
        return;
    }
    cluster.kill(node, Crash::Process);
    cluster.empty(node);
    cluster.checker().count("emptied");
    cluster.start(node);
    operator::replace(cluster, node).await;
}
