//! Whether the nodes keep their majority if a site is lost.

use crate::state::findings::Remedy;
use crate::view::{NODE_SILENCE_MAX, View};
use crate::{Moment, NodeId, SiteName};

/// Whether the voters that answer at the other sites are no majority.
pub(crate) fn ends_majority(view: &View, site: &SiteName, now: Moment) -> bool {
    let left = view.nodes.iter().filter(|(node, at)| *at != site && answers(view, **node, now));
    2 * left.count() <= view.nodes.len()
}

/// What lets the majority outlast the loss of any site. `locate` names a node and where it is.
pub(crate) fn majority_remedy(view: &View, now: Moment, locate: impl Fn(NodeId) -> String) -> Remedy {
    let silent = view.nodes.keys().filter(|node| !answers(view, **node, now));
    let silent: Vec<String> = silent.copied().map(locate).collect();
    match silent[..] {
        [] => Remedy::repair("add nodes at other sites, until each site has less than half of them"),
        _ => Remedy::repair(format!("bring back {}", silent.join(" and "))),
    }
}

/// Whether a node reports and acknowledges the log.
pub(crate) fn answers(view: &View, node: NodeId, now: Moment) -> bool {
    let reports = now.since(view.heard_at(node)) <= NODE_SILENCE_MAX;
    node == view.me || (reports && !view.without_log.contains(&node))
}
