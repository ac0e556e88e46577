//! `leader`: a term has one leader.

use super::Checker;
use crate::cluster::RunningNode;

impl Checker {
    pub(super) fn leader(&mut self, now_us: u64, running_node: &RunningNode) {
        let node = running_node.place.node;
        let leading = running_node.consensus.leadership();
        let term = {
            let view = leading.borrow();
            if !view.leading {
                return;
            }
            view.term.0
        };
        match self.leaders.get(&term) {
            None => {
                self.leaders.insert(term, node);
                self.count("leaders");
                self.trace(now_us, || format!("node {node} leads term {term}"));
            }
            Some(known) if *known == node => {}
            Some(known) => {
                let text = format!("nodes {known} and {node} both lead term {term}");
                self.violate("one_leader", now_us, text);
            }
        }
    }
}
