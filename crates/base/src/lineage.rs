//! The lineage of a member's data. Offsets can be compared only within one lineage: a restarted old primary
//! may report a higher offset of another one.

use std::fmt;

/// A point in a replication stream: its replication id and the offset in bytes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Position {
    /// The replication id, 40 hex digits.
    pub replid: String,
    /// The offset of the last byte that the member has.
    pub offset_bytes: u64,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.replid.get(..8).unwrap_or(&self.replid), self.offset_bytes)
    }
}

/// The lineage that a promotion began. It is committed with the epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Lineage {
    /// The process that was promoted; it changes with each restart of the server.
    pub run_id: String,
    /// The start of the lineage: its replication id, and the offset at which it continues the previous one.
    pub start: Position,
    /// The replication id of the previous lineage, if there is one. A member that holds it up to `start` has
    /// not diverged.
    pub previous: Option<String>,
}
