//! Finds the groups that have changed in the committed state, so that work is done only for them.

use primacy_core::{GroupName, Revision, State};

/// The revision of each group at the last look, ordered by name.
#[derive(Default)]
pub(crate) struct Changes(Vec<(GroupName, Revision)>);

impl Changes {
    /// The revision of a group at the last look.
    pub(crate) fn revision(&self, group: &GroupName) -> Option<Revision> {
        self.0.binary_search_by(|(name, _)| name.cmp(group)).ok().map(|at| self.0[at].1)
    }

    /// The groups that were added, changed or removed since the last call.
    pub(crate) fn since_last(&mut self, state: &State) -> Vec<GroupName> {
        let mut changed = Vec::new();
        if self.0.iter().map(|(name, _)| name).eq(state.groups.keys()) {
            for ((name, known), group) in self.0.iter_mut().zip(state.groups.values()) {
                if std::mem::replace(known, group.revision) != group.revision {
                    changed.push(name.clone());
                }
            }
            return changed;
        }
        let now = state.groups.iter().map(|(name, group)| (name.clone(), group.revision)).collect();
        let before = std::mem::replace(&mut self.0, now);
        let differing = self.0.iter().filter(|entry| before.binary_search(entry).is_err());
        let removed = before.iter().filter(|(name, _)| !state.groups.contains_key(name));
        differing.chain(removed).map(|(name, _)| name.clone()).collect()
    }
}
