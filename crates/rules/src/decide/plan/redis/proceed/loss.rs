//! Estimates the loss of a running transition again, when more is known than at its intent.
//!
//! A leader that never reached the old primary cannot estimate anything. It uses the committed figures.

use crate::decide::detect::{self, Tail, Until};
use crate::decide::plan::Context;
use crate::decide::shards;
use primacy_core::{Estimate, Loss, Moment, Proof, Transition};

/// The loss with the tail that can be read now: the node that had it may be gone since the intent.
pub(super) fn lost_by_now(c: &Context<'_>, t: &Transition, until: Until) -> Estimate {
    if shards::is_loss_unknown(c.group, c.view) {
        return Estimate::UNKNOWN;
    }
    let candidates = detect::candidates(c.group, c.view, c.now);
    let Some(to) = candidates.iter().find(|candidate| candidate.member.name == t.to) else {
        // The candidate is silent for a moment, or it is another process now. The promotion finds out.
        let last = c.view.freshest(&t.group, &t.to).filter(|(_, s)| t.to_run_id.as_ref() == Some(&s.run_id));
        return last.map_or(t.estimate(), |(_, status)| short_of(t, status.reach_bytes()));
    };
    let has_tail = detect::tail(c.group, c.view, &t.to, c.now) != Tail::None;
    let committed = if has_tail { t.estimate() } else { short_of(t, to.reach_bytes) };
    let anew = detect::expected_loss(c.group, c.view, to, until, c.now);
    // If a group's first primary failed soon after it was opened, its committed position does not show what
    // it wrote later.
    let is_final = anew.lost != Loss::Unknown || detect::was_lost_at_once(c.group, c.view);
    Estimate { lost: if is_final { anew.lost } else { committed.lost }, time: anew.time.or(committed.time) }
}

/// The loss if the expected tail cannot be read, and the candidate has only its own data, or data up to
/// `copied_to`.
pub(super) fn without_tail(c: &Context<'_>, t: &Transition, copied_to: u64) -> Estimate {
    let Some((_, status)) = c.view.freshest(&t.group, &t.to) else { return Estimate::UNKNOWN };
    let anew = detect::estimate(c.group, c.view, status.reach_bytes().max(copied_to), ended_at(c, t));
    let lost =
        t.lost.bytes().zip(anew.lost.bytes()).map_or(Loss::Unknown, |(a, b)| Loss::AboutBytes(a.max(b)));
    Estimate { lost, ..anew }
}

/// An estimate with what is proven for clients of gates once the candidate has read `tail`.
pub(super) fn for_gates(
    c: &Context<'_>,
    t: &Transition,
    tail: Tail,
    estimate: Estimate,
    until: Until,
) -> Estimate {
    detect::for_gates(estimate, c.group, c.view, (&t.to, tail), until, c.now)
}

/// The loss right before the promotion. An earlier leader may have committed only its amount.
pub(super) fn lost_at_last(c: &Context<'_>, t: &Transition) -> Estimate {
    let anew = || detect::estimate(c.group, c.view, t.end.as_ref()?.offset_bytes, ended_at(c, t)).time;
    Estimate { lost: t.lost, time: t.lost_time.or_else(anew) }
}

/// Until when the old primary may have accepted writes, once its fence is proven.
pub(super) fn until(c: &Context<'_>, t: &Transition) -> Until {
    died_at(c, t).map_or_else(|| Until::Shut(ended_at(c, t)), Until::Gone)
}

fn ended_at(c: &Context<'_>, t: &Transition) -> Moment {
    if matches!(t.proof, Some(Proof::Sealed { .. })) {
        let latest = || c.now.after(detect::window_max(&c.group.spec, &c.view.times));
        return detect::shuts_at(c.group, t, c.view, c.now).unwrap_or_else(latest);
    }
    let is_waited_out = matches!(t.proof, Some(Proof::Expired { .. }));
    let shut_at = || is_waited_out.then(|| detect::shut_at(c.group, t, c.view, c.now));
    died_at(c, t).or_else(shut_at).unwrap_or(c.now)
}

/// When the old primary ended, if it is proven dead.
fn died_at(c: &Context<'_>, t: &Transition) -> Option<Moment> {
    let dead = matches!(t.proof, Some(Proof::ProcessDead { .. }));
    t.closed_at.filter(|_| dead).map(|at| c.now.before(c.wall.since(at)))
}

/// The committed estimate if the candidate reads the old primary's stream only up to `reach_bytes`. Its time holds
/// unless it counted on a tail that the candidate does not get.
fn short_of(t: &Transition, reach_bytes: u64) -> Estimate {
    let lost = t.lost_short_of(reach_bytes);
    Estimate { lost, time: t.lost_time.filter(|_| lost == t.lost || t.rescue.is_none()) }
}
