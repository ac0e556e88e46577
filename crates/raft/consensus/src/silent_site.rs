//! Elects a new leader without the random wait, when the leader has fallen silent together with a primary (ADR 0125).
//!
//! The problem: after the leader's lease a voter waits for a further random time, and two voters may still split the votes.
//! No failover begins meanwhile. The idea: a voter that also misses a primary at the leader's site stands as soon as its
//! promise has ended, in its turn. It asks for pre-votes first, and every voter keeps its promise. So no lease depends on
//! this module.

use crate::context::Core;
use primacy_core::view::AddressProof;
use primacy_core::{Moment, SiteName};
use primacy_runtime::{now, sleep, sleep_until};
use std::sync::Arc;
use std::time::Duration;

/// The time of openraft's own lease is rounded.
pub(crate) const MARGIN: Duration = Duration::from_millis(2);

/// Runs as long as the node does.
pub(crate) async fn run(core: Arc<Core>) {
    let (mut suspicions, timings) = (core.leader_suspected_at.subscribe(), core.config().timings);
    while suspicions.changed().await.is_ok() {
        // Raft's own timers have ended by then.
        let until = suspicions.borrow_and_update().after(2 * timings.election_max);
        while let Some(due) = core.stands_at().filter(|_| now() < until) {
            if now() < due {
                sleep_until(due).await;
                continue;
            }
            tracing::debug!(node = %core.node(), "the leader's site is silent: this node asks for pre-votes");
            if core.raft.trigger().elect(true).await.is_err() {
                return;
            }
            // Another voter may have heard one more heartbeat, and then still refuses.
            sleep(timings.heartbeat).await;
        }
    }
}

impl Core {
    /// Notes that a primary at this site does not answer.
    pub(crate) fn suspect_site(&self, site: &SiteName) {
        if self.other_leader().is_some_and(|leader| leader.site == *site) {
            self.leader_suspected_at.send_modify(|at| *at = now());
        }
    }

    /// When this node's turn begins if it hears nothing more of its leader. None if it may not stand.
    fn stands_at(&self) -> Option<Moment> {
        let may_stand = self.is_open()
            && self.halt_reason().is_none()
            && self.check_may_vote().is_ok()
            && *self.address_proof.borrow() == AddressProof::Given;
        let (turn, _) = self.turn(self.other_leader().filter(|_| may_stand)?.id)?;
        let timings = self.config().timings;
        // The voter before this one may need two attempts.
        Some(self.leader_heard_at.lock().after(timings.election_max + MARGIN + 2 * turn * timings.heartbeat))
    }
}
