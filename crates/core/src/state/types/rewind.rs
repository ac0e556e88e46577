//! A member that has diverged rejoins without a full copy (ADR 0124).

use super::{Address, Epoch, Group, Lineage, MemberName, NodeId, Phase, Position, Transition, WallTime};

/// The rewind of a member out of the stream of a replaced primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rewind {
    /// The member.
    pub member: MemberName,
    /// The node that feeds the member; none if the leader has ruled the rewind out.
    pub node: Option<NodeId>,
    /// How the rewind ended; none while it runs.
    pub end: Option<RewindEnd>,
    /// When the leader proposed the start.
    pub started_at: WallTime,
}

impl Rewind {
    /// While a member has forged bytes, its replication id begins with this. So does the id in its mark.
    pub const ID_PREFIX: &str = "0000ffff0000ffff";
}

/// How a rewind ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RewindEnd {
    /// The member has the primary's data.
    Done {
        /// How many names of keys were repaired.
        keys: u64,
        /// How many bytes the member was sent.
        bytes: u64,
    },
    /// The member has the primary's data, and the leader has not received the figures from its node.
    DoneWithoutReport,
    /// The member needs a full copy, for this reason.
    GivenUp(String),
}

/// What a node needs for a rewind. Its own state may be behind that of the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RewindOrder {
    /// The node that feeds the member.
    pub by: NodeId,
    /// The transition that records the rewind.
    pub of: Epoch,
    /// The replication id that the member must have.
    pub diverged: String,
    /// The last byte that the member shares with the primary.
    pub fork: Position,
    /// The primary.
    pub primary: MemberName,
    /// The address of the primary.
    pub primary_address: Address,
    /// The replication id of the primary.
    pub replid: String,
    /// The node whose tail has the primary's stream.
    pub witness: NodeId,
    /// All members of the group. None of them may replicate from this one meanwhile.
    pub members: Vec<MemberName>,
}

impl Group {
    /// The transition that replaced the primary of the stream `replid`, while the history contains it.
    pub fn end_of_stream(&self, replid: &str) -> Option<&Transition> {
        let mut promotions =
            self.newest_first().filter(|t| matches!(t.phase, Phase::Redirect | Phase::Settle));
        promotions.find(|t| t.replaced.as_ref().is_some_and(|lineage| lineage.start.replid == replid))
    }

    /// The last byte that the stream `replid` shares with that of the primary. None if the history knows of none.
    pub fn fork_with(&self, replid: &str) -> Option<Position> {
        let own = self.ancestry(replid);
        self.ancestry(&self.primary.as_ref()?.lineage.start.replid).into_iter().find_map(|shared| {
            let until = own.iter().find(|known| known.replid == shared.replid)?.offset_bytes;
            Some(Position { offset_bytes: shared.offset_bytes.min(until), ..shared })
        })
    }

    /// The rewinds that run, each with the transition that records it.
    pub fn running_rewinds(&self) -> impl Iterator<Item = (&Transition, &Rewind)> {
        let all = self.newest_first().flat_map(|t| t.rewinds.iter().map(move |rewind| (t, rewind)));
        all.filter(|(_, rewind)| rewind.end.is_none())
    }

    /// The transition that records the running rewind of a member.
    pub fn running_rewind_of(&self, member: &MemberName) -> Option<&Transition> {
        self.running_rewinds().find(|(_, rewind)| rewind.member == *member).map(|(t, _)| t)
    }

    /// A stream and those that it continues, each with the last byte that it has of them.
    fn ancestry(&self, replid: &str) -> Vec<Position> {
        let earlier = self.newest_first().filter(|t| t.phase != Phase::RollBack);
        let lineages = self.primary.iter().map(|primary| &primary.lineage);
        let mut child = Position { replid: replid.to_owned(), offset_bytes: u64::MAX };
        let mut ancestry = Vec::new();
        // A stream is older than each that continues it, so one pass finds all.
        for Lineage { start, previous, .. } in lineages.chain(earlier.filter_map(|t| t.replaced.as_ref())) {
            if let Some(previous) = previous.as_ref().filter(|_| start.replid == child.replid) {
                let offset_bytes = start.offset_bytes.min(child.offset_bytes);
                ancestry
                    .push(std::mem::replace(&mut child, Position { replid: previous.clone(), offset_bytes }));
            }
        }
        ancestry.push(child);
        ancestry
    }
}
