//! Proves that a backup can be restored: a base with the stream up to the next base has the data of that base.

use crate::compare::{differing_keys, with_expired_fields};
use crate::connection::{Connection, Libraries, cmd, text};
use crate::error::{Error, Result};
use crate::{Progress, Recipe, Scratch, feed};
use futures::future::BoxFuture;
use primacy_backup_store::Backup;
use primacy_base::WallTime;
use primacy_runtime::now;
use std::time::Duration;

/// A restore whose result was right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proof {
    /// The moment that was restored.
    pub at: WallTime,
    /// The number of keys at that moment.
    pub keys: u64,
    /// The time of the restore, without the comparison.
    pub took: Duration,
}

/// Tests the newest two bases that the stream joins. None if there are no such two. It leaves out what is known to be `unusable`.
pub fn prove<'a>(
    backup: &'a Backup,
    unusable: &'a [String],
    scratch: &'a Scratch,
) -> BoxFuture<'a, Result<Option<Proof>>> {
    Box::pin(async move {
        let began = now();
        let catalogue = backup.catalogue_without(unusable).await?;
        let Some((plan, next)) = catalogue.proof() else { return Ok(None) };
        let (from, at) = (plan.base.time, next.time);
        let mut alone = catalogue.plan(&next.point())?;
        // Two bases of an idle group may have one position.
        alone.base = next;
        let (replayed, alone) =
            (Recipe::of(backup, &catalogue, plan).await?, Recipe::of(backup, &catalogue, alone).await?);
        let (mut scratch, progress) = (scratch.open(&alone).await?, Progress::default());
        let server = &mut scratch.connection;
        let _feed = feed::feed(server, &replayed, &progress).await?;
        let (took, counts) = (now().since(began), server.info().await?.keys());
        let (libraries, digest) = contents(server).await?;
        feed::erase(server).await?;
        let _feed = feed::feed(server, &alone, &progress).await?;
        let (wanted_counts, wanted) = (server.info().await?.keys(), contents(server).await?);
        let mut differences = Vec::new();
        if digest != wanted.1 {
            differences = differing_keys(server, [&alone, &replayed]).await?;
        }
        differences.extend((counts != wanted_counts).then(|| "the number of keys".to_owned()));
        differences.extend((libraries != wanted.0).then(|| "the functions".to_owned()));
        scratch.erase().await?;
        if !differences.is_empty() {
            return Err(Error::WrongData(format!(
                "the base of {from} with the stream gives other data than the base of {at}, such as {}; do not trust the moments between them",
                differences.join(", ")
            )));
        }
        Ok(Some(Proof { at, keys: counts.values().sum(), took }))
    })
}

/// The functions and the digest of the keys, whatever the time is.
async fn contents(server: &mut Connection) -> Result<(Libraries, String)> {
    let libraries = server.libraries().await?;
    let digest =
        with_expired_fields(server, async |server| server.call(cmd!["DEBUG", "DIGEST"]).await).await?;
    Ok((libraries, text(&digest)))
}
