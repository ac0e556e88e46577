//! What a server reports of its condition, besides its role and its offsets.
//!
//! The problem: a primary with enough replicas may still refuse every write, and a restarted server may have
//! lost its data or hold all of it. The idea: each server reports what decides these two questions, and the
//! rules compare members by it.

use crate::tuning::Resources;
use crate::{Epoch, Primary, WriteObstacle};

/// The condition of one Redis server. The default is that of a server about which nothing is known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    /// Whether it receives or loads a full copy from its source.
    pub syncing: bool,
    /// Why it refuses writes of clients as a primary, or would refuse them as one, whatever replicas are
    /// attached.
    pub obstacle: Option<WriteObstacle>,
    /// How much of its data survives its process.
    pub persistence: Persistence,
    /// The last promotion that its data contains; none on servers before Redis 7.0, or before the first mark.
    pub mark: Option<DataMark>,
    /// Whether a mark can be written into its data: it runs Redis 7.0 or later, and the user has the right.
    pub markable: bool,
    /// Whether a replica holds only what it loaded from its own disk: its process never completed a link to a
    /// source.
    pub from_disk: bool,
    /// Whether a dump of its functions may hold the mark under its present name. Restoring that dump would fail.
    pub mark_collides: bool,
    /// Whether the node that reports cannot see its process, and so cannot tell a long command from a hang.
    pub process_unseen: bool,
    /// Its memory and its disk; none if its node does not report them.
    pub resources: Option<Resources>,
    /// Whether a write of the node that reports has had no answer within [`Condition::WRITE_WITHIN`], and still waits.
    pub writes_wait: bool,
}

impl Condition {
    /// The time in which a primary that serves answers a write.
    pub const WRITE_WITHIN: std::time::Duration = std::time::Duration::from_secs(1);
}

/// How much of a server's data survives its process, in rising order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Persistence {
    /// Unknown: its node does not report it, or the user may not ask.
    #[default]
    Unknown,
    /// Nothing.
    Nothing,
    /// The last snapshot.
    Snapshots,
    /// The append-only file, without the last moments.
    Log,
    /// Each acknowledged write: `appendfsync always`.
    EveryWrite,
}

/// A mark that a promotion leaves in the data. It is replicated, saved and copied with the data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataMark {
    /// The epoch of the promotion.
    pub epoch: Epoch,
    /// The replication id that the promotion began: another cluster of coordinators may have used the same
    /// epoch.
    pub replid: String,
}

impl DataMark {
    /// The mark for the data of this primary.
    pub fn of(primary: &Primary) -> Self {
        Self { epoch: primary.epoch, replid: primary.lineage.start.replid.clone() }
    }
}
