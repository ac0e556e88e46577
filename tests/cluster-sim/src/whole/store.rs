//! The bucket of the backup, in memory. It can be slow, refuse requests, leave them unanswered, or damage an object.

use crate::defect::Defect;
use async_trait::async_trait;
use bytes::Bytes;
use primacy_backup_store::{Entry, Medium, MediumResult, Memory, Passing};
use primacy_runtime::{random_u64, sleep, watch};
use std::time::Duration;

/// The longest time that a request takes without a fault.
const USUAL_MS: u64 = 40;
/// With the defect `StoreSpoils`, one in so many objects is damaged.
const SPOILS_EVERY: usize = 5;
const SPOILT: &[u8] = b"damaged";

/// What is wrong with the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StoreFault {
    /// Each request takes up to so many milliseconds.
    Slow(u64),
    Refuses,
    Hangs,
    /// One request in ten is refused, and one is never answered.
    Flaky,
}

pub(super) struct MemoryStore {
    objects: Memory,
    pub(super) fault: watch::Sender<Option<StoreFault>>,
    defect: Option<Defect>,
}

impl MemoryStore {
    pub(super) fn new(defect: Option<Defect>) -> MemoryStore {
        MemoryStore { objects: Memory::default(), fault: watch::channel(None).0, defect }
    }

    /// Damages the segment, part or base that `number` picks.
    pub(super) fn spoil(&self, number: u64) {
        let mut objects = self.objects.0.lock();
        let has_data =
            |name: &str| ["/stream/", "/parts/", "/base/"].iter().any(|folder| name.contains(folder));
        let mut all: Vec<_> = objects.iter_mut().filter(|(name, _)| has_data(name)).collect();
        if let Some(at) = number.checked_rem(all.len() as u64) {
            *all.swap_remove(at as usize).1 = Bytes::from_static(SPOILT);
        }
    }

    pub(super) fn is_spoilt(&self) -> bool {
        self.objects.0.lock().values().any(|bytes| bytes == SPOILT)
    }

    /// Waits until the store takes the request.
    async fn admit(&self) -> MediumResult<()> {
        let fault = {
            let mut fault = self.fault.subscribe();
            fault.wait_for(|fault| *fault != Some(StoreFault::Hangs)).await?;
            *fault.borrow()
        };
        let ms_max = if let Some(StoreFault::Slow(ms)) = fault { ms } else { USUAL_MS };
        sleep(Duration::from_millis(1 + random_u64() % ms_max)).await;
        match (fault, random_u64() % 10) {
            (Some(StoreFault::Refuses), _) | (Some(StoreFault::Flaky), 0) => {
                Err(Passing::Failed("503 SlowDown".to_owned()).into())
            }
            (Some(StoreFault::Flaky), 1) => std::future::pending().await,
            _ => Ok(()),
        }
    }
}

#[async_trait]
impl Medium for MemoryStore {
    async fn put(&self, name: &str, bytes: Bytes) -> MediumResult<()> {
        self.admit().await?;
        let count = self.objects.0.lock().len() + 1;
        let spoils = self.defect == Some(Defect::StoreSpoils) && count.is_multiple_of(SPOILS_EVERY);
        self.objects.put(name, if spoils { vec![0; bytes.len()].into() } else { bytes }).await
    }

    async fn get(&self, name: &str) -> MediumResult<Option<Bytes>> {
        self.admit().await?;
        self.objects.get(name).await
    }

    async fn list(&self, folder: &str) -> MediumResult<Vec<Entry>> {
        self.admit().await?;
        self.objects.list(folder).await
    }

    async fn delete(&self, names: Vec<String>) -> MediumResult<()> {
        self.admit().await?;
        self.objects.delete(names).await
    }
}
