//! The link of one site keeps failing. The group has `failback`, and loses its leader after it has left the site.

use super::{BEGINS_AT_US, Incident, Kind, next_of, quiet_world};
use crate::fault::{Act, Fault};
use crate::setup::Setup;
use crate::world::World;

const KINDS: [Kind; 4] = [Kind::Redis, Kind::Redis, Kind::Endpoint, Kind::Kafka];
/// For how many milliseconds the link is down, and then up.
const RHYTHMS: [(u64, u64); 6] =
    [(800, 1_200), (1_500, 1_500), (2_500, 700), (2_500, 3_500), (2_000, 15_000), (7_000, 8_000)];
/// The site of the first primary, and that of a standby.
const SITES: [usize; 2] = [0, 1];
pub(super) const VARIANTS: u64 = (KINDS.len() * RHYTHMS.len() * SITES.len()) as u64;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Flapping {
    pub(crate) site: usize,
    /// From this time on the site must have no work.
    pub(crate) left_by: u64,
    /// The consensus that ships has a pre-vote. Without it each return of the link deposes the leader, which is a harder
    /// test where a failure lasts long enough to be recorded.
    has_pre_vote: bool,
}

pub(super) fn setup(seed: u64) -> Setup {
    let digits = &mut { seed };
    let (kind, (down_ms, up_ms), site) =
        (next_of(digits, &KINDS), next_of(digits, &RHYTHMS), next_of(digits, &SITES));
    let mut setup = quiet_world(seed, kind, |setup| setup.members.contains(&2));
    setup.spec.policy.failback_ms = Some(2_000);
    let period_us = (down_ms + up_ms) * 1_000;
    let left_by = BEGINS_AT_US + (5 * period_us).max(60_000_000);
    let cuts = (BEGINS_AT_US..left_by + 5_000_000).step_by(period_us as usize);
    setup.faults = cuts.map(|at| Fault::new(at, down_ms * 1_000, Act::CutSite { site })).collect();
    // In some runs the link is also too slow for a switchover, and for an estimate of the loss.
    let is_slow = seed.is_multiple_of(KINDS.len() as u64) && site == 0 && up_ms < 1_000;
    if let Some(redis) = setup.spec.redis_mut().filter(|_| is_slow) {
        redis.max_loss = primacy_core::MaxLoss::Any;
        let slow = |b| Fault::new(BEGINS_AT_US, left_by - BEGINS_AT_US, Act::Slow { a: 0, b, by: 150_000 });
        setup.faults.extend([slow(1), slow(2)]);
    }
    // The next leader sees no failure itself.
    setup.faults.push(Fault::new(left_by + 15_000_000, 1_000_000, Act::CrashLeader));
    (setup.calm_at, setup.end_at) = (left_by + 17_000_000, left_by + 40_000_000);
    // Without a pre-vote, no leader of a run with a slow link would last as long as the passive bound.
    let has_pre_vote = down_ms < 1_000 || is_slow || crate::Dice::new(seed, 23).chance(50);
    setup.incident = Some(Incident::Flapping(Flapping { site, left_by, has_pre_vote }));
    setup
}

impl World {
    /// Whether the node `n` starts no election, because the other sites have a leader.
    pub(crate) fn loses_pre_vote(&self, n: usize) -> bool {
        let Some(Incident::Flapping(flapping)) = self.setup.incident else { return false };
        flapping.has_pre_vote && self.setup.nodes[n] == flapping.site && self.acting_leader().is_some()
    }
}
