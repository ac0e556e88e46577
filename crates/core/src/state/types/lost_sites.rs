//! The exceptions for sites that an operator has declared lost, and when they end (ADR 0096).

use crate::{Durability, Epoch, Group, GroupSpec, MemberName, SyncStage};
use std::collections::BTreeSet;

/// The exceptions of one group. The default is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LostSites {
    /// The Redis members that no rule waits for, until a primary admits them again.
    pub members: BTreeSet<MemberName>,
    /// Whether gates go on without another site.
    pub waiver: SiteWaiver,
}

/// The permission to acknowledge writes that only one site has, whatever `on_no_site` says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SiteWaiver {
    /// The keys of the group decide.
    #[default]
    NotGiven,
    /// The waiver holds until another site has every write.
    InForce,
    /// The waiver ended while the primary had this epoch, or the group's keys then stopped allowing such writes.
    Ended(Epoch),
}

impl LostSites {
    /// Gives up these members, and the wait for another site.
    pub(crate) fn declare(&mut self, spec: &GroupSpec, members: impl Iterator<Item = MemberName>) {
        self.members.extend(members.filter(|_| spec.is_redis()));
        if waits_for_a_site(spec) {
            self.waiver = SiteWaiver::InForce;
        }
    }
}

impl Group {
    /// Whether gates go on while no other site can keep the stream: by `on_no_site`, or by a waiver.
    pub fn may_degrade(&self) -> bool {
        self.spec.may_degrade() || self.lost_sites.waiver == SiteWaiver::InForce
    }

    /// Whether gates acknowledge nothing unless a second site has it.
    pub fn needs_second_site(&self) -> bool {
        self.spec.durability() == crate::Durability::Site && !self.may_degrade()
    }

    /// Whether that was allowed at some time under the present primary.
    pub fn may_have_degraded(&self) -> bool {
        self.may_degrade()
            || self.primary.as_ref().is_some_and(|p| self.lost_sites.waiver == SiteWaiver::Ended(p.epoch))
    }
}

/// Brings the exceptions up to date after a command has changed the group.
pub(crate) fn follow(group: &mut Group) {
    if group.primary.is_none()
        && group.has_served()
        && let Some(t) = group.transition.as_ref().filter(|t| t.declared_off().next().is_some())
    {
        group.lost_sites.declare(&group.spec, t.declared_off().cloned());
    }
    let (spec, lost) = (&group.spec, &mut group.lost_sites);
    lost.members.retain(|member| spec.member(member).is_some());
    let Some(primary) = &group.primary else { return };
    lost.members.retain(|member| *member != primary.member && !primary.fence.replicas.contains(member));
    let has_remote_copy = primary.copy_node.is_some() && !primary.degraded;
    let has_standby =
        primary.sync_standby.as_ref().is_some_and(|standby| standby.stage == SyncStage::Complete);
    if lost.waiver == SiteWaiver::InForce && (has_remote_copy || has_standby || !waits_for_a_site(spec)) {
        lost.waiver = SiteWaiver::Ended(primary.epoch);
    }
}

/// Notes that the former keys let gates acknowledge writes which no other site has.
pub(crate) fn after_change(group: &mut Group, before: &GroupSpec) {
    let always_waits = |spec: &GroupSpec| spec.is_redis() && waits_for_a_site(spec) && !spec.may_degrade();
    if let Some(primary) = &group.primary
        && always_waits(&group.spec)
        && !always_waits(before)
        && group.lost_sites.waiver != SiteWaiver::InForce
    {
        group.lost_sites.waiver = SiteWaiver::Ended(primary.epoch);
    }
}

fn waits_for_a_site(spec: &GroupSpec) -> bool {
    spec.durability() == Durability::Site || spec.has_sync_standby()
}
