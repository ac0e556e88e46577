//! Decides whether the primary may accept writes: only while no other member accepts them.
//!
//! Each replaced primary is proven to refuse writes. It goes on refusing them, whatever its `min_replicas`
//! is, because its replicas are detached. One case is less certain: if the proof was an expired passive
//! bound, a replica that is not a member may have kept the old primary open. If that reports that it accepts
//! writes, it is fenced first, even if it falls silent again.
//!
//! A primary that gates have fenced may accept writes for some seconds more. No client gets its replies.
//!
//! Before a group's first primary accepts writes, no member has been fenced. So until then each member must
//! be seen fenced or dead: one that does not answer may serve clients.
//!
//! An operator's word that a host is off settles both cases, until the member answers again.

use crate::decide::detect::{self, Health};
use crate::decide::plan::Context;
use primacy_core::view::{MemberStatus, Observation};
use primacy_core::{MemberSpec, Moment, Phase, Proof, Transition};
use std::time::Duration;

/// How long the primary may stay fenced before an operator is told which member is the reason. Until then the
/// leader hands over to a node that can fence that member.
const HELD_WITHIN: Duration = Duration::from_secs(5);

/// Whether no member besides the new primary accepts writes.
pub(super) fn may_open(c: &Context<'_>) -> bool {
    // The last reports on a primary whose passive bound expired may not have reached a new leader yet.
    let since = c.view.awake_since.max(c.view.leading_since);
    let heard_all = || c.view.nodes.keys().all(|node| c.view.heard.get(node).is_some_and(|at| *at >= since));
    let knows = !c.has_just_woken() || heard_all() || waited_out(c).all(|(m, _)| answers(c, m));
    knows && never_fenced(c).is_none() && open_beside(c).is_none()
}

/// A member that accepts writes, as far as is known, although another one is the primary.
fn open_beside<'a>(c: &'a Context<'_>) -> Option<&'a MemberSpec> {
    let first = c.group.was_never_open();
    let is_open = |status: &MemberStatus| if first { !status.is_fenced() } else { status.accepts_writes() };
    let proven = |m: &MemberSpec| is_replaced(c, m) && waited_out(c).all(|(other, _)| other.name != m.name);
    let open = others(c).find(|(m, status)| is_open(status) && !proven(m)).map(|(m, _)| m);
    open.or_else(|| waited_out(c).find(|(m, replaced)| is_open_after_all(c, m, replaced)).map(|(m, _)| m))
}

/// The members whose last replacement as primary was proven by an expired passive bound, or rests on an
/// operator's word, with that transition.
fn waited_out<'a>(c: &Context<'a>) -> impl Iterator<Item = (&'a MemberSpec, &'a Transition)> {
    let primary = c.group.primary.as_ref().map(|p| &p.member);
    let others = c.group.spec.members.iter().filter(move |m| Some(&m.name) != primary);
    let replaced = others.filter_map(|m| Some((m, c.group.replacement_of(&m.name)?)));
    replaced.filter(|(m, t)| matches!(t.proof, Some(Proof::Expired { .. })) || t.declares_off(&m.name))
}

/// Whether such a member has reported since then that it accepts writes, and may still do so. If a replica
/// that is not a member keeps it open, it never notices that the others are detached.
fn is_open_after_all(c: &Context<'_>, m: &MemberSpec, replaced: &Transition) -> bool {
    let answers = c.view.of(&c.group.spec.name, &m.name).filter_map(|(_, _, seen)| seen.last_answer());
    let last = answers.max_by_key(|(at, _)| *at).filter(|(_, status)| status.accepts_writes());
    let Some((at, status)) = last else { return false };
    let declared = c.group.newest_first().find(|t| t.declares_off(&m.name));
    if is_before(c, at, replaced) || declared.is_some_and(|t| is_before(c, at, t)) {
        return false;
    }
    let kept_open = detect::unmanaged_in(c.group, status) >= status.min_replicas;
    let notices_soon = c.now < at.after(c.view.times.passive_bound);
    (kept_open || notices_soon) && detect::verdict(c.group, &m.name, c.view, c.now).health != Health::Dead
}

/// Whether an answer is older than the intent of a transition. Seconds pass between the intent and the proof, so
/// clocks may differ by that much.
fn is_before(c: &Context<'_>, at: Moment, t: &Transition) -> bool {
    at <= c.now.before(c.wall.since(t.started_at)).min(detect::known_since(c.group, c.view))
}

/// The members that do not answer, and keep the primary fenced because they may accept writes.
pub(crate) fn silent_writers<'a>(c: &Context<'a>) -> Vec<&'a MemberSpec> {
    let stays_open = |m: &MemberSpec| {
        !was_open(c) && waited_out(c).any(|(other, t)| other.name == m.name && is_open_after_all(c, m, t))
    };
    c.group.spec.members.iter().filter(|m| !answers(c, m) && (is_unfenced(c, m) || stays_open(m))).collect()
}

/// As [`may_open`], for a primary that was fenced and stays the primary. If it accepted writes before, it may do so
/// again.
pub(super) fn may_reopen(c: &Context<'_>) -> bool {
    was_open(c) || may_open(c)
}

/// Whether the present primary has accepted writes.
fn was_open(c: &Context<'_>) -> bool {
    !c.group.was_never_open() && c.group.promotion().is_none_or(|t| t.phase == Phase::Settle)
}

/// The member that has kept the primary fenced for long, because it accepts writes and could not be fenced.
pub(super) fn other_writer<'a>(c: &'a Context<'_>) -> Option<&'a MemberSpec> {
    let since = c.view.phase_since.get(&c.group.spec.name).copied().unwrap_or(c.view.leading_since);
    let long = c.now.since(since.max(c.view.leading_since)) >= HELD_WITHIN;
    let primary = c.group.primary.as_ref()?;
    let (_, status) = c.view.freshest(&c.group.spec.name, &primary.member)?;
    if !long || !status.is_fenced() || was_open(c) { None } else { open_beside(c) }
}

/// A member that does not answer and may accept writes, because it was never fenced: no primary of the group
/// has accepted writes yet, and no node saw the member fenced or dead.
pub(crate) fn never_fenced<'a>(c: &Context<'a>) -> Option<&'a MemberSpec> {
    c.group.spec.members.iter().find(|m| is_unfenced(c, m) && !answers(c, m))
}

fn is_unfenced(c: &Context<'_>, m: &MemberSpec) -> bool {
    let is_other = c.group.primary.as_ref().is_some_and(|p| p.member != m.name) && !is_replaced(c, m);
    if !(is_other && c.group.spec.has_fence_quorum() && c.group.was_never_open()) {
        return false;
    }
    let seen = c.view.seen.get(&(c.group.spec.name.clone(), m.name.clone()));
    let answers = seen.into_iter().flat_map(|seen| seen.values()).filter_map(Observation::last_answer);
    let last = answers.max_by_key(|(at, _)| *at);
    // The word of a transition that has promoted no member may have been contradicted.
    let attempts = c.group.newest_first().take_while(|t| t.phase != Phase::Settle);
    let mut declarations = attempts.filter(|t| t.phase == Phase::Redirect && t.declares_off(&m.name));
    let is_shut = last.is_some_and(|(_, status)| status.is_fenced())
        || declarations.any(|t| last.is_none_or(|(at, _)| is_before(c, at, t)))
        || detect::verdict(c.group, &m.name, c.view, c.now).health == Health::Dead;
    !is_shut
}

/// Whether the member is the old primary of the running transition. That one is proven to refuse writes,
/// whatever an older observation says.
fn is_replaced(c: &Context<'_>, m: &MemberSpec) -> bool {
    let primary = c.group.primary.as_ref().map(|p| p.epoch);
    let replaced = c.group.transition.as_ref().filter(|t| Some(t.epoch) == primary);
    replaced.is_some_and(|t| t.from.as_ref() == Some(&m.name))
}

/// The members that answer and are not the primary.
pub(super) fn others<'a>(c: &'a Context<'_>) -> impl Iterator<Item = (&'a MemberSpec, &'a MemberStatus)> {
    let primary = c.group.primary.as_ref().map(|p| &p.member);
    c.group
        .spec
        .members
        .iter()
        .filter(move |m| Some(&m.name) != primary)
        .filter_map(|m| c.view.answer(&c.group.spec.name, &m.name, c.now).map(|(_, status)| (m, status)))
}

/// Whether the member answered a node just now.
pub(super) fn answers(c: &Context<'_>, m: &MemberSpec) -> bool {
    c.view.answer(&c.group.spec.name, &m.name, c.now).is_some()
}
