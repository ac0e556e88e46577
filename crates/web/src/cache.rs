//! Keeps what is read from the disk for some seconds, so that an open page does not read it with each update.

use crate::problem::Problem;
use parking_lot::Mutex;
use primacy_core::Moment;
use primacy_runtime::now;
use std::collections::VecDeque;
use std::time::Duration;

const ENTRIES_MAX: usize = 32;

/// Each value with its key and its end, the oldest first.
pub(crate) struct Cache<T>(Mutex<VecDeque<(String, Moment, T)>>);

impl<T: Clone> Cache<T> {
    pub(crate) fn new() -> Self {
        Cache(Mutex::default())
    }

    /// The caller has checked that its visitor may see whatever has this key.
    pub(crate) async fn get(
        &self,
        key: String,
        lasts: Duration,
        read: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        self.0.lock().retain(|(_, ends_at, _)| now() < *ends_at);
        if let Some((.., value)) = self.0.lock().iter().find(|(known, ..)| *known == key) {
            return Ok(value.clone());
        }
        let value = read.await?;
        let mut entries = self.0.lock();
        if entries.len() == ENTRIES_MAX {
            entries.pop_front();
        }
        entries.push_back((key, now().after(lasts), value.clone()));
        Ok(value)
    }
}
