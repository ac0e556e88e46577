//! Proves that no gate passes on a reply of a silent primary, although that may still accept writes (ADR 0105).

use super::{Until, fence, gates_lose_nothing, tail};
use crate::decide::{lease, short_leases};
use primacy_core::view::{Observation, View};
use primacy_core::{Evidence, Finding, Group, MemberSpec, Moment, NodeId, Proof, Transition};
use std::time::Duration;

/// A node that fell silent more than this before the primary did not fail together with it.
const TOGETHER_WITHIN: Duration = Duration::from_secs(1);

/// The earliest time of that proof. None if the primary must be waited out.
pub(crate) fn due_at(group: &Group, t: &Transition, view: &View, now: Moment) -> Option<Moment> {
    let applies = group.is_fenced_by_gates()
        && short_leases::bypasses(group, view, now).next().is_none()
        && !may_be_busy_unseen(group, group.primary_member()?, view, now);
    applies.then(|| lease::short_over_at(group, t, view))
}

/// The proof, and when the old primary refuses writes at the latest.
pub(crate) fn proof(group: &Group, t: &Transition, view: &View, now: Moment) -> Option<(Proof, Until)> {
    let over_at = due_at(group, t, view, now).filter(|at| *at <= now)?;
    let (copy_node, copy) =
        view.copy_node(group).filter(|(_, copy)| copy.sealed && copy.sealed_for == t.epoch)?;
    let detached_at = fence::taken_away(t, &t.to, view)?;
    let until = Until::Shut(fence::shuts_at(group, t, view, now)?);
    // While acknowledged writes are at stake, the old primary gets its usual time to come back.
    if !gates_lose_nothing(group, view, &t.to, tail(group, view, &t.to, now), until, now) {
        return None;
    }
    let ms_since = |at: Moment| now.since(at).as_millis() as u64;
    let findings = [
        (t.from.clone()?, Finding::LeaseOver { ms: ms_since(over_at) }),
        (t.to.clone(), Finding::TakenAway { ms: ms_since(detached_at) }),
    ];
    let evidence = findings.map(|(member, finding)| Evidence { observer: None, member, finding }).into();
    Some((Proof::Sealed { evidence, copy_node, end_bytes: copy.end_bytes }, until))
}

/// Whether a node that reports now would tell if the member worked on one command.
pub(crate) fn is_watched(group: &Group, member: &MemberSpec, view: &View, now: Moment) -> bool {
    view.current(&group.spec.name, &member.name, now).any(|(_, _, seen)| sees_process(seen))
}

/// Whether the silence may be a slow command or a fork: no node watches the process, and none was lost with it.
fn may_be_busy_unseen(group: &Group, primary: &MemberSpec, view: &View, now: Moment) -> bool {
    let name = &group.spec.name;
    let mut beside: Vec<NodeId> = view
        .of(name, &primary.name)
        .filter(|(_, _, seen)| sees_process(seen))
        .map(|(node, ..)| node)
        .collect();
    if beside.is_empty() {
        beside.extend(view.nodes.iter().filter(|(_, site)| **site == primary.site).map(|(node, _)| *node));
    }
    let answered_at = view.last_of_primary(group).map_or_default(|(at, _)| at);
    let fell_silent_too = beside.iter().all(|node| !view.is_heard(*node, now))
        && beside.iter().any(|node| answered_at.since(view.heard_at(*node)) <= TOGETHER_WITHIN);
    !(is_watched(group, primary, view, now) || fell_silent_too)
}

fn sees_process(seen: &Observation) -> bool {
    seen.last_answer().is_some_and(|(_, status)| !status.condition.process_unseen)
}
