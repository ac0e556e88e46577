//! The synchronous standby of a Kafka group, through commands, promotions and changes of the group's keys.

use super::{Rejected, State};
use crate::state::types::sync_standby;
use crate::{
    Event, Group, GroupName, GroupSpec, MemberName, NodeId, Revision, SyncStage, SyncStandby, Transition,
};

/// A transition changes the revision of its group. So its proof rests on a standby that cannot change any more.
pub(super) fn set(
    state: &mut State,
    revision: Revision,
    name: &GroupName,
    planned_at: Revision,
    mut standby: Option<SyncStandby>,
    node: Option<NodeId>,
) -> Result<Vec<Event>, Rejected> {
    let group = state.group_mut(name)?;
    if let Some(t) = group.transition.as_ref().filter(|t| t.phase.refuses_writes()) {
        return Err(Rejected::TransitionInProgress { group: name.clone(), epoch: t.epoch });
    }
    if group.revision != planned_at {
        return Ok(vec![]);
    }
    let is_other = standby.as_ref().is_none_or(|standby| standby.stage == SyncStage::Appointed);
    if let Some(standby) = standby.as_mut().filter(|_| is_other) {
        standby.since = revision;
    }
    store(group, standby);
    let event = group.primary.as_ref().filter(|_| is_other).map(|primary| Event::HolderAppointed {
        group: name.clone(),
        epoch: primary.epoch,
        node,
        degraded: primary.degraded,
    });
    (group.revision, state.revision) = (revision, revision);
    Ok(Vec::from_iter(event))
}

/// Keeps the time since which the active cluster has records that no standby is proven to have.
pub(super) fn note_alone(group: &mut Group, at: crate::WallTime) {
    if let Some(primary) = &mut group.primary {
        let is_complete =
            primary.sync_standby.as_ref().is_some_and(|standby| standby.stage == SyncStage::Complete);
        primary.alone_since = if primary.degraded {
            primary.alone_since.or(Some(at))
        } else {
            primary.alone_since.filter(|_| !is_complete)
        };
    }
}

/// After a switchover the former active cluster is the standby, from the first lease of the new epoch on.
pub(super) fn after_promotion(group: &mut Group, t: &Transition) {
    let former = t.from.clone().filter(|_| t.planned);
    let standby = former.map(|member| SyncStandby::appointed(member, Revision(t.epoch.0)));
    store(group, standby.map(|standby| SyncStandby { stage: SyncStage::Awaited, ..standby }));
}

/// A proof holds only for the keys under which it was made.
pub(super) fn after_change(group: &mut Group, before: &GroupSpec) {
    let subject = |spec: &GroupSpec, member: &MemberName| {
        let (kafka, addresses) = (spec.kafka()?.clone(), spec.member(member)?.addresses().to_vec());
        let (lag, topics) = (kafka.enforced_lag(), kafka.mirror.topic_patterns());
        Some((lag, kafka.site_topics, topics, kafka.mirror.groups, addresses))
    };
    let standby = group.sync_standby().cloned().map(|standby| {
        let is_same = subject(before, &standby.member) == subject(&group.spec, &standby.member);
        let is_allowed = standby.released.is_empty() || group.spec.may_degrade();
        if is_same && is_allowed { standby } else { SyncStandby::appointed(standby.member, group.revision) }
    });
    store(group, standby);
}

fn store(group: &mut Group, standby: Option<SyncStandby>) {
    let standby = standby.filter(|standby| sync_standby::eligible(group).any(|m| m.name == standby.member));
    let (spec, may_degrade) = (&group.spec, group.may_degrade());
    if let Some(primary) = group.primary.as_mut().filter(|_| spec.is_kafka()) {
        let passes_some = standby.as_ref().is_none_or(|standby| !standby.released.is_empty());
        primary.degraded = passes_some && spec.has_sync_standby() && may_degrade;
        primary.sync_standby = standby;
    }
}
