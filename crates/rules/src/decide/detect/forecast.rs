//! What a failover would lose if the primary failed now.
//!
//! The functions that estimate a real failover do the work, so a forecast cannot differ from the decision. Only the
//! fault is made up.

use super::{candidates, fence, kafka, loss, rescue, seal};
use primacy_core::view::{MemberRole, View};
use primacy_core::{CollectOrdered, Estimate, Group, GroupKind, MemberName, MemberSpec, Moment};
use std::collections::BTreeSet;
use std::time::Duration;

/// A fault of the primary, as the nodes would find it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The Redis process is certainly dead.
    Death,
    /// The process is silent, and the node beside it goes on.
    Silence,
    /// The primary and the node beside it are silent, and the cluster has no leader for `election`.
    LostHost { election: Duration },
}

/// The standby that would take over, and the loss. None if no standby could.
pub(crate) fn failover_after<'a>(
    fault: Fault,
    group: &'a Group,
    view: &View,
    now: Moment,
) -> Option<(&'a MemberName, Estimate)> {
    let candidates = candidates(group, view, now);
    let best = candidates.first()?;
    let name = &best.member.name;
    let (window, keeps_witness) = match fault {
        Fault::Death => (Duration::ZERO, true),
        Fault::Silence => (window(group, view, now), true),
        Fault::LostHost { election } => (election + window(group, view, now), false),
    };
    match group.spec.kind {
        GroupKind::Redis(_) => {
            let Some((heard_at, last)) = view.last_of_primary(group) else {
                return Some((name, Estimate::UNKNOWN));
            };
            let (answered_at, _) = view.freshest(&group.spec.name, name)?;
            // The standby has read on since its answer.
            let then_bytes = view.offset_beside(&group.spec.name, answered_at, last.offset_bytes);
            let reach_bytes = best.reach_bytes.saturating_add(last.offset_bytes - then_bytes);
            let tail_bytes = if keeps_witness && could_read_from_witness(group, view, name, now) {
                last.offset_bytes
            } else {
                rescue::copy(group, view, name, now).map_or(0, |(_, end_bytes)| end_bytes)
            };
            Some((name, loss::estimate(group, view, reach_bytes.max(tail_bytes), heard_at.after(window))))
        }
        GroupKind::Kafka(_) => {
            let sampled = |to| kafka::estimate_until(group, to, view, now, Some(now.after(window)));
            let estimate = |to| (to, crate::decide::sync_standby::bounded(group, to, view, sampled(to)));
            let all = candidates.iter().map(|candidate| estimate(&candidate.member.name));
            all.min_by_key(|(to, estimate)| kafka::rank(group, to, view, *estimate))
        }
        GroupKind::Endpoint => Some((name, Estimate::NOTHING)),
    }
}

/// Whether the witness would outlast the fault, and give `to` all that it has.
pub(crate) fn would_keep_tail(
    fault: Fault,
    group: &Group,
    view: &View,
    to: &MemberName,
    now: Moment,
) -> bool {
    !matches!(fault, Fault::LostHost { .. })
        && could_read_from_witness(group, view, to, now)
        && view.witness(group).is_some_and(|(node, _)| !rescue::is_out_of_reach(group, view, node, to, now))
}

/// How long the nodes would need to be certain of it, if the process of a Redis primary ended now. None if they would wait it out.
pub(crate) fn death_shows_after(group: &Group, view: &View, now: Moment) -> Option<Duration> {
    let (name, primary) = (&group.spec.name, group.primary_member().filter(|_| group.spec.is_redis())?);
    let answered = view.current(name, &primary.name, now).filter(|(_, _, seen)| seen.status().is_some());
    let sites: BTreeSet<_> = answered.map(|(_, site, _)| site).collect_ordered();
    // Behind a cut line a standby keeps its link, and so the death in doubt, until a failover for silence detaches it.
    let keeps_link = |standby: &MemberSpec| {
        view.unattached_since(group, &standby.name).is_some()
            && view
                .answer(name, &standby.name, now)
                .is_some_and(|(_, status)| matches!(status.role, MemberRole::Replica { link_up: true, .. }))
    };
    let doubt_ms = if group.spec.members.iter().any(keeps_link) { group.spec.down_after_ms } else { 0 };
    (sites.len() >= view.site_quorum() || seal::is_watched(group, primary, view, now))
        .then_some(Duration::from_millis(doubt_ms))
}

/// Whether the witness has the stream from where the data of `to` ends, and some node could bring it there.
fn could_read_from_witness(group: &Group, view: &View, to: &MemberName, now: Moment) -> bool {
    let witness = rescue::witness_tail(group, view, to, now).node();
    witness.filter(|_| view.is_witness_attached(group, now)).is_some_and(|witness| {
        view.nodes.keys().any(|node| rescue::can_serve_tail(group, view, [*node, witness], to, now))
    })
}

/// For how long the primary could go on accepting writes if it fell silent now.
fn window(group: &Group, view: &View, now: Moment) -> Duration {
    match group.spec.kind {
        GroupKind::Redis(_) => fence::shut_if_lost(group, view, now).since(now),
        GroupKind::Kafka(_) | GroupKind::Endpoint => view.times.lease_over(now).since(now),
    }
}
