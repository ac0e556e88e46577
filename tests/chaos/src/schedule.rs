//! The schedule of faults, which follows from a seed.
//!
//! The problem: a run that found a violation must be repeatable. Processes and packets never behave exactly
//! the same, but the faults can be the same. The idea: the schedule of a round depends only on (seed, act,
//! round), and names sites by their role. So "kill the primary 200 ms after its site was cut off" can be
//! repeated.
//!
//! This module must not know what a fault does, nor how the run went so far.

use primacy_testbed::ClusterOptions;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde::Serialize;

use crate::fault::{Command, Fault, SiteSelector};

/// The largest number of independent faults in a round. Each may add a command of an operator.
const FAULTS_MAX: u64 = 5;
/// All independent faults begin within this time.
const BEGIN_WITHIN_MS: u64 = 7_000;
/// Nodes rely on vouches when a group has had no event for 5 s (ADR 0083).
const CALM_MS: u64 = 6_000;
/// Longer than any forecast, with the longest pause between failovers.
const OUTAGE_MS_MAX: u64 = 60_000;
/// The number of rounds in a cycle. Two of them test the gates in a switch.
const CYCLE: u64 = 10;
const SWITCHOVERS: u64 = 6;
const SWITCHOVERS_APART_MS: u64 = 2_000;
/// Long enough for a failover.
const FROZEN_MS: u64 = 8_000;

/// What happens in a round.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum RoundPlan {
    /// Faults that may overlap, in order of time.
    Faults(Vec<Step>),
    /// One fault at one site. It ends early when it has outlasted the forecast, and writes have returned.
    Outage(Step),
    /// Slots move from this shard, modulo their number, to the next one.
    Reshard(usize),
}

impl RoundPlan {
    /// All its faults.
    pub(crate) fn steps(&self) -> &[Step] {
        match self {
            Self::Faults(steps) => steps,
            Self::Outage(step) => std::slice::from_ref(step),
            Self::Reshard(_) => &[],
        }
    }
}

/// A fault with its times, in milliseconds from the beginning of the round.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Step {
    /// When the fault begins.
    pub(crate) at_ms: u64,
    /// How long the fault lasts. Ignored for faults without a duration.
    pub(crate) for_ms: u64,
    /// The fault.
    pub(crate) fault: Fault,
}

/// How the clients reach the Redis group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, clap::ValueEnum)]
pub(crate) enum Entrance {
    /// Some use the servers themselves.
    Direct,
    /// All use gates, with `durability = "site"`. Each round begins when the gates are the fence.
    Gate,
}

impl Entrance {
    /// Where gates are the fence, every second round silences the primary's site. Its clients and gates stay.
    fn round(self, seed: u64, act: u64, number: u64) -> RoundPlan {
        match self {
            Entrance::Direct => round(seed, act, number),
            Entrance::Gate if number % 2 == 1 => round(seed, act, number / 2),
            Entrance::Gate => {
                let (mut rng, here) = (generator(seed, act, number), SiteSelector::Primary);
                let faults = [
                    Fault::Isolate(here),
                    Fault::Deafen(here),
                    Fault::FreezeBoth(here),
                    Fault::Isolate(here),
                    Fault::Mute(here),
                ];
                // A short one ends in the middle of the failover.
                let for_ms = if number % 6 == 4 { rng.random_range(900..2_000) } else { 5_000 };
                let fault = faults[(number / 2) as usize % faults.len()];
                RoundPlan::Faults(vec![Step { at_ms: rng.random_range(0..1_000), for_ms, fault }])
            }
        }
    }
}

/// What the Redis servers form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) enum Topology {
    /// One group.
    Group,
    /// A Redis Cluster of three shards. A fault of Redis hits all servers at its site. "The primary" is that of the first shard.
    Cluster,
}

/// The settings of an act's deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Setting {
    /// Round trip time between any two sites.
    pub(crate) rtt_ms: u64,
    /// `durability` of the group.
    pub(crate) durability: &'static str,
    /// `entrance` of the group.
    pub(crate) entrance: Entrance,
    /// What the servers form.
    pub(crate) topology: Topology,
    /// The `profile` that the manual names for the round trip.
    pub(crate) profile: &'static str,
    /// Whether the nodes require TLS of each other and of the clients of their API.
    pub(crate) tls: bool,
    /// Whether gates share connections at any load. The clients are too few to keep a gate busy.
    pub(crate) shares: bool,
    /// If set, the old release founds the cluster, and the node at this site is upgraded before the first fault.
    pub(crate) upgraded_first: Option<usize>,
}

impl Setting {
    /// This setting with the given entrance and topology. Only a plain group with direct clients has two versions.
    pub(crate) fn with(self, entrance: Entrance, topology: Topology) -> Setting {
        match (entrance, topology) {
            (Entrance::Direct, Topology::Group) => self,
            (Entrance::Direct, Topology::Cluster) => Setting { topology, upgraded_first: None, ..self },
            (Entrance::Gate, _) => {
                Setting { entrance, topology, durability: "site", upgraded_first: None, ..self }
            }
        }
    }

    /// The faults of a round. In a Redis Cluster, every third round is about gossip.
    pub(crate) fn round(self, seed: u64, act: u64, number: u64) -> RoundPlan {
        match self.topology {
            Topology::Group => self.entrance.round(seed, act, number),
            Topology::Cluster if number % 3 == 2 => {
                gossip_round(seed.wrapping_add(act + number / 3), generator(seed, act, number))
            }
            Topology::Cluster => self.entrance.round(seed, act, number - number / 3),
        }
    }

    /// Sets the options of the nodes.
    pub(crate) fn configure(self, nodes: &mut ClusterOptions) {
        self.profile.clone_into(&mut nodes.profile);
        nodes.tls = self.tls;
    }
}

pub(crate) fn generator(seed: u64, act: u64, round: u64) -> SmallRng {
    let mixed = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ act.rotate_left(20) ^ round.rotate_left(40);
    SmallRng::seed_from_u64(mixed)
}

/// The setting of an act. Each part has a period of its own. So four acts in a row, or the first acts of four
/// seeds in a row, have every value, and sixty have every combination of all but `shares`.
pub(crate) fn setting(seed: u64, act: u64) -> Setting {
    let turn = (seed.wrapping_add(act) % 60) as usize;
    let (rtt_ms, profile) = [(4, "lan"), (20, "continent"), (60, "wan")][turn % 3];
    Setting {
        rtt_ms,
        profile,
        durability: ["local", "local", "site", "local", "site"][turn % 5],
        entrance: Entrance::Direct,
        topology: Topology::Group,
        tls: turn % 2 == 1,
        shares: !matches!(turn % 15, 0 | 3 | 7 | 11),
        upgraded_first: (turn % 4 >= 2).then(|| generator(seed, act, u64::MAX).random_range(0..3)),
    }
}

/// The faults of a round. Random faults seldom move the primary while all gates run, so two early rounds
/// of each cycle do that.
pub(crate) fn round(seed: u64, act: u64, round: u64) -> RoundPlan {
    let earlier_switches = round / CYCLE * 2;
    match round % CYCLE {
        0 => drawn_round(seed, act, round - earlier_switches),
        1 => RoundPlan::Faults((0..SWITCHOVERS).map(switchover).collect()),
        2 => RoundPlan::Faults(vec![Step {
            at_ms: 0,
            for_ms: FROZEN_MS,
            fault: Fault::FreezeRedis(SiteSelector::Primary),
        }]),
        _ => drawn_round(seed, act, round - earlier_switches - 2),
    }
}

fn gossip_round(turn: u64, mut rng: SmallRng) -> RoundPlan {
    let (primary, standby) = (SiteSelector::Primary, SiteSelector::Beyond(rng.random_range(1..=2)));
    let (first, second) = match turn % 5 {
        0 => (Fault::Isolate(primary), Fault::BumpEpoch(primary)),
        1 => (Fault::LoseNodesConf(primary), Fault::BumpEpoch(standby)),
        2 => return RoundPlan::Reshard(rng.random_range(0..3)),
        3 => (Fault::Takeover(standby), Fault::BumpEpoch(standby)),
        _ => (Fault::LoseNodesConf(standby), Fault::Operator(Command::Switchover)),
    };
    RoundPlan::Faults(vec![
        Step { at_ms: 0, for_ms: rng.random_range(0..FROZEN_MS), fault: first },
        Step { at_ms: rng.random_range(0..900), for_ms: 0, fault: second },
    ])
}

fn switchover(number: u64) -> Step {
    let fault = Fault::Operator(Command::SwitchoverTo(SiteSelector::Beyond(1)));
    Step { at_ms: number * SWITCHOVERS_APART_MS, for_ms: 0, fault }
}

/// Every second of these rounds is an outage, and every second outage follows a calm time.
fn drawn_round(seed: u64, act: u64, round: u64) -> RoundPlan {
    let mut rng = generator(seed, act, round);
    if round.is_multiple_of(2) {
        let at_ms = if round.is_multiple_of(4) { CALM_MS } else { 0 } + rng.random_range(0..1_000);
        RoundPlan::Outage(Step { at_ms, for_ms: OUTAGE_MS_MAX, fault: fault_of_one_site(&mut rng) })
    } else if round == 1 {
        RoundPlan::Faults(maintenance(setting(seed, act)))
    } else {
        RoundPlan::Faults(random_faults(rng))
    }
}

/// Planned work, so that a short act has it too.
fn maintenance(setting: Setting) -> Vec<Step> {
    let first = setting.upgraded_first.unwrap_or(0);
    vec![
        Step { at_ms: 0, for_ms: 3_000, fault: Fault::Evacuate(SiteSelector::Primary) },
        Step { at_ms: 100, for_ms: 0, fault: Fault::Reload(SiteSelector::At(first)) },
        Step { at_ms: 2_000, for_ms: 0, fault: Fault::Reload(SiteSelector::Primary) },
        Step { at_ms: 4_000, for_ms: 0, fault: Fault::Upgrade(SiteSelector::At(first + 1)) },
    ]
}

fn fault_of_one_site(rng: &mut SmallRng) -> Fault {
    let here = if rng.random_bool(0.5) { SiteSelector::Primary } else { place(rng) };
    match rng.random_range(0..12) {
        0..=2 => Fault::KillRedis(here),
        3..=4 => Fault::FreezeRedis(here),
        5..=6 => Fault::LoseSite(here),
        7 => Fault::Isolate(here),
        8 => Fault::FreezeBoth(here),
        9 => Fault::KillBoth(here),
        10 => Fault::KillNode(here),
        _ => Fault::FreezeNode(here),
    }
}

fn random_faults(mut rng: SmallRng) -> Vec<Step> {
    let mut steps = Vec::new();
    let count = rng.random_range(1..=FAULTS_MAX);
    for _ in 0..count {
        let at_ms = rng.random_range(0..BEGIN_WITHIN_MS);
        let for_ms =
            if rng.random_bool(0.3) { rng.random_range(100..1_500) } else { rng.random_range(1_500..12_000) };
        steps.push(Step { at_ms, for_ms, fault: fault(&mut rng) });
        if rng.random_bool(0.25) {
            // A command is most likely to cause trouble just after another fault has begun.
            let at_ms = at_ms + rng.random_range(0..900);
            let fault = Fault::Operator(command(&mut rng));
            steps.push(Step { at_ms, for_ms, fault });
        }
    }
    if rng.random_bool(0.15) {
        let at_ms = rng.random_range(0..BEGIN_WITHIN_MS);
        steps.extend((0..3).map(|site| Step {
            at_ms: at_ms + site * 3_000,
            for_ms: 0,
            fault: Fault::Restart(SiteSelector::At(site as usize)),
        }));
    }
    steps.sort_by_key(|step| step.at_ms);
    steps
}

fn place(rng: &mut SmallRng) -> SiteSelector {
    match rng.random_range(0..10) {
        0..=4 => SiteSelector::Primary,
        5..=6 => SiteSelector::Leader,
        7..=8 => SiteSelector::Beyond(rng.random_range(1..=2)),
        _ => SiteSelector::At(rng.random_range(0..3)),
    }
}

fn step_ms(rng: &mut SmallRng) -> i64 {
    let size = [400, 2_000, 15_000, 3_600_000][rng.random_range(0..4)];
    if rng.random_bool(0.5) { size } else { -size }
}

fn fault(rng: &mut SmallRng) -> Fault {
    let here = place(rng);
    match rng.random_range(0..46) {
        0..=4 => Fault::KillRedis(here),
        5..=6 => Fault::KillNode(here),
        7 => Fault::KillBoth(here),
        8..=9 => Fault::LoseSite(here),
        10..=11 => Fault::FreezeRedis(here),
        12..=13 => Fault::FreezeNode(here),
        14 => Fault::FreezeBoth(here),
        15..=16 => Fault::Isolate(here),
        17 => Fault::Mute(here),
        18 => Fault::Deafen(here),
        19..=20 => Fault::Cut(SiteSelector::Primary, SiteSelector::Beyond(rng.random_range(1..=2))),
        21 => Fault::Cut(SiteSelector::Beyond(1), SiteSelector::Beyond(2)),
        22..=23 => match rng.random_range(0..3) {
            0 => Fault::CutOneWay(SiteSelector::Primary, SiteSelector::Beyond(rng.random_range(1..=2))),
            1 => Fault::CutOneWay(SiteSelector::Beyond(rng.random_range(1..=2)), SiteSelector::Primary),
            _ => Fault::CutOneWay(SiteSelector::Beyond(1), SiteSelector::Beyond(2)),
        },
        24 => Fault::Flap(here, rng.random_range(100..1_500)),
        25..=26 => Fault::Delay(here, rng.random_range(20..600)),
        27 => Fault::Lose(here, rng.random_range(10..250)),
        28..=29 => Fault::RedisClock(here, step_ms(rng)),
        30..=31 => Fault::NodeClock(here, step_ms(rng)),
        32..=33 => Fault::FillDisk(here),
        34..=35 => Fault::SlowDisk(here, rng.random_range(20..1_500)),
        36..=37 => Fault::Replace(here),
        38..=39 => Fault::Evacuate(here),
        40..=42 => Fault::Reload(here),
        43 => Fault::Upgrade(here),
        _ => Fault::Operator(command(rng)),
    }
}

fn command(rng: &mut SmallRng) -> Command {
    match rng.random_range(0..11) {
        0..=2 => Command::Switchover,
        3..=4 => Command::SwitchoverTo(SiteSelector::At(rng.random_range(0..3))),
        5 => Command::Failover,
        6 => Command::FailoverAtAnyPrice,
        7 => Command::Failback,
        8 => Command::Pause,
        9 => Command::Transfer,
        _ => Command::Snapshot,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn the_same_seed_gives_the_same_schedule() {
        for seed in 0..50 {
            assert_eq!(round(seed, 1, 4), round(seed, 1, 4));
            assert_eq!(setting(seed, 1), setting(seed, 1));
        }
        assert_ne!(round(1, 0, 0), round(2, 0, 0));
        assert_ne!(round(1, 0, 0), round(1, 1, 0));
        assert_ne!(round(1, 0, 0), round(1, 0, 4));
    }

    #[test]
    fn four_seeds_in_a_row_have_every_value_of_the_setting() {
        for first in 0..60 {
            let settings = || (first..first + 4).map(|seed| setting(seed, 0));
            let kinds: BTreeSet<_> = settings().map(|s| (s.tls, s.upgraded_first.is_some())).collect();
            let words: BTreeSet<_> = settings().flat_map(|s| [s.profile, s.durability]).collect();
            assert_eq!((kinds.len(), words.len()), (4, 5), "from seed {first}");
        }
    }

    #[test]
    fn every_fault_is_drawn_and_every_round_ends() {
        let mut names = BTreeSet::new();
        for seed in 0..2_000 {
            let steps = round(seed, 0, 5).steps().to_vec();
            assert!(!steps.is_empty() && steps.is_sorted_by_key(|step| step.at_ms));
            let last = steps.iter().map(|step| step.at_ms + step.for_ms).max();
            assert!(last < Some(30_000), "{steps:?}");
            names.extend(steps.iter().map(|step| step.fault.name()));
        }
        assert_eq!(names.len(), 31, "{names:?}");
    }
}
