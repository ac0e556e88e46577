//! Which time counts as unwatched.
//!
//! The problem: a node that had no contact with a leader cannot tell whether the others had. The same leader in the same
//! term proves nothing, because it may have had no majority. The idea: the node keeps its gap until the journal reaches
//! beyond it, or until another node says that it has none.

use primacy_core::view::UNWATCHED_AFTER;
use primacy_core::{Draft, Moment, Term, WallTime};
use std::time::Duration;

/// When a node was in contact with a leader.
#[derive(Clone, Copy, Debug, Default)]
pub struct Contact {
    /// When the node started.
    started: WallTime,
    /// Until when a leader is known to have watched before the present stretch.
    before: WallTime,
    pub(super) since: WallTime,
    last: Option<(Moment, WallTime)>,
    /// Whether the clock made the gap between them, by a step forward.
    is_clock_step: bool,
    /// Whether another node has led in the present stretch. That node may have led all along.
    has_followed: bool,
}

impl Contact {
    /// Nodes ask each other once a second, and the first question after a gap may fail.
    const OTHERS_TELL_WITHIN: Duration = Duration::from_secs(3);

    /// The contacts of a node that starts now.
    pub fn new(started: WallTime) -> Contact {
        Contact { started, ..Contact::default() }
    }

    /// Notes a contact, while the journal reaches to `recorded`. A clock that steps forward makes a gap too: that time was
    /// never watched. A gap that is still open becomes a part of the next one.
    pub fn note(&mut self, at: Moment, wall: WallTime, recorded: WallTime) {
        let last = self.last.replace((at, wall));
        if last.is_none_or(|(last, last_wall)| at.since(last).max(wall.since(last_wall)) > UNWATCHED_AFTER) {
            if self.gap(recorded).is_none() {
                self.before = last.map_or_default(|(_, wall)| wall);
            }
            (self.since, self.has_followed) = (wall, false);
            self.is_clock_step = last.is_some_and(|(last, _)| at.since(last) <= UNWATCHED_AFTER);
        }
    }

    /// Notes a contact with another node that leads.
    pub fn note_other_leader(&mut self, at: Moment, wall: WallTime, recorded: WallTime) {
        self.note(at, wall, recorded);
        self.has_followed = true;
    }

    /// What this node tells the others: all time until then was watched, or the journal has it as unwatched.
    pub fn watched_until(self, recorded: WallTime) -> Option<Moment> {
        self.last.map(|(at, _)| at).filter(|_| self.gap(recorded).is_none())
    }

    /// Notes the [`Contact::watched_until`] of another node. Until then a gap of this node was only its own.
    pub fn note_watched_until(&mut self, until: Moment) {
        if let Some((at, wall)) = self.last.filter(|_| !self.is_clock_step) {
            self.before = self.before.max(wall.before(at.since(until)).min(self.since));
        }
    }

    /// Whether another node may still say that the gap was only that of this one.
    pub(super) fn awaits_others(self, wall: WallTime, recorded: WallTime) -> bool {
        let is_recent = (self.since..self.since.after(Self::OTHERS_TELL_WITHIN)).contains(&wall);
        self.has_followed && is_recent && self.gap(recorded).is_some()
    }

    /// From when in the gap the cluster had no leader. A leader moves `recorded` on within `mark_every`.
    pub(super) fn leaderless_since(self, recorded: WallTime, mark_every: Duration) -> Option<WallTime> {
        let since = if self.before >= recorded { self.before } else { recorded.after(mark_every) };
        (!self.is_clock_step).then_some(since)
    }

    /// The time after `recorded` in which no leader is known to have watched.
    pub fn gap(self, recorded: WallTime) -> Option<(WallTime, WallTime)> {
        let (from, to) = (recorded.max(self.before), self.since);
        // If this node did not run yet, all nodes may have been down, unless one that still runs has said that it watched.
        let has_run = self.started <= from || self.before.0 > 0;
        let allowed = if has_run { UNWATCHED_AFTER } else { Duration::ZERO };
        (recorded.0 > 0 && to.since(from) > allowed).then_some((from, to))
    }

    /// Records how far a leader that stops has watched. The next one may have just started, and cannot tell.
    /// A gap that is not recorded yet is left to that leader.
    pub fn hand_over(self, term: Term, draft: &mut Draft) {
        if self.gap(draft.progress.watched_until).is_none() {
            (draft.progress.watched_until, draft.progress.watched_in) = (self.since.max(draft.at), term);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_time_without_contact_to_a_leader_is_unwatched() {
        const S: u64 = 1_000_000;
        let gap = |seen: &[(u64, u64)], recorded: u64| {
            let mut contact = Contact::default();
            for (at, wall) in seen {
                contact.note(Moment(at * S), WallTime(wall * S), WallTime(recorded * S));
            }
            contact.gap(WallTime(recorded * S)).map(|(from, to)| (from.0 / S, to.0 / S))
        };
        assert_eq!(gap(&[(0, 100), (1, 101), (2, 102)], 100), None, "an election");
        assert_eq!(gap(&[(0, 100), (1, 101), (9, 109)], 100), Some((101, 109)), "no majority");
        assert_eq!(
            gap(&[(0, 100), (9, 109), (13, 113)], 100),
            Some((100, 113)),
            "no leader recorded the first"
        );
        assert_eq!(gap(&[(0, 500)], 100), Some((100, 500)), "all nodes were down");
        assert_eq!(gap(&[(0, 100), (1, 900)], 100), Some((100, 900)), "the clock steps forward");
        assert_eq!(gap(&[(0, 100), (1, 40)], 100), None, "the clock steps back");
        assert_eq!(gap(&[(0, 500)], 0), None, "the record begins");
    }

    #[test]
    fn a_hand_over_to_a_node_that_has_just_started_leaves_no_gap_and_hides_none() {
        let at = |s: u64| WallTime(s * 1_000_000);
        let node = |started, first_contact| {
            let mut contact = Contact::new(at(started));
            contact.note(Moment(0), at(first_contact), at(100));
            contact
        };
        let gap = |leader: Contact, next: Contact| {
            let mut draft = Draft::new(&primacy_core::Journal::default(), at(120));
            draft.progress.watched_until = at(100);
            leader.hand_over(Term(2), &mut draft);
            next.gap(draft.progress.watched_until)
        };
        assert_eq!(gap(node(50, 50), node(119, 121)), None);
        assert_eq!(gap(node(50, 50), node(119, 123)), Some((at(120), at(123))), "no leader for too long");
        assert_eq!(gap(node(50, 50), node(121, 121)), Some((at(120), at(121))), "all nodes were down");
        assert_eq!(gap(node(119, 119), node(119, 121)), Some((at(100), at(121))), "the leader had a gap");

        let mut restarted = Contact::new(at(121));
        restarted.note(Moment(at(9).0), at(121), at(100));
        restarted.note_watched_until(Moment(at(6).0));
        assert_eq!(restarted.gap(at(100)), Some((at(118), at(121))));
        restarted.note_watched_until(Moment(at(8).0));
        assert_eq!(restarted.gap(at(100)), None, "an election, which another node has seen");
    }

    #[test]
    fn a_node_keeps_its_gap_until_another_one_had_contact_in_that_time() {
        let at = |s: u64| WallTime(s * 1_000_000);
        let node = |seen: &[u64]| {
            let mut contact = Contact::default();
            for s in seen {
                contact.note_other_leader(Moment(at(*s).0), at(*s), at(10));
            }
            contact
        };
        let told_by = |other: Contact| {
            let mut away = node(&[11, 17]);
            if let Some(until) = other.watched_until(at(10)) {
                away.note_watched_until(until);
            }
            (away.gap(at(10)), [18, 20].map(|s| away.awaits_others(at(s), at(10))))
        };
        assert_eq!(told_by(node(&[11, 13, 15, 17])), (None, [false; 2]));
        assert_eq!(told_by(node(&[11, 17, 19, 21])), (Some((at(11), at(17))), [true, false]), "no majority");
        assert_eq!(told_by(node(&[11, 13])), (Some((at(13), at(17))), [true, false]), "it left later");
    }
}
