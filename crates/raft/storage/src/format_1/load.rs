//! Reads the whole log of a database of schema version 1. Checks the CRC of each record and the chain of the
//! entries.

use crate::StorageError;
use crate::database::{data_file, guarded, tree};
use crate::engine::{Chain, CheckedLog};
use crate::record::{Fault, Key, State, decode_state, unframe};
use std::path::Path;

/// The schema version that this module reads.
const SCHEMA_VERSION: u32 = 1;

/// Reads the log in `db`, which was opened in `dir`.
pub(super) fn load(dir: &Path, db: &sled::Db) -> Result<CheckedLog, StorageError> {
    let path = data_file(dir);
    let tree = tree(db, &path)?;
    let get = |key: Key| {
        let value = guarded(&path, "read", || tree.get(key.bytes()))?;
        let value = value.ok_or_else(|| Fault::new(key, "it is missing"));
        value.and_then(|value| unframe(key, &key.bytes(), &value)).map_err(|fault| fault.at(&path))
    };
    let found = schema(&get(Key::Schema)?).map_err(|fault| fault.at(&path))?;
    if found != SCHEMA_VERSION {
        return Err(StorageError::Schema { path, found, expected: SCHEMA_VERSION });
    }
    let state = decode_state(get(Key::State)?).map_err(|fault| fault.at(&path))?;
    let mut walk = EntryAssembler { chain: Chain::new(state.clone(), usize::MAX), state, open: None };
    let mut records = tree.iter();
    while let Some((key, value)) = guarded(&path, "read", || records.next().transpose())? {
        walk.record(&key, &value).map_err(|fault| fault.at(&path))?;
    }
    walk.finish().map_err(|fault| fault.at(&path))
}

fn schema(body: &[u8]) -> Result<u32, Fault> {
    let bytes = body.try_into().map_err(|_| Fault::new(Key::Schema, "it is not a number"))?;
    Ok(u32::from_le_bytes(bytes))
}

/// Joins the parts of long entries while the database is read in the order of its keys.
struct EntryAssembler {
    state: State,
    chain: Chain,
    open: Option<PartialEntry>,
}

struct PartialEntry {
    index: u64,
    body: Vec<u8>,
    parts: u16,
}

impl EntryAssembler {
    fn record(&mut self, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        let Some(name) = Key::parse(key) else {
            return Err(Fault::new(format!("{key:02x?}"), "no record of this version has such a key"));
        };
        match name {
            // Belongs to a batch that was never complete, so it was never acknowledged.
            Key::Entry(index) | Key::Part(index, _)
                if self.state.last.is_none_or(|last| last.index < index) => {}
            Key::Entry(index) => {
                self.close()?;
                self.open = Some(PartialEntry { index, body: unframe(name, key, value)?.into(), parts: 0 });
            }
            Key::Part(index, part) => match &mut self.open {
                Some(open) if open.index == index && open.parts + 1 == part => {
                    open.body.extend_from_slice(&unframe(name, key, value)?);
                    open.parts = part;
                }
                _ => return Err(Fault::new(name, "the part before it is missing")),
            },
            Key::Schema | Key::State => {}
        }
        Ok(())
    }

    /// Adds the current entry, which has all its parts.
    fn close(&mut self) -> Result<(), Fault> {
        match self.open.take() {
            Some(PartialEntry { index, body, .. }) => self.chain.entry(index, body.into()),
            None => Ok(()),
        }
    }

    fn finish(mut self) -> Result<CheckedLog, Fault> {
        self.close()?;
        self.chain.finish()
    }
}
