//! The gates that pass no writes or take no new clients, while the group serves.

use super::{GateObstacle, Source, Surroundings, WriteAccess};
use crate::decide::writes::why_gate_is_shut;
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::{Facts, group_entries};
use primacy_core::{Group, NodeId};
use std::time::Duration;

/// After a change of the primary, each gate opens within this time.
const OPENS_WITHIN: Duration = Duration::from_secs(2);

pub(super) fn findings(
    facts: &Facts<'_>,
    around: &Surroundings,
    group: &Group,
    writes: WriteAccess,
) -> Vec<Finding> {
    if writes != WriteAccess::Pass {
        return Vec::new();
    }
    let name = &group.spec.name;
    let is_shut =
        |node| facts.view.gates.get(&(name.clone(), node)).is_some_and(|it| it.shut_since.is_some());
    let obstacles = around.gate_obstacles.get(name).into_iter().flatten().filter(|(node, _)| !is_shut(*node));
    let refusing = obstacles.filter_map(|(node, obstacle)| refuses_clients(around, group, *node, *obstacle));
    shut_gates(facts, around, group).into_iter().chain(refusing).collect()
}

fn refuses_clients(
    around: &Surroundings,
    group: &Group,
    node: NodeId,
    obstacle: GateObstacle,
) -> Option<Finding> {
    let host = around.host(node);
    let (why, remedy) = match obstacle {
        GateObstacle::Full => (
            "it has connections_max clients".to_owned(),
            format!("close idle connections, or raise connections_max in the node.toml on {host}"),
        ),
        GateObstacle::NoFiles => (
            format!("n{node} has reached its limit of open files"),
            format!("raise LimitNOFILE on {host}, and restart n{node}"),
        ),
        GateObstacle::PrimaryUnreached => {
            let primary = group.primary_member()?;
            (
                format!("new connections from there to the primary {} fail", primary.name),
                format!("let {host} connect to {}: see its firewall and its listen queue", primary.address),
            )
        }
    };
    let detail = format!("New clients cannot use the gate on {host}: {why}");
    Some(Finding::new(FindingKind::RefusesConnections, detail).remedy(Remedy::Repair(remedy)))
}

fn shut_gates(&Facts { view, now, .. }: &Facts<'_>, around: &Surroundings, group: &Group) -> Vec<Finding> {
    if around.source != Source::Leader || !group.spec.is_redis() {
        return Vec::new();
    }
    let shut = group_entries(&view.gates, &group.spec.name).filter(|((_, node), report)| {
        view.is_heard(*node, now) && report.shut_since.is_some_and(|since| now.since(since) >= OPENS_WITHIN)
    });
    let findings = shut.map(|((_, node), _)| {
        let (host, (why, remedy)) = (around.host(*node), why_gate_is_shut(group, *node, view, now));
        let detail =
            format!("Clients cannot write through the gate on {host}, and need another one. n{node} {why}");
        Finding::new(FindingKind::GateClosed, detail).remedy(remedy)
    });
    findings.collect()
}
