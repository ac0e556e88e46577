//! A store in memory, on which the simulator, the benchmarks and the tests build their faulty ones.

use super::{Entry, Medium, MediumResult};
use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The objects by their names.
#[derive(Debug, Default)]
pub struct Memory(pub Mutex<BTreeMap<String, Bytes>>);

#[async_trait]
impl Medium for Memory {
    async fn put(&self, name: &str, bytes: Bytes) -> MediumResult<()> {
        self.0.lock().entry(name.to_owned()).or_insert(bytes);
        Ok(())
    }

    async fn get(&self, name: &str) -> MediumResult<Option<Bytes>> {
        Ok(self.0.lock().get(name).cloned())
    }

    async fn list(&self, folder: &str) -> MediumResult<Vec<Entry>> {
        let (objects, folder, mut entries) = (self.0.lock(), format!("{folder}/"), Vec::new());
        let mut from = folder.clone();
        while let Some((name, bytes)) = objects.range(from..).next()
            && let Some(rest) = name.strip_prefix(&folder)
        {
            let entry = match rest.find('/') {
                Some(end) => Entry { name: rest[..=end].to_owned(), bytes: 0 },
                None => Entry { name: rest.to_owned(), bytes: bytes.len() as u64 },
            };
            // This skips all names in a folder, and no other name.
            from =
                format!("{folder}{}{}", entry.name, if entry.name.ends_with('/') { char::MAX } else { '\0' });
            entries.push(entry);
        }
        Ok(entries)
    }

    async fn delete(&self, names: Vec<String>) -> MediumResult<()> {
        for name in names {
            self.0.lock().remove(&name);
        }
        Ok(())
    }
}
