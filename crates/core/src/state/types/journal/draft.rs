//! The journal between reading and writing.

use super::{Alert, AlertStatus, Journal, JournalChange, JournalRecord, Progress, Record};
use crate::{GroupName, WallTime};
use std::sync::Arc;

/// Older alerts are dropped while a webhook takes none.
const ALERTS_MAX: usize = 1_000;

/// A change of the journal that is being made.
#[derive(Clone, Debug)]
pub struct Draft {
    /// The progress after the change.
    pub progress: Progress,
    /// The time in its records and alerts.
    pub at: WallTime,
    before: Arc<Progress>,
    version: u64,
    records: Vec<(u64, WallTime, Record)>,
}

impl Draft {
    /// Begins with what the journal has.
    pub fn new(journal: &Journal, at: WallTime) -> Draft {
        let before = journal.progress.clone();
        Draft { progress: Progress::clone(&before), at, before, version: journal.version, records: vec![] }
    }

    /// None if nothing has changed. Drops the alerts that all `webhooks` have taken.
    pub fn finish<'a>(
        mut self,
        webhooks: impl IntoIterator<Item = &'a str>,
        mut encode: impl FnMut(&Record) -> Vec<u8>,
    ) -> Option<JournalChange> {
        let taken = webhooks.into_iter().map(|webhook| self.progress.delivered_to(webhook)).min();
        let alerts = &mut self.progress.alerts;
        alerts.retain(|alert| taken.is_some_and(|taken| alert.number > taken));
        alerts.drain(..alerts.len().saturating_sub(ALERTS_MAX));
        if !self.has_changes() {
            return None;
        }
        let records = self
            .records
            .iter()
            .map(|(key, at, record)| (*key, JournalRecord { at: *at, bytes: encode(record) }));
        Some(JournalChange {
            version: self.version,
            records: records.collect(),
            progress: Arc::new(self.progress),
            kept: None,
        })
    }

    /// Whether the draft differs from the journal.
    pub fn has_changes(&self) -> bool {
        !self.records.is_empty() || self.progress != *self.before
    }

    /// Draws a number that no record or alert has had.
    pub fn next_number(&mut self) -> u64 {
        self.progress.last_number += 1;
        self.progress.last_number
    }

    /// Adds a record, or replaces the one with that key.
    pub fn put(&mut self, key: u64, at: WallTime, record: Record) {
        self.records.push((key, at, record));
    }

    /// Queues an alert for the webhooks.
    pub fn alert(
        &mut self,
        name: &str,
        group: Option<&GroupName>,
        severity: &str,
        status: AlertStatus,
        summary: String,
    ) {
        let [name, severity] = [name, severity].map(str::to_owned);
        let (number, group) = (self.next_number(), group.cloned());
        self.progress.alerts.push(Alert { number, at: self.at, name, group, severity, summary, status });
    }
}
