//! The answer of a Kafka cluster: its brokers, and the partitions that lack a leader or replicas.

use crate::{Epoch, MemberName};

/// A list of partitions that names only the first few.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionList {
    /// How many partitions there are.
    pub count: u64,
    /// At most [`PartitionList::NAMED_MAX`] of them, as `topic/partition`.
    pub first: Vec<String>,
}

impl PartitionList {
    /// How many partitions are named at most.
    pub const NAMED_MAX: usize = 5;

    /// Counts one more, and names it where there is room.
    pub fn push(&mut self, topic: &str, partition: i32) {
        self.count += 1;
        if self.first.len() < PartitionList::NAMED_MAX {
            self.first.push(format!("{topic}/{partition}"));
        }
    }

    /// The list in words, such as `orders/3, clicks/0 and 7 more`.
    pub fn words(&self) -> String {
        let named = self.first.join(", ");
        match self.count.saturating_sub(self.first.len() as u64) {
            0 => named,
            more => format!("{named} and {more} more"),
        }
    }
}

/// The active cluster is another one than before, or was set back to an earlier state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reset {
    /// Whether the active cluster has another cluster id. A wrong name service shows one node the same.
    pub is_other_cluster: bool,
    /// What shows it, as the end of a sentence about the cluster.
    pub reason: String,
    /// Milliseconds since the cluster may last have served with all that it had.
    pub age_ms: u64,
    /// The epoch in which the cluster had more.
    pub epoch: Option<Epoch>,
}

/// What a cluster reported in one answer. Its id is the `run_id` of the status that contains this.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterStatus {
    /// The live brokers.
    pub brokers: u64,
    /// The broker that is the controller.
    pub controller: Option<i32>,
    /// The topics, without Kafka's internal ones.
    pub topics: u64,
    /// The number of partitions of the counted topics.
    pub partitions: u64,
    /// The sum of the end offsets of all partitions.
    pub end_records: u64,
    /// Partitions without a leader: they can be neither read nor written.
    pub leaderless: PartitionList,
    /// Partitions with fewer in-sync replicas than they should have.
    pub under_replicated: PartitionList,
    /// For how long it has had no controller, or more than half of its partitions no leader that answers, in
    /// milliseconds.
    pub unavailable_ms: u64,
    /// Missing rights and versions that are too old, each with its remedy.
    pub problems: Vec<String>,
    /// Set while the cluster is the active one, and lacks what it had.
    pub reset: Option<Reset>,
}

impl ClusterStatus {
    /// Whether some partitions lack a leader or replicas.
    pub fn is_degraded(&self) -> bool {
        self.leaderless.count > 0 || self.under_replicated.count > 0
    }

    /// What is wrong with the cluster of this member, each with its remedy.
    pub fn troubles(&self, member: &MemberName) -> Vec<String> {
        let lists = [(&self.leaderless, "no leader"), (&self.under_replicated, "too few in-sync replicas")];
        let degraded = lists.into_iter().filter(|(list, _)| list.count > 0).map(|(list, lack)| {
            format!("{member} is degraded: {} have {lack}; bring its brokers back", list.words())
        });
        let mut troubles: Vec<String> = degraded.collect();
        if self.unavailable_ms > 0 && self.controller.is_some() {
            troubles.push(format!("most partitions of {member} do not answer; bring its brokers back"));
        }
        if self.controller.is_none() && self.brokers > 0 {
            troubles.push(format!(
                "{member} has no controller, so nothing can be changed there; see its brokers' logs"
            ));
        }
        troubles.extend(self.reset.iter().map(|reset| {
            format!(
                "{member} {}; correct its bootstrap addresses, give it its disks back, fail over, or accept the loss",
                reset.reason
            )
        }));
        troubles.extend(self.problems.iter().map(|problem| format!("{member}: {problem}")));
        troubles
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(partitions: i32) -> PartitionList {
        let mut list = PartitionList::default();
        (0..partitions).for_each(|partition| list.push("orders", partition));
        list
    }

    #[test]
    fn the_first_partitions_are_named_and_the_rest_is_counted() {
        assert_eq!(list(0).words(), "");
        assert_eq!(list(2).words(), "orders/0, orders/1");
        assert_eq!(list(5).words(), "orders/0, orders/1, orders/2, orders/3, orders/4");
        assert_eq!(list(7).words(), "orders/0, orders/1, orders/2, orders/3, orders/4 and 2 more");
        assert_eq!((list(7).count, list(7).first.len()), (7, PartitionList::NAMED_MAX));
    }

    #[test]
    fn a_cluster_is_degraded_if_a_partition_lacks_a_leader_or_replicas() {
        let sound = ClusterStatus::default();
        assert!(!sound.is_degraded());
        assert!(ClusterStatus { leaderless: list(1), ..sound.clone() }.is_degraded());
        assert!(ClusterStatus { under_replicated: list(1), ..sound }.is_degraded());
    }
}
