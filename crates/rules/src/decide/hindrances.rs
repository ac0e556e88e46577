//! Servers that run but do not serve, or of which the nodes cannot tell whether they serve.
//!
//! The problem: a primary whose disk or memory is full answers every probe and refuses every write. A primary
//! whose password was changed refuses the nodes and serves its clients. Neither is down. The idea: the first
//! one reports the obstacle itself, and the second one gives its reason with each refusal.
//!
//! This module must not know what is done about them.

use crate::decide::detect::{self, Candidate, Tail};
use primacy_core::view::{FENCED_MIN_REPLICAS, MemberRole, MemberStatus, Reach, View};
use primacy_core::{
    AccessFailure, CollectOrdered, Estimate, Group, Hindrance, Loss, MemberName, MemberSpec, Moment, NodeId,
    SiteName, WriteObstacle,
};
use std::collections::BTreeSet;

/// Why a server refuses writes of clients although it is a primary, or would refuse them as one. A fence is
/// not such a reason.
pub fn obstacle(status: &MemberStatus) -> Option<WriteObstacle> {
    let kept_shut = status.min_replicas >= FENCED_MIN_REPLICAS;
    let lacks_replicas = status.is_primary() && !kept_shut && !status.accepts_writes();
    status.condition.obstacle.or(lacks_replicas.then_some(WriteObstacle::TooFewReplicas))
}

/// Why a member would refuse writes if it were promoted now, as far as it reports that.
pub fn would_refuse(group: &Group, member: &MemberName, view: &View) -> Option<WriteObstacle> {
    view.freshest(&group.spec.name, member).and_then(|(_, status)| status.condition.obstacle)
}

/// Moves the candidates to the front that would accept writes, if that loses no more than the loss budget.
/// `found` is ordered by the data that each candidate holds.
pub(crate) fn writable_first(group: &Group, view: &View, found: &mut [Candidate<'_>], now: Moment) {
    let Some(best) = found.first() else { return };
    let (in_lineage, reach_bytes) = (best.in_lineage, best.reach_bytes);
    let keeps_enough = |c: &Candidate<'_>| {
        let lost = Loss::Exact(reach_bytes.saturating_sub(c.reach_bytes));
        let heard_at = view.last_of_primary(group).map_or(now, |(at, _)| at);
        let lacks = || Estimate { lost, ..detect::estimate(group, view, c.reach_bytes, heard_at) };
        lost == Loss::Exact(0)
            || group.spec.max_loss().allows(lacks())
            || detect::tail(group, view, &c.member.name, now) != Tail::None
    };
    found.sort_by_key(|c| {
        let accepts = would_refuse(group, &c.member.name, view).is_none();
        !(accepts && c.in_lineage == in_lineage && keeps_enough(c))
    });
}

/// Why the primary refuses writes, whatever replicas are attached.
pub fn refuses_writes(group: &Group, view: &View, now: Moment) -> Option<WriteObstacle> {
    reported_by_all(group, view, now, |status| status.condition.obstacle)
}

/// An obstacle of the primary that all nodes report that reach it. They ask at different moments, so a short
/// one is not reported by all of them.
fn reported_by_all(
    group: &Group,
    view: &View,
    now: Moment,
    obstacle: impl Fn(&MemberStatus) -> Option<WriteObstacle>,
) -> Option<WriteObstacle> {
    let primary = group.primary.as_ref()?;
    let seen = view.current(&group.spec.name, &primary.member, now);
    let said: Option<Vec<WriteObstacle>> =
        seen.filter_map(|(_, _, seen)| seen.status()).map(obstacle).collect();
    said?.first().copied()
}

/// What keeps a running primary from serving, or the nodes from knowing whether it serves.
pub fn hindrance(group: &Group, view: &View, now: Moment) -> Option<Hindrance> {
    let refused = || {
        let primary = group.primary.as_ref().filter(|_| may_serve(group, view, now))?;
        refused_nodes(group, &primary.member, view, now).map(|(_, _, access)| access).next()
    };
    let writes = reported_by_all(group, view, now, obstacle).map(Hindrance::RefusesWrites);
    writes.or_else(|| refused().map(Hindrance::RefusesNodes))
}

/// Whether a primary that refuses every node may still serve its clients: it runs, and enough replicas may be
/// attached to it. A standby that does not answer may be one of them. The primary may not run at all if a
/// quorum of sites gets neither an answer nor a refusal.
pub fn may_serve(group: &Group, view: &View, now: Moment) -> bool {
    let Some(primary) = &group.primary else { return false };
    let Some(at) = group.spec.member(&primary.member).map(|m| &m.address) else { return false };
    let refused: BTreeSet<&SiteName> =
        refused_nodes(group, &primary.member, view, now).map(|(_, site, _)| site).collect_ordered();
    let seen = view.current(&group.spec.name, &primary.member, now);
    let (answered, without): (Vec<_>, Vec<_>) = seen.partition(|(_, _, seen)| seen.status().is_some());
    let unanswered: BTreeSet<&SiteName> =
        without.into_iter().map(|(_, site, _)| site).filter(|site| !refused.contains(site)).collect_ordered();
    if !answered.is_empty() || refused.is_empty() || unanswered.len() >= view.site_quorum() {
        return false;
    }
    let may_follow =
        |m: &&MemberSpec| match view.answer(&group.spec.name, &m.name, now).map(|(_, status)| &status.role) {
            None => true,
            Some(role) => role.follows(at) && matches!(role, MemberRole::Replica { link_up: true, .. }),
        };
    let members = group.spec.members.iter().filter(|m| m.name != primary.member).filter(may_follow).count();
    let witness = view.is_witness_attached(group, now);
    let attached = members as u64 + u64::from(witness) + detect::unmanaged_replicas(group, view);
    attached >= primary.fence.min_replicas.max(1)
}

/// The nodes that a running member refuses now, and why.
pub fn refused_nodes<'a>(
    group: &Group,
    member: &MemberName,
    view: &'a View,
    now: Moment,
) -> impl Iterator<Item = (NodeId, &'a SiteName, AccessFailure)> + 'a {
    view.current(&group.spec.name, member, now).filter_map(|(node, site, seen)| match seen.reach {
        Reach::Down { access: Some(access), .. } => Some((node, site, access)),
        Reach::Down { access: None, .. } | Reach::Up(_) => None,
    })
}
