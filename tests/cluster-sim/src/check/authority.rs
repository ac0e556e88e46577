//! `authority`: at most one node has a valid quorum lease after any step. This includes frozen nodes, because
//! they may resume at any moment.

use super::Checker;
use crate::cluster::RunningNode;
use crate::executor::Executor;

fn has_it(executor: &Executor, running_node: &RunningNode) -> bool {
    executor.at(running_node.place, || running_node.consensus.has_authority())
}

impl Checker {
    /// A node can only get authority in a step of its own, so the other nodes are checked only
    /// if this one has authority.
    pub(super) fn authority(
        &mut self,
        executor: &Executor,
        now_us: u64,
        running_node: &RunningNode,
        all: impl FnOnce() -> Vec<RunningNode>,
    ) {
        if !has_it(executor, running_node) {
            return;
        }
        let me = running_node.place.node;
        let others = all();
        let other = others.iter().find(|other| other.place.node != me && has_it(executor, other));
        if let Some(other) = other {
            let text = format!("nodes {me} and {} both have authority", other.place.node);
            self.violate("authority", now_us, text);
        }
    }
}
