//! Which time counts as unwatched.

use crate::{Draft, Moment, Term, WallTime};
use std::time::Duration;

/// When a node was in contact with a leader.
#[derive(Clone, Copy, Debug, Default)]
pub struct Contact {
    /// When the node started.
    started: WallTime,
    /// The end of the stretch before the present one.
    before: WallTime,
    pub(super) since: WallTime,
    last: Option<(Moment, WallTime)>,
    /// Whether the clock made the gap between them, by a step forward.
    is_clock_step: bool,
}

impl Contact {
    /// A longer time without a leader counts as unwatched.
    pub const GAP_MAX: Duration = Duration::from_secs(2);

    /// For a node that starts now.
    pub fn new(started: WallTime) -> Contact {
        Contact { started, ..Contact::default() }
    }

    /// Notes a contact. A clock that steps forward makes a gap too: that time was never watched.
    pub fn note(&mut self, at: Moment, wall: WallTime) {
        let last = self.last.replace((at, wall));
        if last.is_none_or(|(last, last_wall)| at.since(last).max(wall.since(last_wall)) > Self::GAP_MAX) {
            (self.before, self.since) = (last.map(|(_, wall)| wall).unwrap_or_default(), wall);
            self.is_clock_step = last.is_some_and(|(last, _)| at.since(last) <= Self::GAP_MAX);
        }
    }

    /// Notes a contact with another node that leads. `has_recorded` says whether that leader has recorded the time without a
    /// leader. Then a gap of this node was only its own. A leader of version 0.3 does not say so, and does it in its first round.
    pub fn note_other_leader(&mut self, at: Moment, wall: WallTime, has_recorded: bool) {
        self.note(at, wall);
        if has_recorded || wall.since(self.since) > Self::GAP_MAX {
            self.before = self.since;
        }
    }

    /// From when in the gap the cluster had no leader. A leader moves `recorded` on within `mark_every`.
    pub(super) fn leaderless_since(self, recorded: WallTime, mark_every: Duration) -> Option<WallTime> {
        let since = if self.before >= recorded { self.before } else { recorded.after(mark_every) };
        (!self.is_clock_step).then_some(since)
    }

    /// The time after `recorded` in which no leader is known to have watched.
    pub fn gap(self, recorded: WallTime) -> Option<(WallTime, WallTime)> {
        let (from, to) = (recorded.max(self.before), self.since);
        // If this node did not run yet, all nodes may have been down.
        let allowed = if self.started <= recorded { Self::GAP_MAX } else { Duration::ZERO };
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
                contact.note(Moment(at * S), WallTime(wall * S));
            }
            contact.gap(WallTime(recorded * S)).map(|(from, to)| (from.0 / S, to.0 / S))
        };
        assert_eq!(gap(&[(0, 100), (1, 101), (2, 102)], 100), None, "an election");
        assert_eq!(gap(&[(0, 100), (1, 101), (9, 109)], 100), Some((101, 109)), "no majority");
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
            contact.note(Moment(0), at(first_contact));
            contact
        };
        let gap = |leader: Contact, next: Contact| {
            let mut draft = Draft::new(&crate::Journal::default(), at(120));
            draft.progress.watched_until = at(100);
            leader.hand_over(Term(2), &mut draft);
            next.gap(draft.progress.watched_until)
        };
        assert_eq!(gap(node(50, 50), node(119, 121)), None);
        assert_eq!(gap(node(50, 50), node(119, 123)), Some((at(120), at(123))), "no leader for too long");
        assert_eq!(gap(node(50, 50), node(121, 121)), Some((at(120), at(121))), "all nodes were down");
        assert_eq!(gap(node(119, 119), node(119, 121)), Some((at(100), at(121))), "the leader had a gap");
    }

    #[test]
    fn a_node_that_was_away_while_another_one_led_has_no_gap() {
        let gap = |looks: &[(u64, bool)]| {
            let mut contact = Contact::default();
            for (s, has_recorded) in looks {
                contact.note_other_leader(Moment(s * 1_000_000), WallTime(s * 1_000_000), *has_recorded);
            }
            contact.gap(WallTime(1))
        };
        assert_eq!(gap(&[(20, true)]), None);
        assert!(
            gap(&[(20, false), (21, false)]).is_some(),
            "that leader may end before it has recorded the gap"
        );
        assert_eq!(gap(&[(20, false), (22, false), (23, false)]), None);
    }
}
