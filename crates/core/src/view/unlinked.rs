//! Since when a standby has had no link to a source. It has kept no primary open since then.

use super::{MemberKey, MemberRole, MemberStatus, Observation, View};
use crate::{GroupName, MemberName, Moment};
use std::time::Duration;

/// A standby without a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnlinkedStandby {
    since: Moment,
    /// If this changes, the standby had a link between two answers.
    offset_bytes: u64,
}

impl View {
    pub(super) fn note_link(&mut self, key: &MemberKey, seen: &Observation) {
        let Some(status) = seen.status() else { return };
        if !is_unlinked(status) {
            self.unlinked.remove(key);
        } else if self.unlinked.get(key).is_none_or(|known| known.offset_bytes != status.offset_bytes) {
            let since = seen.at.after(Duration::from_micros(status.rtt_us));
            self.unlinked.insert(key.clone(), UnlinkedStandby { since, offset_bytes: status.offset_bytes });
        }
    }

    /// None unless the member answers now that it has no link.
    pub fn unlinked_since(&self, group: &GroupName, member: &MemberName, now: Moment) -> Option<Moment> {
        let (_, status) = self.answer(group, member, now).filter(|(_, status)| is_unlinked(status))?;
        let known = self.unlinked.get(&(group.clone(), member.clone()))?;
        (known.offset_bytes == status.offset_bytes).then_some(known.since)
    }
}

/// A primary counts a standby that loads a full copy as attached.
fn is_unlinked(status: &MemberStatus) -> bool {
    matches!(status.role, MemberRole::Replica { link_up: false, .. }) && !status.condition.syncing
}
