//! The journal between reading and writing.

use super::super::super::forward::UNARY_WITHIN;
use super::super::super::trail::{Operation, Requester};
use super::super::super::{Shared, refuse};
use primacy_core::{JournalChange, JournalRecord, Oversight, State, WallTime};
use primacy_runtime::wall;
use primacy_wire::{Refusal, WireError, v1};
use prost::Message;
use tokio::sync::MutexGuard;

/// Older alerts are dropped while a webhook takes none.
const ALERTS_MAX: usize = 1_000;

/// A transition has the even key of its epoch, anything else the odd key of its number.
pub(super) fn key_of_epoch(epoch: u64) -> u64 {
    2 * epoch
}

pub(super) fn key_of_number(number: u64) -> u64 {
    2 * number + 1
}

pub(super) fn progress(state: &State) -> Result<v1::RecoveryState, Refusal> {
    Ok(v1::RecoveryState::decode(&*state.overseen.journal.state)
        .map_err(|e| WireError::new("journal", e.to_string()))?)
}

pub(super) fn record(state: &State, key: u64) -> Option<v1::RecoveryRecord> {
    v1::RecoveryRecord::decode(&*state.overseen.journal.records.get(&key)?.bytes).ok()
}

pub(super) struct Draft<'a> {
    pub(super) progress: v1::RecoveryState,
    pub(super) at: WallTime,
    before: v1::RecoveryState,
    version: u64,
    records: Vec<(u64, JournalRecord)>,
    _writing: MutexGuard<'a, ()>,
}

impl Shared {
    pub(super) async fn draft(&self) -> Result<Draft<'_>, Refusal> {
        let writing = self.recovery.writing.lock().await;
        let (progress, version) =
            self.consensus.read(|state| (progress(state), state.overseen.journal.version));
        let progress = progress?;
        Ok(Draft {
            before: progress.clone(),
            progress,
            at: wall(),
            version,
            records: vec![],
            _writing: writing,
        })
    }
}

impl Draft<'_> {
    pub(super) fn next_number(&mut self) -> u64 {
        self.progress.last_number += 1;
        self.progress.last_number
    }

    pub(super) fn put(&mut self, key: u64, at: WallTime, record: &v1::RecoveryRecord) {
        self.records.push((key, JournalRecord { at, bytes: record.encode_to_vec() }));
    }

    pub(super) fn alert(
        &mut self,
        name: &str,
        group: &str,
        (severity, status): (&str, &str),
        summary: String,
    ) {
        let [name, group, severity, status] = [name, group, severity, status].map(str::to_owned);
        let number = self.next_number();
        self.progress.alerts.push(v1::Alert {
            number,
            at_us: self.at.0,
            name,
            group,
            severity,
            summary,
            status,
        });
    }

    pub(super) fn drilled(&mut self, group: &str) -> &mut v1::Drilled {
        let all = &mut self.progress.drilled;
        let at = all.iter().position(|drilled| drilled.group == group).unwrap_or_else(|| {
            all.push(v1::Drilled { group: group.to_owned(), ..Default::default() });
            all.len() - 1
        });
        &mut all[at]
    }

    /// Commits what has changed. With an order, the audit trail gets an entry.
    pub(super) async fn save(
        mut self,
        shared: &Shared,
        requester: Option<(&Requester, &Operation)>,
    ) -> Result<(), Refusal> {
        let v1::RecoveryState { alerts, delivered, .. } = &mut self.progress;
        let taken = shared.config.webhooks.iter().map(|webhook| delivered_to(delivered, &webhook.name)).min();
        alerts.retain(|alert| taken.is_some_and(|taken| alert.number > taken));
        alerts.drain(..alerts.len().saturating_sub(ALERTS_MAX));
        if self.progress == self.before && self.records.is_empty() {
            return Ok(());
        }
        let change = JournalChange {
            version: self.version,
            records: self.records,
            state: self.progress.encode_to_vec(),
        };
        let command = Oversight::Write(change).into();
        match requester {
            Some((requester, operation)) => shared.commit(requester, operation, command).await.map(drop),
            None => shared.consensus.propose(command, UNARY_WITHIN).await.map(drop).map_err(refuse::propose),
        }
    }
}

/// The last alert that a webhook has taken.
pub(super) fn delivered_to(all: &[v1::Delivered], webhook: &str) -> u64 {
    all.iter().find(|delivered| delivered.webhook == webhook).map_or(0, |delivered| delivered.number)
}
