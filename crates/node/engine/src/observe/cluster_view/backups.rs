//! The nodes' reports of backups. No plan depends on them, so they wake no loop.

use super::ClusterView;
use primacy_consensus::Consensus;
use primacy_core::view::BackupReport;
use primacy_core::{GroupName, NodeId};
use primacy_rules::decide::lease;
use primacy_rules::upkeep::backup::{self, Order};
use primacy_runtime::now;
use primacy_wire::v1;

impl ClusterView {
    /// Takes in the reports of a node, and returns its orders; none unless this node leads under its quorum lease.
    pub fn order_backups(
        &self,
        consensus: &Consensus,
        from: NodeId,
        reports: Vec<(GroupName, BackupReport)>,
    ) -> Option<v1::BackupOrders> {
        let mut view_state = consensus.has_authority().then(|| self.lock())?;
        let (view, at) = (&mut view_state.leader_state.as_mut()?.view, now());
        Some(consensus.read(|state| {
            let mut orders =
                v1::BackupOrders { ttl_us: lease::ttl(state, view).as_micros() as u64, ..Default::default() };
            for (name, report) in reports {
                match state.groups.get(&name).map(|group| backup::order(group, from, report, view, at)) {
                    Some(Order::Lease) => orders.leased.push(name.to_string()),
                    Some(Order::Record) => orders.recorded.push(name.to_string()),
                    Some(Order::Stop) | None => {}
                }
                orders.clock_ahead_ms =
                    orders.clock_ahead_ms.or(backup::clock_ahead_ms(&name, from, view, at));
            }
            orders
        }))
    }
}
