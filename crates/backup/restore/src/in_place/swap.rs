//! Fills spare databases of the primary, and swaps them in.

use super::{Mark, RestoreId};
use crate::connection::{Connection, cmd, number, select};
use crate::copy::{self, Census, Copier};
use crate::error::{Check, Error, Result};
use crate::{NAME, marks};
use std::collections::BTreeSet;

pub(super) struct Swap {
    pairs: Vec<Pair>,
}

struct Pair {
    live: u32,
    spare: u32,
    /// Those that were copied into the spare one.
    keys: u64,
}

impl Swap {
    /// A database is spare if it is empty now, was empty then, and no client has selected it.
    pub(super) async fn plan(primary: &mut Connection, census: &Census) -> Result<Swap> {
        let count = primary.setting("databases").await?.and_then(|count| count.parse().ok()).unwrap_or(16);
        let mut used: BTreeSet<u32> = primary.info().await?.keys().into_keys().collect();
        let clients = primary.clients().await?;
        used.extend(
            clients.iter().filter(|client| !client.name.starts_with(NAME)).map(|client| client.database),
        );
        // The mark of the restore needs a spare database in any case.
        let lives = if census.databases.is_empty() { &[0] } else { &census.databases[..] };
        let spares = (1..count).rev().filter(|spare| !used.contains(spare) && !lives.contains(spare));
        let pairs: Vec<_> =
            lives.iter().zip(spares).map(|(live, spare)| Pair { live: *live, spare, keys: 0 }).collect();
        if pairs.len() < lives.len() || lives.iter().any(|live| *live >= count) {
            return Err(Check::Databases.refusal(format!(
                "the data is in the databases {lives:?}, and each needs a spare one; {} has {count}, of which {} are spare; \
                 add --keys '*' --prune, which needs none",
                primary.name,
                pairs.len()
            )));
        }
        Ok(Swap { pairs })
    }

    pub(super) async fn stage(&mut self, copier: &mut Copier<'_>) -> Result<()> {
        copy::check_no_index(copier.target).await?;
        for pair in &mut self.pairs {
            copier.target.select(pair.spare).await?;
            copier.target.call(cmd!["SET", marks::STAGING, ""]).await?;
            pair.check_unused(copier.target).await?;
            pair.keys = copier.copy(pair.live, pair.spare).await?;
        }
        Ok(())
    }

    /// Returns the number of keys. `SWAPDB` tells no client that its cache is outdated, but `FLUSHDB` of any database
    /// tells all of them.
    pub(super) async fn commit(&self, copier: &mut Copier<'_>, id: RestoreId) -> Result<u64> {
        let mut commands = id.mark(Mark::Begin).to_vec();
        commands.extend(copier.functions().await?);
        let primary = &mut *copier.target;
        for pair in &self.pairs {
            if !marks::watch_staging(primary, pair.spare).await? {
                self.mark_again(primary).await?;
                return Err(Error::Interrupted(format!(
                    "a client has emptied database {} during the copy",
                    pair.spare
                )));
            }
            pair.check_unused(primary).await?;
        }
        for database in primary.info().await?.keys().into_keys() {
            if self.pairs.iter().all(|pair| ![pair.live, pair.spare].contains(&database)) {
                commands.extend([select(database), cmd!["FLUSHDB", "ASYNC"]]);
            }
        }
        for Pair { live, spare, .. } in &self.pairs {
            let swap = cmd!["SWAPDB", live.to_string(), spare.to_string()];
            commands.extend([select(*spare), cmd!["DEL", marks::STAGING], swap, cmd!["FLUSHDB", "ASYNC"]]);
        }
        let keys = self.pairs.iter().map(|pair| pair.keys).sum();
        commands.extend(id.mark(Mark::End).into_iter().chain([id.done(keys)]));
        primary.transaction(&commands).await.map(|_| keys)
    }

    /// The copies that came after a `FLUSHALL` have no mark. With one, the next attempt removes them.
    async fn mark_again(&self, primary: &mut Connection) -> Result<()> {
        let marks: Vec<_> = self
            .pairs
            .iter()
            .flat_map(|pair| [select(pair.spare), cmd!["SET", marks::STAGING, ""]])
            .collect();
        primary.pipeline(&marks).await.map(drop)
    }
}

impl Pair {
    /// Gives the selected spare database up if an application has written to it.
    async fn check_unused(&self, primary: &mut Connection) -> Result<()> {
        if number(&primary.call(cmd!["DBSIZE"]).await?) <= self.keys + 1 {
            return Ok(());
        }
        primary.call(cmd!["DEL", marks::STAGING]).await?;
        Err(Error::Failed(format!(
            "an application has begun to use database {}, which now also has {} copied keys; repeat the restore",
            self.spare, self.keys
        )))
    }
}
