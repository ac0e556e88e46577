//! Reads the view together with the committed state.
//!
//! The state may change at any time, and the view follows it a moment later. In between, the view has the times of
//! a group's previous phase. A plan would find the new phase late, and roll its transition back.

use super::{ClusterView, StateReader};
use primacy_core::view::View;
use primacy_core::{GroupName, State};

impl ClusterView {
    /// `None` if this node does not lead, or has not followed the last change of the group. That change makes it due again.
    pub(crate) fn read_in_step<R>(
        &self,
        committed: &dyn StateReader,
        group: &GroupName,
        mut read: impl FnMut(&State, &View) -> R,
    ) -> Option<R> {
        let (guard, mut result) = (self.lock(), None);
        let leader_state = guard.leader_state.as_ref()?;
        let followed = leader_state.changes.revision(group);
        committed.read_state(&mut |state| {
            if state.groups.get(group).map(|group| group.revision) == followed {
                result = Some(read(state, &leader_state.view));
            }
        });
        result
    }
}
