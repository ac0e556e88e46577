//! Runs that stage one incident each.
//!
//! Random faults seldom meet a phase that lasts a millisecond, and never repeat for minutes. Here the seed enumerates
//! the variants of an incident, and draws only the rest of the world.

pub(crate) mod flapping;
mod gates;
mod host_off;
pub(crate) mod restart;
mod shard;
mod unfenced;

use crate::setup::Setup;
use primacy_core::{FailoverMode, FencePolicy, GroupKind, MaxLoss};

/// Which runs a simulator makes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Family {
    /// Random faults.
    #[default]
    Random,
    /// All servers stop at one step of a transition, and start again.
    Restart,
    /// The link of one site keeps failing.
    Flapping,
    /// An operator declares that the host of the primary is off.
    HostOff,
    /// A primary without a fence serves on while it is cut off.
    Unfenced,
    /// The primary falls silent in a group whose clients all use gates.
    Gates,
    /// The group is one shard of a Redis Cluster, or slots move between two shards.
    Shard,
}

impl Family {
    /// The number of consecutive seeds that meet every situation.
    pub fn seeds(self) -> u64 {
        match self {
            Family::Random => 5_000,
            Family::Restart => restart::VARIANTS,
            Family::Flapping => flapping::VARIANTS,
            Family::HostOff => host_off::SEEDS,
            Family::Unfenced => unfenced::SEEDS,
            Family::Gates => gates::SEEDS,
            Family::Shard => shard::SEEDS,
        }
    }

    /// Whether the seed runs in the world of `two_shards`.
    pub(crate) fn has_two_shards(self, seed: u64) -> bool {
        self == Family::Shard && seed % 1_000 >= shard::ONE_SHARD_SEEDS
    }

    pub(crate) fn setup(self, seed: u64) -> Setup {
        match self {
            Family::Random => Setup::draw(seed),
            Family::Restart => restart::setup(seed),
            Family::Flapping => flapping::setup(seed),
            Family::HostOff => host_off::setup(seed),
            Family::Unfenced => unfenced::setup(seed),
            Family::Gates => gates::setup(seed),
            Family::Shard => shard::setup(seed),
        }
    }

    pub(crate) fn wanted(self) -> Vec<String> {
        match self {
            Family::Random => crate::coverage::wanted(),
            Family::Restart => restart::wanted(),
            Family::Shard => shard::wanted(),
            Family::Flapping => vec!["rule leave_unstable".to_owned()],
            Family::HostOff => vec!["proof waived".to_owned(), "rule host_off".to_owned()],
            Family::Gates => {
                ["proof sealed", "proof expired", "write behind_gates"].map(str::to_owned).into()
            }
            Family::Unfenced => vec!["proof waived".to_owned()],
        }
    }
}

/// An incident that the rules must end without an operator.
#[derive(Clone, Debug)]
pub(crate) enum Incident {
    Restart(restart::Restart),
    Flapping(flapping::Flapping),
    LostSite { at: u64 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Redis,
    Endpoint,
    Kafka,
}

/// By this time the group serves, with its whole fence.
const BEGINS_AT_US: u64 = 14_000_000;

/// A random world without faults, whose group leaves every decision to the rules.
fn quiet_world(seed: u64, kind: Kind, fits: impl Fn(&Setup) -> bool) -> Setup {
    let mut draw = seed << 16;
    loop {
        let setup = Setup::draw(draw);
        let is_of_kind = match &setup.spec.kind {
            GroupKind::Redis(redis) => {
                kind == Kind::Redis
                    && redis.fence == FencePolicy::Witness
                    && redis.max_loss != MaxLoss::Bytes(0)
                    && !redis.may_kill
            }
            GroupKind::Endpoint => kind == Kind::Endpoint,
            GroupKind::Kafka(_) => kind == Kind::Kafka && setup.gates.contains(&true),
        };
        if is_of_kind && setup.spec.failover == FailoverMode::Automatic && fits(&setup) {
            return Setup { faults: vec![], trouble: None, with_data: 0, running: 0, ..setup };
        }
        draw += 1;
    }
}

/// Takes the next digit of a seed, as an index into `choices`.
fn next_of<T: Copy>(digits: &mut u64, choices: &[T]) -> T {
    let chosen = choices[(*digits % choices.len() as u64) as usize];
    *digits /= choices.len() as u64;
    chosen
}
