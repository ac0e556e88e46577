//! Counts the writes that a restore in place sets aside.
//!
//! The command of `--before` and the writes of a canary do not count. With `--keys` the count is a bound: the writes
//! with a matching argument, and those that replace a database.

use crate::commands::{Command, Commands};
use crate::error::{Error, Result};
use crate::in_place::Mark;
use crate::moment::{CLOCKS_DIFFER_MAX, mark_of};
use crate::{Moment, Progress, Recipe, RestoreId, RestoreOutcome, Selection, marks};
use futures::future::BoxFuture;
use primacy_backup_store::{Backup, Catalogue, EMPTY_DUMP_BYTES, PATIENCE, Point};
use primacy_base::WallTime;
use primacy_runtime::sleep;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a write may take to reach the store.
pub(crate) const STORED_WITHIN: Duration = PATIENCE;
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The writes after a moment, as the primary has passed them on. An expiry is a deletion there. With a pattern, they
/// are those that may have changed a matching key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LaterWrites {
    /// How often each command came.
    pub commands: BTreeMap<String, u64>,
    /// The size of the writes in the stream.
    pub bytes: u64,
    /// The time up to which the writes are counted.
    pub until: WallTime,
    /// The spare databases to which an application has written during the copy. A swap moves these writes along.
    pub shared_databases: Vec<u32>,
    /// Whether keys have come from another shard.
    pub(crate) has_imports: bool,
    /// The first of them, also if its copies were removed since.
    first_shared: Option<u32>,
}

struct Counter<'a> {
    selection: &'a Selection,
    later: LaterWrites,
    database: u32,
    author: Author,
    staging: Vec<u32>,
}

/// Who has sent the present transaction. Each one of a restore begins with a mark.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Author {
    Undecided,
    Application,
    Restore,
}

/// Counts the writes from the recipe's moment to the newest moment of the backup. Fails if a gap lies between.
pub fn later_writes<'a>(recipe: &'a Recipe, selection: &'a Selection) -> BoxFuture<'a, Result<LaterWrites>> {
    Box::pin(async move {
        let catalogue = recipe.catalogue().await?;
        count(recipe, selection, &catalogue, &catalogue.latest()?).await
    })
}

/// Counts the writes from the recipe's moment to the completed restore `id`. Waits until the backup has that restore.
pub fn set_aside<'a>(
    recipe: &'a Recipe,
    selection: &'a Selection,
    id: RestoreId,
    progress: &'a Progress,
) -> BoxFuture<'a, Result<LaterWrites>> {
    Box::pin(async move {
        let catalogue = recipe.catalogue().await?;
        let (catalogue, end) =
            wait_for_mark(recipe.own_backup(), catalogue, id, Mark::End, progress.stored_until()).await?;
        count(recipe, selection, &catalogue, &end).await
    })
}

/// A spare database to which an application has written while that restore had copies in it. The backup needs only the
/// time of the restore itself.
pub fn shared_database(
    backup: &Backup,
    id: RestoreId,
    outcome: RestoreOutcome,
) -> BoxFuture<'_, Result<Option<u32>>> {
    Box::pin(async move {
        let mark = match outcome {
            RestoreOutcome::Restored(_) => Mark::End,
            RestoreOutcome::CopiesRemoved => Mark::Removal,
        };
        let catalogue = backup.catalogue_since(id.0.before(CLOCKS_DIFFER_MAX)).await?;
        let (catalogue, end) = wait_for_mark(backup, catalogue, id, mark, None).await?;
        let start = Recipe::find(backup, &Moment::At(id.0, None)).await?;
        Ok(count(&start, &Selection::ALL, &catalogue, &end).await?.first_shared)
    })
}

async fn wait_for_mark(
    backup: &Backup,
    mut catalogue: Catalogue,
    id: RestoreId,
    mark: Mark,
    mut searched_until: Option<WallTime>,
) -> Result<(Catalogue, Point)> {
    for _ in 0..STORED_WITHIN.as_millis() / LOOK_EVERY.as_millis() {
        if let Some(found) = mark_of(backup, &catalogue, id, mark, searched_until).await? {
            return Ok((catalogue, Point { time: found.time, ..found.before }));
        }
        searched_until = Some(catalogue.latest()?.time);
        sleep(LOOK_EVERY).await;
        backup.refresh(&mut catalogue).await?;
    }
    Err(Error::Failed("the backup has not recorded the restore".to_owned()))
}

async fn count(
    recipe: &Recipe,
    selection: &Selection,
    catalogue: &Catalogue,
    to: &Point,
) -> Result<LaterWrites> {
    let (database, chunks) = recipe.backup.read_between(catalogue, &recipe.plan.point, to).await?;
    let (mut commands, later) =
        (Commands::new(chunks), LaterWrites { until: to.time, ..LaterWrites::default() });
    let mut counter = Counter { selection, later, database, author: Author::Application, staging: vec![] };
    while commands.next(|command| counter.read(command)).await?.is_some() {}
    Ok(counter.later)
}

impl Counter<'_> {
    fn read(&mut self, command: Command<'_>) {
        let name = command.name();
        self.later.has_imports |= command.imports();
        match name.as_str() {
            "CLUSTER" if command.moves_slots() => {}
            "SELECT" => self.database = command.selects().unwrap_or(0),
            "MULTI" => self.author = Author::Undecided,
            "EXEC" => self.author = Author::Application,
            "HINCRBY" if command.word(1).starts_with(b"primacy:canary") => {}
            // The empty write of a gate at a shard.
            "FUNCTION" if command.word(1) == b"RESTORE" && command.word(2).len() == EMPTY_DUMP_BYTES => {}
            "FUNCTION" if command.word(2).starts_with(b"primacy") || marks::is_of_epoch(command.word(3)) => {}
            _ => {
                let is_mark = command.word(1).starts_with(marks::PREFIX.as_bytes());
                if self.author == Author::Undecided {
                    self.author = if is_mark { Author::Restore } else { Author::Application };
                }
                self.follow_staging(&name, command);
                if !is_mark && self.author == Author::Application {
                    self.add(name, command);
                }
            }
        }
    }

    fn follow_staging(&mut self, name: &str, command: Command<'_>) {
        match (name, command.word(1) == marks::STAGING.as_bytes()) {
            ("FLUSHALL", _) => self.staging.clear(),
            ("FLUSHDB", _) | ("DEL" | "UNLINK", true) => self.staging.retain(|one| *one != self.database),
            (_, true) if !self.staging.contains(&self.database) => self.staging.push(self.database),
            _ => {}
        }
        self.later.shared_databases.retain(|one| self.staging.contains(one));
    }

    fn add(&mut self, name: String, command: Command<'_>) {
        if self.staging.contains(&self.database) && name != "FUNCTION" {
            // A copy has expired.
            if ["DEL", "UNLINK", "HDEL"].contains(&name.as_str()) {
                return;
            }
            self.later.first_shared.get_or_insert(self.database);
            if !self.later.shared_databases.contains(&self.database) {
                self.later.shared_databases.push(self.database);
            }
        }
        let is_set_aside = match (&self.selection.pattern, name.as_str()) {
            (_, "FLUSHALL" | "SWAPDB") => true,
            (_, "FUNCTION") => *self.selection == Selection::ALL,
            // These two may write into another database than the selected one.
            (_, name) if !self.selection.has_database(self.database) && !["MOVE", "COPY"].contains(&name) => {
                false
            }
            (None, _) | (_, "FLUSHDB") => true,
            (Some(pattern), _) => command.words().skip(1).any(|word| may_match(pattern.as_bytes(), word)),
        };
        if is_set_aside {
            *self.later.commands.entry(name).or_default() += 1;
            self.later.bytes += command.0.len() as u64;
        }
    }
}

/// Exact for `*` and `?`. From a class or an escape on, everything matches.
fn may_match(mut pattern: &[u8], mut word: &[u8]) -> bool {
    let mut after_star: Option<(&[u8], &[u8])> = None;
    loop {
        (pattern, word) = match (pattern, word, after_star) {
            ([], [], _) | ([b'*'] | [b'[' | b'\\', ..], _, _) => return true,
            ([b'*', rest @ ..], _, _) => *after_star.insert((rest, word)),
            ([wanted, rest @ ..], [found, more @ ..], _) if wanted == found || *wanted == b'?' => {
                (rest, more)
            }
            (_, _, Some((rest, [_, more @ ..]))) => *after_star.insert((rest, more)),
            _ => return false,
        };
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_matching_key_is_missed() {
        let matches = |pattern: &str| super::may_match(pattern.as_bytes(), b"user:11:a");
        assert_eq!(["*", "user:11:a", "*1:?", "u*:*a*", "user:[0-9]*", r"user\:*"].map(matches), [true; 6]);
        assert_eq!(["user:11", "*:b", "user:11:a?", "order:[0-9]*"].map(matches), [false; 4]);
    }
}
