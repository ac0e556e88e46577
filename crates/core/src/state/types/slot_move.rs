//! Slots on their way between the shards of a Redis Cluster, and what a change of primary does about them.

use super::Slots;

/// Slots on their way between two shards.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SlotMove {
    /// The slots.
    pub slots: Slots,
    /// Seen from the server that reports.
    pub direction: MoveDirection,
    /// The id of the other server; empty if that is not reported.
    pub peer_id: String,
    /// How the keys travel.
    pub method: MoveMethod,
}

/// Whether a shard gives slots away or receives them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MoveDirection {
    /// The shard gives the slots away.
    Out,
    /// The shard receives the slots.
    In,
}

/// How the keys of a slot travel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MoveMethod {
    /// A client sends `MIGRATE`.
    Keys,
    /// The atomic migration of Redis 8. It deletes the keys if its target is fenced.
    UnsafeAtomic,
}

/// The slots and the open moves of a shard, as the nodes last saw them at its primary and at the other shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotRecord {
    /// The slots of the shard.
    pub slots: Slots,
    /// Its open moves.
    pub moves: Vec<SlotMove>,
}

/// What a new primary of a shard takes over besides the slots in its own table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotHandover {
    /// The slots that its predecessor had received, and that it has not heard of.
    pub received: Slots,
    /// The moves to open. It leaves out those that its table shows as ended.
    pub moves: Vec<SlotMove>,
    /// The slots on their way to a shard that is down. It claims only those of which it has keys: the receiver may have
    /// taken the others, and would delete their keys when it returns.
    pub doubtful: Slots,
    /// Whether it imports each foreign slot of which it has keys. Probes do not see every move.
    pub searches_keys: bool,
}

/// What the primary of a shard does about slots that a change of primary has left without a way to their keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SlotRepair {
    /// It takes slots that no primary claims.
    Take(Slots),
    /// It opens a move to itself at both ends.
    Reopen(BrokenMove),
}

/// A move whose two ends do not name each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokenMove {
    /// The slots.
    pub slots: Slots,
    /// The id of the primary that gives them away.
    pub giver_id: String,
    /// The id of the server to which the giver sends clients; none if it knows of no move.
    pub named_id: Option<String>,
}
