//! The schedule of faults, which follows from a seed.
//!
//! The problem: a run that found a violation must be repeatable. Processes and packets never behave exactly
//! the same, but the faults can be the same. The idea: the schedule of a round depends only on (seed, act,
//! round), and names sites by their role. So "kill the primary 200 ms after its site was cut off" can be
//! repeated.
//!
//! This module must not know what a fault does, nor how the run went so far.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde::Serialize;

use crate::fault::{Command, Fault, SiteSelector};

/// The largest number of independent faults in a round. Each may add a command of an operator.
const FAULTS_MAX: u64 = 5;
/// All independent faults begin within this time.
const BEGIN_WITHIN_MS: u64 = 7_000;

/// A fault with its times, in milliseconds from the beginning of the round.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Step {
    /// When it begins.
    pub(crate) at_ms: u64,
    /// How long it lasts. Ignored for faults without a duration.
    pub(crate) for_ms: u64,
    /// The fault.
    pub(crate) fault: Fault,
}

/// The settings of an act's deployment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Setting {
    /// Round trip time between any two sites.
    pub(crate) rtt_ms: u64,
    /// `durability` of the group.
    pub(crate) durability: &'static str,
}

pub(crate) fn generator(seed: u64, act: u64, round: u64) -> SmallRng {
    let mixed = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ act.rotate_left(20) ^ round.rotate_left(40);
    SmallRng::seed_from_u64(mixed)
}

/// The setting of an act.
pub(crate) fn setting(seed: u64, act: u64) -> Setting {
    let mut rng = generator(seed, act, u64::MAX);
    Setting {
        rtt_ms: [4, 20, 50][rng.random_range(0..3)],
        durability: ["local", "local", "site"][rng.random_range(0..3)],
    }
}

/// The faults of a round, in order of time.
pub(crate) fn round(seed: u64, act: u64, round: u64) -> Vec<Step> {
    let mut rng = generator(seed, act, round);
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
    match rng.random_range(0..40) {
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
            assert_eq!(round(seed, 1, 2), round(seed, 1, 2));
            assert_eq!(setting(seed, 1), setting(seed, 1));
        }
        assert_ne!(round(1, 0, 0), round(2, 0, 0));
        assert_ne!(round(1, 0, 0), round(1, 1, 0));
        assert_ne!(round(1, 0, 0), round(1, 0, 1));
    }

    #[test]
    fn every_fault_is_drawn_and_every_round_ends() {
        let mut names = BTreeSet::new();
        for seed in 0..2_000 {
            let steps = round(seed, 0, 0);
            assert!(!steps.is_empty() && steps.is_sorted_by_key(|step| step.at_ms));
            let last = steps.iter().map(|step| step.at_ms + step.for_ms).max();
            assert!(last < Some(30_000), "{steps:?}");
            names.extend(steps.iter().map(|step| step.fault.name()));
        }
        assert_eq!(names.len(), 28, "{names:?}");
    }
}
