//! What nodes report of the things that they keep for a primary, and what a leader remembers of the leases
//! for them.

use super::{EntranceReport, LinkEnd, View};
use crate::{Epoch, GroupName, Moment, NodeId, Revision};
use std::ops::Range;

/// What a node reports of its witness connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WitnessReport {
    /// When the report was made, by the leader's clock.
    pub at: Moment,
    /// The epoch of the primary whose witness it is.
    pub epoch: Epoch,
    /// Whether the primary streams to it and it acknowledges.
    pub attached: bool,
    /// How the last connection ended; none while it is open, or if there never was one.
    pub ended: Option<LinkEnd>,
    /// When the node closed the connection, by the clock of that node; none while the witness may attach.
    pub closed_at: Option<Moment>,
    /// The replication id of the tail; none before the first attachment.
    pub replid: Option<String>,
    /// The offset before the first byte that it keeps.
    pub start_bytes: u64,
    /// The offset of the last byte that it received.
    pub end_bytes: u64,
    /// When that byte arrived, by the leader's clock.
    pub heard_at: Moment,
    /// How many full copies it had to receive and discard.
    pub copies: u64,
}

/// A lease for the witness, as the leader that granted it remembers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WitnessGrant {
    /// The epoch of the primary.
    pub epoch: Epoch,
    /// When the lease was last granted.
    pub at: Moment,
    /// When the node had last closed its witness before the request, by the clock of that node.
    pub closed_before: Moment,
}

/// What a node at another site than the primary's reports of the remote copy that it keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteCopyReport {
    /// When the report was made, by the leader's clock.
    pub at: Moment,
    /// The epoch of the primary that wrote the stream.
    pub epoch: Epoch,
    /// The replication id of the copy; none before its first byte.
    pub replid: Option<String>,
    /// The offset before the first byte that it keeps.
    pub start_bytes: u64,
    /// The offset of the last byte that it has.
    pub end_bytes: u64,
    /// Whether the copy is closed and receives nothing more.
    pub sealed: bool,
    /// The transition for which it is sealed; zero if none.
    pub sealed_for: Epoch,
    /// Whether the copy acknowledges what it receives: the witness feeds it, and it joins the data of a candidate.
    pub covers: bool,
    /// Since when `covers` has its present value.
    pub since: Moment,
}

impl View {
    /// Takes in that a node has no tail and no remote copy but of the groups that it `keeps`: it may have restarted.
    /// Its last reports still show how far the streams went.
    pub fn forget_tails(&mut self, node: NodeId, keeps: impl Fn(&GroupName) -> bool) {
        let is_gone = |(group, at): &(GroupName, NodeId)| *at == node && !keeps(group);
        for (_, report) in self.witnesses.iter_mut().filter(|(key, _)| is_gone(key)) {
            report.start_bytes = report.end_bytes;
        }
        for (_, report) in self.remote_copies.iter_mut().filter(|(key, _)| is_gone(key)) {
            report.start_bytes = report.end_bytes;
        }
    }
}

/// What a node reports of its gates in a group, also if it has none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GateReport {
    /// When the report was made, by the leader's clock.
    pub at: Moment,
    /// The last epoch of the group that the node knows.
    pub epoch: Epoch,
    /// Whether anything may still pass through them. If a node that knows of a transition reports its gates
    /// closed, they stay closed until the transition is over.
    pub open: bool,
    /// The state of the group that they follow.
    pub applied: Option<AppliedRevision>,
    /// Since when the node has gates of which none leads to a primary.
    pub shut_since: Option<Moment>,
    /// The last such time that has ended.
    pub last_shut: Option<Range<Moment>>,
    /// Whether the gates wait for replies of the primary.
    pub requests: GateRequests,
    /// Whether clients get past them.
    pub entrance: EntranceReport,
    /// When a Kafka gate last passed a request that changes settings.
    pub settings_changed_at: Option<Moment>,
}

/// The requests that the gates of a node have sent to a Redis primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GateRequests {
    /// No gate of the node reads commands.
    Untracked,
    /// A gate sends requests, or waits for its last replies.
    UnderWay,
    /// The gates hold new requests. In a switchover they have also read their last replies.
    Stopped,
}

impl GateReport {
    /// Whether the node is known to have a gate to the group.
    pub fn has_gates(&self) -> bool {
        self.open || self.shut_since.is_some()
    }

    /// This report as the one after `before` of the same node: what has not changed keeps its time.
    #[must_use]
    pub fn following(self, before: Option<&GateReport>) -> GateReport {
        let revision = self.applied.map(|applied| applied.revision);
        let same =
            before.and_then(|before| before.applied).filter(|before| Some(before.revision) == revision);
        let shut_since =
            self.shut_since.map(|since| before.and_then(|before| before.shut_since).unwrap_or(since));
        let last_shut = before.and_then(|before| match (before.shut_since, shut_since) {
            (Some(since), None) => Some(since..self.at),
            (Some(_), Some(_)) | (None, _) => before.last_shut.clone(),
        });
        GateReport { applied: same.or(self.applied), shut_since, last_shut, ..self }
    }
}

/// The revision of a group that the gates of a node follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppliedRevision {
    /// The revision of the group's last change.
    pub revision: Revision,
    /// Since when the gates follow the revision, by the leader's clock.
    pub since: Moment,
}
