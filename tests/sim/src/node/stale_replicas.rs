//! Makes a primary at this node's site close the connections of replicas that have become silent.

use crate::defect::Defect;
use crate::message::Control;
use crate::setup::member_number;
use crate::world::World;
use primacy_core::Moment;
use primacy_core::view::MemberStatus;
use primacy_rules::decide::stale_replicas::Pauses;

impl World {
    /// A member has reported its state as of `at`.
    pub(crate) fn close_stale_replicas(&mut self, n: usize, m: usize, status: &MemberStatus, at: Moment) {
        if self.has(Defect::SilentKept) {
            return;
        }
        let node = &mut self.nodes[n];
        let Some(group) = node.state.groups.values().next() else { return };
        let fenced = group.spec.has_fence_quorum();
        let primary = group.primary.as_ref().is_some_and(|p| member_number(&p.member) == m);
        if !(fenced && primary && self.setup.members[m] == self.setup.nodes[n]) {
            return;
        }
        let others = group.spec.members.iter().filter(|o| member_number(&o.name) != m);
        let probers = &node.probers;
        let heard = |name: &_| probers[member_number(name)].answered_at();
        for member in node.stale_replicas.to_close(others, status, at, Pauses::default(), heard) {
            self.ask_member(n, m, None, Control::CloseReplica { member: member_number(&member) });
        }
    }
}
