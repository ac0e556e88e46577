//! Whether clients can write, as far as one node can tell.
//!
//! No verdict of a quorum exists there. The node goes by its own probes and its own gates.

use super::writes::Service;
use super::{Surroundings, WriteAccess, cluster};
use crate::decide::hindrances;
use crate::decide::writes::{self, OutageCause};
use primacy_core::state::findings::{Finding, FindingKind};
use primacy_core::view::{Facts, GateReport, Reach};
use primacy_core::{Group, GroupState, Period, Primary};

pub(super) fn service(
    facts: &Facts<'_>,
    around: &Surroundings,
    group: &Group,
    recorded: Option<&Period>,
) -> Service {
    let found = match (group.outage_block(), group.open_primary()) {
        _ if group.primary.is_none() && !group.has_served() => Ok(WriteAccess::Unknown),
        (Some(block), _) => Err(for_all(block.reason.to_string())),
        (None, Some(primary)) => at_primary(facts, around, group, primary),
        (None, None) if around.has_leader => Ok(WriteAccess::Unknown),
        (None, None) => Err(for_all("no primary is open".to_owned())),
    };
    let Some(no_leader) = cluster::without_leader(facts, around) else {
        // The leader has recorded what all nodes see.
        let recorded = recorded
            .map(|outage| OutageCause { gates_only: outage.gates_only, ..for_all(outage.detail.clone()) });
        return match found.and_then(|writes| recorded.map_or(Ok(writes), Err)) {
            Ok(writes) => Service::new(facts, group, writes),
            Err(cause) => {
                let remedies = Service::new(facts, group, WriteAccess::Fail).remedies;
                Service::outage(facts, group, OutageCause { remedies, ..cause }, GroupState::Blocked)
            }
        };
    };
    // No other command works without a leader.
    let remedies = no_leader.remedies;
    let (writes, kind, why) = match found {
        Ok(writes) if writes == WriteAccess::Pass || group.primary.is_none() => {
            return Service::new(facts, group, writes);
        }
        Ok(writes) => (
            writes,
            FindingKind::WritesUnknown,
            format!("n{} cannot tell whether the primary serves", facts.view.me),
        ),
        Err(OutageCause { reason, gates_only: true, .. }) => {
            (WriteAccess::DirectOnly, FindingKind::NoWrites, reason)
        }
        Err(OutageCause { reason, gates_only: false, .. }) => {
            (WriteAccess::Fail, FindingKind::NoWrites, reason)
        }
    };
    let lack = if no_leader.kind == FindingKind::NoMajority { "majority of the nodes" } else { "leader" };
    let reason = format!("{why}, and no {lack} answers");
    let findings =
        vec![Finding::new(kind, format!("{}{reason}", writes.lead_in())).remedies(remedies.clone())];
    Service { writes, state: GroupState::Blocked, reason: Some(reason), remedies, findings }
}

fn at_primary(
    facts: &Facts<'_>,
    around: &Surroundings,
    group: &Group,
    primary: &Primary,
) -> Result<WriteAccess, OutageCause> {
    let (Facts { view, now, .. }, member) = (*facts, &primary.member);
    let own = view.of(&group.spec.name, member).find(|(node, _, _)| *node == view.me);
    let own = own.filter(|(node, _, seen)| seen.status().is_none() || view.is_current(*node, seen, now));
    let failure = match own.map(|(_, _, seen)| &seen.reach) {
        None | Some(Reach::Down { access: Some(_), .. }) => return Ok(WriteAccess::Unknown),
        Some(Reach::Down { .. }) => Some(format!("{member} does not answer n{}", view.me)),
        Some(Reach::Up(_)) if !group.spec.is_redis() => None,
        Some(Reach::Up(status)) => match hindrances::obstacle(status) {
            Some(obstacle) => return Err(for_all(format!("{member} refuses writes: {obstacle}"))),
            None if status.run_id != primary.lineage.run_id => Some(format!("{member} has restarted")),
            None if status.condition.writes_wait => Some(format!("{member} keeps writes waiting")),
            None => (!status.accepts_writes()).then(|| format!("{member} accepts no writes")),
        },
    };
    let gates = view.gates.get(&(group.spec.name.clone(), view.me));
    let are_shut = gates.is_some_and(|gates| gates.shut_since.is_some());
    if around.has_leader {
        // Other nodes may reach the primary, and the leader decides.
        return Ok(if failure.is_some() || are_shut { WriteAccess::Unknown } else { WriteAccess::Pass });
    }
    if let Some(why) = failure {
        return Err(for_all(why));
    }
    // A gate of this node may get its lease through a third node, and says whether it serves.
    let other_gates = facts.state.admin.journal.progress.gate_nodes.get(&group.spec.name);
    let other_gates = other_gates.filter(|_| !gates.is_some_and(GateReport::has_gates));
    let lack_lease =
        other_gates.is_some() && group.spec.gates_need_lease() && !writes::standbys_confirm(group, view, now);
    // The others may have a leader that only this node does not reach.
    let voters = around.nodes.values().filter(|node| node.is_voter);
    if lack_lease && 2 * voters.clone().filter(|node| node.answers).count() > voters.count() {
        return Ok(WriteAccess::Unknown);
    }
    if are_shut || lack_lease {
        return Err(OutageCause { gates_only: true, ..for_all("the gates get no lease".to_owned()) });
    }
    let answers = |node| around.nodes.get(node).is_some_and(|facts| facts.answers);
    let may_have_no_gate = other_gates.is_some_and(|nodes| !nodes.iter().any(answers));
    Ok(if may_have_no_gate { WriteAccess::Unknown } else { WriteAccess::Pass })
}

fn for_all(reason: String) -> OutageCause {
    OutageCause { reason, remedies: Vec::new(), gates_only: false }
}
