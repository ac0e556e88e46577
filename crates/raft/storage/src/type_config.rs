//! The types with which this program uses openraft.

use crate::{Proposal, SeamRuntime};
use openraft::alias::{CommittedLeaderIdOf, EntryOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use primacy_core::{Event, Rejected, Revision};
use std::fmt;

openraft::declare_raft_types!(
    /// openraft's type parameters. `leader_id_std` allows one leader per term; openraft's default allows
    /// several.
    pub TypeConfig:
        D = Proposal,
        R = ApplyResult,
        NodeId = u64,
        Node = NodeInfo,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = SeamRuntime,
);

/// A log entry.
pub type Entry = EntryOf<TypeConfig>;
/// The content of a log entry.
pub type Payload = openraft::alias::EntryPayloadOf<TypeConfig>;
/// The id of an entry: term and index.
pub type LogId = LogIdOf<TypeConfig>;
/// The id of the entry at `index`, appended by the leader of `term`.
pub fn log_id(term: u64, index: u64) -> LogId {
    LogId { leader_id: CommittedLeaderIdOf::<TypeConfig>::new(term), index }
}

/// A vote.
pub type Vote = VoteOf<TypeConfig>;
/// The members of the Raft cluster.
pub type Membership = openraft::Membership<u64, NodeInfo>;
/// The membership and the entry that set it.
pub type StoredMembership = StoredMembershipOf<TypeConfig>;
/// The last entry that a snapshot covers, and the membership at that entry.
pub type SnapshotMeta = SnapshotMetaOf<TypeConfig>;

/// A node in the membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeInfo {
    /// The name of its site. A plain string, because openraft needs a default value.
    pub site: String,
    /// The address at which other nodes reach it, `host:port`.
    pub address: String,
}

impl fmt::Display for NodeInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.address, self.site)
    }
}

/// The result of applying an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApplyResult {
    /// The entry's index.
    pub revision: Revision,
    /// The events of its command, or why the command was rejected. Empty for entries that hold no command.
    pub outcome: Result<Vec<Event>, Rejected>,
}
