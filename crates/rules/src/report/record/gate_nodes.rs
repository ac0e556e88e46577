//! Which nodes have gates to a group.

use primacy_core::view::{GateReport, View, group_entries};
use primacy_core::{Group, NodeId, Progress};

/// Follows which nodes have gates to a group. A silent node keeps them until it is removed.
pub(super) fn follow_nodes(group: &Group, view: &View, progress: &mut Progress) {
    let name = &group.spec.name;
    for ((_, node), report) in group_entries(&view.gates, name) {
        let is_known = progress.gate_nodes.get(name).is_some_and(|nodes| nodes.contains(node));
        if report.has_gates() && !is_known {
            progress.gate_nodes.entry(name.clone()).or_default().insert(*node);
        }
    }
    let Some(nodes) = progress.gate_nodes.get_mut(name) else { return };
    let keeps = |node: &NodeId| {
        let report = view.gates.get(&(name.clone(), *node));
        (view.nodes.contains_key(node) || view.learners.contains_key(node))
            && report.is_none_or(GateReport::has_gates)
    };
    nodes.retain(keeps);
    if nodes.is_empty() {
        progress.gate_nodes.remove(name);
    }
}
