//! Writes copies to a primary that serves.
//!
//! Each batch is a transaction that watches a mark in its database, and begins by adding its keys to that mark. So no copy
//! arrives after a client has emptied the database, and the backup tells copies from the writes of applications.
//! A shard gets a transaction for each slot, and its mark is checked after them.

use super::pace::Pace;
use crate::batches::Batch;
use crate::connection::{Connection, Info, cmd, number};
use crate::error::{Error, Result};
use crate::{fit, keyspace, marks};
use primacy_resp::Value;

/// About how many bytes the replicas may lag before the restore waits for them.
const UNCONFIRMED_BYTES_MAX: usize = 512 << 10;
/// The copy ends so far below `maxmemory`, where clients would be refused or keys evicted.
pub(super) const RESERVE_BYTES: u64 = 4 << 20;

pub(crate) struct Guard<'a> {
    pub(super) pace: Pace<'a>,
    mark: &'static str,
    /// How many replicas the restore waits for. `WAIT` cannot tell a standby from a witness, so both count.
    replicas: u64,
    unconfirmed_bytes: usize,
}

impl<'a> Guard<'a> {
    pub(super) fn new(mark: &'static str, replicas: u64, pace: Pace<'a>) -> Guard<'a> {
        Guard { pace, mark, replicas, unconfirmed_bytes: 0 }
    }

    /// Selects the database of the next batches, and marks it.
    pub(crate) async fn enter(&self, primary: &mut Connection, database: u32) -> Result<()> {
        primary.select(database).await?;
        primary.transaction(&[cmd!["SET", primary.mark(self.mark), "0"]]).await?;
        keyspace::watch_mark(primary, database, self.mark).await?;
        if self.mark == marks::STAGING { marks::check_unused(primary, database).await } else { Ok(()) }
    }

    pub(crate) async fn write(&mut self, primary: &mut Connection, batch: Batch) -> Result<()> {
        let bytes = batch.bytes;
        let mut commands = primary.keyspace.transactions(self.mark, batch)?;
        commands.extend([cmd!["EXISTS", primary.mark(self.mark)], cmd!["INFO", "memory"]]);
        let replies = primary.pipeline(&commands).await?;
        let [.., Value::Array(_), _, Value::Number(1), memory] = &replies[..] else {
            return Err(Error::emptied());
        };
        let memory = Info::of(memory);
        fit::check_memory(&primary.name, &memory, memory.number("used_memory") + RESERVE_BYTES)?;
        self.unconfirmed_bytes += bytes;
        if self.unconfirmed_bytes >= UNCONFIRMED_BYTES_MAX && self.replicas > 0 {
            // A replica that has failed would slow every batch.
            self.replicas =
                number(&primary.call(cmd!["WAIT", self.replicas.to_string(), "2000"]).await?).max(1);
            self.unconfirmed_bytes = 0;
        }
        self.pace.note_written(primary, bytes).await
    }
}
