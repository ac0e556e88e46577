//! Gossip changes the role and the source of a server without the leader. So in a shard they prove less.

use super::last_answers;
use primacy_core::view::{MemberStatus, ReplicationLogin, View};
use primacy_core::{ActionKey, ActionVerb, Group, Moment, Phase, Primary, Transition};

/// Whether the committed primary was demoted, and promoted again without a commit. Its role does not show that.
pub(crate) fn has_left_lineage(primary: &Primary, status: &MemberStatus) -> bool {
    status.condition.shard.is_some() && status.replid != primary.lineage.start.replid
}

/// Whether a member has the login that the leader gives for the source that it reports.
pub(crate) fn has_login_at_source(status: &MemberStatus) -> bool {
    status.condition.shard.as_ref().is_none_or(|shard| shard.login == ReplicationLogin::ForSource)
}

/// Whether the role of a former primary allows that it still has its whole stream. Gossip demotes the former primary
/// of a shard at once, and leaves its data alone.
pub(crate) fn has_own_stream(group: &Group, former: &MemberStatus) -> bool {
    former.is_primary() || group.spec.shard().is_some()
}

/// Whether standbys can be expected to attach to this server. In a shard they attach only to a primary.
pub(crate) fn may_have_standbys(group: &Group, source: &MemberStatus) -> bool {
    source.is_primary() || group.spec.shard().is_none()
}

/// Whether the table of the primary lacks this member. No other server would hear of its promotion then.
pub(crate) fn is_forgotten(group: &Group, view: &View, status: &MemberStatus) -> bool {
    let both = view.claims.get(&group.spec.name).zip(status.condition.shard.as_ref());
    both.is_some_and(|(own, member)| own.status.forgotten_ids.contains(&member.id))
}

/// Whether the server answers `CLUSTERDOWN`.
pub(crate) fn is_cluster_down(status: &MemberStatus) -> bool {
    status.condition.shard.as_ref().is_some_and(|shard| shard.is_down)
}

/// The last transition whose candidate may have taken over before the rollback, and has not answered as a replica. None
/// once this leader has raised the primary's epoch.
pub(crate) fn open_takeover<'a>(group: &'a Group, view: &View, now: Moment) -> Option<&'a Transition> {
    let (name, primary) = (&group.spec.name, group.spec.shard().and(group.open_primary())?);
    let key = ActionKey {
        group: name.clone(),
        epoch: primary.epoch,
        member: primary.member.clone(),
        verb: ActionVerb::RaiseEpoch,
    };
    if view.done.get(&key) > view.phase_since.get(name) {
        return None;
    }
    // An attempt just before the present promotion may have reached the same config epoch.
    group.newest_first().take_while(|t| t.epoch >= primary.epoch || t.phase != Phase::Settle).find(|t| {
        t.to != primary.member
            && t.proof.is_some()
            && view.answer(name, &t.to, now).is_none_or(|(_, status)| status.is_primary_by_gossip())
    })
}

/// Whether another member has won all slots of the primary without demoting it. The primary has deleted its keys then,
/// so no member must get a copy of it.
pub(crate) fn was_emptied(group: &Group, view: &View) -> bool {
    view.claims.get(&group.spec.name).filter(|own| own.status.slots.is_empty()).is_some_and(|own| {
        last_answers(group, view).any(|other| {
            other.primary_id.is_none()
                && !other.slots.is_empty()
                && other.config_epoch > own.status.config_epoch
        })
    })
}
