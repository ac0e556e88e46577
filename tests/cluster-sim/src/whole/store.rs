//! The bucket of the backup, in memory. It can be slow, refuse requests, or leave them unanswered.

use crate::defect::Defect;
use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use primacy_backup_store::{Entry, Medium, MediumResult};
use primacy_runtime::{random_u64, sleep, timeout, watch};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest time that a request takes without a fault.
const USUAL_MS: u64 = 40;
/// The client of S3 gives a silent request up after this time.
const SILENCE_MAX: Duration = Duration::from_mins(1);
/// With the defect `StoreSpoils`, one in so many objects is damaged.
const SPOILS_EVERY: usize = 5;

/// What is wrong with the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StoreFault {
    /// Each request takes up to so many milliseconds.
    Slow(u64),
    Refuses,
    Hangs,
}

pub(super) struct MemoryStore {
    objects: Mutex<BTreeMap<String, Bytes>>,
    pub(super) fault: watch::Sender<Option<StoreFault>>,
    defect: Option<Defect>,
}

impl MemoryStore {
    pub(super) fn new(defect: Option<Defect>) -> MemoryStore {
        MemoryStore { objects: Mutex::default(), fault: watch::channel(None).0, defect }
    }

    /// Waits until the store takes the request.
    async fn admit(&self) -> MediumResult<()> {
        let mut fault = self.fault.subscribe();
        timeout(SILENCE_MAX, fault.wait_for(|fault| *fault != Some(StoreFault::Hangs))).await??;
        let fault = *fault.borrow();
        let ms_max = if let Some(StoreFault::Slow(ms)) = fault { ms } else { USUAL_MS };
        sleep(Duration::from_millis(1 + random_u64() % ms_max)).await;
        if fault == Some(StoreFault::Refuses) { Err("503 Service Unavailable".into()) } else { Ok(()) }
    }
}

#[async_trait]
impl Medium for MemoryStore {
    async fn put(&self, name: &str, bytes: Bytes) -> MediumResult<()> {
        self.admit().await?;
        let mut objects = self.objects.lock();
        let spoils =
            self.defect == Some(Defect::StoreSpoils) && (objects.len() + 1).is_multiple_of(SPOILS_EVERY);
        objects.entry(name.to_owned()).or_insert(if spoils { vec![0; bytes.len()].into() } else { bytes });
        Ok(())
    }

    async fn get(&self, name: &str) -> MediumResult<Option<Bytes>> {
        self.admit().await?;
        Ok(self.objects.lock().get(name).cloned())
    }

    async fn list(&self, folder: &str) -> MediumResult<Vec<Entry>> {
        self.admit().await?;
        let (objects, folder) = (self.objects.lock(), format!("{folder}/"));
        let below = objects
            .range(folder.clone()..)
            .map_while(|(name, bytes)| Some((name.strip_prefix(&folder)?, bytes)));
        let entries = below.map(|(rest, bytes)| match rest.find('/') {
            Some(end) => Entry { name: rest[..=end].to_owned(), bytes: 0 },
            None => Entry { name: rest.to_owned(), bytes: bytes.len() as u64 },
        });
        Ok(entries.collect::<BTreeSet<_>>().into_iter().collect())
    }

    async fn delete(&self, names: Vec<String>) -> MediumResult<()> {
        self.admit().await?;
        self.objects.lock().retain(|name, _| !names.contains(name));
        Ok(())
    }
}
