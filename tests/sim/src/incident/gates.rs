//! All clients use gates, and each node has one with a client. So a cut leaves a gate and a client beside the old primary.

use super::{BEGINS_AT_US, Incident, Kind, next_of, quiet_world};
use crate::dice::Dice;
use crate::fault::{self, Act, Fault, OperatorRequest};
use crate::setup::{ClientSetup, Setup};
use primacy_core::{Durability, Entrance, OnNoSite};

pub(super) const SEEDS: u64 = 320;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Variant {
    /// Nothing else happens, and the time counts.
    LostSite,
    /// The primary is silent for about as long as its failover takes, and a node may fail meanwhile.
    Stall,
    /// The key is set shortly before the cut.
    LateKey,
    /// The group degrades shortly before the cut.
    Degraded,
    /// The key is not true.
    DirectClient,
    /// Random faults follow the silence, or come before it.
    Random,
}

pub(super) fn setup(seed: u64) -> Setup {
    use Variant::{Degraded, DirectClient, LateKey, LostSite, Random, Stall};
    let variant =
        next_of(&mut { seed }, &[LostSite, Stall, LateKey, Degraded, DirectClient, Stall, Random, Random]);
    let (mut setup, dice) = (world(seed, variant), &mut Dice::new(seed, 24));
    let at = BEGINS_AT_US + 6_000_000 + dice.below(1_000_000);
    let silence = dice.pick(&[Act::CutPrimarySite, Act::LosePrimarySite, Act::FreezePrimary]);
    setup.faults = vec![Fault::new(at, 8_000_000, Act::CutPrimarySite)];
    setup.calm_at = at + 9_000_000;
    match variant {
        LostSite => {
            (setup.spec.down_after_ms, setup.faults[0].act) = (1_000, silence);
            setup.apply_lag.fill(0);
            setup.disk.fill(1_500);
            setup.incident = Some(Incident::LostSite { at });
        }
        Stall => {
            let (found_us, n) = (setup.spec.down_after_ms * 1_000, dice.index(setup.nodes.len()));
            let besides = dice.pick(&[
                Act::CrashLeader,
                Act::FreezeLeader,
                Act::CrashNode { n },
                Act::FreezeNode { n },
            ]);
            setup.faults = vec![
                Fault::new(at, found_us + dice.below(2_000_000), silence),
                Fault::new(at + dice.below(found_us + 1_000_000), dice.range(20_000, 2_000_000), besides),
            ];
        }
        LateKey => {
            setup.faults.push(Fault::new(
                at - dice.below(5_000_000),
                1,
                Act::Operator(OperatorRequest::SetEntrance),
            ));
        }
        Degraded => {
            // A copy node that sees no candidate acknowledges nothing.
            let before_us = dice.range(1_200_000, 2_200_000);
            for n in (0..setup.nodes.len()).filter(|n| setup.nodes[*n] != 0) {
                let cuts = (1..setup.members.len()).map(|m| Act::CutNodeServer { n, m });
                setup.faults.extend(cuts.map(|cut| Fault::new(at - before_us, before_us + 600_000, cut)));
            }
        }
        DirectClient => setup.clients.push(ClientSetup { site: 0, gate: None, every: 100_000 }),
        Random => {
            (setup.faults, setup.calm_at) = fault::draw(&setup, dice);
            setup.faults.push(Fault::new(at - 8_000_000, dice.range(500_000, 8_000_000), silence));
        }
    }
    setup.end_at = setup.calm_at + 22_000_000;
    setup
}

fn world(seed: u64, variant: Variant) -> Setup {
    let mut setup =
        quiet_world(seed, Kind::Redis, |setup| variant == Variant::Random || setup.members.contains(&2));
    setup.gates.fill(true);
    let client = |(n, site): (usize, &usize)| ClientSetup { site: *site, gate: Some(n), every: 120_000 };
    setup.clients = setup.nodes.iter().enumerate().map(client).collect();
    if let Some(redis) = setup.spec.redis_mut() {
        redis.durability = Durability::Site;
        if variant != Variant::LateKey {
            redis.entrance = Entrance::Gate;
        }
        if variant == Variant::Degraded {
            redis.on_no_site = OnNoSite::Degrade;
        }
    }
    setup
}
