//! What a node reports of the backup of one group.

use super::{GroupKey, View};
use crate::{ActionKey, BackupSpec, Group, MemberName, Moment, NodeId, Position, RestoreTest, WallTime};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

/// One node and one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupReport {
    /// The keys of the group, as far as the node has applied the log.
    pub spec: BackupSpec,
    /// The time by its clock.
    pub at: WallTime,
    /// Whether the node could record.
    pub access: StoreAccess,
    /// Set while the node records.
    pub recording: Option<Recording>,
    /// The last restore test that it has run, until that is in the journal.
    pub test: Option<RestoreTest>,
}

/// Whether a node could record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreAccess {
    /// The node's node.toml does not name the store, so the node takes no part.
    Unnamed,
    /// The node cannot record, for this reason.
    Fails(String),
    /// The node can record.
    Open(StoreView),
}

/// What tells whether two nodes mean the same store and the same key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreView {
    /// What the node has written into the store.
    pub mark: String,
    /// The marks that it has read there afterwards.
    pub marks: Vec<String>,
    /// The public id of the key with which it encrypts.
    pub key_id: String,
}

/// The progress of a recorder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recording {
    /// How long the recorder has run.
    pub age: Duration,
    /// The standby that it reads.
    pub source: Option<MemberName>,
    /// The age of the newest moment that can be restored; none if there is none.
    pub lag: Option<Duration>,
    /// All writes up to here are stored; none if the recorder does not tell.
    pub stored: Option<Position>,
    /// The times that can be restored, the oldest first. Gaps lie between them.
    pub windows: Vec<Range<WallTime>>,
    /// The size of all objects.
    pub stored_bytes: u64,
    /// Whether another cluster writes a history of a group with this name into the store.
    pub has_rival: bool,
    /// What fails, and why.
    pub troubles: BTreeMap<Trouble, String>,
    /// The last branches whose end the next primary may have lacked.
    pub abandoned: Vec<AbandonedBranch>,
}

/// The end of a branch that the backup can restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AbandonedBranch {
    /// The replication id of the branch.
    pub replid: String,
    /// When its last byte arrived.
    pub until: WallTime,
    /// How much of it the next primary lacked; none if that is unknown.
    pub bytes: Option<u64>,
}

/// What fails in a backup. The smaller one may cause the greater one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    /// The store takes no objects.
    Store,
    /// No standby passes the stream on.
    Standby,
    /// No new base can be taken.
    Base,
    /// Old objects cannot be deleted.
    Prune,
    /// Objects are damaged or missing, or their key is.
    Damage,
}

impl BackupReport {
    /// What the node sees of the store, if it can open it.
    pub fn store(&self) -> Option<&StoreView> {
        match &self.access {
            StoreAccess::Open(store) => Some(store),
            StoreAccess::Unnamed | StoreAccess::Fails(_) => None,
        }
    }
}

impl StoreView {
    /// Each node reads after it has written. So of two nodes with one store, at least one has read the other's mark.
    pub fn is_shared_with(&self, other: &StoreView) -> bool {
        self.marks.contains(&other.mark) || other.marks.contains(&self.mark)
    }
}

impl Recording {
    /// A report has only so many windows, the newest.
    pub const WINDOWS_MAX: usize = 32;
    /// A segment closes after a second, and must then be stored.
    const CURRENT_WITHIN: Duration = Duration::from_secs(5);

    /// Whether the recorder reads a standby, and has stored what that had a moment ago.
    pub fn is_current(&self) -> bool {
        self.source.is_some() && self.lag.is_some_and(|lag| lag <= Self::CURRENT_WITHIN)
    }

    /// The times between the windows, which cannot be restored.
    pub fn gaps(&self) -> impl Iterator<Item = Range<WallTime>> {
        self.windows.windows(2).map(|pair| pair[0].end..pair[1].start)
    }
}

/// What the leader knows of one backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupView {
    /// When the first report arrived.
    pub since: Moment,
    /// The last report of each node, and when it arrived.
    pub reports: BTreeMap<NodeId, (Moment, BackupReport)>,
    /// For the last reports of each node: its time of day minus the leader's [`Moment`] at their arrival, in microseconds.
    pub clocks: BTreeMap<NodeId, VecDeque<i64>>,
    /// The node that is to record.
    pub chosen: Option<NodeId>,
    /// The node that has got the last lease, and when.
    pub granted: Option<(NodeId, Moment)>,
}

impl View {
    /// Whether a node serves any member of the group the stream that it has missed now.
    pub fn feeds_a_member(&self, group: &Group) -> bool {
        group.spec.members.iter().any(|member| self.is_catching_up(group, &member.name))
    }

    /// Whether a node serves this standby the stream that it has missed now, from the backup or in a rewind.
    pub fn is_catching_up(&self, group: &Group, standby: &MemberName) -> bool {
        let name = &group.spec.name;
        let mut running = self.running.range(ActionKey::first(name)..).take_while(|key| key.group == *name);
        running.any(|key| key.member == *standby && key.verb.feeds() && group.authorises(key.epoch))
    }
}

impl BackupView {
    /// The nodes that have reported within the time of a lease.
    pub fn reporting<'a>(
        &'a self,
        view: &View,
        now: Moment,
    ) -> impl Iterator<Item = (NodeId, &'a BackupReport)> + use<'a> {
        let times = view.times;
        let recent = self.reports.iter().filter(move |(_, (at, _))| now < times.lease_over(*at));
        recent.map(|(node, (_, report))| (*node, report))
    }

    /// Whether each node that runs has had the time to report.
    pub fn is_complete(&self, view: &View, now: Moment) -> bool {
        self.reporting(view, now).count() == view.nodes.len() + view.learners.len()
            || now >= view.times.lease_over(self.since)
    }
}
