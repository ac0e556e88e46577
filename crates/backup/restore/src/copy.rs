//! Copies keys from a scratch server to a primary, as ordinary writes.

use crate::batches::{Batch, Batches};
use crate::connection::{Connection, bytes, cmd, items, number};
use crate::error::{Check, Error, Result};
use crate::in_place::Guard;
use crate::{Existing, Progress, marks};
use primacy_base::Slots;
use primacy_resp::{Value, slot};

/// Which keys a restore brings back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// Only the keys that match this pattern of `SCAN`. Without one, no newer key stays.
    pub pattern: Option<String>,
    /// Whether newer keys that match the pattern are deleted.
    pub prunes: bool,
    /// Only the keys of this database. The others and the functions stay as they are.
    pub database: Option<u32>,
    /// Only the keys of these slots of a Redis Cluster.
    pub slots: Option<Slots>,
}

/// The keys of a moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyCount {
    /// The number of keys that are restored.
    pub restored: u64,
    /// The number of keys that have expired since the moment. They cannot be listed, so a pattern does not filter them.
    pub expired: u64,
}

/// What a fed server has of a selection.
pub(crate) struct Census {
    pub(crate) count: KeyCount,
    /// The databases with such keys, in their order.
    pub(crate) databases: Vec<u32>,
    pub(crate) memory_bytes: u64,
}

/// Copies between the selected databases of two servers.
pub(crate) struct Copier<'a> {
    pub(crate) source: &'a mut Connection,
    pub(crate) target: &'a mut Connection,
    pub(crate) selection: &'a Selection,
    pub(crate) existing: Existing,
    pub(crate) value_bytes_max: usize,
    /// Set if the target is the primary of a group.
    pub(crate) guard: Option<Guard<'a>>,
    pub(crate) progress: &'a Progress,
}

/// A `SCAN` of the selected database.
pub(crate) struct Scan<'a> {
    pattern: &'a str,
    slots: Option<&'a Slots>,
    cursor: Option<Vec<u8>>,
}

impl Selection {
    /// All keys and functions.
    pub const ALL: Selection = Selection { pattern: None, prunes: false, database: None, slots: None };

    /// Whether a newer key is deleted, if it is among the chosen ones.
    pub(crate) fn deletes_newer(&self) -> bool {
        self.prunes || self.pattern.is_none()
    }

    pub(crate) fn has_database(&self, database: u32) -> bool {
        self.database.is_none_or(|chosen| chosen == database)
    }

    pub(crate) fn scan(&self) -> Scan<'_> {
        Scan { slots: self.slots.as_ref(), ..Scan::new(self.pattern.as_deref().unwrap_or("*")) }
    }
}

impl<'a> Scan<'a> {
    pub(crate) fn new(pattern: &'a str) -> Scan<'a> {
        Scan { pattern, slots: None, cursor: Some(b"0".to_vec()) }
    }

    pub(crate) async fn next(&mut self, server: &mut Connection) -> Result<Option<Vec<Vec<u8>>>> {
        let page = self.next_with_marks(server).await?;
        let is_chosen = |key: &Vec<u8>| {
            !key.starts_with(marks::PREFIX.as_bytes())
                && self.slots.is_none_or(|slots| slots.contains(slot(key)))
        };
        Ok(page.map(|keys| keys.into_iter().filter(is_chosen).collect()))
    }

    pub(crate) async fn next_with_marks(&mut self, server: &mut Connection) -> Result<Option<Vec<Vec<u8>>>> {
        let Some(cursor) = self.cursor.take() else { return Ok(None) };
        let page = server.call(cmd!["SCAN", cursor, "MATCH", self.pattern, "COUNT", "1000"]).await?;
        self.cursor = items(&page).first().map(|next| bytes(next).to_vec()).filter(|next| next != b"0");
        let keys = items(&page).iter().skip(1).flat_map(items).map(bytes);
        Ok(Some(keys.map(<[u8]>::to_vec).collect()))
    }
}

pub(crate) async fn census(server: &mut Connection, selection: &Selection) -> Result<Census> {
    let (info, staging) = (server.info().await?, marks::databases_with(server, marks::STAGING).await?);
    let mut census = Census { count: KeyCount::default(), databases: vec![], memory_bytes: 0 };
    let (mut databases, mut alive) = (info.keys(), 0);
    let mut own = 0;
    databases.retain(|database, _| !staging.contains(database) && selection.has_database(*database));
    for database in databases.keys() {
        server.select(*database).await?;
        let (mut scan, mut count) = (Selection::ALL.scan(), 0);
        while let Some(keys) = scan.next(server).await? {
            count += keys.len() as u64;
        }
        alive += count;
        for mark in marks::SINGLE {
            own += number(&server.call(cmd!["EXISTS", mark]).await?);
        }
        if *selection != Selection::ALL {
            (scan, count) = (selection.scan(), 0);
            while let Some(keys) = scan.next(server).await? {
                census.memory_bytes += server.sizes(&keys).await?.iter().sum::<u64>();
                count += keys.len() as u64;
            }
        }
        census.count.restored += count;
        census.databases.extend((count > 0).then_some(*database));
    }
    census.count.expired = databases.values().sum::<u64>().saturating_sub(alive + own);
    if *selection == Selection::ALL {
        census.memory_bytes = if alive == 0 { 0 } else { info.data_bytes() };
    }
    Ok(census)
}

/// A search index is no key, and does not notice a swap of databases.
pub(crate) async fn check_no_index(server: &mut Connection) -> Result<()> {
    if server.try_call(cmd!["FT._LIST"]).await?.is_none_or(|list| items(&list).is_empty()) {
        return Ok(());
    }
    Err(Check::Indexes.refusal(format!(
        "{} has search indexes, which this way does not restore; create those that are missing, and add --keys '*' --prune",
        server.name
    )))
}

/// `before` is the server's count of evicted keys before the copy.
pub(crate) async fn check_no_eviction(server: &mut Connection, before: u64) -> Result<()> {
    if server.info().await?.number("evicted_keys") == before {
        return Ok(());
    }
    Err(Error::Failed(format!("{} has evicted keys during the copy; raise its maxmemory", server.name)))
}

/// A server closes the connection over a larger value.
pub(crate) async fn value_bytes_max(server: &mut Connection) -> Result<usize> {
    Ok(server.setting("proto-max-bulk-len").await?.and_then(|bytes| bytes.parse().ok()).unwrap_or(usize::MAX))
}

impl Copier<'_> {
    /// Returns the number of keys.
    pub(crate) async fn copy(&mut self, from: u32, to: u32) -> Result<u64> {
        self.source.select(from).await?;
        self.enter(to).await?;
        let (mut batches, mut count) =
            (Batches::new(self.selection, self.existing, self.target.keyspace.clone()), 0);
        while let Some(batch) = self.target.keep_during(batches.next(self.source)).await? {
            count += batch.keys as u64;
            self.write(batch).await?;
        }
        Ok(count)
    }

    /// Copies each database into the one of its number, and deletes the keys of `pruned` that must not stay.
    pub(crate) async fn copy_over(&mut self, census: &Census, pruned: &Selection) -> Result<u64> {
        let mut count = 0;
        for database in &census.databases {
            count += self.copy(*database, *database).await?;
        }
        if *self.selection != Selection::ALL && self.selection.deletes_newer() {
            for database in self.databases_of_target().await? {
                self.enter(database).await?;
                let mut scan = pruned.scan();
                while let Some(keys) = self.next_of_target(&mut scan, census, database).await? {
                    let mut batch = Batch::default();
                    for (key, _) in keys.iter().filter(|(_, existed)| !existed) {
                        batch.push(cmd!["UNLINK", key]);
                    }
                    self.write(batch).await?;
                }
            }
        }
        Ok(count)
    }

    /// The keys of the target that [`Copier::copy_over`] would replace or delete.
    pub(crate) async fn count_in_the_way(&mut self, census: &Census) -> Result<usize> {
        let (keeps_newer, mut count) = (!self.selection.deletes_newer(), 0);
        for database in self.databases_of_target().await? {
            let mut scan = self.selection.scan();
            while let Some(keys) = self.next_of_target(&mut scan, census, database).await? {
                count += keys.iter().filter(|(_, existed)| *existed || !keeps_newer).count();
            }
        }
        Ok(count)
    }

    /// The commands that give the target the functions of the source.
    pub(crate) async fn functions(&mut self) -> Result<Vec<Vec<u8>>> {
        let (wanted, present) = (self.source.libraries().await?, self.target.libraries().await?);
        let deletions = present.difference(&wanted).map(|(name, _)| cmd!["FUNCTION", "DELETE", name]);
        let loads = wanted.difference(&present).map(|(_, code)| cmd!["FUNCTION", "LOAD", "REPLACE", code]);
        Ok(deletions.chain(loads).collect())
    }

    async fn databases_of_target(&mut self) -> Result<Vec<u32>> {
        Ok(self
            .target
            .info()
            .await?
            .keys()
            .into_keys()
            .filter(|it| self.selection.has_database(*it))
            .collect())
    }

    /// Some keys of the target, each with whether the source has it.
    async fn next_of_target(
        &mut self,
        scan: &mut Scan<'_>,
        census: &Census,
        database: u32,
    ) -> Result<Option<Vec<(Vec<u8>, bool)>>> {
        self.target.select(database).await?;
        let Some(keys) = scan.next(self.target).await? else { return Ok(None) };
        let mut answers = vec![Value::Nil; keys.len()];
        if census.databases.contains(&database) {
            self.source.select(database).await?;
            let questions: Vec<_> = keys.iter().map(|key| cmd!["EXISTS", key]).collect();
            answers = self.source.pipeline(&questions).await?;
        }
        Ok(Some(keys.into_iter().zip(answers.iter().map(|answer| number(answer) > 0)).collect()))
    }

    async fn enter(&mut self, database: u32) -> Result<()> {
        match &self.guard {
            Some(guard) => guard.enter(self.target, database).await,
            None => self.target.select(database).await,
        }
    }

    async fn write(&mut self, batch: Batch) -> Result<()> {
        if batch.value_bytes_max > self.value_bytes_max {
            let (name, size) = (&self.target.name, batch.value_bytes_max.div_ceil(1 << 20));
            return Err(Check::Memory.refusal(format!(
                "one value has {size} MiB; raise proto-max-bulk-len of {name} and of its replicas"
            )));
        }
        self.progress.advance(batch.keys);
        match (&mut self.guard, &batch.new_key) {
            _ if batch.commands.is_empty() => Ok(()),
            (Some(guard), _) => guard.write(self.target, batch).await,
            (None, None) => self.target.pipeline(&batch.commands).await.map(drop),
            (None, Some(key)) => {
                if self
                    .target
                    .pipeline(&[cmd!["WATCH", key], cmd!["EXISTS", key]])
                    .await?
                    .iter()
                    .any(|it| number(it) > 0)
                {
                    let message = format!(
                        "{} has got one of these keys meanwhile; --overwrite replaces it",
                        self.target.name
                    );
                    return Err(Check::NotEmpty.refusal(message));
                }
                self.target.transaction(&batch.commands).await.map(drop)
            }
        }
    }
}
