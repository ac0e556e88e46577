//! What a group does without the sites that an operator has declared lost (ADR 0096).
//!
//! The problem: the rules wait for every member that may hold newer data, and `durability = "site"` waits for another
//! site. The last site would wait for ever. The idea: the state notes both exceptions beside the configuration, which
//! stays as it is. Each exception ends with the commit that makes it needless.

use crate::detect::{self, Health, host};
use crate::view::View;
use crate::{Durability, Epoch, Group, GroupSpec, MemberName, MemberSpec, Moment, State, SyncStage};
use std::collections::BTreeSet;

/// What it means to serve alone.
pub const RISK: &str = "no other site has what is acknowledged, so the loss of this site loses it, and a crash of a server \
                        loses what its disk lacks";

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
    /// It holds until another site has every write.
    InForce,
    /// It has ended while the primary had this epoch, or the keys then stopped to allow the same.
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

    /// Whether that was allowed at some time under the present primary.
    pub(crate) fn may_have_degraded(&self) -> bool {
        self.may_degrade()
            || self.primary.as_ref().is_some_and(|p| self.lost_sites.waiver == SiteWaiver::Ended(p.epoch))
    }
}

/// Whether a group has a primary, and depends on one site since the cluster was founded anew.
pub fn serves_alone(state: &State, group: &Group, view: &View) -> bool {
    let Some(primary) = group.primary_member().filter(|_| state.refounding.is_some()) else { return false };
    let mut elsewhere = group
        .spec
        .members
        .iter()
        .filter(|m| m.site != primary.site && !group.lost_sites.members.contains(&m.name));
    let has_lost = view.sites().len() == 1 || !group.lost_sites.members.is_empty();
    group.lost_sites.waiver == SiteWaiver::InForce
        || (has_lost && elsewhere.all(|m| view.freshest(&group.spec.name, &m.name).is_none()))
}

/// Whether the rules go on without this member: it was declared lost, and nothing shows that its server runs.
pub(crate) fn is_lost(group: &Group, member: &MemberName, view: &View, now: Moment) -> bool {
    group.lost_sites.members.contains(member)
        && matches!(detect::verdict(group, member, view, now).health, Health::Silent | Health::Dead)
        && !host::server_runs(group, member, view, now)
}

/// Whether a member was declared lost, and its site has no node yet.
pub(crate) fn lacks_a_node(group: &Group, member: &MemberSpec, view: &View) -> bool {
    group.lost_sites.members.contains(&member.name) && !view.sites().contains(&member.site)
}

/// Whether a lost member is back with data, which may have acknowledged writes that the primary lacks. It is fenced,
/// but gets no copy before an operator has given its site a node again.
pub(crate) fn keeps_its_data(group: &Group, member: &MemberSpec, view: &View) -> bool {
    lacks_a_node(group, member, view)
        && view
            .freshest(&group.spec.name, &member.name)
            .is_some_and(|(_, status)| status.keys > 0 || status.loading)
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
