//! The shards and the faults of a run, drawn from its seed.

use super::server::Life;
use super::{TICK_MS, mover};
use crate::Dice;
use crate::setup::{SITES, member, name, site};
use primacy_core::{
    Address, FailoverMode, GroupKind, GroupName, GroupSpec, MaxLoss, MemberSpec, Policy, Probe, RedisSpec,
    Shard,
};

#[derive(Clone, Debug)]
pub(super) struct Setup {
    /// A third shard is idle.
    pub(super) shards: usize,
    pub(super) giver: usize,
    pub(super) receiver: usize,
    /// The first primary of each shard.
    pub(super) primaries: Vec<usize>,
    /// The time between two commands of the mover.
    pub(super) pace_ms: u64,
    pub(super) action_ms: u64,
    /// How late each server gets the stream, and gossip.
    pub(super) lag_ms: Vec<u64>,
    pub(super) bus_ms: Vec<u64>,
    /// How long each shard waits for the consent of an operator.
    pub(super) consent_ms: Vec<u64>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Fault {
    pub(super) trigger: Trigger,
    pub(super) harm: Harm,
    pub(super) lasts_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trigger {
    /// Before that command of the mover.
    Mover(usize),
    /// That long after the first server has stopped.
    AfterMs(u64),
    /// After that number of commits and actions since then. The leader has not got the answer of the last action.
    Leader(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Harm {
    Kill(usize),
    LoseSite(usize, Life),
    MissGossip(usize),
    ChangeLeader,
    RestartNodes,
    FailRepairs,
}

pub(super) fn draw(seed: u64) -> (Setup, Vec<Fault>) {
    let dice = &mut Dice::new(seed, 40);
    let (shards, giver) = (if dice.chance(25) { 3 } else { 2 }, dice.index(2));
    let setup = Setup {
        shards,
        giver,
        receiver: 1 - giver,
        primaries: (0..shards).map(|shard| shard * SITES + dice.index(2)).collect(),
        pace_ms: dice.pick(&[2, 10, 30, 120, 300]),
        action_ms: dice.pick(&[10, 10, 40]),
        lag_ms: (0..shards * SITES).map(|_| dice.pick(&[0, 10, 40, 200])).collect(),
        bus_ms: (0..shards * SITES).map(|_| dice.pick(&[0, 0, 10, 150])).collect(),
        consent_ms: (0..shards).map(|_| dice.pick(&[300, 2_000, 8_000])).collect(),
    };
    let faults = faults(&setup, dice);
    (setup, faults)
}

fn faults(setup: &Setup, dice: &mut Dice) -> Vec<Fault> {
    let step = dice.index(mover::commands(setup).len() + 1);
    let later = |dice: &mut Dice| {
        let within_ms = dice.pick(&[300, 6_000]);
        let after = Trigger::AfterMs(TICK_MS * dice.range(1, within_ms / TICK_MS));
        if dice.chance(50) { after } else { Trigger::Leader(dice.range(1, 16)) }
    };
    let away_ms = |dice: &mut Dice| dice.pick(&[100, 1_500, 5_000, 14_000]) + dice.below(500);
    let mut ends = [setup.primaries[setup.giver], setup.primaries[setup.receiver]];
    ends.rotate_left(dice.index(2));
    let lost_site = Harm::LoseSite(ends[0] % SITES, dice.pick(&[Life::Off, Life::Frozen]));
    let harm = if dice.chance(50) { lost_site } else { Harm::Kill(ends[0]) };
    let mut faults = vec![Fault { trigger: Trigger::Mover(step), harm, lasts_ms: away_ms(dice) }];
    if dice.chance(35) {
        let trigger = if dice.chance(50) { Trigger::Mover(step) } else { later(dice) };
        faults.push(Fault { trigger, harm: Harm::Kill(ends[1]), lasts_ms: away_ms(dice) });
    }
    let deaf_percent = dice.pick(&[0, 30, 100]);
    for m in (0..2 * SITES).filter(|m| !ends.contains(m)) {
        if dice.chance(deaf_percent) {
            let (trigger, lasts_ms) = (Trigger::Mover(dice.index(step + 1)), dice.range(500, 8_000));
            faults.push(Fault { trigger, harm: Harm::MissGossip(m), lasts_ms });
        }
    }
    for (harm, percent, lasts_ms) in [(Harm::ChangeLeader, 30, 400), (Harm::RestartNodes, 20, 1_000)] {
        if dice.chance(percent) {
            let trigger = if dice.chance(25) { Trigger::Mover(dice.index(step + 1)) } else { later(dice) };
            faults.push(Fault { trigger, harm, lasts_ms });
        }
    }
    if dice.chance(40) {
        faults.push(Fault { trigger: Trigger::Mover(step), harm: Harm::FailRepairs, lasts_ms: 12_000 });
    }
    faults
}

impl Setup {
    pub(super) fn spec(&self, shard: usize, max_loss: MaxLoss) -> GroupSpec {
        let members = (shard * SITES..(shard + 1) * SITES).map(|m| MemberSpec {
            name: member(m),
            site: site(m),
            address: address(m),
            priority: if self.primaries[shard] == m { 100 } else { 90 },
            probe: Probe::Native,
        });
        let place = Shard { number: (1..=3).nth(shard).unwrap_or_default(), ..crate::setup::shard() };
        GroupSpec {
            name: name(GroupName::new(format!("g-{}", place.number))),
            kind: GroupKind::Redis(RedisSpec {
                shard: Some(place),
                max_loss,
                durability: primacy_core::Durability::Local,
                rewinds: false,
                ..RedisSpec::default()
            }),
            failover: FailoverMode::Automatic,
            down_after_ms: 1_000,
            members: members.collect(),
            policy: Policy::default(),
        }
    }
}

pub(super) fn address(m: usize) -> Address {
    let (host, port) = crate::redis::member_address(m);
    Address { host, port, tls: false }
}
