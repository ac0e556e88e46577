//! `agreement`: all nodes apply the same entries in the same order, and no node reverts an entry.

use super::{AppliedChange, Checker, ProcessState, mark_of};
use crate::cluster::RunningNode;
use primacy_core::{Revision, State};

impl Checker {
    pub(super) fn agreement(&mut self, now_us: u64, running_node: &RunningNode) {
        let place = running_node.place;
        let former = self.seen.get(&place.node).copied().filter(|seen| seen.place == place);
        let mut seen = former.unwrap_or(ProcessState { place, marks: 0, revision: Revision(0) });
        let found = running_node.consensus.read(|state| {
            if state.revision == seen.revision { Ok(()) } else { self.compare(now_us, &mut seen, state) }
        });
        self.seen.insert(place.node, seen);
        if let Err(text) = found {
            self.violate("agreement", now_us, format!("node {}: {text}", place.node));
        }
    }

    fn compare(&mut self, now_us: u64, seen: &mut ProcessState, state: &State) -> Result<(), String> {
        if state.revision < seen.revision || state.events.len() < seen.marks {
            return Err(format!("went back from revision {} to {}", seen.revision, state.revision));
        }
        for (index, batch) in state.events.iter().enumerate().skip(seen.marks) {
            let mark = batch.events.first().and_then(mark_of).unwrap_or(0);
            match self.applied.get(index) {
                Some(known) if known.batch == *batch => {}
                Some(known) => {
                    return Err(format!(
                        "its change number {index} is {batch:?}, where another node has {:?}",
                        known.batch
                    ));
                }
                None => {
                    if self.refused.contains(&mark) {
                        return Err(format!("{mark} is applied, and was refused for certain"));
                    }
                    self.applied.push(AppliedChange { mark, batch: batch.clone(), at_us: now_us });
                }
            }
        }
        (seen.marks, seen.revision) = (state.events.len(), state.revision);
        Ok(())
    }
}
