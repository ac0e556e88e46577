//! For how long a report counts.
//!
//! The problem: a node asks the members of an idle group seldom, so their answers are older than those of a group
//! in trouble. The idea: each observation says how much later its node asks next, and counts for that much
//! longer. But it does so only while its node reports, because that node would report a change at once.

use super::{MemberStatus, Observation, View};
use crate::view::vouch::PATH_EVERY;
use crate::{Group, GroupName, MemberName, Moment, NodeId, SiteName};
use std::time::Duration;

/// A report older than this says nothing about now, unless its node announced a pause: see [`View::is_current`].
pub const CURRENT_WITHIN: Duration = Duration::from_millis(500);

/// A longer time without a leader counts as unwatched.
pub const UNWATCHED_AFTER: Duration = Duration::from_secs(2);

/// A node counts towards the majority for so long after its last answer. Nodes ask each other once a second.
pub const NODE_SILENCE_MAX: Duration = Duration::from_millis(2_500);

/// How often a node probes a member at the full pace.
pub const PROBE_EVERY: Duration = Duration::from_millis(100);
/// How often a node probes a member at the slowest pace, and repeats the report of an attached witness.
pub const IDLE_EVERY: Duration = Duration::from_secs(1);

impl View {
    /// Whether a node has reported to this leader just now.
    pub fn is_heard(&self, node: NodeId, now: Moment) -> bool {
        self.heard.get(&node).is_some_and(|at| now.since(*at) <= CURRENT_WITHIN)
    }

    /// Whether an observation of a node still counts.
    pub fn is_current(&self, node: NodeId, seen: &Observation, now: Moment) -> bool {
        self.counts(node, seen.at, seen.pause, now)
    }

    /// The observations of a member that still count.
    pub fn current<'a>(
        &'a self,
        group: &GroupName,
        member: &MemberName,
        now: Moment,
    ) -> impl Iterator<Item = (NodeId, &'a SiteName, &'a Observation)> + 'a {
        self.of(group, member).filter(move |(node, _, seen)| self.is_current(*node, seen, now))
    }

    /// Whether a node gets no answer of a member, by an observation that still counts.
    pub fn misses(&self, node: NodeId, group: &GroupName, member: &MemberName, now: Moment) -> bool {
        self.current(group, member, now).any(|(by, _, seen)| by == node && seen.status().is_none())
    }

    /// The latest answer of a member and its time; none unless an answer still counts.
    pub fn answer(
        &self,
        group: &GroupName,
        member: &MemberName,
        now: Moment,
    ) -> Option<(Moment, &MemberStatus)> {
        let answers = self.current(group, member, now).any(|(_, _, seen)| seen.status().is_some());
        answers.then(|| self.freshest(group, member)).flatten()
    }

    /// Since when the primary has not listed this standby among its replicas.
    pub fn unattached_since(&self, group: &Group, standby: &MemberName) -> Option<Moment> {
        self.unattached.get(&(group.spec.name.clone(), standby.clone())).copied()
    }

    /// Whether the witness of the present primary is attached, by a report that still counts.
    pub fn is_witness_attached(&self, group: &Group, now: Moment) -> bool {
        self.witness(group).is_some_and(|(node, r)| r.attached && self.counts(node, r.at, IDLE_EVERY, now))
    }

    /// Whether every node has slowed its probes of the group down, and gets answers from every member.
    pub fn is_idle(&self, group: &Group, now: Moment) -> bool {
        group.spec.members.iter().all(|member| {
            let seen = self.current(&group.spec.name, &member.name, now);
            seen.filter(|(_, _, seen)| seen.status().is_some() && !seen.pause.is_zero()).count()
                == self.nodes.len()
        })
    }

    /// Whether the primary is open to clients, answers every node that reports, and accepts writes.
    pub fn serves(&self, group: &Group, now: Moment) -> bool {
        let Some(primary) = group.open_primary() else { return false };
        let (name, member) = (&group.spec.name, &primary.member);
        self.current(name, member, now).all(|(_, _, seen)| seen.status().is_some())
            && self.answer(name, member, now).is_some_and(|(_, status)| status.accepts_writes())
    }

    fn counts(&self, node: NodeId, at: Moment, pause: Duration, now: Moment) -> bool {
        let age = now.since(at);
        age <= CURRENT_WITHIN || (age <= CURRENT_WITHIN + pause.min(PATH_EVERY) && self.is_heard(node, now))
    }
}
