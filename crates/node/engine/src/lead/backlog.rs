//! The groups that are due for a plan, in the order in which they get one.
//!
//! The problem: after the loss of a site all groups are due, again and again. A failover that is under way would
//! wait for the plans of all others at each of its steps, and so would Raft on the same thread. The idea: the
//! leader plans a few groups at a time, first those that have a turn, then by priority.

use primacy_core::GroupName;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Whether the group has a turn, its priority, and when it became due.
type Place = (Reverse<(bool, u32)>, u64);

#[derive(Default)]
pub(super) struct Backlog {
    ordered: BTreeMap<Place, GroupName>,
    places: BTreeMap<GroupName, Place>,
    added: u64,
}

impl Backlog {
    /// A group that is due already keeps its place among its equals.
    pub(super) fn add(&mut self, group: GroupName, has_turn: bool, priority: u32) {
        self.added += 1;
        let before = self.places.get(&group).inspect(|place| drop(self.ordered.remove(place)));
        let place = (Reverse((has_turn, priority)), before.map_or(self.added, |(_, added)| *added));
        self.places.insert(group.clone(), place);
        self.ordered.insert(place, group);
    }

    /// Removes the first group. Returns it with its priority.
    pub(super) fn take(&mut self) -> Option<(GroupName, u32)> {
        let ((Reverse((_, priority)), _), group) = self.ordered.pop_first()?;
        self.places.remove(&group);
        Some((group, priority))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ordered.is_empty()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn turns_come_first_then_priority_then_the_longest_wait() {
        let mut backlog = Backlog::default();
        let due = [
            ("z", false, 0),
            ("a", false, 0),
            ("t", false, 0),
            ("p", false, 5),
            ("z", false, 0),
            ("t", true, 0),
        ];
        for (name, has_turn, priority) in due {
            backlog.add(GroupName::new(name).unwrap(), has_turn, priority);
        }
        let order: Vec<_> =
            std::iter::from_fn(|| backlog.take()).map(|(group, _)| group.to_string()).collect();
        assert_eq!(order, ["t", "p", "z", "a"]);
    }
}
