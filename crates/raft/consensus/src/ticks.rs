//! Stops the timer of a follower that hears its leader.
//!
//! openraft wakes a node five times in each heartbeat interval. A follower then only checks whether an election is due,
//! and none is due within `election_min` of a message of its leader. No lease depends on this module.

use crate::LeadershipView;
use crate::context::Core;
use primacy_runtime::{sleep_until, slot_within, watch};
use std::sync::Arc;

/// Runs as long as the node does.
pub(crate) async fn run(core: Arc<Core>, mut leadership: watch::Receiver<LeadershipView>) {
    let (election_min, mut ticks) = (core.config().timings.election_min, true);
    loop {
        let follows =
            leadership.borrow_and_update().leader.as_ref().is_some_and(|leader| leader.id != core.node());
        // The last message of the leader is no older than the staleness.
        let rest = core
            .staleness()
            .filter(|age| follows && *age < election_min)
            .map(|age| election_min.saturating_sub(age));
        if std::mem::replace(&mut ticks, rest.is_none()) != ticks {
            core.raft.runtime_config().tick(ticks);
        }
        tokio::select! {
            biased;
            changed = leadership.changed() => if changed.is_err() { return },
            () = sleep_until(slot_within(rest.unwrap_or(election_min))) => {}
        }
    }
}
