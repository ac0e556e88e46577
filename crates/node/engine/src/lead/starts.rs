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

/// Each turn that is given back quickly adds one, and each other takes one away.
const TURNS: RangeInclusive<usize> = 16..=128;
/// A quick turn takes this long at most, besides its round trips between sites. A longer one shows that requests
/// wait at the servers or the nodes, and more of them would look like silence.
const QUICK: Duration = Duration::from_millis(500);
const ROUND_TRIPS: u32 = 6;
/// A turn ends after this time, so that servers that do not answer delay other groups little.
const TURN_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Starts {
    turns: Timers,
    /// How many turns there are beyond the fewest.
    more: usize,
    /// The round trip to the farthest site. While turns are taken only a lower measurement counts, because their load adds to it.
    round_trip: Option<Duration>,
    waiting: BTreeSet<(Reverse<u32>, GroupName)>,
}

impl Starts {
    /// Whether the group may start a transition now. If not, [`Starts::admit`] returns it later.
    pub(super) fn ask(&mut self, group: &GroupName, priority: u32, at: Moment) -> bool {
        if self.turns.has(group) {
            return true;
        }
        let is_free = !self.has_queue() && self.has_room();
        if is_free {
            self.turns.set(group, Some(at.after(TURN_MAX)));
        } else {
            self.waiting.insert((Reverse(priority), group.clone()));
        }
        is_free
    }

    pub(super) fn note_round_trip(&mut self, measured: Option<Duration>) {
        let earlier = self.round_trip.filter(|_| self.turns.next().is_some());
        self.round_trip = earlier.into_iter().chain(measured).min();
    }

    pub(super) fn has_turn(&self, group: &GroupName) -> bool {
        self.turns.has(group)
    }

    pub(super) fn is_waiting(&self, group: &GroupName, priority: u32) -> bool {
        self.waiting.contains(&(Reverse(priority), group.clone()))
    }

    pub(super) fn has_queue(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Ends the turn of a group, if it has one.
    pub(super) fn give_back(&mut self, group: &GroupName, at: Moment) {
        let Some(ends_at) = self.turns.set(group, None) else { return };
        let was_quick =
            at.after(TURN_MAX) <= ends_at.after(QUICK + self.round_trip.unwrap_or_default() * ROUND_TRIPS);
        self.more = if was_quick { self.more + 1 } else { self.more.saturating_sub(1) };
        self.more = self.more.min(TURNS.end() - TURNS.start());
    }

    /// Gives the free turns to waiting groups, and returns those.
    pub(super) fn admit(&mut self, at: Moment) -> Vec<GroupName> {
        self.more = self.more.saturating_sub(self.turns.take_due(at).len());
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
        next.filter(|_| self.has_queue())
    }

    fn has_room(&self) -> bool {
        self.turns.len() < TURNS.start() + self.more
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn group(n: u32) -> GroupName {
        GroupName::new(format!("g{n}")).unwrap()
    }

    /// All turns are taken.
    fn full(at: Moment) -> Starts {
        let mut starts = Starts::default();
        assert!((0..16).all(|n| starts.ask(&group(n), 0, at)));
        starts
    }

    #[test]
    fn a_free_turn_goes_to_the_highest_priority() {
        let at = Moment(1);
        let mut starts = full(at);
        for (n, priority) in [(70, 1), (71, 9), (72, 5)] {
            assert!(!starts.ask(&group(n), priority, at));
        }
        assert_eq!(starts.admit(at), []);
        starts.give_back(&group(3), at);
        assert!(!starts.ask(&group(73), 0, at), "a new group does not overtake those that wait");
        assert_eq!(starts.admit(at), [group(71), group(72)], "there is one turn more now");
        assert!(starts.ask(&group(71), 9, at));
        assert!((80..99).all(|n| !starts.ask(&group(n), 0, at)));
        let late = starts.next_at().unwrap();
        let admitted = starts.admit(late);
        assert_eq!((late, &admitted[..2]), (at.after(TURN_MAX), &[group(70), group(73)][..]));
        assert_eq!(admitted.len(), 16, "the turns were too many");
    }

    #[test]
    fn quick_turns_make_more_turns_and_slow_ones_fewer() {
        let at = Moment(1);
        let mut starts = Starts::default();
        starts.note_round_trip(Some(Duration::from_millis(1)));
        starts.note_round_trip(Some(Duration::from_millis(50)));
        assert!((0..16).all(|n| starts.ask(&group(n), 0, at)));
        starts.note_round_trip(Some(Duration::from_millis(300)));
        assert!((20..40).all(|n| !starts.ask(&group(n), 0, at)));
        let admitted = [(0, 800), (1, 800), (2, 801), (3, 801), (4, 801)].map(|(n, ms)| {
            let at = at.after(Duration::from_millis(ms));
            starts.give_back(&group(n), at);
            starts.admit(at).len()
        });
        assert_eq!(admitted, [2, 2, 0, 0, 1]);
    }
}
