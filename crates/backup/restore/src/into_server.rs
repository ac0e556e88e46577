//! A restore into a server outside any group.

use crate::connection::{Connection, Endpoint, cmd};
use crate::copy::{self, Census, Copier, KeyCount, Selection};
use crate::error::{Check, Result};
use crate::fit::{self, Version};
use crate::scratch::ScratchServer;
use crate::{Existing, Phase, Progress, Recipe, Scratch, feed, keyspace, marks};
use futures::future::BoxFuture;

/// How a server gets its data.
#[derive(Clone, Debug, Default)]
pub struct IntoOptions {
    /// Which keys.
    pub selection: Selection,
    /// What becomes of the server's data.
    pub existing: Existing,
    /// Whether keys are copied from a scratch server also where the server could be fed. It then needs neither
    /// `REPLICAOF` nor a route to this host.
    pub always_copies: bool,
    /// The scratch server for copies, and for a rehearsal.
    pub scratch: Scratch,
}

/// Restores into a server, and returns the number of keys. The server is a primary afterwards.
pub fn into_server<'a>(
    recipe: &'a Recipe,
    endpoint: &'a Endpoint,
    options: &'a IntoOptions,
    progress: &'a Progress,
) -> BoxFuture<'a, Result<u64>> {
    Box::pin(async move {
        let target = &mut options.open(recipe, endpoint).await?;
        if options.copies(endpoint) {
            return options.copy(recipe, target, progress).await;
        }
        // A damaged object must be found before the server's own data is gone.
        if !feed::is_empty(target).await? {
            check_whole(target, recipe, progress).await?;
        }
        let _feed = feed::feed_any_way(target, recipe, progress).await?;
        let keys = count_keys(target).await?;
        feed::release(target).await?;
        keyspace::clear_marks(target).await?;
        // Until this save, the target's dump.rdb has its former data, or the base without the stream.
        target.try_call(cmd!["BGSAVE", "SCHEDULE"]).await?;
        Ok(keys)
    })
}

/// Makes every check, and changes nothing. Counts the keys if this host has a scratch server for them.
pub fn rehearse_into<'a>(
    recipe: &'a Recipe,
    endpoint: &'a Endpoint,
    options: &'a IntoOptions,
    progress: &'a Progress,
) -> BoxFuture<'a, Result<Result<KeyCount>>> {
    Box::pin(async move {
        let target = &mut options.open(recipe, endpoint).await?;
        if options.copies(endpoint) {
            let (source, census) = options.load(recipe, target, progress).await?;
            return source.erase().await.map(|()| Ok(census.count));
        }
        check_whole(target, recipe, progress).await?;
        Ok(crate::rehearse(recipe, &options.scratch, &options.selection, progress).await)
    })
}

impl IntoOptions {
    fn copies(&self, endpoint: &Endpoint) -> bool {
        self.always_copies || self.selection != Selection::ALL || !endpoint.can_be_fed()
    }

    async fn open(&self, recipe: &Recipe, endpoint: &Endpoint) -> Result<Connection> {
        let mut target = endpoint.connect().await?;
        fit::check_free(&mut target).await?;
        fit::check_kind(&endpoint.address.to_string(), &target.info().await?, recipe)?;
        if self.selection == Selection::ALL {
            fit::check_base(&mut target, recipe).await?;
            if self.existing == Existing::Keep && !feed::is_empty(&mut target).await? {
                return Err(Check::NotEmpty
                    .refusal(format!("{} has data; --overwrite deletes all of it", target.name)));
            }
        }
        Ok(target)
    }

    /// Fills the scratch server, and checks that its keys can be copied.
    async fn load(
        &self,
        recipe: &Recipe,
        target: &mut Connection,
        progress: &Progress,
    ) -> Result<(ScratchServer, Census)> {
        let (mut source, info) = (self.scratch.open(recipe).await?, target.info().await?);
        let version = Version::from_info(&source.connection.info().await?);
        fit::check_format(&target.name, Version::from_info(&info), version, "the scratch server")?;
        target.keep_during(Box::pin(source.load(recipe, progress))).await?;
        let census = target.keep_during(copy::census(&mut source.connection, &self.selection)).await?;
        fit::check_database(target, census.databases.last().copied().unwrap_or(0)).await?;
        let is_whole = self.selection == Selection::ALL;
        let staying = info.number(if is_whole { "used_memory_startup" } else { "used_memory" });
        fit::check_memory(&target.name, &info, staying + census.memory_bytes)?;
        if is_whole {
            copy::check_no_index(&mut source.connection).await?;
        } else if self.existing == Existing::Keep {
            let count = self.copier(&mut source, target, progress).await?.count_in_the_way(&census).await?;
            if count > 0 {
                let message = format!("{} has {count} of these keys; --overwrite replaces them", target.name);
                return Err(Check::NotEmpty.refusal(message));
            }
        }
        Ok((source, census))
    }

    async fn copy(&self, recipe: &Recipe, target: &mut Connection, progress: &Progress) -> Result<u64> {
        let (mut source, census) = self.load(recipe, target, progress).await?;
        if feed::is_fed(target).await? {
            feed::erase(target).await?;
        }
        progress.begin(Phase::Copying, census.count.restored);
        let evicted = target.info().await?.number("evicted_keys");
        let mut copier = self.copier(&mut source, target, progress).await?;
        if self.selection == Selection::ALL {
            let flush = (self.existing == Existing::Overwrite).then(|| cmd!["FLUSHALL"]);
            let commands: Vec<_> = copier.functions().await?.into_iter().chain(flush).collect();
            copier.target.pipeline(&commands).await?;
        }
        let keys = copier.copy_over(&census, &self.selection).await?;
        copy::check_no_eviction(target, evicted).await?;
        source.erase().await.map(|()| keys)
    }

    async fn copier<'a>(
        &'a self,
        source: &'a mut ScratchServer,
        target: &'a mut Connection,
        progress: &'a Progress,
    ) -> Result<Copier<'a>> {
        let value_bytes_max = copy::value_bytes_max(target).await?;
        let (source, selection) = (&mut source.connection, &self.selection);
        Ok(Copier {
            source,
            target,
            selection,
            existing: self.existing,
            value_bytes_max,
            guard: None,
            progress,
        })
    }
}

async fn check_whole(target: &mut Connection, recipe: &Recipe, progress: &Progress) -> Result<()> {
    let mut recipe = recipe.clone();
    while let Err(error) = fit::check_whole(target, &recipe, progress).await {
        recipe = recipe.after(error).await?;
    }
    Ok(())
}

/// A census lists every key, so it is left to data that needs it.
async fn count_keys(target: &mut Connection) -> Result<u64> {
    let info = target.info().await?;
    let mut is_plain = !info.has_expiring_keys();
    for mark in marks::SINGLE.into_iter().chain([marks::STAGING]) {
        is_plain &= marks::databases_with(target, mark).await?.is_empty();
    }
    if is_plain {
        return Ok(info.keys().values().sum());
    }
    Ok(copy::census(target, &Selection::ALL).await?.count.restored)
}
