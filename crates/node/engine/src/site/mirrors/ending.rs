//! Stops the mirror into the candidate of a transition, so that the candidate can become the active cluster.
//!
//! In a failover the mirror drains under the rest of its last lease. In a switchover the leader renews that lease. A
//! switchover whose drain fails is rolled back, so the mirror then goes on, and the next attempt finds it live.

use super::{Handle, Key, Work};
use crate::site::SiteServices;
use primacy_core::view::MirrorEnding;
use primacy_core::{Epoch, Phase, Transition};
use primacy_kafka_mirror::DrainFor;
use primacy_runtime::{Task, now, spawn, timeout};
use std::sync::Arc;
use std::time::Duration;

/// A failover does not try to drain a cluster that has been silent for longer.
const LOST_AFTER: Duration = Duration::from_secs(1);

/// How long a mirror may take to save its progress. Without that, the next mirror compares more records.
const SAVE_WITHIN: Duration = Duration::from_millis(500);

impl SiteServices {
    /// Begins to stop a mirror if that is due: when the gates are closed, or at once if its source is lost.
    pub(super) fn end_mirror(
        self: &Arc<Self>,
        key: &Key,
        handle: &Handle,
        t: &Transition,
        within: Duration,
    ) -> Option<(Epoch, Task<()>)> {
        let sampled_at = handle.report(now()).sampled_at;
        let is_lost = !t.planned
            && self
                .cluster_view
                .own_answer(&key.0, t.from.as_ref()?)
                .is_none_or(|(at, _)| now().since(at.max(sampled_at.unwrap_or_default())) > LOST_AFTER);
        if t.phase != Phase::Rescue && !(t.phase == Phase::Fence && is_lost) {
            return None;
        }
        let (services, key, handle) = (Arc::downgrade(self), key.clone(), handle.clone());
        let epoch = t.epoch;
        let purpose = match (t.planned, t.loss_accepted) {
            (true, false) => DrainFor::Switchover(epoch),
            (true, true) => DrainFor::AbortingSwitchover(epoch),
            (false, _) => DrainFor::Failover,
        };
        let ending = async move {
            let stops = |failure: &Option<String>| failure.is_none() || purpose == DrainFor::Failover;
            let (failure, aborted) = match &handle.work {
                Work::Others(_) => (Some("an external mirror copies the records".to_owned()), Vec::new()),
                Work::Ours(mirror) => {
                    let lost = || "the old cluster does not answer".to_owned();
                    let failure =
                        if is_lost { Some(lost()) } else { mirror.drain(within, purpose).await.err() };
                    if purpose == DrainFor::Failover {
                        let _ = timeout(SAVE_WITHIN, mirror.delete_saved_topics()).await;
                    }
                    if stops(&failure) {
                        let _ = timeout(SAVE_WITHIN, mirror.stop()).await;
                    }
                    let aborted = mirror.with_status(|status| status.aborted_transactions.clone());
                    (failure, aborted.into_iter().take(MirrorEnding::ABORTED_MAX).collect())
                }
            };
            if stops(&failure) {
                handle.until.end();
            }
            *handle.ended.lock() = Some(MirrorEnding { epoch, failure, aborted });
            if let Some(services) = services.upgrade() {
                services.report_mirror(&key, handle.report(now()));
            }
        };
        Some((epoch, spawn(ending)))
    }
}
