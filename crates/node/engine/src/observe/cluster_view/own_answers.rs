//! What the members of a group last answered to this node, or to a node on whose vouches it relies.

use super::{ClusterView, StateReader};
use primacy_core::view::MemberStatus;
use primacy_core::{Group, GroupName, MemberName, Moment};
use std::sync::Arc;

/// Finds the last answer of a member, and its time.
pub(crate) type OwnAnswers<'a> = &'a dyn Fn(&MemberName) -> Option<(Moment, Arc<MemberStatus>)>;

impl ClusterView {
    /// Reads a committed group together with these answers; `None` if there is no such group.
    pub fn with_own_answers<R>(
        &self,
        committed: &dyn StateReader,
        name: &GroupName,
        read: impl Fn(&Group, OwnAnswers<'_>) -> R,
    ) -> Option<R> {
        let view_state = self.lock();
        let answers = |member: &MemberName| {
            let (at, status) = view_state.own.get(&(name.clone(), member.clone()))?.last_answer()?;
            Some((at, status.clone()))
        };
        let mut result = None;
        committed.read_state(&mut |state| result = state.groups.get(name).map(|group| read(group, &answers)));
        result
    }
}
