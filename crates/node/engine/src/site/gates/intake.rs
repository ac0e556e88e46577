//! Finds out why a gate takes no new clients.
//!
//! The problem: the nodes and the present clients keep their connections, so probes and trials pass while each new client
//! fails. The idea: once a client has not reached the primary, the node connects there itself until that succeeds.

use super::entrance::Entrance;
use super::trial::TRY_EVERY;
use crate::ports::{PortState, state_of};
use primacy_core::Moment;
use primacy_relay::GateStats;
use primacy_runtime::{Task, now, sleep, spawn};
use primacy_wire::v1::gate_status::Obstacle;
use std::time::Duration;

/// Two attempts to connect have failed after this time.
const UNREACHED_AFTER: Duration = Duration::from_secs(3);

/// What a node remembers about the new clients of one gate.
#[derive(Default)]
pub(super) struct Intake {
    attempts: Option<Attempts>,
}

/// A task that ends when the primary accepts a connection.
struct Attempts {
    primary: String,
    since: Moment,
    task: Task<()>,
}

impl Intake {
    /// Takes in the counters of a gate, and those of the sample `before`. `primary` is the `HOST:PORT` to which it leads.
    pub(super) fn obstacle(
        &mut self,
        gate: &Entrance,
        primary: Option<String>,
        before: GateStats,
        stats: GateStats,
    ) -> Obstacle {
        self.attempts.take_if(|known| known.task.is_finished() || Some(&known.primary) != primary.as_ref());
        if let Some(primary) = primary.filter(|_| stats.unreachable_total > before.unreachable_total) {
            self.attempts.get_or_insert_with(|| Attempts::begin(primary));
        }
        let is_unreached = |attempts: &Attempts| now().since(attempts.since) >= UNREACHED_AFTER;
        // A copy of the listener needs a descriptor, as a client does.
        if gate.listeners().values().next().is_some_and(|listener| listener.try_clone().is_err()) {
            Obstacle::NoFiles
        } else if stats.open >= gate.config.connections_max {
            Obstacle::Full
        } else if self.attempts.as_ref().is_some_and(is_unreached) {
            Obstacle::PrimaryUnreached
        } else {
            Obstacle::Unspecified
        }
    }
}

impl Attempts {
    fn begin(primary: String) -> Attempts {
        let authority = primary.clone();
        let task = spawn(async move {
            while state_of(&authority).await != PortState::Open {
                sleep(TRY_EVERY).await;
            }
        });
        Attempts { primary, since: now(), task }
    }
}
