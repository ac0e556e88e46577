//! Whether a member is the primary, or a standby in sync. A rollout waits for that before it stops the next member.

use super::{Health, verdict};
use primacy_core::view::{MemberRole, View};
use primacy_core::{Group, GroupKind, MemberName, Moment};

/// Why the member is neither; none if it is one of them.
pub fn why_unready(group: &Group, member: &MemberName, view: &View, now: Moment) -> Option<&'static str> {
    let Some(primary) = &group.primary else { return Some("its group has no primary") };
    if verdict(group, member, view, now).health != Health::Up {
        return Some("it is not up");
    }
    match group.spec.kind {
        GroupKind::Redis(_) if *member != primary.member => {}
        GroupKind::Redis(_) | GroupKind::Endpoint | GroupKind::Kafka(_) => return None,
    }
    let Some((_, status)) = view.answer(&group.spec.name, member, now) else { return Some("it is not up") };
    let follows =
        group.spec.member(&primary.member).is_some_and(|source| status.role.follows(&source.address));
    let is_linked = matches!(status.role, MemberRole::Replica { link_up: true, .. });
    // No standby has a link then, and the leader points each one elsewhere. Clients need the gates beside
    // them as soon as one is promoted.
    let is_failing_over = verdict(group, &primary.member, view, now).health != Health::Up;
    if status.loading || status.condition.syncing {
        Some("it receives or loads data")
    } else if !((is_failing_over || (follows && is_linked)) && status.replid == primary.lineage.start.replid)
    {
        Some("it does not replicate from the primary")
    } else if !primary.fence.replicas.contains(member) {
        Some("the primary does not count it as a replica yet")
    } else {
        None
    }
}
