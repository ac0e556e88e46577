//! The proof of recovery: the record, drills, evacuations and alerts.
//!
//! The problem: all of these outlast a leader. The idea: their whole state is in the replicated journal. The leader reads
//! it, does the next thing, and writes it back, unless another leader has written meanwhile.
//!
//! This module starts transitions only through the checks of an operator's request. No failover waits for it.

mod draft;
mod outlook;
mod plans;
mod recorder;
mod runs;
mod schedule;
mod service;
mod webhooks;

pub(crate) use service::RecoveryService;

use super::super::Shared;
use crate::trend::Trend;
use parking_lot::Mutex;
use primacy_core::{GroupName, MemberName, Moment, WallTime};
use primacy_runtime::{now, sleep, timeout, wall};
use primacy_wire::Refusal;
use recorder::Recorder;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

const RECORD_EVERY: Duration = Duration::from_secs(1);
const STEP_EVERY: Duration = Duration::from_millis(20);
const CONTACT_EVERY: Duration = Duration::from_millis(250);
/// A longer time without a leader counts as unwatched.
const GAP_MAX: Duration = Duration::from_secs(2);

/// What a node keeps in memory.
#[derive(Default)]
pub(crate) struct Recovery {
    /// Held from reading the journal to writing it.
    writing: tokio::sync::Mutex<()>,
    run_started: Notify,
    contact: Mutex<Contact>,
    /// By group and standby.
    links: Mutex<BTreeMap<(GroupName, MemberName), Trend>>,
}

/// When this node was in contact with a leader.
#[derive(Clone, Copy, Debug, Default)]
struct Contact {
    /// The end of the stretch before the present one.
    before: WallTime,
    since: WallTime,
    last: Option<(Moment, WallTime)>,
}

impl Contact {
    /// A clock that steps forward makes a gap too: that time was never watched.
    fn note(&mut self, at: Moment, wall: WallTime) {
        let last = self.last.replace((at, wall));
        if last.is_none_or(|(last, last_wall)| at.since(last).max(wall.since(last_wall)) > GAP_MAX) {
            (self.before, self.since) = (last.map(|(_, wall)| wall).unwrap_or_default(), wall);
        }
    }

    /// The time after `recorded` in which no leader is known to have watched.
    fn gap(self, recorded: WallTime) -> Option<(WallTime, WallTime)> {
        Some((recorded.max(self.before), self.since)).filter(|(from, to)| recorded.0 > 0 && from < to)
    }
}

/// Works until it is dropped.
pub(crate) async fn keep(shared: Arc<Shared>) {
    let contact = async {
        loop {
            if shared.consensus.staleness().is_some_and(|age| age <= GAP_MAX / 4) {
                shared.recovery.contact.lock().note(now(), wall());
            }
            sleep(CONTACT_EVERY).await;
        }
    };
    let deliveries = futures::future::join_all(
        shared.config.webhooks.iter().map(|webhook| webhooks::deliver(&shared, webhook)),
    );
    tokio::join!(contact, deliveries, lead(&shared));
}

async fn lead(shared: &Shared) {
    let mut recorder = Recorder::default();
    loop {
        let mut is_running = false;
        if shared.keeps_journal() {
            match round(shared, &mut recorder).await {
                Ok(running) => is_running = running,
                Err(refusal) => {
                    tracing::debug!(%refusal, "the journal was not written");
                    recorder.forget();
                }
            }
        } else {
            recorder.forget();
        }
        // Either end of the wait starts a round.
        let _ = timeout(
            if is_running { STEP_EVERY } else { RECORD_EVERY },
            shared.recovery.run_started.notified(),
        )
        .await;
    }
}

/// Returns whether a run is under way.
async fn round(shared: &Shared, recorder: &mut Recorder) -> Result<bool, Refusal> {
    let mut draft = shared.draft().await?;
    recorder.record(shared, &mut draft);
    runs::advance(shared, &mut draft).await;
    let is_running = draft.progress.run.is_some();
    draft.save(shared, None).await.map(|()| is_running)
}

impl Shared {
    fn keeps_journal(&self) -> bool {
        self.consensus.has_authority() && self.consensus.read(|state| state.overseen.since.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_time_that_this_node_cannot_vouch_for_is_unwatched() {
        const S: u64 = 1_000_000;
        let gap = |seen: &[(u64, u64)], recorded: u64| {
            let mut contact = Contact::default();
            for (at, wall) in seen {
                contact.note(Moment(at * S), WallTime(wall * S));
            }
            contact.gap(WallTime(recorded * S)).map(|(from, to)| (from.0 / S, to.0 / S))
        };
        assert_eq!(gap(&[(0, 100), (1, 101), (2, 102)], 100), None, "an election");
        assert_eq!(gap(&[(0, 100), (1, 101), (9, 109)], 100), Some((101, 109)), "no majority");
        assert_eq!(gap(&[(0, 500)], 100), Some((100, 500)), "all nodes were down");
        assert_eq!(gap(&[(0, 100), (1, 900)], 100), Some((100, 900)), "the clock steps forward");
        assert_eq!(gap(&[(0, 100), (1, 40)], 100), None, "the clock steps back");
        assert_eq!(gap(&[(0, 500)], 0), None, "the record begins");
    }
}
