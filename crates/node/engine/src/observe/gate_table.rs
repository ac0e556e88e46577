//! What each node has last said about its gates. It is shown and charted, and no guarantee depends on it.

use parking_lot::Mutex;
use primacy_core::{Moment, NodeId};
use primacy_runtime::now;
use primacy_wire::v1;
use std::collections::BTreeMap;
use std::time::Duration;

/// The gates of a node that is silent for longer are left out.
const FRESH: Duration = Duration::from_secs(4);

/// The gates of each node in the order of their groups, and when it told them.
#[derive(Default)]
pub struct GateTable(Mutex<BTreeMap<NodeId, (Moment, Vec<v1::GateStatus>)>>);

impl GateTable {
    pub(crate) fn note(&self, node: NodeId, mut gates: Vec<v1::GateStatus>) {
        gates.sort_by(|a, b| a.group.cmp(&b.group));
        let (mut nodes, at) = (self.0.lock(), now());
        nodes.retain(|_, (told_at, _)| at.since(*told_at) <= FRESH);
        nodes.insert(node, (at, gates));
    }

    /// The gates of a node.
    pub fn at(&self, node: NodeId) -> Vec<v1::GateStatus> {
        self.0.lock().get(&node).map_or_default(|(_, gates)| gates.clone())
    }

    /// The gates of a group on all nodes.
    pub fn of(&self, group: &str) -> Vec<v1::GateStatus> {
        let nodes = self.0.lock();
        let of_group = nodes.values().flat_map(|(_, gates)| {
            let first = gates.partition_point(|gate| gate.group.as_str() < group);
            gates[first..].iter().take_while(|gate| gate.group == group)
        });
        of_group.cloned().collect()
    }
}
