//! Lets transitions start a few at a time, those of the highest priority first.
//!
//! The problem: when a site is lost, a thousand failovers compete for the same CPU. Each would end as late as
//! the last one, and their actions would miss their deadlines. The idea: a group takes one of a limited number of
//! turns. It gives its turn back when the leader has nothing to do for it, as while it waits for a silent primary.
//! The number of turns follows what the machines can do, as the window of TCP does.

use crate::timers::Timers;
use primacy_core::{GroupName, Moment};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Each turn that is given back adds one, and each that ends by its time takes two away.
const TURNS: RangeInclusive<usize> = 8..=64;
/// A turn ends after this time, so that servers that do not answer delay other groups little.
const TURN_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Starts {
    turns: Timers,
    /// How many turns there are beyond the fewest.
    more: usize,
    waiting: BTreeSet<(Reverse<u32>, GroupName)>,
}

impl Starts {
    /// Whether the group may start a transition now. If not, [`Starts::admit`] returns it later.
    pub(super) fn ask(&mut self, group: &GroupName, priority: u32, at: Moment) -> bool {
        if self.turns.has(group) {
            return true;
        }
        let is_free = self.waiting.is_empty() && self.has_room();
        if is_free {
            self.turns.set(group, Some(at.after(TURN_MAX)));
        } else {
            self.waiting.insert((Reverse(priority), group.clone()));
        }
        is_free
    }

    pub(super) fn has_turn(&self, group: &GroupName) -> bool {
        self.turns.has(group)
    }

    pub(super) fn is_waiting(&self, group: &GroupName, priority: u32) -> bool {
        self.waiting.contains(&(Reverse(priority), group.clone()))
    }

    /// Ends the turn of a group, if it has one.
    pub(super) fn give_back(&mut self, group: &GroupName) {
        if self.turns.has(group) {
            self.turns.set(group, None);
            self.more = (self.more + 1).min(TURNS.end() - TURNS.start());
        }
    }

    /// Gives the free turns to waiting groups, and returns those.
    pub(super) fn admit(&mut self, at: Moment) -> Vec<GroupName> {
        self.more = self.more.saturating_sub(2 * self.turns.take_due(at).len());
        let mut admitted = Vec::new();
        while self.has_room()
            && let Some((_, group)) = self.waiting.pop_first()
        {
            self.turns.set(&group, Some(at.after(TURN_MAX)));
            admitted.push(group);
        }
        admitted
    }

    /// When a waiting group gets its turn at the latest.
    pub(super) fn next_at(&self) -> Option<Moment> {
        let next = if self.has_room() { Some(Moment(0)) } else { self.turns.next() };
        next.filter(|_| !self.waiting.is_empty())
    }

    fn has_room(&self) -> bool {
        self.turns.len() < TURNS.start() + self.more
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_free_turn_goes_to_the_highest_priority() {
        let group = |n: u32| GroupName::new(format!("g{n}")).unwrap();
        let (mut starts, at) = (Starts::default(), Moment(1));
        assert!((0..8).all(|n| starts.ask(&group(n), 0, at)));
        assert!([(70, 1), (71, 9), (72, 5)].iter().all(|(n, priority)| !starts.ask(
            &group(*n),
            *priority,
            at
        )));
        assert_eq!(starts.admit(at), []);
        starts.give_back(&group(3));
        assert!(!starts.ask(&group(73), 0, at), "a new group does not overtake those that wait");
        assert_eq!(starts.admit(at), [group(71), group(72)], "there is one turn more now");
        assert!(starts.ask(&group(71), 9, at));
        assert!((80..90).all(|n| !starts.ask(&group(n), 0, at)));
        let late = starts.next_at().unwrap();
        let admitted = starts.admit(late);
        assert_eq!((late, &admitted[..2]), (at.after(TURN_MAX), &[group(70), group(73)][..]));
        assert_eq!(admitted.len(), 8, "the turns were too many");
    }
}
