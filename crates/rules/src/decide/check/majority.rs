//! Whether the nodes keep their majority if a site is lost, or a node is removed.

use crate::decide::placement::awaits_first_reports;
use crate::decide::writes::absent;
use primacy_core::state::findings::Remedy;
use primacy_core::view::{NODE_SILENCE_MAX, View};
use primacy_core::{Moment, NodeId, SiteName};

/// Whether no voter at the other sites could lead: too few of them answer, or they do not reach each other.
pub(crate) fn ends_majority(view: &View, site: &SiteName, now: Moment) -> bool {
    let left = view.nodes.iter().filter(|(_, at)| *at != site).map(|(node, _)| *node);
    !can_elect(view, left, view.nodes.len(), now)
}

/// What to do first, if a cut line would keep the other voters from electing a leader after the removal of `node`.
pub fn removal_needs(view: &View, node: NodeId, now: Moment) -> Option<Remedy> {
    let left = view.nodes.keys().copied().filter(|other| *other != node);
    let (from, to) = view.cut_lines.iter().find(|(from, to)| *from != node && *to != node)?;
    let [from, to] = [from, to].map(|node| absent::node(*node, view));
    (view.nodes.contains_key(&node) && !can_elect(view, left, view.nodes.len() - 1, now))
        .then(|| Remedy::repair(format!("mend the network between {from} and {to}")))
}

/// Whether one of the nodes `left` reaches more than half of so many voters among them.
fn can_elect(view: &View, left: impl Iterator<Item = NodeId>, voters: usize, now: Moment) -> bool {
    let runs = |node: &NodeId| answers(view, *node, now) || is_behind_line(view, *node);
    let left: Vec<NodeId> = left.filter(runs).collect();
    let are_linked =
        |one, other| !view.cut_lines.contains(&(one, other)) && !view.cut_lines.contains(&(other, one));
    left.iter().any(|leader| 2 * left.iter().filter(|node| are_linked(*leader, **node)).count() > voters)
}

/// What lets the majority outlast the loss of any site. `locate` names a node and where it is.
pub(crate) fn majority_remedy(view: &View, now: Moment, locate: impl Fn(NodeId) -> String) -> Remedy {
    let silent =
        view.nodes.keys().filter(|node| !answers(view, **node, now) && !is_behind_line(view, **node));
    let silent: Vec<String> = silent.copied().map(&locate).collect();
    match (&silent[..], view.cut_lines.first()) {
        ([], Some((from, to))) => {
            Remedy::repair(format!("mend the network between {} and {}", locate(*from), locate(*to)))
        }
        ([], None) => Remedy::repair("add nodes at other sites, until each site has less than half of them"),
        _ => Remedy::repair(format!("bring back {}", silent.join(" and "))),
    }
}

/// Whether a node does not answer this one, and answers another.
pub(crate) fn is_behind_line(view: &View, node: NodeId) -> bool {
    view.cut_lines.contains(&(view.me, node))
}

/// Whether a node reports and acknowledges the log.
pub(crate) fn answers(view: &View, node: NodeId, now: Moment) -> bool {
    let heard_at = view.heard.get(&node);
    let reports =
        heard_at.map_or_else(|| awaits_first_reports(view, now), |at| now.since(*at) <= NODE_SILENCE_MAX);
    node == view.me || (reports && !view.without_log.contains(&node))
}
