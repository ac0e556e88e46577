//! The primary of a group without a fence is cut off, and serves a client for far longer than any estimate assumes. With an
//! even seed it returns with its data. With an odd one it loses power before that.

use super::{BEGINS_AT_US, Kind, quiet_world, restart::Stop};
use crate::fault::{Act, Fault};
use crate::setup::{ClientSetup, Setup};
use primacy_core::{Durability, FencePolicy, MaxLoss};

pub(super) const SEEDS: u64 = 8;
const CUT_US: u64 = 90_000_000;

pub(super) fn setup(seed: u64) -> Setup {
    let mut setup = quiet_world(seed, Kind::Redis, |_| true);
    if let Some(redis) = setup.spec.redis_mut() {
        (redis.fence, redis.durability, redis.max_loss) =
            (FencePolicy::None, Durability::Async, MaxLoss::Any);
    }
    let (site, healed_at) = (setup.members[0], BEGINS_AT_US + CUT_US);
    setup.clients = vec![ClientSetup { site, gate: None, every: 200_000 }];
    setup.faults.push(Fault::new(BEGINS_AT_US, CUT_US, Act::CutSite { site }));
    let power_cut = Act::StopServer { m: 0, stop: Stop::PowerCut };
    setup.faults.extend((seed % 2 == 1).then(|| Fault::new(healed_at - 1_000_000, 1_000_000, power_cut)));
    (setup.calm_at, setup.end_at) = (healed_at, healed_at + 24_000_000);
    setup
}
