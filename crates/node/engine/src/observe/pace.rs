//! How often this node probes the members of a Redis group (ADR 0050).
//!
//! The problem: most groups are well most of the time, and ten probes a second for each member cost more than all
//! else that a node does. The idea: a death arrives as the end of a connection, and only silence needs a probe. So
//! an idle group is probed seldom, and every event brings the full pace back for a while.

use primacy_core::view::vouch::FULL_PACE_GROUPS;
use primacy_core::view::{IDLE_EVERY, PROBE_EVERY};
use primacy_core::{Group, MemberName, Moment};
use primacy_redis::Writes;
use std::time::Duration;

/// A group is idle after this long without an event.
const IDLE_AFTER: Duration = Duration::from_secs(5);
/// How often the primary of an idle group is probed at least, and how often within `down_after`.
const PRIMARY_EVERY: Duration = Duration::from_millis(500);
const PROBES_IN_DOWN_AFTER: u32 = 4;

/// What the pace of one group depends on.
#[derive(Default)]
pub(super) struct Pace {
    primary: Option<MemberName>,
    down_after: Duration,
    /// Whether the group has no primary, or a transition.
    is_changing: bool,
    /// Whether the group may have short leases. Those are there to shorten a failover, so it keeps the full pace.
    has_short_leases: bool,
    event_at: Moment,
    /// When a primary at this site last answered slowly.
    slow_at: Moment,
    writes: Writes,
    /// Whether a replica of the primary may soon have to be closed.
    pub(super) has_overdue_replica: bool,
    /// Whether the primary refuses connections. Then there is no silence to find.
    pub(super) is_refused: bool,
}

impl Pace {
    /// Takes in a change of the committed group.
    pub(super) fn follow(&mut self, group: &Group, at: Moment) {
        let primary = group.primary.as_ref().map(|primary| primary.member.clone());
        *self = Pace {
            down_after: Duration::from_millis(group.spec.down_after_ms),
            is_changing: primary.is_none() || group.transition.is_some(),
            has_short_leases: group.spec.has_only_gate_clients(),
            event_at: at,
            slow_at: self.slow_at,
            writes: if primary == self.primary { self.writes } else { Writes::default() },
            has_overdue_replica: self.has_overdue_replica && primary == self.primary,
            is_refused: self.is_refused && primary == self.primary,
            primary,
        };
    }

    pub(super) fn primary(&self) -> Option<&MemberName> {
        self.primary.as_ref()
    }

    pub(super) fn is_primary(&self, member: &MemberName) -> bool {
        self.primary.as_ref() == Some(member)
    }

    pub(super) fn note_event(&mut self, at: Moment) {
        self.event_at = at;
    }

    /// The passive bound grows with the last turns of the primary. So it gets the full pace, and its standbys do not.
    pub(super) fn note_slow_turn(&mut self, at: Moment) {
        self.slow_at = at;
    }

    /// Takes in the offset of the primary. Returns whether clients have just begun to write.
    pub(super) fn note_offset(&mut self, at: Moment, offset_bytes: u64) -> bool {
        let before = self.writes.go_on(at);
        self.writes.note(at, offset_bytes);
        !before && self.writes.go_on(at)
    }

    pub(super) fn is_idle(&self, at: Moment) -> bool {
        self.is_calm(at) && !self.writes.go_on(at)
    }

    /// Whether the group is idle, and its primary has answered quickly for some time.
    pub(super) fn is_at_rest(&self, at: Moment) -> bool {
        self.is_idle(at) && at.since(self.slow_at) >= IDLE_AFTER
    }

    /// Whether nothing but writes has happened for some time.
    pub(super) fn is_calm(&self, at: Moment) -> bool {
        !self.is_changing && at.since(self.event_at) >= IDLE_AFTER
    }

    /// The interval of a member in an idle group.
    pub(super) fn every_max(&self, member: &MemberName) -> Duration {
        if self.is_primary(member) { PROBE_EVERY + self.primary_pause_max() } else { IDLE_EVERY }
    }

    /// The longest pause between two probes of the primary.
    pub(super) fn primary_pause_max(&self) -> Duration {
        (self.down_after / PROBES_IN_DOWN_AFTER).min(PRIMARY_EVERY).saturating_sub(PROBE_EVERY)
    }

    /// The pause between two probes of a member, while `active` groups are not idle. It grows with them.
    pub(super) fn pause(&self, member: &MemberName, active: usize, at: Moment) -> Duration {
        let slowest = match self.is_primary(member) {
            _ if self.has_short_leases => PROBE_EVERY,
            true if self.is_refused => IDLE_EVERY,
            // The estimate of a loss rests on these probes, and so does the passive bound.
            true if self.writes.are_fresh(at) || self.has_overdue_replica => PROBE_EVERY,
            true | false => self.every_max(member),
        };
        let shared = PROBE_EVERY * u32::try_from(active.div_ceil(FULL_PACE_GROUPS)).unwrap_or(u32::MAX);
        let may_rest = if self.is_primary(member) { self.is_at_rest(at) } else { self.is_idle(at) };
        let every = if may_rest { slowest } else { slowest.min(shared) };
        every.saturating_sub(PROBE_EVERY)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn second(n: u64) -> Moment {
        Moment(n * 1_000_000)
    }

    fn pace(down_after_ms: u64) -> Pace {
        let down_after = Duration::from_millis(down_after_ms);
        Pace { primary: MemberName::new("east").ok(), down_after, ..Pace::default() }
    }

    /// The intervals of the primary and of a standby, in milliseconds.
    fn intervals(pace: &Pace, active: usize, at: Moment) -> [u128; 2] {
        ["east", "west"]
            .map(|m| (PROBE_EVERY + pace.pause(&MemberName::new(m).unwrap(), active, at)).as_millis())
    }

    #[test]
    fn an_idle_primary_is_probed_as_often_as_down_after_demands() {
        let of = |down_after_ms| intervals(&pace(down_after_ms), 0, second(60));
        assert_eq!(
            [of(200), of(800), of(1_000), of(30_000)],
            [[100, 1_000], [200, 1_000], [250, 1_000], [500, 1_000]]
        );
    }

    #[test]
    fn an_event_or_a_write_brings_the_full_pace_back_for_a_while() {
        let mut pace = pace(1_000);
        pace.note_event(second(60));
        assert_eq!([64, 65].map(|at| intervals(&pace, 1, second(at))), [[100, 100], [250, 1_000]]);
        assert_eq!(
            [1_000, 1_040, 1_080].map(|offset| pace.note_offset(second(70), offset)),
            [false, true, false]
        );
        assert_eq!([79, 80].map(|at| intervals(&pace, 1, second(at))), [[100, 100], [250, 1_000]]);
    }

    #[test]
    fn a_slow_turn_brings_the_full_pace_back_for_the_primary_alone() {
        let mut pace = pace(1_000);
        pace.note_slow_turn(second(60));
        assert_eq!([64, 65].map(|at| intervals(&pace, 1, second(at))), [[100, 1_000], [250, 1_000]]);
        assert!(pace.is_idle(second(60)), "so the vouches for its standbys go on");
    }

    #[test]
    fn many_active_groups_slow_down_all_but_primaries_with_writes() {
        let mut pace = Pace { is_changing: true, ..pace(1_000) };
        let of = |pace: &Pace| [30, 90, 5_000].map(|active| intervals(pace, active, second(60)));
        assert_eq!(of(&pace), [[100, 100], [250, 300], [250, 1_000]]);
        pace.note_offset(second(59), 1_000);
        pace.note_offset(second(59), 2_000);
        assert_eq!(of(&pace), [[100, 100], [250, 300], [250, 1_000]], "one write a second ago");
        pace.note_offset(second(60), 3_000);
        assert_eq!(of(&pace), [[100, 100], [100, 300], [100, 1_000]]);
        pace.is_refused = true;
        assert_eq!(of(&pace), [[100, 100], [300, 300], [1_000, 1_000]]);
        pace.has_short_leases = true;
        assert_eq!(of(&pace), [[100, 100]; 3]);
    }
}
