//! The last report of this node on each subject, and which of them the leader lacks.

use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Reports<K, R> {
    last: BTreeMap<K, R>,
    unsent: BTreeSet<K>,
}

impl<K, R> Default for Reports<K, R> {
    fn default() -> Self {
        Reports { last: BTreeMap::new(), unsent: BTreeSet::new() }
    }
}

impl<K: Ord + Clone, R> Reports<K, R> {
    /// Returns the report that this one replaces.
    pub(super) fn insert(&mut self, key: K, report: R) -> Option<R> {
        self.unsent.insert(key.clone());
        self.last.insert(key, report)
    }

    /// Replaces a report by one that the leader does not need.
    pub(super) fn update(&mut self, key: &K, report: R) {
        if let Some(last) = self.last.get_mut(key) {
            *last = report;
        }
    }

    pub(super) fn get(&self, key: &K) -> Option<&R> {
        self.last.get(key)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (&K, &R)> {
        self.last.iter()
    }

    pub(super) fn retain(&mut self, kept: impl Fn(&K) -> bool) {
        self.last.retain(|key, _| kept(key));
        self.unsent.retain(kept);
    }

    pub(super) fn remove(&mut self, key: &K) {
        self.last.remove(key);
        self.unsent.remove(key);
    }

    /// The reports to be sent: all of them, or those that are new since the last call.
    pub(super) fn take<T>(&mut self, everything: bool, each: impl Fn(&K, &R) -> T) -> Vec<T> {
        let unsent = std::mem::take(&mut self.unsent);
        if everything {
            return self.last.iter().map(|(key, report)| each(key, report)).collect();
        }
        unsent.iter().filter_map(|key| Some(each(key, self.last.get(key)?))).collect()
    }
}
