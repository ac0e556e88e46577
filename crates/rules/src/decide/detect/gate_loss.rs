//! Whether a failover is proven to keep every write that a gate has acknowledged.
//!
//! A gate that holds replies passes one on when the witness, the remote copy or every standby has its write. So its clients
//! lose nothing if the candidate gets all that this copy has, whatever the old primary accepted besides.

use super::{Tail, Until};
use crate::decide::shards;
use primacy_core::view::{View, WitnessReport, group_entries};
use primacy_core::{Estimate, Group, LossTime, MaxLoss, MemberName, Moment, NodeId, RepliesOn};
use std::time::Duration;

/// What a dead primary had sent has reached the remote copy after this time.
const ARRIVED_AFTER: Duration = Duration::from_millis(200);
/// A witness that lacks more of the stream may have been replaced meanwhile.
const WITNESS_LAG_MAX: Duration = Duration::from_secs(1);

/// An estimate with what is proven for clients of gates once `to` has read `tail`.
pub(crate) fn for_gates(
    estimate: Estimate,
    group: &Group,
    view: &View,
    (to, tail): (&MemberName, Tail),
    until: Until,
    now: Moment,
) -> Estimate {
    let gates_lose_nothing = gates_lose_nothing(group, view, to, tail, until, now);
    let reports = || group_entries(&view.gates, &group.spec.name).map(|(_, report)| &report.entrance);
    let epoch = group.primary.as_ref().map(|primary| primary.epoch);
    let was_examined =
        group.is_fenced_by_gates() || reports().any(|it| it.checked.is_some() && it.checked == epoch);
    let has_only_gate_clients =
        group.spec.has_only_gate_clients() && was_examined && reports().all(|it| it.bypasses.is_empty());
    // The default budget is a lag for direct clients. It does not cover writes that gates have acknowledged.
    let is_unbounded = !gates_lose_nothing
        && tail == Tail::None
        && group.spec.max_loss() == MaxLoss::Auto
        && may_lack_remote_copy(group, view, to, now);
    let time = estimate.time.filter(|_| !is_unbounded);
    Estimate {
        time: time.map(|time| LossTime { gates_lose_nothing, has_only_gate_clients, ..time }),
        ..estimate
    }
}

/// Whether gates have relied on a copy at a second site that has more than `to`, or that is gone.
fn may_lack_remote_copy(group: &Group, view: &View, to: &MemberName, now: Moment) -> bool {
    let RepliesOn::RemoteCopy(node) = group.replies_on() else { return false };
    let reach_bytes = view.freshest(&group.spec.name, to).map_or(0, |(_, status)| status.reach_bytes());
    let replid = group.primary.as_ref().map(|primary| &primary.lineage.start.replid);
    let is_there = view.is_heard(node, now)
        && view.copy_node(group).is_some_and(|(_, copy)| copy.replid.as_ref() == replid);
    has_gates(group, view) && !(is_there && super::copied_to(group, view, node) <= reach_bytes)
}

fn has_gates(group: &Group, view: &View) -> bool {
    group.is_fenced_by_gates()
        || group_entries(&view.gates, &group.spec.name).any(|(_, report)| report.has_gates())
}

/// A rescue seals a tail before it reads it to its end.
pub(super) fn gates_lose_nothing(
    group: &Group,
    view: &View,
    to: &MemberName,
    tail: Tail,
    until: Until,
    now: Moment,
) -> bool {
    let name = &group.spec.name;
    let (Some(primary), Some((at, status))) = (&group.primary, view.freshest(name, to)) else { return false };
    let replid = &primary.lineage.start.replid;
    // Only such a member is sure to have what all standbys confirmed.
    let has_followed =
        status.replid == *replid && !status.condition.from_disk && !primary.new_members.contains_key(to);
    let all_held = group.spec.holds_replies() && (!primary.was_async || group.is_fenced_by_gates());
    if !(all_held && has_gates(group, view) && has_followed) || shards::is_loss_unknown(group, view) {
        return false;
    }
    let witness = view.witness(group);
    let has_witness_tail = tail == Tail::Held || (tail.node().is_some() && tail.node() == primary.witness);
    let read_bytes = match (witness, tail) {
        (Some((_, report)), _) if has_witness_tail => report.end_bytes,
        (_, Tail::At(node)) => super::copied_to(group, view, node),
        (_, Tail::Held | Tail::None) => 0,
    };
    let reach_bytes = status.reach_bytes().max(read_bytes);
    // A restarted member that has a link may still lack what its previous process had confirmed.
    if is_behind_since(group, view, reach_bytes, status.began_by(at)) {
        return false;
    }
    let has_all_of = |relied_on: &dyn Fn(NodeId) -> bool| {
        view.copies(group).all(|(node, copy)| !relied_on(node) || copy.end <= reach_bytes)
    };
    if has_witness_tail && witness.is_some_and(|(_, report)| was_last_witness(group, view, report)) {
        return has_all_of(&|_| true);
    }
    let RepliesOn::RemoteCopy(node) = group.replies_on() else { return false };
    let Some((_, copy)) = view.copy_node(group).filter(|(_, copy)| copy.replid.as_ref() == Some(replid))
    else {
        return false;
    };
    let has_ended = copy.sealed
        || matches!(until, Until::Gone(at) if copy.at >= at.after(ARRIVED_AFTER))
        || (!copy.covers && view.is_heard(node, now) && super::witness_is_silent(group, view, now));
    (has_ended || tail == Tail::At(node))
        && has_degraded_writes(group, view, reach_bytes, now)
        && has_all_of(&|node| view.remote_copies.contains_key(&(name.clone(), node)))
}

/// Whether data up to `reach_bytes` has all that gates acknowledged without a remote copy. A gate that is cut off goes
/// on in that way until its lease ends, so only a later sample of the primary proves it.
pub(crate) fn has_degraded_writes(group: &Group, view: &View, reach_bytes: u64, now: Moment) -> bool {
    if !group.may_have_degraded() || group.is_fenced_by_gates() {
        return true;
    }
    let ended = view.times.lease_over(view.copy_node_since.get(&group.spec.name).copied().unwrap_or(now));
    view.last_of_primary(group).is_some_and(|(at, _)| at >= ended)
        && !is_behind_since(group, view, reach_bytes, ended)
}

/// Whether the last replies relied on this witness. A node that is appointed again has a tail from before, and the
/// witness in between may be lost with more than it has reported.
fn was_last_witness(group: &Group, view: &View, report: &WitnessReport) -> bool {
    let goes_on = |other: &WitnessReport| {
        other.epoch == report.epoch && other.attached && other.end_bytes > report.end_bytes
    };
    // The arrival of its last byte says nothing: a node that was frozen reads old data.
    let is_recent = view
        .last_of_primary(group)
        .is_some_and(|(at, _)| !is_behind_since(group, view, report.end_bytes, at.before(WITNESS_LAG_MAX)));
    (report.attached || is_recent)
        && !group_entries(&view.witnesses, &group.spec.name).any(|(_, other)| goes_on(other))
}

/// Whether data up to `reach_bytes` may lack something that the primary had written by `then`.
fn is_behind_since(group: &Group, view: &View, reach_bytes: u64, then: Moment) -> bool {
    let caught_up_at = view.growth_of_primary(group).and_then(|growth| growth.last_within(reach_bytes));
    view.last_of_primary(group).is_some_and(|(_, last)| reach_bytes < last.offset_bytes)
        && caught_up_at.is_none_or(|at| at < then)
}
