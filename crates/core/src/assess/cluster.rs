//! The assessment as a whole, and the findings about the nodes and their majority.

use super::group::{self, GroupAssessment};
use super::{
    CLUSTER_RULES, Finding, FindingKind, NodeFacts, Remedy, Source, Surroundings, finding, site_loss,
};
use crate::record::{Outlook, Trends};
use crate::view::Facts;
use crate::{CollectOrdered, GroupName, NodeId};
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
        findings: of_cluster(facts, around),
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
pub fn of_cluster(facts: &Facts<'_>, around: &Surroundings) -> Vec<Finding> {
    finding::worst_first(CLUSTER_RULES.iter().flat_map(|rule| rule(facts, around)).collect())
}

pub(super) fn findings(facts: &Facts<'_>, around: &Surroundings) -> Vec<Finding> {
    let silent = around.nodes.iter().filter(|(_, node)| !node.answers);
    let majority = without_leader(facts, around).or_else(|| last_majority(facts, around));
    silent.map(|(id, node)| node_down(*id, node)).chain(majority).collect()
}

fn node_down(id: NodeId, node: &NodeFacts) -> Finding {
    let state = match node.silence {
        Some(silence) => format!("unreachable for {:.0} s", silence.as_secs_f64()),
        None => "does not answer".to_owned(),
    };
    Finding::new(FindingKind::NodeDown, format!("n{id} {} ({}) {state}", node.site, node.address))
        .remedy(Remedy::repair("start it, or mend the network to it"))
}

/// Why no leader answers, with the ways out.
pub(super) fn without_leader(facts: &Facts<'_>, around: &Surroundings) -> Option<Finding> {
    if around.has_leader {
        return None;
    }
    let voters = around.nodes.iter().filter(|(_, node)| node.is_voter);
    let silent: Vec<_> =
        voters.clone().filter(|(_, node)| !node.answers).map(|(id, _)| format!("n{id}")).collect();
    if 2 * silent.len() < voters.count() || silent.is_empty() {
        let detail = "no leader answers, so nothing is promoted, although a majority of the nodes does";
        let remedy = "ask another node; if that knows no leader either, see in the logs of the nodes why none is elected";
        return Some(Finding::new(FindingKind::NoLeader, detail).remedy(Remedy::repair(remedy)));
    }
    let (me, silent) = (facts.view.me, silent.join(", "));
    let detail =
        "no majority of the nodes answers: nothing is promoted, and gates to Kafka and endpoints are closed";
    let command = format!("cluster refound -c {} --serve-alone", around.config_file(me));
    let look = Remedy::run(
        format!("see on the host of n{me} what serving alone would risk"),
        format!("{command} --dry-run"),
    );
    let refound = Remedy::run(
        format!("if the sites of {silent} are off for good, and not only cut off, run there"),
        format!("{command} --others-are-stopped"),
    );
    let start = Remedy::repair(format!("bring back {silent}, or the network to them"));
    Some(Finding::new(FindingKind::NoMajority, detail).remedies([start, look, refound]))
}

fn last_majority(&Facts { view, now, .. }: &Facts<'_>, around: &Surroundings) -> Option<Finding> {
    let needed = view.sites().into_iter().filter(|site| site_loss::ends_majority(view, site, now));
    let needed: Vec<&str> = needed.map(crate::SiteName::as_str).collect();
    (around.source == Source::Leader && !needed.is_empty()).then(|| {
        let detail = format!("the loss of {} would end the majority of the nodes", needed.join(" or "));
        Finding::new(FindingKind::MajorityAtRisk, detail).remedy(site_loss::majority_remedy(view, now))
    })
}
