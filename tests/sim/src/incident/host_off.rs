//! The host of the primary loses power while replicas that are no members keep any wait from proving the fence. An operator
//! declares that it is off. It may boot again at any time, and its site or the leader may fail too.

use super::{BEGINS_AT_US, Kind, quiet_world, restart::Stop};
use crate::dice::Dice;
use crate::fault::{Act, Fault, OperatorRequest};
use crate::setup::Setup;

pub(super) const SEEDS: u64 = 100;

pub(super) fn setup(seed: u64) -> Setup {
    let (mut setup, dice) = (quiet_world(seed, Kind::Redis, |_| true), &mut Dice::new(seed, 22));
    let off_us = dice.range(2_000_000, 15_000_000);
    let faults = &mut setup.faults;
    faults.extend(
        (1..setup.members.len()).map(|_| Fault::new(BEGINS_AT_US - 2_000_000, 3_000_000, Act::Unmanaged)),
    );
    faults.push(Fault::new(BEGINS_AT_US, off_us, Act::StopServer { m: 0, stop: Stop::PowerCut }));
    let besides = dice.pick(&[Act::CutSite { site: 0 }, Act::CrashLeader, Act::FreezeLeader]);
    faults.push(Fault::new(BEGINS_AT_US + dice.below(4_000_000), dice.range(500_000, 10_000_000), besides));
    let attempts = (BEGINS_AT_US..BEGINS_AT_US + off_us).step_by(dice.range(1_200_000, 8_000_000) as usize);
    faults.extend(attempts.map(|at| Fault::new(at, 1, Act::Operator(OperatorRequest::HostIsOff))));
    (setup.calm_at, setup.end_at) = (BEGINS_AT_US + 16_000_000, BEGINS_AT_US + 40_000_000);
    setup
}
