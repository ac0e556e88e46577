//! The group is one shard of a Redis Cluster. It meets the faults of the other families, and those of gossip and slots.

use super::{BEGINS_AT_US, Kind, gates, quiet_world, restart};
use crate::dice::Dice;
use crate::fault::{Act, Fault, OperatorRequest};
use crate::redis::ShardFault;
use crate::setup::{Setup, shard};
use primacy_core::{FencePolicy, MaxLoss};

pub(super) const SEEDS: u64 = 510;
/// The first seeds of each thousand have one shard, and the others two.
pub(super) const ONE_SHARD_SEEDS: u64 = 400;
const KILL: Act = Act::KillPrimary { child: false, amid: false };

pub(super) fn wanted() -> Vec<String> {
    let situations =
        "boots_as_primary raises_former_primary demotes_primary meets_again fails_over_with_consent";
    let situations = situations.split(' ').map(|word| format!("gossip {word}"));
    let of_two = crate::two_shards::WANTED.split(' ').map(|word| format!("slots {word}"));
    situations.chain(of_two).chain(["action rescue", "proof sealed"].map(str::to_owned)).collect()
}

pub(super) fn setup(seed: u64) -> Setup {
    let dice = &mut Dice::new(seed, 30);
    let mut setup = match seed % 8 {
        0 => with_slots(seed, dice),
        1 => with_gates(seed / 8),
        2 | 3 => fenced_redis(restart::setup, dice),
        _ => with_gossip(fenced_redis(Setup::draw, dice), dice),
    };
    if let Some(redis) = setup.spec.redis_mut() {
        redis.shard = Some(shard());
    }
    Setup { running: 1, with_data: 0, ..setup }
}

fn fenced_redis(of_seed: fn(u64) -> Setup, dice: &mut Dice) -> Setup {
    loop {
        let setup = of_seed(dice.below(1 << 32));
        if setup.spec.is_redis() && setup.spec.fence() == FencePolicy::Witness {
            return setup;
        }
    }
}

/// The first copies of the stock cluster take seconds. With a long lease on top, the fault would precede the short leases.
fn with_gates(seed: u64) -> Setup {
    let mut setup = gates::setup(seed);
    if setup.incident.is_some() {
        setup.lease_ttl.fill(setup.timings.lease_ttl);
    }
    setup
}

/// Former primaries often return with the highest epoch, and one server may lose nodes.conf.
fn with_gossip(mut setup: Setup, dice: &mut Dice) -> Setup {
    let ends = setup.faults.iter().filter(|_| dice.chance(50)).map(|fault| fault.at + fault.lasts - 1);
    let raised: Vec<Fault> = ends.map(|at| Fault::new(at, 1, Act::Shard(ShardFault::RaiseEpoch))).collect();
    setup.faults.extend(raised);
    if dice.chance(30) {
        let lost = Act::Shard(ShardFault::LoseTable { m: dice.index(setup.members.len()) });
        setup.faults.push(Fault::new(
            dice.range(BEGINS_AT_US, 25_000_000),
            dice.range(1_000, 4_000_000),
            lost,
        ));
    }
    setup
}

/// The primary is to be replaced while it has an open slot, or while a standby has missed the end of a move.
fn with_slots(seed: u64, dice: &mut Dice) -> Setup {
    let mut setup = quiet_world(seed, Kind::Redis, |setup| setup.spec.max_loss() != MaxLoss::Any);
    let slots = dice.pick(&[ShardFault::OpenSlot { m: 0 }, ShardFault::StaleTable { m: 1 }]);
    let cause = dice.pick(&[KILL, Act::CutPrimarySite, Act::Operator(OperatorRequest::Switchover(Some(1)))]);
    let consent = Act::Operator(OperatorRequest::Failover { to: None, allow_data_loss: true });
    setup.faults = vec![
        Fault::new(BEGINS_AT_US - 2_000_000, 25_000_000, Act::Shard(slots)),
        Fault::new(BEGINS_AT_US, dice.pick(&[500_000, 20_000_000]), cause),
        Fault::new(BEGINS_AT_US + 8_000_000, 0, consent),
    ];
    (setup.calm_at, setup.end_at) = (40_000_000, 62_000_000);
    setup
}
