//! What a node does before it stops, so that clients notice little of that.
//!
//! Each wait has a bound. No guarantee depends on this module: a node may also be killed.

use super::SiteServices;
use super::gates::Entrance;
use primacy_core::view::Facts;
use primacy_core::{Group, NodeId};
use primacy_runtime::{now, sleep, timeout, wall};
use std::sync::Arc;
use std::time::Duration;

/// How long the requests in a gate may take.
const REQUESTS_WITHIN: Duration = Duration::from_secs(3);
/// How long each hand-over may take. Without it, the leader replaces a silent witness after as long.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(5);

impl SiteServices {
    /// Lets the gates finish their requests, and hands over leadership, witnesses and remote copies.
    pub(crate) async fn drain(&self) {
        self.cluster_view.report_leaving(self.me, true);
        self.news.notify();
        let hand_over = async {
            // The witnesses first: a new leader would let no other witness attach for a whole lease.
            self.wait_for_other_witnesses(self.me).await;
            if self.consensus.has_authority() {
                // Consensus logs a failure.
                let _ = self.consensus.transfer(None, HAND_OVER_WITHIN).await;
            }
        };
        let close = async {
            self.withdraw_gates().await;
            self.remove_gates(self.gates.all()).await;
        };
        tokio::join!(close, hand_over);
    }

    /// Gives the witnesses and remote copies of a node to others, before the leader removes it. A removed node cannot
    /// report that its witness is closed, so replies would wait for a whole lease. It gets no task while the result lives.
    pub async fn relieve(&self, node: NodeId) -> impl Send + use<> {
        let removal = self.cluster_view.begin_removal(node);
        self.wait_for_other_witnesses(node).await;
        removal
    }

    /// Waits until others than `node` are the witnesses and keep the remote copies, while a majority can decide that.
    async fn wait_for_other_witnesses(&self, node: NodeId) {
        let timings = self.config.cluster.timings;
        let needed_by = || {
            self.consensus.read(|state| {
                let groups = state.groups.values().filter(|group| is_needed(group, node));
                groups.map(|group| group.spec.name.clone()).collect::<Vec<_>>()
            })
        };
        let is_alone = || {
            self.consensus.membership().nodes.len() < 2
                || self.consensus.staleness().is_none_or(|age| age > timings.election_max)
        };
        let groups = needed_by();
        wait(timings.lease_ttl + HAND_OVER_WITHIN, || is_alone() || needed_by().is_empty()).await;
        if groups.is_empty() || !needed_by().is_empty() {
            return;
        }
        // The next witness attaches when the leader has the report that this one is closed.
        sleep(timings.heartbeat).await;
        let are_attached = |facts: &Facts<'_>| {
            let mut groups = groups.iter().filter_map(|name| facts.state.groups.get(name));
            groups.all(|group| facts.view.is_witness_attached(group, facts.now))
        };
        wait(HAND_OVER_WITHIN, || {
            self.cluster_view.read_facts(&self.consensus, now(), wall(), are_attached) != Some(false)
        })
        .await;
    }

    /// Lets these gates finish their requests, and removes them.
    pub(crate) async fn remove_gates(&self, gates: Vec<Arc<Entrance>>) {
        for gate in &gates {
            gate.drain(self.config.cluster.timings.rtt);
        }
        wait(REQUESTS_WITHIN, || gates.iter().all(|gate| gate.is_drained())).await;
        for gate in &gates {
            gate.end();
        }
        // Until then the leader must be told that a request may still pass.
        wait(REQUESTS_WITHIN, || gates.iter().all(|gate| gate.is_closed())).await;
        self.gates.remove(&gates);
        self.note_gates_changed(gates.iter().map(|gate| gate.group().clone()));
    }
}

fn is_needed(group: &Group, node: NodeId) -> bool {
    let primary = group.primary.as_ref().filter(|_| group.spec.is_redis());
    primary.is_some_and(|primary| primary.witness == Some(node) || primary.copy_node == Some(node))
}

pub(super) async fn wait(within: Duration, is_done: impl Fn() -> bool) {
    let looking = async {
        while !is_done() {
            sleep(LOOK_EVERY).await;
        }
    };
    // The node goes on in either case.
    let _ = timeout(within, looking).await;
}
