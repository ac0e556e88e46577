//! The keys of a scratch server, as commands that create them.

use crate::connection::{Connection, cmd, number};
use crate::copy::{Scan, Selection};
use crate::error::Result;
use crate::keyspace::Keyspace;
use crate::large::{LargeKey, Rest, WHOLE_BYTES_MAX};
use crate::{Existing, marks};
use primacy_resp::Value;

/// The size at which a batch is full. Other clients of the target wait while the target runs a batch.
pub(crate) const BATCH_BYTES: usize = 128 << 10;

/// Reads the keys and values of the selected database in batches.
pub(crate) struct Batches<'a> {
    scan: Scan<'a>,
    existing: Existing,
    /// The keys whose values are on their way.
    asked: std::vec::IntoIter<Vec<u8>>,
    large: Vec<LargeKey>,
    target: Keyspace,
}

#[derive(Default)]
pub(crate) struct Batch {
    pub(crate) commands: Vec<Vec<u8>>,
    /// How many the commands complete.
    pub(crate) keys: usize,
    pub(crate) bytes: usize,
    pub(crate) value_bytes_max: usize,
    /// A key that the commands would replace, although the target's data must stay. `RESTORE` checks that by itself.
    pub(crate) new_key: Option<Vec<u8>>,
}

impl Batch {
    pub(crate) fn push(&mut self, command: Vec<u8>) {
        self.bytes += command.len();
        self.commands.push(command);
    }
}

impl<'a> Batches<'a> {
    pub(crate) fn new(selection: &'a Selection, existing: Existing, target: Keyspace) -> Batches<'a> {
        Batches { scan: selection.scan(), existing, asked: Vec::new().into_iter(), large: Vec::new(), target }
    }

    pub(crate) async fn next(&mut self, source: &mut Connection) -> Result<Option<Batch>> {
        let mut batch = Batch::default();
        while batch.bytes < BATCH_BYTES {
            if let Some(key) = self.asked.next() {
                let expires_at = number(&source.reply().await?).to_string();
                let Value::Bulk(value) = source.reply().await? else { continue };
                batch.keys += 1;
                batch.value_bytes_max = batch.value_bytes_max.max(value.len());
                batch.push(match self.existing {
                    Existing::Keep => cmd!["RESTORE", key, expires_at, value, "ABSTTL"],
                    Existing::Overwrite => cmd!["RESTORE", key, expires_at, value, "ABSTTL", "REPLACE"],
                });
            } else if let Some(mut key) = self.large.pop() {
                match key.add_piece(source, &mut batch).await? {
                    Rest::More => self.large.push(key),
                    Rest::None => key.complete(source, self.existing, &mut batch).await?,
                }
                // Small members cost the target much more time than their bytes tell.
                if !batch.commands.is_empty() {
                    break;
                }
            } else if let Some(keys) = self.scan.next(source).await? {
                self.ask(source, keys).await?;
            } else {
                break;
            }
        }
        Ok((!batch.commands.is_empty()).then_some(batch))
    }

    async fn ask(&mut self, source: &mut Connection, keys: Vec<Vec<u8>>) -> Result<()> {
        let mut whole = Vec::with_capacity(keys.len());
        for (size, name) in source.sizes(&keys).await?.into_iter().zip(keys) {
            if size > WHOLE_BYTES_MAX
                && let Some(key) =
                    LargeKey::find(source, &name, size, self.target.mark_beside(marks::PART, &name)).await?
            {
                self.large.push(key);
            } else {
                whole.push(name);
            }
        }
        // In this order, a key that expires between the two has no value.
        let reads: Vec<_> =
            whole.iter().flat_map(|key| [cmd!["PEXPIRETIME", key], cmd!["DUMP", key]]).collect();
        self.asked = whole.into_iter();
        source.send(&reads.concat()).await
    }
}
