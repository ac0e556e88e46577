//! Keeps what is read from the disk for some seconds, so that an open page does not read it with each update.

use crate::problem::Problem;
use parking_lot::Mutex;
use primacy_core::Moment;
use primacy_runtime::now;
use std::collections::VecDeque;
use std::time::Duration;

const ENTRIES_MAX: usize = 32;

pub(crate) struct Cache<T> {
    /// Each value with its key and its end, the oldest first.
    entries: Mutex<VecDeque<(String, Moment, T)>>,
    /// Held during a read. All open pages miss a value at the same moment, and only one may read it.
    reading: tokio::sync::Mutex<()>,
}

impl<T: Clone> Cache<T> {
    pub(crate) fn new() -> Self {
        Cache { entries: Mutex::default(), reading: tokio::sync::Mutex::default() }
    }

    /// The caller has checked that its visitor may see whatever has this key.
    pub(crate) async fn get(
        &self,
        key: String,
        lasts: Duration,
        read: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        if let Some(value) = self.find(&key) {
            return Ok(value);
        }
        let _reading = self.reading.lock().await;
        if let Some(value) = self.find(&key) {
            return Ok(value);
        }
        let value = read.await?;
        let mut entries = self.entries.lock();
        if entries.len() == ENTRIES_MAX {
            entries.pop_front();
        }
        entries.push_back((key, now().after(lasts), value.clone()));
        Ok(value)
    }

    fn find(&self, key: &str) -> Option<T> {
        let mut entries = self.entries.lock();
        entries.retain(|(_, ends_at, _)| now() < *ends_at);
        entries.iter().find(|(known, ..)| known == key).map(|(.., value)| value.clone())
    }
}
