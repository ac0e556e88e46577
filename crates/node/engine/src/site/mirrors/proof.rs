//! The part of a mirror's node in the proof that the synchronous standby is complete.

use super::{Handle, Key, Mirrors, RunningMirror, Work};
use primacy_core::view::SyncReport;
use primacy_core::{Epoch, Moment, Revision};
use primacy_kafka_mirror::Confirmer;
use primacy_runtime::spawn;

impl Mirrors {
    /// What answers the gates, if this node runs that mirror.
    pub(super) fn confirmer(&self, key: &Key, epoch: Epoch) -> Option<Confirmer> {
        self.running().get(key).filter(|mirror| mirror.job.epoch == epoch)?.handle.confirmer()
    }
}

impl RunningMirror {
    /// `awaited` is the appointment of its target, once every gate waits for it and until it is complete.
    pub(super) fn prove(&mut self, awaited: Option<Revision>) {
        if self.proving.as_ref().map(|(since, _)| *since) == awaited {
            return;
        }
        let complete_for = self.handle.complete_for.clone();
        self.proving = awaited.zip(self.handle.confirmer()).map(|(since, confirmer)| {
            let proving = async move {
                confirmer.has_everything().await;
                *complete_for.lock() = Some(since);
            };
            (since, spawn(proving))
        });
    }
}

impl Handle {
    pub(super) fn sync_report(&self, at: Moment) -> Option<SyncReport> {
        let health = self.confirmer()?.health();
        Some(SyncReport {
            current_at: health.current_at.map(|then| at.before(then.elapsed())),
            complete_for: *self.complete_for.lock(),
            has_lost: health.has_lost,
            obstacle: health.obstacle,
        })
    }

    fn confirmer(&self) -> Option<Confirmer> {
        match &self.work {
            Work::Ours(mirror) => mirror.confirmer(),
            Work::Others(_) => None,
        }
    }
}
