//! Which keys a primary takes. Only here does a restore in place choose between a plain server and a shard.

use crate::batches::Batch;
use crate::connection::{Connection, cmd, number};
use crate::copy::{Census, Scan, Selection};
use crate::error::{Error, Result};
use crate::shard::{self, OwnSlots};
use crate::{Recipe, marks};
use std::sync::Arc;

#[derive(Clone)]
pub(crate) enum Keyspace {
    /// A plain server takes any keys in one transaction, and has several databases.
    Whole,
    /// A shard takes the keys of these slots, one slot in a transaction.
    Slots(Arc<OwnSlots>),
}

impl Keyspace {
    pub(crate) async fn read(primary: &mut Connection) -> Result<Keyspace> {
        if primary.info().await?.is_in_cluster_mode() {
            Ok(Keyspace::Slots(Arc::new(OwnSlots::read(primary).await?)))
        } else {
            Ok(Keyspace::Whole)
        }
    }

    /// How many databases a member has. In cluster mode that is one, unless Valkey has a setting for more.
    pub(crate) async fn databases(&self, member: &mut Connection) -> Result<u32> {
        let (setting, default) = match self {
            Keyspace::Whole => ("databases", 16),
            Keyspace::Slots(_) => ("cluster-databases", 1),
        };
        Ok(member.setting(setting).await?.and_then(|count| count.parse().ok()).unwrap_or(default))
    }

    /// The key of a mark.
    pub(crate) fn mark(&self, mark: &str) -> String {
        match self {
            Keyspace::Whole => mark.to_owned(),
            Keyspace::Slots(slots) => slots.mark(mark),
        }
    }

    /// The key of a mark that can be renamed to `key`.
    pub(crate) fn mark_beside(&self, mark: &str, key: &[u8]) -> String {
        match self {
            Keyspace::Whole => mark.to_owned(),
            Keyspace::Slots(_) => shard::beside(mark, key),
        }
    }

    /// The commands that write a batch under a mark. They end with `EXEC` and one further command.
    pub(crate) fn transactions(&self, mark: &str, batch: Batch) -> Result<Vec<Vec<u8>>> {
        match self {
            Keyspace::Whole => {
                let begin = [cmd!["MULTI"], cmd!["INCRBY", mark, batch.keys.to_string()]];
                Ok(begin
                    .into_iter()
                    .chain(batch.commands)
                    .chain([cmd!["EXEC"], cmd!["WATCH", mark]])
                    .collect())
            }
            Keyspace::Slots(slots) => Ok([slots.transactions(&batch.commands)?, vec![cmd!["PING"]]].concat()),
        }
    }

    /// Refuses unless the primary can take every chosen key of `source`.
    pub(crate) async fn check_keys(
        &self,
        source: &mut Connection,
        census: &Census,
        selection: &Selection,
    ) -> Result<()> {
        match self {
            Keyspace::Whole => Ok(()),
            Keyspace::Slots(slots) => slots.check(source, census, selection).await,
        }
    }

    /// The part of a selection in which the backup has every key of its moment, so that the others are newer.
    pub(crate) async fn prunable(&self, recipe: &Recipe, selection: &Selection) -> Result<Selection> {
        match self {
            Keyspace::Slots(_) if selection.prunes => shard::prunable(recipe, selection).await,
            Keyspace::Whole | Keyspace::Slots(_) => Ok(selection.clone()),
        }
    }

    /// Fails if newer keys may have left the primary before they were pruned.
    pub(crate) async fn check_pruned(&self, primary: &mut Connection, selection: &Selection) -> Result<()> {
        match self {
            Keyspace::Slots(slots) if selection.prunes => slots.check_unchanged(primary).await,
            Keyspace::Whole | Keyspace::Slots(_) => Ok(()),
        }
    }
}

/// Makes the first batch depend on its mark. A shard cannot watch a key of another slot.
pub(crate) async fn watch_mark(primary: &mut Connection, database: u32, mark: &str) -> Result<()> {
    match primary.keyspace {
        Keyspace::Whole => {
            marks::watch(primary, database, mark).await?.then_some(()).ok_or_else(Error::emptied)
        }
        Keyspace::Slots(_) => Ok(()),
    }
}

/// The keys of a mark in the selected database. On a shard they may have any hash tag.
pub(crate) async fn keys_of_mark(server: &mut Connection, mark: &str) -> Result<Vec<Vec<u8>>> {
    let mut found = Vec::new();
    match server.keyspace {
        Keyspace::Whole => {
            if number(&server.call(cmd!["EXISTS", mark]).await?) > 0 {
                found.push(mark.into());
            }
        }
        Keyspace::Slots(_) => {
            let pattern = format!("{mark}*");
            let mut scan = Scan::new(&pattern);
            while let Some(keys) = scan.next_with_marks(server).await? {
                found.extend(keys);
            }
        }
    }
    Ok(found)
}

/// Removes all that restores have left on a primary.
pub(crate) async fn clear_marks(server: &mut Connection) -> Result<()> {
    match server.keyspace {
        Keyspace::Whole => {
            marks::remove(server, &marks::SINGLE).await?;
            marks::clear_staging(server).await
        }
        Keyspace::Slots(_) => marks::remove(server, &[marks::PREFIX]).await,
    }
}
