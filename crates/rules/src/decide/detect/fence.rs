//! Proves by waiting that a silent primary refuses writes.
//!
//! The problem: a silent primary cannot be told to refuse writes. The idea: it accepts writes only while
//! `min_replicas` of its fence quorum are attached, by its own count. The leader detaches each standby that
//! answers: it points the standby elsewhere, and no other leader points it back. The witness detaches when
//! its lease expires. The primary notices a lost replica within the passive bound. So it refuses writes once
//! fewer than `min_replicas` replicas can still be attached: the witness, the members that could not be
//! detached, and the replicas that are not members.

use super::busy;
use crate::decide::lease;
use primacy_core::view::{AttachedReplica, MemberStatus, SafetyTimes, View, group_entries};
use primacy_core::{
    ActionKey, ActionVerb, Evidence, FencePolicy, Finding, Group, GroupSpec, MemberName, MemberSpec, Moment,
    Primary, Proof, Transition,
};
use std::time::Duration;

/// From the decision until the standbys are detached, for estimates.
const TAKING_AWAY: Duration = Duration::from_millis(500);

/// Whether waiting can prove that the primary refuses writes: enough of its fence quorum answer and can be
/// detached.
pub fn can_be_waited_out(group: &Group, view: &View, now: Moment) -> bool {
    let witness = u64::from(witnessed(group, view));
    falls_short(group, view, witness, |m| answers(group, m, view, now)) && in_force(group, view)
}

/// Whether the proof will come with time alone, because enough standbys are detached.
pub(crate) fn has_detached_enough(group: &Group, t: &Transition, view: &View) -> bool {
    falls_short(group, view, u64::from(witnessed(group, view)), |m| taken_away(t, m, view).is_some())
}

/// Whether the proof would need no end of the witness's lease, because this leader could detach enough standbys.
pub(crate) fn could_detach_enough(group: &Group, view: &View, now: Moment) -> bool {
    let is_reached =
        |m: &MemberName| answers(group, m, view, now) && !view.misses(view.me, &group.spec.name, m, now);
    falls_short(group, view, 0, is_reached)
}

/// Whether fewer than `min_replicas` replicas are left without these members, and without so many witnesses.
fn falls_short(group: &Group, view: &View, witnesses: u64, is_gone: impl Fn(&MemberName) -> bool) -> bool {
    guarded(group).is_some_and(|primary| {
        let members = in_quorum(group, primary, view).filter(|m| is_gone(&m.name)).count() as u64;
        all(group, primary, view).saturating_sub(members + witnesses) < primary.fence.min_replicas
    })
}

/// When a silent primary refuses writes at the latest if its standbys are detached now: when it has noticed
/// that they are gone, and its witness too if the witness alone would keep it open.
pub(super) fn shut_by(group: &Group, view: &View, now: Moment) -> Moment {
    let soon = now.after(TAKING_AWAY);
    let detached = |m: &MemberName| answers(group, m, view, now).then_some(soon);
    let short_at = short_at(group, view, now, detached, lease::witness_over_at(group, view));
    noticed_by(group, view, short_at.unwrap_or(soon))
}

/// When the old primary of a transition refused writes at the latest, once its passive bound has expired. The proof
/// may come later, because it also waits for the leases of gates.
pub(crate) fn shut_at(group: &Group, t: &Transition, view: &View, now: Moment) -> Moment {
    shuts_at(group, t, view, now).map_or(now, |at| at.min(now))
}

/// When the old primary refuses writes at the latest, which may be in the future. None while too few of its
/// replicas are detached.
pub(crate) fn shuts_at(group: &Group, t: &Transition, view: &View, now: Moment) -> Option<Moment> {
    let short_at =
        short_at(group, view, now, |m| taken_away(t, m, view), lease::witness_over_at(group, view));
    short_at.map(|at| noticed_by(group, view, at))
}

/// When a primary would refuse writes at the latest if its host, with its witness, were lost now.
pub(super) fn shut_if_lost(group: &Group, view: &View, now: Moment) -> Moment {
    let detached_at = now.after(Duration::from_millis(group.spec.down_after_ms) + TAKING_AWAY);
    let detached = |m: &MemberName| answers(group, m, view, now).then_some(detached_at);
    let short_at = short_at(group, view, now, detached, view.times.lease_over(now));
    short_at.unwrap_or(detached_at).after(view.passive_bound(group))
}

/// The longest time from the last answer of a primary until it refuses writes, if the failover starts at once.
pub fn window_max(spec: &GroupSpec, times: &SafetyTimes) -> Duration {
    let lease = times.lease_over(Moment(0)).since(Moment(0));
    lease.max(Duration::from_millis(spec.down_after_ms) + TAKING_AWAY) + times.passive_bound
}

/// From when fewer than `min_replicas` replicas can be attached, if the members and the witness are gone at these
/// times. A standby that has no link is gone since it lost it. None if too many may stay.
fn short_at(
    group: &Group,
    view: &View,
    now: Moment,
    detached_at: impl Fn(&MemberName) -> Option<Moment>,
    witness_gone_at: Moment,
) -> Option<Moment> {
    let primary = guarded(group)?;
    let gone_at = |m: &MemberSpec| {
        detached_at(&m.name).into_iter().chain(view.unlinked_since(&group.spec.name, &m.name, now)).min()
    };
    let members = in_quorum(group, primary, view).filter_map(gone_at);
    let mut gone: Vec<Moment> = members.chain(witnessed(group, view).then_some(witness_gone_at)).collect();
    gone.sort_unstable();
    let spare = all(group, primary, view).checked_sub(primary.fence.min_replicas)?;
    let heard_at = view.last_of_primary(group).map_or_default(|(at, _)| at);
    gone.get(spare as usize).map(|at| heard_at.max(*at))
}

/// The members of the fence quorum that answer and are not detached yet.
pub fn to_take_away<'a>(
    group: &'a Group,
    t: &'a Transition,
    view: &'a View,
    now: Moment,
) -> impl Iterator<Item = &'a MemberSpec> + 'a {
    let members = guarded(group).into_iter().flat_map(move |primary| in_quorum(group, primary, view));
    members.filter(move |m| answers(group, &m.name, view, now) && taken_away(t, &m.name, view).is_none())
}

/// The proof that the passive bound of the primary has expired, once it has.
pub fn expired(group: &Group, t: &Transition, view: &View, now: Moment) -> Option<Proof> {
    let primary = guarded(group)?;
    let gates_over_at = lease::gates_over_at(group, t, view);
    if now < gates_over_at || !in_force(group, view) {
        return None;
    }
    let noticed = |since: Moment| now >= noticed_by(group, view, since);
    let mut evidence = vec![Evidence {
        observer: None,
        member: primary.member.clone(),
        finding: Finding::LeaseOver { ms: now.since(gates_over_at).as_millis() as u64 },
    }];
    let mut gone = 0;
    for member in in_quorum(group, primary, view) {
        if let Some(since) = taken_away(t, &member.name, view).filter(|since| noticed(*since)) {
            gone += 1;
            let finding = Finding::TakenAway { ms: now.since(since).as_millis() as u64 };
            evidence.push(Evidence { observer: None, member: member.name.clone(), finding });
        }
    }
    // A node that reports its gates closed may still keep its witness attached.
    if witnessed(group, view) && noticed(lease::witness_over_at(group, view)) {
        gone += 1;
    }
    let undetached = all(group, primary, view).saturating_sub(gone);
    let min_replicas = primary.fence.min_replicas;
    (undetached < min_replicas).then_some(Proof::Expired { evidence, min_replicas, undetached })
}

/// The earliest time at which that proof can exist.
pub fn expires_at(group: &Group, t: &Transition, view: &View) -> Moment {
    let over = lease::gates_over_at(group, t, view);
    let taken = group.spec.members.iter().filter_map(|m| taken_away(t, &m.name, view)).max();
    taken.map_or(over, |at| over.max(noticed_by(group, view, at)))
}

/// When the primary has noticed the loss of a replica that was detached at `gone`.
fn noticed_by(group: &Group, view: &View, gone: Moment) -> Moment {
    busy::notices_from(group, view, gone).after(view.passive_bound(group))
}

fn guarded(group: &Group) -> Option<&Primary> {
    let primary = group.primary.as_ref()?;
    (group.spec.fence() == FencePolicy::Witness && primary.fence.min_replicas > 0).then_some(primary)
}

/// The members that the primary may count as replicas: its fence quorum, and each member that was attached at
/// its last answer, such as one that was added to the group only just now.
fn in_quorum<'a>(
    group: &'a Group,
    primary: &'a Primary,
    view: &'a View,
) -> impl Iterator<Item = &'a MemberSpec> + 'a {
    let last = view.last_of_primary(group).map(|(_, status)| status);
    let counted = move |m: &MemberSpec| last.is_some_and(|status| status.counts(&m.address));
    let others = group.spec.members.iter().filter(|m| m.name != primary.member);
    others.filter(move |m| primary.fence.replicas.contains(&m.name) || counted(m))
}

/// Whether a witness may be attached: one is appointed, or a node reported itself attached as the witness in
/// this epoch.
fn witnessed(group: &Group, view: &View) -> bool {
    let Some(primary) = &group.primary else { return false };
    let name = &group.spec.name;
    primary.witness.is_some()
        || group_entries(&view.witnesses, name).any(|(_, r)| r.epoch == primary.epoch && r.attached)
}

/// All replicas that the primary may count: its fence quorum, its witness, replicas that are not members, and
/// members that were removed from the group. The primary does not refuse a removed member yet, so it may
/// attach again.
fn all(group: &Group, primary: &Primary, view: &View) -> u64 {
    let members = in_quorum(group, primary, view).count() as u64;
    let removed =
        primary.fence.replicas.iter().filter(|name| group.spec.member(name).is_none()).count() as u64;
    members + u64::from(witnessed(group, view)) + unmanaged_replicas(group, view) + removed
}

/// Replicas that the primary counts and that are neither members nor its witness, by its last answer.
pub fn unmanaged_replicas(group: &Group, view: &View) -> u64 {
    let Some((_, status)) = view.last_of_primary(group) else { return 0 };
    let witness = witnessed(group, view) && counts_witness(group, status);
    beside_members(group, status).count() as u64 - u64::from(witness)
}

/// Replicas that a server counts and that are neither members nor witnesses. A witness acknowledges no data.
pub(crate) fn unmanaged_in(group: &Group, status: &MemberStatus) -> u64 {
    beside_members(group, status).filter(|replica| replica.offset_bytes > 0).count() as u64
}

/// Whether one of the replicas that a primary counts may be the witness. The witness always acknowledges
/// offset 0; any other replica acknowledges the data that it has.
pub(super) fn counts_witness(group: &Group, status: &MemberStatus) -> bool {
    beside_members(group, status).any(|replica| replica.offset_bytes == 0)
}

/// Replicas that a primary counts and that are not members.
fn beside_members<'a>(
    group: &'a Group,
    status: &'a MemberStatus,
) -> impl Iterator<Item = &'a AttachedReplica> + 'a {
    status.counted().filter(|r| !group.spec.members.iter().any(|m| r.is_at(&m.address)))
}

/// Whether the committed `min_replicas` was in force at the primary's last answer. Without an answer it is:
/// the primary gets a higher number before it is committed, and a lower one after.
fn in_force(group: &Group, view: &View) -> bool {
    let Some(primary) = &group.primary else { return true };
    let (group_name, member) = (group.spec.name.clone(), primary.member.clone());
    let set = ActionKey { group: group_name, epoch: primary.epoch, member, verb: ActionVerb::SetFence };
    // An answer from before the number was set and read back does not count.
    let last = view.last_of_primary(group).filter(|(at, _)| view.done.get(&set).is_none_or(|set| at > set));
    last.is_none_or(|(_, status)| status.min_replicas >= primary.fence.min_replicas && status.notices_silence)
}

fn answers(group: &Group, member: &MemberName, view: &View, now: Moment) -> bool {
    view.answer(&group.spec.name, member, now).is_some()
}

/// Since when this leader knows that the member is detached in this transition.
pub(super) fn taken_away(t: &Transition, member: &MemberName, view: &View) -> Option<Moment> {
    let of = |verb| ActionKey { group: t.group.clone(), epoch: t.epoch, member: member.clone(), verb };
    view.done.get(&of(ActionVerb::Detach)).copied()
}
