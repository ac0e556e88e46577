//! The full copies that a standby has begun without success. Redis begins the next one at once, so each single answer
//! looks like a copy under way.

use super::{MemberKey, MemberRole, Observation, View};
use crate::{GroupName, MemberName, Moment};

/// A failover or a cut line ends one or two copies of a healthy standby.
const FAILURES_MIN: u32 = 3;

/// The copies since a standby last had a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FullCopies {
    since: Moment,
    failures: u32,
    /// The time of the newest answer, and whether a copy was under way then. The answers to several nodes come out of order.
    last: (Moment, bool),
}

impl View {
    pub(super) fn note_copy(&mut self, key: &MemberKey, seen: &Observation) {
        let Some(status) = seen.status() else { return };
        let last = (seen.at, status.condition.syncing);
        match self.full_copies.get_mut(key) {
            Some(copies) if copies.last.0 > seen.at => {}
            _ if !matches!(status.role, MemberRole::Replica { link_up: false, .. }) => {
                self.full_copies.remove(key);
            }
            Some(copies) => {
                copies.failures += u32::from(copies.last.1 && !last.1);
                copies.last = last;
            }
            None if last.1 => {
                self.full_copies.insert(key.clone(), FullCopies { since: seen.at, failures: 0, last });
            }
            None => {}
        }
    }

    /// When the first copy began, if those of a member fail again and again.
    pub fn copies_fail_since(&self, group: &GroupName, member: &MemberName) -> Option<Moment> {
        let copies = self.full_copies.get(&(group.clone(), member.clone()))?;
        (copies.failures >= FAILURES_MIN).then_some(copies.since)
    }
}
