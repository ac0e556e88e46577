//! `reads`: a linearizable read sees every change that was applied anywhere before the read began.

use super::Checker;

/// What permitted a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The confirmation of a quorum.
    Quorum,
    /// The lease of the leader.
    Lease,
}

impl Checker {
    /// Checks a read at `node` that was permitted and saw `saw` changes. When the read began, some node had
    /// applied `floor` changes.
    pub(crate) fn read(&mut self, now_us: u64, node: u64, kind: Kind, floor: usize, saw: usize) {
        self.count(match kind {
            Kind::Quorum => "quorum_reads",
            Kind::Lease => "lease_reads",
        });
        if saw < floor {
            let text = format!(
                "node {node} ({kind:?}) saw {saw} changes, and {floor} were applied before it was asked"
            );
            self.violate("reads", now_us, text);
        }
    }
}
