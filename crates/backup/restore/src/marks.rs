//! The keys by which a restore in place marks its work. They replicate, so they outlive a failover. They are in the
//! backup too, so every restore leaves them out.

use crate::connection::{Connection, cmd, number, text};
use crate::error::{Check, Error, Result};
use crate::keyspace;

/// A database with this key holds copies that wait for their swap, and no data of applications. It counts them.
pub(crate) const STAGING: &str = "primacy:restore:staging";
/// Names the restore that has happened, until the cluster has recorded it.
pub(crate) const DONE: &str = "primacy:restore:done";
/// A database with this key gets copies beside the data of applications.
pub(crate) const COPYING: &str = "primacy:restore:copying";
/// A large collection until it is complete.
pub(crate) const PART: &str = "primacy:restore:part";
/// The marks that do not stand for a whole database.
pub(crate) const SINGLE: [&str; 3] = [DONE, COPYING, PART];
/// The start of all these keys.
pub(crate) const PREFIX: &str = "primacy:restore:";

/// Whether a library is the one by which the leader marks the data with its epoch. It decides which member leads after
/// a restart, so no restore takes it back.
pub(crate) fn is_of_epoch(code: &[u8]) -> bool {
    code.starts_with(b"#!lua name=primacy")
        && String::from_utf8_lossy(code).contains("function_name='primacy_epoch")
}

/// The databases that have the mark.
pub(crate) async fn databases_with(server: &mut Connection, mark: &str) -> Result<Vec<u32>> {
    Ok(find(server, mark).await?.into_iter().map(|(database, _)| database).collect())
}

/// Each key of the mark, with its database.
pub(crate) async fn find(server: &mut Connection, mark: &str) -> Result<Vec<(u32, Vec<u8>)>> {
    let mut found = Vec::new();
    for database in server.info().await?.keys().into_keys() {
        server.select(database).await?;
        found.extend(keyspace::keys_of_mark(server, mark).await?.into_iter().map(|key| (database, key)));
    }
    Ok(found)
}

/// Selects a database, and watches its mark. Returns whether that is there.
pub(crate) async fn watch(server: &mut Connection, database: u32, mark: &str) -> Result<bool> {
    server.select(database).await?;
    server.call(cmd!["WATCH", mark]).await?;
    Ok(number(&server.call(cmd!["EXISTS", mark]).await?) > 0)
}

/// Gives the selected staging database up if an application has written to it.
pub(crate) async fn check_unused(server: &mut Connection, database: u32) -> Result<()> {
    let copies: u64 =
        text(&server.call(cmd!["GET", STAGING]).await?).parse().map_err(|_| Error::emptied())?;
    let own = number(&server.call(cmd!["EXISTS", STAGING, PART]).await?);
    if number(&server.call(cmd!["DBSIZE"]).await?) <= copies + own {
        return Ok(());
    }
    server.transaction(&[cmd!["UNLINK", STAGING, PART]]).await?;
    Err(Check::Databases.refusal(format!(
        "an application has begun to use database {database}, which now also has {copies} copied keys; repeat the restore"
    )))
}

/// Empties the staging databases of a primary, but for those that it gives up.
pub(crate) async fn clear_staging(server: &mut Connection) -> Result<()> {
    let mut result = Ok(());
    for database in databases_with(server, STAGING).await? {
        if watch(server, database, STAGING).await? {
            match check_unused(server, database).await {
                Ok(()) => drop(server.transaction(&[cmd!["DEL", STAGING], cmd!["FLUSHDB", "ASYNC"]]).await?),
                Err(error) => result = Err(error),
            }
        }
    }
    server.call(cmd!["UNWATCH"]).await.and(result)
}

/// Removes these marks from all databases.
pub(crate) async fn remove(server: &mut Connection, marks: &[&str]) -> Result<()> {
    for mark in marks {
        for (database, key) in find(server, mark).await? {
            server.select(database).await?;
            server.call(cmd!["UNLINK", key]).await?;
        }
    }
    Ok(())
}

/// Removes all that restores have left, as the last command of an append-only file, whose writer cannot
/// look into the base. It writes only if it finds a mark: a primary with `min-replicas-to-write` crashes on a script that
/// writes while it loads, and each server of a shard starts as such a primary.
pub(crate) fn clear_in_file() -> Vec<u8> {
    let script = "local db = 0 while redis.pcall('SELECT', db).ok do \
                  if redis.call('EXISTS', KEYS[1]) == 1 then redis.call('FLUSHDB') end \
                  if redis.call('EXISTS', unpack(KEYS)) > 0 then redis.call('DEL', unpack(KEYS)) end \
                  db = db + 1 end";
    cmd!["EVAL", script, "4", STAGING, DONE, COPYING, PART]
}
