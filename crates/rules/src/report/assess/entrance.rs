//! Whether `entrance = "gate"` of a Redis group is true, and whether it makes a failover faster.

use super::{Source, Surroundings};
use crate::decide::short_leases::{self, Obstacle};
use crate::decide::writes::absent;
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::direct_clients::UNSEEN;
use primacy_core::view::{Bypass, BypassKind, Facts};
use primacy_core::{Group, NodeId};
use std::collections::BTreeSet;

pub(super) fn findings(facts: &Facts<'_>, around: &Surroundings, group: &Group) -> Vec<Finding> {
    let Facts { view, now, .. } = *facts;
    if !group.spec.has_only_gate_clients() {
        return Vec::new();
    }
    let mut named = BTreeSet::new();
    let bypasses = short_leases::bypasses(group, view, now).filter(|(_, bypass)| named.insert(*bypass));
    let mut found: Vec<Finding> =
        bypasses.filter_map(|(node, bypass)| direct_client(group, node, bypass)).collect();
    if matches!(around.source, Source::Leader)
        && group.open_primary().is_some()
        && !group.is_fenced_by_gates()
    {
        found.push(slow_failover(facts, group));
    }
    found
}

fn direct_client(group: &Group, node: NodeId, Bypass { kind, address }: &Bypass) -> Option<Finding> {
    let (fact, remedy) = match kind {
        BypassKind::Writer => (
            format!("a client at {address} uses the primary without a gate"),
            Remedy::repair(if address == UNSEEN {
                let primary = &group.primary_member()?.address;
                format!("find that client with MONITOR at {primary}, and connect it to a gate")
            } else {
                format!("connect the client at {address} to a gate")
            }),
        ),
        BypassKind::Sentinel => (
            format!("the Sentinel port of n{node} has told the client at {address} the address of a server"),
            Remedy::edit_node(format!("on n{node}, set primary = \"gate\" in [sentinel]")),
        ),
        BypassKind::Relay => return None,
    };
    let finding = Finding::new(
        FindingKind::DirectClient,
        format!("A failover may lose writes: {fact}, although entrance is \"gate\""),
    );
    Some(finding.remedies([remedy, Remedy::edit_groups("set entrance = \"direct\"")]))
}

fn slow_failover(&Facts { view, now, .. }: &Facts<'_>, group: &Group) -> Finding {
    let obstacle = short_leases::obstacle(group, view, now);
    let remedies = obstacle.iter().flat_map(|obstacle| absent::against_obstacle(group, obstacle, view, now));
    let why =
        obstacle.as_ref().map_or_else(|| "gates may still have long leases".to_owned(), Obstacle::to_string);
    let detail = format!("A failover would take longer: a silent primary would be waited out, because {why}");
    Finding::new(FindingKind::SlowFailover, detail).remedies(remedies)
}
