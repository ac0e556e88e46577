//! One timer for each group. The next one is found without reading the others.

use primacy_core::{GroupName, Moment};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Timers {
    of: BTreeMap<GroupName, Moment>,
    ordered: BTreeSet<(Moment, GroupName)>,
}

impl Timers {
    /// Replaces the timer of a group; `None` removes it. Returns the replaced one.
    pub(crate) fn set(&mut self, group: &GroupName, at: Option<Moment>) -> Option<Moment> {
        let before = match at {
            Some(at) => self.of.insert(group.clone(), at),
            None => self.of.remove(group),
        };
        if let Some(before) = before {
            self.ordered.remove(&(before, group.clone()));
        }
        self.ordered.extend(at.map(|at| (at, group.clone())));
        before
    }

    pub(crate) fn has(&self, group: &GroupName) -> bool {
        self.of.contains_key(group)
    }

    pub(crate) fn len(&self) -> usize {
        self.of.len()
    }

    /// When the first timer ends.
    pub(crate) fn next(&self) -> Option<Moment> {
        self.ordered.first().map(|(at, _)| *at)
    }

    /// Removes the timers that have ended, and returns their groups.
    pub(crate) fn take_due(&mut self, now: Moment) -> Vec<GroupName> {
        let mut due = Vec::new();
        while self.next().is_some_and(|at| at <= now)
            && let Some((_, group)) = self.ordered.pop_first()
        {
            self.of.remove(&group);
            due.push(group);
        }
        due
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_the_last_timer_of_a_group_ends() {
        let [a, b, c] = ["a", "b", "c"].map(|name| GroupName::new(name).unwrap());
        let mut timers = Timers::default();
        for (group, at) in [(&a, Some(1)), (&b, Some(3)), (&c, Some(2)), (&a, Some(5)), (&c, None)] {
            timers.set(group, at.map(Moment));
        }
        assert_eq!((timers.next(), timers.take_due(Moment(2))), (Some(Moment(3)), vec![]));
        assert_eq!(timers.take_due(Moment(5)), [b, a]);
        assert_eq!((timers.next(), timers.len()), (None, 0));
    }
}
