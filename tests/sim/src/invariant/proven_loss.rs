//! `proven_loss_holds`: where the history says "0 lost" or "up to", the old primary has acknowledged no more than that
//! beyond what the new one has. No exemption applies: without a proof the history must say estimate or unknown.

use crate::world::World;

/// Runs when the whole run has ended, because a former primary may be measured long after its transition.
pub(crate) fn check(world: &mut World) {
    let Some(group) = world.truth.group().filter(|_| world.is_redis()) else { return };
    let broken = world.truth.promotions.windows(2).find_map(|pair| {
        let (old, new) = (&pair[0], &pair[1]);
        let t = group.transition.iter().chain(&group.history).find(|t| t.epoch.0 == new.epoch)?;
        let claimed = t.lost.bytes().filter(|_| t.lost.precision().is_proven())?;
        let lost = world.truth.writes.iter().filter(|write| {
            let accepted = write.accepted.filter(|_| write.acked_at.is_some());
            accepted.is_some_and(|(_, epoch, place, _)| {
                epoch == old.epoch && !world.histories.continues(place, new.start)
            })
        });
        let bytes: u64 = lost.map(|write| write.bytes).sum();
        (bytes > claimed).then(|| {
            format!(
                "transition {} ({}) lost {bytes} acknowledged bytes and claims {}",
                t.epoch, t.cause, t.lost
            )
        })
    });
    if let Some(text) = broken {
        world.violate("proven_loss_holds", text);
    }
}
