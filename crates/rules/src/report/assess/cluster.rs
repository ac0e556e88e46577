//! The assessment as a whole, and the findings about the nodes and their majority.

use super::{CLUSTER_RULES, NodeFacts, Source, Surroundings};
use super::{group, group::GroupAssessment};
use crate::decide::check::majority;
use crate::report::record::{Outlook, Trends};
use primacy_core::state::findings::{Finding, FindingKind, Remedy, capitalised, worst_first};
use primacy_core::view::Facts;
use primacy_core::view::{AddressProof, LogFault};
use primacy_core::{CollectOrdered, GroupName, NodeId};
use std::collections::BTreeMap;

/// Whether things are well.
#[derive(Clone, Debug)]
pub struct Assessment {
    /// Whose view it rests on.
    pub source: Source,
    /// About the cluster, the worst first.
    pub findings: Vec<Finding>,
    /// Each group that was asked for.
    pub groups: BTreeMap<GroupName, GroupAssessment>,
}

/// Assesses the cluster, and all groups or `only` one. The cost is linear in the number of groups.
pub fn assess(
    facts: &Facts<'_>,
    around: &Surroundings,
    trends: &Trends,
    only: Option<&GroupName>,
) -> Assessment {
    let outages = facts.state.admin.journal.progress.outages();
    let wanted = facts.state.groups.iter().filter(|(name, _)| only.is_none_or(|only| only == *name));
    let groups = wanted.map(|(name, group)| {
        let recorded = outages.get(name).copied();
        let outlook = match around.source {
            Source::Leader => Outlook::of(facts, group, &around.times, trends, recorded),
            Source::OwnView => None,
        };
        (name.clone(), group::assemble(facts, around, group, recorded, outlook))
    });
    Assessment {
        source: around.source,
        findings: cluster_findings(facts, around),
        groups: groups.collect_ordered(),
    }
}

/// All groups in the order of their names, without forecasts and the findings that follow from them.
pub fn without_forecasts(facts: &Facts<'_>, around: &Surroundings) -> Vec<GroupAssessment> {
    let outages = facts.state.admin.journal.progress.outages();
    let groups = facts
        .state
        .groups
        .iter()
        .map(|(name, group)| group::assemble(facts, around, group, outages.get(name).copied(), None));
    groups.collect()
}

/// The findings about the cluster, the worst first.
pub fn cluster_findings(facts: &Facts<'_>, around: &Surroundings) -> Vec<Finding> {
    worst_first(CLUSTER_RULES.iter().flat_map(|rule| rule(facts, around)).collect())
}

pub(super) fn findings(facts: &Facts<'_>, around: &Surroundings) -> Vec<Finding> {
    let silent = around.nodes.iter().filter(|(_, node)| !node.answers && node.too_old.is_none());
    let old =
        around.nodes.values().filter_map(|node| node.too_old).map(|old| {
            Finding::new(FindingKind::OldNodes, old.reason()).remedy(Remedy::repair(old.remedy()))
        });
    let majority = without_leader(facts, around).or_else(|| last_majority(facts, around));
    let copied = around.nodes.iter().filter(|(_, node)| node.has_copy).map(|(id, _)| node_copied(*id));
    silent.map(|(id, node)| node_down(around, *id, node)).chain(old).chain(majority).chain(copied).collect()
}

fn node_down(around: &Surroundings, id: NodeId, node: &NodeFacts) -> Finding {
    let NodeFacts { site, address, .. } = node;
    let host = around.host(id);
    let start = || {
        vec![Remedy::repair(format!(
            "start the node on {host}, restart it if it hangs, or mend the network to it; if it stops again, its log says what to do"
        ))]
    };
    let (state, remedies) = match (node.log_fault, node.silence) {
        (Some(LogFault::SetBack), _) => {
            let command = format!("cluster rejoin -c {}", around.config_file(id));
            let state = "has lost a part of its log, as after a restore from an image, and does not count";
            let when = if around.has_leader { "" } else { "when the other nodes are a majority again, " };
            (state.to_owned(), vec![Remedy::run(format!("{when}run on its host"), command)])
        }
        (Some(LogFault::Unreached), _) => {
            let open = Remedy::repair(format!("let the other nodes connect to {address}"));
            let moved = "if its host has a new address, run in the directory of `primacy init`";
            let replace = Remedy::run(moved, format!("site replace {site}=ADDRESS"));
            // A node that cannot write its log ends, and is started again and again.
            let free = Remedy::repair(format!("if its log says so, free disk space on {host}"));
            (
                "runs, but the leader does not reach it, so it does not count".to_owned(),
                vec![open, free, replace],
            )
        }
        (Some(LogFault::Stalled), _) => {
            let look = format!(
                "check the disk of {host}; after a long absence, wait until it has received the snapshot"
            );
            (
                "answers, but stores no log entries, so it does not count".to_owned(),
                vec![Remedy::repair(look)],
            )
        }
        (None, Some(silence)) => {
            (format!("has been unreachable for {:.0} s", silence.as_secs_f64()), start())
        }
        (None, None) => ("does not answer".to_owned(), start()),
    };
    Finding::new(FindingKind::NodeDown, format!("n{id} {site} ({address}) {state}")).remedies(remedies)
}

fn node_copied(id: NodeId) -> Finding {
    let detail = format!("A copy of n{id} runs at another address and calls the nodes; it takes no part");
    let remedy = "stop the copy, which may be a cloned host or a restored namespace";
    Finding::new(FindingKind::NodeCopied, detail).remedy(Remedy::repair(remedy))
}

/// Why no leader answers, with the ways out.
pub(super) fn without_leader(facts: &Facts<'_>, around: &Surroundings) -> Option<Finding> {
    if around.has_leader {
        return None;
    }
    let voters = around.nodes.iter().filter(|(_, node)| node.is_voter);
    let silent: Vec<NodeId> = voters.clone().filter(|(_, node)| !node.answers).map(|(id, _)| *id).collect();
    let hosts = |nodes: &[NodeId]| nodes.iter().map(|id| around.host(*id)).collect::<Vec<_>>().join(" and ");
    let has_majority = 2 * silent.len() < voters.clone().count() || silent.is_empty();
    let own = around.nodes.get(&facts.view.me);
    let obstacle = own.and_then(|own| around.own_proof.obstacle(facts.view.me, &own.address));
    if let Some(obstacle) = obstacle.filter(|_| has_majority || around.own_proof == AddressProof::Refuted) {
        return Some(Finding::new(FindingKind::NoLeader, capitalised(&obstacle)));
    }
    if has_majority {
        let detail = "No failover is possible: no leader answers, although a majority of the nodes does";
        let remedy = format!(
            "ask another node; if that knows no leader either, let {} reach each other, and read their logs",
            hosts(&voters.map(|(id, _)| *id).collect::<Vec<_>>())
        );
        return Some(Finding::new(FindingKind::NoLeader, detail).remedy(Remedy::repair(remedy)));
    }
    let start = Remedy::repair(format!("start the node on {}, or mend the network to there", hosts(&silent)));
    let (me, silent) =
        (facts.view.me, silent.iter().map(|id| format!("n{id}")).collect::<Vec<_>>().join(", "));
    let closed = match around.own_proof {
        AddressProof::Given => "gates to Kafka and endpoints are closed".to_owned(),
        AddressProof::Missing | AddressProof::Refuted => {
            format!("n{me} opens no gate until another node has reached it")
        }
    };
    let detail = format!("No failover is possible, and {closed}: no majority of the nodes answers");
    let command = format!("cluster refound -c {} --serve-alone", around.config_file(me));
    let look = Remedy::run(
        format!("see on the host of n{me} what serving alone would risk"),
        format!("{command} --dry-run"),
    );
    let refound = Remedy::run(
        format!("if the sites of {silent} are off for good, and not only cut off, run there"),
        format!("{command} --others-are-stopped"),
    );
    Some(Finding::new(FindingKind::NoMajority, detail).remedies([start, look, refound]))
}

fn last_majority(&Facts { view, now, .. }: &Facts<'_>, around: &Surroundings) -> Option<Finding> {
    let needed = view.sites().into_iter().filter(|site| majority::ends_majority(view, site, now));
    let needed: Vec<&str> = needed.map(primacy_core::SiteName::as_str).collect();
    (around.source == Source::Leader && !needed.is_empty()).then(|| {
        let detail = format!(
            "The loss of {} would end the majority of the nodes, and no failover would be possible",
            needed.join(" or ")
        );
        Finding::new(FindingKind::MajorityAtRisk, detail)
            .remedy(majority::majority_remedy(view, now, |id| format!("n{id} on {}", around.host(id))))
    })
}
