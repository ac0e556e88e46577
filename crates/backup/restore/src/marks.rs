//! The keys by which a restore in place marks its work. They replicate, so they outlive a failover. They are in the
//! backup too, so every restore leaves them out.

use crate::connection::{Connection, cmd, number};
use crate::error::Result;

/// A database with this key holds copies that wait for their swap, and no data of applications.
pub(crate) const STAGING: &str = "primacy:restore:staging";
/// Names the restore that has happened, until the cluster has recorded it.
pub(crate) const DONE: &str = "primacy:restore:done";
/// The start of all these keys.
pub(crate) const PREFIX: &str = "primacy:restore:";

/// Whether a library is the one by which the leader marks the data with its epoch. It decides which member leads after
/// a restart, so no restore takes it back.
pub(crate) fn is_of_epoch(code: &[u8]) -> bool {
    code.starts_with(b"#!lua name=primacy")
        && String::from_utf8_lossy(code).contains("function_name='primacy_epoch")
}

/// The databases that have the key.
pub(crate) async fn databases_with(server: &mut Connection, key: &str) -> Result<Vec<u32>> {
    let mut found = Vec::new();
    for database in server.info().await?.keys().into_keys() {
        server.select(database).await?;
        if number(&server.call(cmd!["EXISTS", key]).await?) > 0 {
            found.push(database);
        }
    }
    Ok(found)
}

/// Watches the mark of a staging database. Returns whether it is there.
pub(crate) async fn watch_staging(server: &mut Connection, database: u32) -> Result<bool> {
    server.select(database).await?;
    server.call(cmd!["WATCH", STAGING]).await?;
    Ok(number(&server.call(cmd!["EXISTS", STAGING]).await?) > 0)
}

/// Empties the staging databases of a primary.
pub(crate) async fn clear_staging(server: &mut Connection) -> Result<()> {
    for database in databases_with(server, STAGING).await? {
        if watch_staging(server, database).await? {
            server.transaction(&[cmd!["DEL", STAGING], cmd!["FLUSHDB", "ASYNC"]]).await?;
        }
    }
    server.call(cmd!["UNWATCH"]).await.map(drop)
}

/// Removes all that restores have left on a primary.
pub(crate) async fn clear(server: &mut Connection) -> Result<()> {
    clear_staging(server).await?;
    for database in databases_with(server, DONE).await? {
        server.select(database).await?;
        server.call(cmd!["DEL", DONE]).await?;
    }
    Ok(())
}

/// The same as the last command of an append-only file, whose writer cannot look into the base.
pub(crate) fn clear_in_file() -> Vec<u8> {
    let script = "local db = 0 while redis.pcall('SELECT', db).ok do \
                  if redis.call('EXISTS', KEYS[1]) == 1 then redis.call('FLUSHDB') end \
                  redis.call('DEL', KEYS[2]) db = db + 1 end";
    cmd!["EVAL", script, "2", STAGING, DONE]
}
