//! The configuration of a mirror.

use crate::RateLimit;
use primacy_kafka::batch::FillerKind;
use primacy_kafka::{ClusterAccess, Patterns};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// One mirror: from the active cluster of a group to one standby.
#[derive(Clone, Debug)]
pub struct MirrorPlan {
    /// The group. Its name is part of all names that the mirror uses on the target.
    pub group: String,
    /// The name of the target in its group, for the commands in remedies.
    pub standby: String,
    /// The epoch in which this mirror may write.
    pub epoch: u64,
    /// The active cluster, which records come from.
    pub source: ClusterAccess,
    /// The standby, which records go to.
    pub target: ClusterAccess,
    /// The topics that are copied.
    pub topics: Patterns,
    /// The consumer groups whose offsets are copied.
    pub groups: Patterns,
    /// What to do with offsets that have no record.
    pub gaps: Gaps,
    /// Whether clients come only through gates, so that no right lets them change the standby.
    pub clients_use_gates: bool,
    /// The rate limit, if there is one. All mirrors of a node share it.
    pub rate: Option<RateLimit>,
    /// Asked before each write to the target.
    pub authority: Authority,
    /// The most bytes of records to hold between source and target.
    pub buffer_bytes_max: usize,
    /// The directory for records that only the target has. It is made when there are some.
    pub exports_dir: PathBuf,
    /// Set once another cluster than the source has been the active one.
    pub exports: Option<Exports>,
    /// What to do with topics that are deleted at the source. Without it, the target keeps them.
    pub deletions: Option<Deletions>,
    /// Set if gates wait for a standby of the group. This mirror never gets ahead of that standby.
    pub hold: Option<Arc<primacy_kafka::hold::Hold>>,
}

/// How the deletion of a topic reaches the target.
#[derive(Clone, Debug)]
pub struct Deletions {
    /// The directory that its records are saved in.
    pub dir: PathBuf,
    /// How long the target keeps it.
    pub after: Duration,
    /// Whether an operator has accepted that the source has lost data. A topic that it lacks when the mirror starts may
    /// then be lost and not deleted, so the target keeps that topic.
    pub is_after_loss: bool,
}

/// What to do with records that the target has from an earlier active cluster, and the source lacks.
#[derive(Clone, Debug)]
pub struct Exports {
    /// Whether the number of records is in the history, or is not needed there. Until then no topic is deleted.
    pub is_counted: Authority,
    /// Whether a topic that diverged gets only the records from now on, unless it is compacted.
    pub is_recent: bool,
}

impl MirrorPlan {
    /// The default of `buffer_bytes_max`: 16 MiB.
    pub const BUFFER_BYTES_MAX: usize = 16 << 20;
}

/// What to do with offsets that have no record: those of transaction markers, and of records that compaction
/// removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Gaps {
    /// Copies records without the gaps. Records behind a gap get other offsets, and offsets of groups are
    /// translated.
    #[default]
    Translate,
    /// Reports the topic as unaligned and does not copy it.
    Refuse,
    /// Fills each such offset with an empty record, which consumers see.
    Fill,
    /// Fills each such offset with an empty record that gates hide. A copy that is translated stays so.
    Hide,
}

impl Gaps {
    /// What fills the gaps, if they are filled.
    pub(super) fn fillers(self) -> Option<FillerKind> {
        match self {
            Gaps::Translate | Gaps::Refuse => None,
            Gaps::Fill => Some(FillerKind::Visible),
            Gaps::Hide => Some(FillerKind::Hidden),
        }
    }
}

/// Whether this mirror may write. The answer can change while the mirror runs.
#[derive(Clone)]
pub struct Authority(Arc<dyn Fn() -> bool + Send + Sync>);

impl Authority {
    /// Calls `holds` before each write. It must not block.
    pub fn new(holds: impl Fn() -> bool + Send + Sync + 'static) -> Authority {
        Authority(Arc::new(holds))
    }

    /// Always allows writes, for a target that no other mirror writes to.
    pub fn always() -> Authority {
        Authority::new(|| true)
    }

    /// Whether writing is allowed now.
    pub fn holds(&self) -> bool {
        (self.0)()
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Authority({})", self.holds())
    }
}
