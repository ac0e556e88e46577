//! A restore in place, as the journal keeps it.

use crate::{GroupName, NodeId, Rpo, WallTime};
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

/// What a restore brings back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreRequest {
    /// The group.
    pub group: GroupName,
    /// The time of the moment, of its command, or of the start of the restore that it undoes.
    pub at: WallTime,
    /// What that time stands for.
    pub anchor: Anchor,
    /// Only the keys that match this pattern.
    pub keys: Option<String>,
    /// Only the keys of this database.
    pub database: Option<u32>,
    /// Only the keys of some slots of a shard.
    pub source: Option<RestoreSource>,
    /// Whether newer keys that match are deleted.
    pub prune: bool,
    /// Whether the restore goes on although the backup lacks the data that it replaces.
    pub allow_data_loss: bool,
    /// Whether the restore also reads the objects that were deleted or overwritten.
    pub hidden_versions: bool,
}

/// The slots that a restore brings back into a shard, and the backup that has their keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreSource {
    /// The shard that had the slots at the moment. The moment is one of its backup.
    pub group: GroupName,
    /// The restored shard must serve them all.
    pub slots: super::Slots,
}

/// How a request names its moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Anchor {
    /// The request names a time, and optionally a branch.
    Time(Option<String>),
    /// Just before this command.
    Command(String),
    /// Just before the restore with this id.
    Restore(u64),
}

/// A restore in place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restore {
    /// The number of the restore in the journal.
    pub id: u64,
    /// What the restore brings back.
    pub request: RestoreRequest,
    /// The operator.
    pub requested_by: String,
    /// The operator's reason.
    pub reason: Option<String>,
    /// When the restore started.
    pub started_at: WallTime,
    /// The node that carries it out.
    pub node: NodeId,
    /// Rises when another node takes over.
    pub attempt: u32,
    /// How far the restore has come.
    pub stage: RestoreStage,
    /// Whether an operator has asked for its end.
    pub is_cancelled: bool,
    /// The objective of its time.
    pub rto_ms: Option<u64>,
    /// The objective of its time.
    pub rpo: Option<Rpo>,
    /// What the restore has done, or why it has failed. None before [`RestoreStage::Tidying`].
    pub result: Option<Result<RestoredData, String>>,
}

/// How far a restore has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreStage {
    /// The restore's node carries it out.
    Running,
    /// The restore's node finds out whether the restore has happened, and removes its copies.
    Cancelling,
    /// The restore's node removes the marks of the restore.
    Tidying,
    /// The restore has ended and is recorded.
    Ended,
}

/// What a restore has done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredData {
    /// The time of its moment.
    pub moment: WallTime,
    /// When the data was back.
    pub at: WallTime,
    /// The keys that came back.
    pub keys: u64,
    /// The writes between both times. None if the backup lacks some.
    pub set_aside: Option<LaterWrites>,
    /// Why the data may differ from that of the moment.
    pub flaw: Option<String>,
}

/// The writes after the moment of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaterWrites {
    /// The number of writes.
    pub writes: u64,
    /// The size of the writes in the replication stream.
    pub bytes: u64,
    /// The most frequent commands, and how often each came.
    pub commands: Vec<(String, u64)>,
}

impl Restore {
    /// Whether a node that works on `other` works on this.
    pub fn is_same_work(&self, other: &Restore) -> bool {
        (self.id, self.attempt, self.stage) == (other.id, other.attempt, other.stage)
    }

    /// Has no effect once it has a result.
    pub fn cancel(&mut self) {
        if self.stage == RestoreStage::Running {
            (self.stage, self.is_cancelled) = (RestoreStage::Cancelling, true);
        }
    }

    /// Gives it to the next of these nodes.
    pub fn move_on(&mut self, nodes: &BTreeSet<NodeId>) {
        self.node =
            nodes.iter().find(|node| **node > self.node).or(nodes.first()).copied().unwrap_or(self.node);
        self.attempt += 1;
    }

    /// None unless the data is back.
    pub fn restored(&self) -> Option<&RestoredData> {
        self.result.as_ref()?.as_ref().ok()
    }

    /// From its moment until the data was back. The data was wrong, or is set aside, for all that time.
    pub fn recovery(&self) -> Option<Duration> {
        self.restored().map(|data| data.at.since(data.moment))
    }

    /// None without an objective or a recovery.
    pub fn rto_met(&self) -> Option<bool> {
        Some(self.recovery()? <= Duration::from_millis(self.rto_ms?))
    }

    /// None without an objective, or if nothing proves either verdict.
    pub fn rpo_met(&self) -> Option<bool> {
        let later = self.restored()?.set_aside.as_ref();
        // The command that was to be undone is no loss.
        let bytes = later.map(|later| match (&self.request.anchor, &later.commands[..]) {
            (Anchor::Command(command), [(only, 1)]) if command.split(' ').next() == Some(only.as_str()) => 0,
            _ => later.bytes,
        });
        let is_met = self.rpo?.allows(bytes, None, Some(self.recovery()?.as_millis() as u64))?;
        // With a pattern the count is a bound, which proves no miss.
        (is_met || (self.request.keys.is_none() && later.is_some())).then_some(is_met)
    }
}

/// All that a second person approves.
impl fmt::Display for RestoreRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RestoreRequest {
            group,
            at,
            anchor,
            keys,
            database,
            source,
            prune,
            allow_data_loss,
            hidden_versions,
        } = self;
        keys.iter().try_for_each(|keys| write!(f, "the keys {keys:?} of "))?;
        database.iter().try_for_each(|number| write!(f, "database {number} of "))?;
        match anchor {
            Anchor::Time(None) => write!(f, "{group} to {at}"),
            Anchor::Time(Some(branch)) => write!(f, "{group} to {at} on branch {}", branch.escape_debug()),
            Anchor::Command(command) => write!(f, "{group} to before the {} at {at}", command.escape_debug()),
            Anchor::Restore(id) => write!(f, "{group} to before restore {id} of {at}"),
        }?;
        source.iter().try_for_each(|source| write!(f, " ({source})"))?;
        let flags = [
            (prune, "--prune"),
            (allow_data_loss, "--allow-data-loss"),
            (hidden_versions, "--hidden-versions"),
        ];
        flags.iter().filter(|(is_set, _)| **is_set).try_for_each(|(_, flag)| write!(f, " with {flag}"))
    }
}

impl fmt::Display for RestoreSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} from the backup of {}", self.slots.words(), self.group)
    }
}

impl fmt::Display for Restore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "restore {} of {}", self.id, self.request)?;
        match &self.result {
            None => f.write_str(" is under way"),
            Some(Ok(RestoredData { keys, flaw, .. })) => {
                write!(f, " has brought {keys} {} back", if *keys == 1 { "key" } else { "keys" })?;
                flaw.iter().try_for_each(|flaw| write!(f, ", but {flaw}"))
            }
            Some(Err(why)) => write!(f, " has failed: {why}"),
        }
    }
}
