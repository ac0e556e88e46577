//! Transfers leadership to a node in a better place.

use crate::observe::ClusterView;
use primacy_consensus::Consensus;
use primacy_rules::decide::placement::{better_leader, in_its_place};
use primacy_runtime::{now, sleep_until, slot_within};
use std::sync::Arc;
use std::time::Duration;
use tracing::info;

/// How often a leader checks whether another node is in a better place.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How long the transfer may take.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(5);
/// How long requests in a row keep the leader from a better place. A transfer leaves their outcome unknown.
const STAYS_FOR_REQUESTS: Duration = Duration::from_secs(15);

/// Checks the place of the leader as long as the node runs.
pub(crate) async fn place_leader(consensus: Consensus, cluster_view: Arc<ClusterView>) {
    let mut was_idle_at = now();
    loop {
        sleep_until(slot_within(LOOK_EVERY)).await;
        let is_idle = !cluster_view.has_requests();
        if is_idle {
            was_idle_at = now();
        }
        let may_move = is_idle || now().since(was_idle_at) > STAYS_FOR_REQUESTS;
        let rule = if may_move { better_leader } else { in_its_place };
        let better = cluster_view.read(|view| consensus.read(|state| rule(state, view, now())));
        if let Some(to) = better.flatten() {
            info!(%to, "transferring leadership: that node is farther from the primaries, nearer to the next candidates, or reaches a primary that this node does not");
            // The consensus logs the result. A transfer that fails is tried again.
            let _ = consensus.transfer(Some(to), HAND_OVER_WITHIN).await;
        }
    }
}
