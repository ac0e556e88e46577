//! `acknowledged`: an acknowledged change stays in the state, and a refused change never gets there.

use super::Checker;
use primacy_consensus::{CommitResult, ProposeError};

impl Checker {
    /// Checks the result of the proposal of `mark`.
    pub(crate) fn proposed(&mut self, now_us: u64, mark: u64, outcome: &Result<CommitResult, ProposeError>) {
        match outcome {
            Ok(committed) => {
                self.count("acknowledged");
                self.acknowledged.insert(mark, committed.revision);
                let at =
                    self.applied.binary_search_by_key(&committed.revision, |applied| applied.batch.revision);
                if at.is_ok_and(|at| self.applied[at].mark == mark) {
                    return;
                }
                // The proposing node has applied the change, and the checker compares its
                // state only after this step.
                if self.applied.last().is_some_and(|last| last.batch.revision >= committed.revision) {
                    let text =
                        format!("{mark} is acknowledged at revision {}, where it is not", committed.revision);
                    self.violate("acknowledged", now_us, text);
                }
            }
            Err(ProposeError::OutcomeUnknown { .. }) => self.count("outcome_unknown"),
            Err(error) => {
                self.count("refused");
                self.refused.insert(mark);
                if self.applied.iter().any(|applied| applied.mark == mark) {
                    let text = format!("{mark} is applied, and was refused: {error}");
                    self.violate("acknowledged", now_us, text);
                }
            }
        }
    }

    /// Checks at the end of a run that no acknowledged change is missing.
    pub(crate) fn all_there(&mut self, now_us: u64) {
        let lost = self.acknowledged.iter().find(|(mark, revision)| {
            let at = self.applied.binary_search_by(|applied| applied.batch.revision.cmp(revision));
            at.map_or(true, |at| self.applied[at].mark != **mark)
        });
        if let Some((mark, revision)) = lost {
            let text = format!("{mark}, acknowledged at revision {revision}, is not in the state");
            self.violate("acknowledged", now_us, text);
        }
    }

    /// How many changes `node` has applied at the end of a run, and how many there are.
    pub(crate) fn holds(&self, node: u64) -> (usize, usize) {
        (self.seen.get(&node).map_or(0, |seen| seen.marks), self.applied.len())
    }
}
