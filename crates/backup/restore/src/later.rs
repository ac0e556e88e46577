//! Counts the writes that a restore in place sets aside.

use crate::commands::{Command, Commands};
use crate::error::{Error, Result};
use crate::in_place::Mark;
use crate::recipe::mark_of;
use crate::{Recipe, RestoreId, marks};
use futures::future::BoxFuture;
use primacy_backup_store::{Catalogue, Point};
use primacy_base::WallTime;
use primacy_runtime::{now, sleep};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a write may take to reach the store.
pub(crate) const STORED_WITHIN: Duration = Duration::from_secs(30);
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The writes after a moment, as the primary has passed them on. An expiry is a deletion there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LaterWrites {
    /// How often each command came.
    pub commands: BTreeMap<String, u64>,
    /// Their size in the stream.
    pub bytes: u64,
    /// Up to when they are counted.
    pub until: WallTime,
}

/// Those up to the newest moment of the backup. Fails if a gap lies between.
pub fn later_writes(recipe: &Recipe) -> BoxFuture<'_, Result<LaterWrites>> {
    Box::pin(async move {
        let catalogue = recipe.backup.catalogue().await?;
        count(recipe, &catalogue, &catalogue.latest()?).await
    })
}

/// Those up to a restore that has happened. It waits until the backup has that restore.
pub fn set_aside(recipe: &Recipe, id: RestoreId) -> BoxFuture<'_, Result<LaterWrites>> {
    Box::pin(async move {
        let until = now().after(STORED_WITHIN);
        while now() < until {
            let catalogue = recipe.backup.catalogue().await?;
            if let Some(end) = mark_of(&recipe.backup, &catalogue, id, Mark::End).await? {
                return count(recipe, &catalogue, &Point { time: end.time, ..end.before }).await;
            }
            sleep(LOOK_EVERY).await;
        }
        Err(Error::Failed("the backup has not recorded the restore".to_owned()))
    })
}

async fn count(recipe: &Recipe, catalogue: &Catalogue, to: &Point) -> Result<LaterWrites> {
    let (mut database, chunks) = recipe.backup.read_between(catalogue, &recipe.plan.point, to).await?;
    let (mut commands, mut later, mut staging) =
        (Commands::new(chunks), LaterWrites::default(), BTreeSet::new());
    let mut note = |command: Command<'_>| {
        if let Some(next) = command.selects() {
            database = next;
        } else if command.word(1) == marks::STAGING.as_bytes() {
            staging.insert(database);
        } else if staging.contains(&database) && command.is("FLUSHDB") {
            staging.remove(&database);
        } else if !(is_bookkeeping(command) || (staging.contains(&database) && command.is("RESTORE"))) {
            *later.commands.entry(command.name()).or_default() += 1;
            later.bytes += command.0.len() as u64;
        }
    };
    while commands.next(&mut note).await?.is_some() {}
    Ok(LaterWrites { until: to.time, ..later })
}

fn is_bookkeeping(command: Command<'_>) -> bool {
    if command.is("FUNCTION") {
        return command.word(2).starts_with(b"primacy") || marks::is_of_epoch(command.word(3));
    }
    command.is("MULTI") || command.is("EXEC") || command.word(1).starts_with(marks::PREFIX.as_bytes())
}
