//! `restorable_is_true`: each moment that `status` calls restorable restores to what the primary had then.
//!
//! The operator restores the ends of each window, and a random moment between them, into a server of its own.

use super::SECOND_US;
use crate::executor::WALL_START_US;
use crate::whole::Scene;
use crate::whole::files::scratch_server;
use crate::whole::history::COUNTER;
use crate::whole::servers::OPERATORS_SCRATCH;
use primacy_backup_restore::{Existing, IntoOptions, Moment, Progress, Recipe, into_server};
use primacy_backup_store::Versions;
use primacy_core::WallTime;

/// A write has the time at which the recorder read it from a standby. So a moment may lack the writes of this time.
const LATE_MAX_US: u64 = 5 * SECOND_US;

pub(in crate::whole) async fn check(scene: &Scene) {
    let Some(backup) = scene.status().await.and_then(|report| report.group.backup) else { return };
    for window in backup.windows {
        let between_us = scene.dice(4).range(window.from_us, window.until_us);
        for at_us in [window.from_us, between_us, window.until_us] {
            let restored = restore(scene, WallTime(at_us)).await;
            if let Err(why) = restored.and_then(|(number, timed_until)| {
                compare(scene, at_us - WALL_START_US, timed_until.0 - WALL_START_US, number)
            }) {
                let [at, from, until] =
                    [at_us, window.from_us, window.until_us].map(|us| (us - WALL_START_US) as f64 / 1e6);
                return scene
                    .violate("restorable_is_true", format!("{at} s, within {from} to {until} s: {why}"));
            }
            scene.count("moments_restored");
        }
    }
}

/// Returns the value of the counter, and the moment up to which the restore claims to have all writes.
async fn restore(scene: &Scene, at: WallTime) -> Result<(u64, WallTime), String> {
    let config = scene.files.node_config(1).ok_or("no node.toml")?;
    let backup = config.backup.open(&scene.files.spec, Versions::Current)?;
    let recipe = Recipe::find(&backup, &Moment::At(at, None)).await.map_err(|why| why.to_string())?;
    let options = IntoOptions { existing: Existing::Overwrite, ..IntoOptions::default() };
    let (server, progress) = (scratch_server(OPERATORS_SCRATCH), Progress::default());
    into_server(&recipe, &server, &options, &progress).await.map_err(|why| why.to_string())?;
    let number = scene.servers.with(OPERATORS_SCRATCH, |server| server.data().number(COUNTER)).unwrap_or(0);
    Ok((number, recipe.untimed_from.unwrap_or(at).min(at)))
}

fn compare(scene: &Scene, at_us: u64, timed_until_us: u64, number: u64) -> Result<(), String> {
    let checker = scene.cluster.checker();
    let history = &checker.truth.history;
    let begun = history.writes_before(at_us + 1_000);
    // What a failover has lost may be missing.
    let is_kept = history.losses_us.is_empty();
    let earlier = history.within(&(0..timed_until_us.saturating_sub(LATE_MAX_US))).last().filter(|_| is_kept);
    match earlier {
        _ if number > begun => Err(format!("the counter is {number}, and only {begun} writes had begun")),
        Some(write) if number < write.number => Err(format!("the counter is {number}, long after {write:?}")),
        Some(_) | None => Ok(()),
    }
}
