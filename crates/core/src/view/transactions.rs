//! The open transactions of a Kafka group, and the switchover that waits for them.

use crate::{Epoch, MemberName, Moment, OpenTransaction, SHORT_TRANSACTION_MAX, WallTime};
use std::collections::{BTreeMap, BTreeSet};

/// A switchover that waits, or has waited, for transactions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BoundaryWait {
    /// The last epoch of the group when the wait began.
    pub epoch: Epoch,
    /// The reason of the switchover. It tells the steps of runs apart.
    pub reason: Option<String>,
    /// The cluster that is to become active.
    pub to: MemberName,
    /// Whether a rule asked for the switchover, not an operator.
    pub is_by_rule: bool,
    /// Whether the switchover aborts the open transactions, and so does not wait for them.
    pub aborts: bool,
    /// When the wait began.
    pub since: Moment,
    /// When the switchover was last asked for.
    pub asked_at: Moment,
}

/// The open transactions of a group, as the leader has listed them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// The epoch of the active cluster that was asked.
    pub epoch: Epoch,
    /// When the last attempt ended.
    pub tried_at: Moment,
    /// When the last attempt that succeeded ended.
    pub listed_at: Option<Moment>,
    /// Why the last attempt failed.
    pub failure: Option<String>,
    /// The open transactions, by their transactional ids.
    pub open: BTreeMap<String, Sighting>,
    /// The transactional ids whose last transaction was short.
    pub short: BTreeSet<String>,
}

/// One open transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sighting {
    /// When the transaction began, by the clock of its broker.
    pub started_at: WallTime,
    /// When the transaction was first listed; none if it may have been open long before.
    pub(crate) first_at: Option<Moment>,
}

impl Listing {
    /// Takes in a listing that has succeeded.
    pub fn follow(&mut self, open: Vec<OpenTransaction>, now: Moment) {
        let mut before = std::mem::take(&mut self.open);
        for OpenTransaction { id, started_at } in open {
            let same = before.get(&id).copied().filter(|seen| seen.started_at == started_at);
            if same.is_some() {
                before.remove(&id);
            }
            self.open
                .insert(id, same.unwrap_or(Sighting { started_at, first_at: self.listed_at.and(Some(now)) }));
        }
        for (id, ended) in before {
            if self.is_young(ended) {
                self.short.insert(id);
            } else {
                self.short.remove(&id);
            }
        }
        self.listed_at = Some(now);
    }

    /// The ids of the long transactions. One that has just begun counts as long, unless the one before it was short.
    pub fn long_ids(&self) -> Vec<&String> {
        let is_short = |id: &String, seen: Sighting| self.short.contains(id) && self.is_young(seen);
        self.open.iter().filter(|(id, seen)| !is_short(id, **seen)).map(|(id, _)| id).collect()
    }

    /// Whether the transaction had been open only for a short time at the last listing.
    fn is_young(&self, seen: Sighting) -> bool {
        seen.first_at
            .zip(self.listed_at)
            .is_some_and(|(first, last)| last.since(first) < SHORT_TRANSACTION_MAX)
    }
}
