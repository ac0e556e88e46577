//! How far each partition is copied, as the engine publishes it after each of its steps.

use crate::calls::TopicPartition;
use std::collections::BTreeMap;
use uuid::Uuid;

/// All partitions, in the order of the engine.
#[derive(Debug, Default)]
pub(in crate::mirror) struct Copies {
    pub(in crate::mirror) all: Vec<PartitionCopy>,
    pub(in crate::mirror) indexes: BTreeMap<TopicPartition, usize>,
}

/// One partition. All offsets are those of the source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::mirror) struct PartitionCopy {
    /// Whether the source has it, and gates hold its records.
    pub(in crate::mirror) is_held: bool,
    pub(in crate::mirror) leader: Option<i32>,
    /// The log that these offsets belong to.
    pub(in crate::mirror) log: Option<LogId>,
    /// What all in-sync replicas of the target have. None while the mirror does not copy it.
    pub(in crate::mirror) copied: Option<i64>,
    pub(in crate::mirror) fetched: i64,
    /// The end of the source when copying started.
    pub(in crate::mirror) inherited: i64,
    /// The most that the target ever had of this log.
    pub(in crate::mirror) copied_max: i64,
    /// Whether the next record belongs to an open transaction.
    pub(in crate::mirror) is_blocked: bool,
}

/// The id of a topic, and the leader epoch of a partition. With another of either, an offset may mean another record.
pub(in crate::mirror) type LogId = (Uuid, i32);

impl Copies {
    pub(in crate::mirror) fn get(&self, place: &TopicPartition) -> Option<&PartitionCopy> {
        self.all.get(*self.indexes.get(place)?)
    }
}
