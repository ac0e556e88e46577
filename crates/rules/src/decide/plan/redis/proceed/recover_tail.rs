//! The phase `rescue`: the candidate reads the tail, the last writes that no standby has.
//!
//! The problem: the node that keeps the tail may be gone, and so may the node that serves it. The idea: each
//! attempt may ask other nodes, and the transition goes on without the tail only if the group may lose that
//! much.

use super::loss::{for_gates, until, without_tail};
use super::{
    RESCUE_WITHIN, TRIES_MAX, better, give_up, hopeless_after, is_back, is_open_after_all, over_budget,
    promotion, restarted, silent_for, without_candidate,
};
use crate::decide::detect::{self, Health, Tail};
use crate::decide::plan::doubled;
use crate::decide::plan::{Context, Step};
use crate::decide::shards;
use primacy_core::view::{CURRENT_WITHIN, MemberRole};
use primacy_core::{ActionKind, ActionVerb, Command, Loss, MemberSpec, NodeId, Primary, Proof, Transition};
use std::time::Duration;

/// While the node with the tail reports, the time limit does not end a rescue before this many attempts. The
/// first one may have failed together with the node that served the tail.
const RESCUES_MIN: u32 = 2;
/// After this many attempts the candidate reads the tail from another node that has it, if there is one.
const RESCUES_BEFORE_ANOTHER: u32 = 2;
/// How long the next attempt waits after a failed rescue without which too much would be lost.
const RESCUE_AGAIN: Duration = Duration::from_secs(5);
/// An attempt gets one more second for so many bytes that the candidate lacks.
const BYTES_PER_SECOND_MIN: u64 = 8 << 20;
/// The nodes that serve a tail allow no longer attempt.
const ATTEMPT_MAX: Duration = Duration::from_secs(10);

/// The candidate reads the tail, within a time limit. It reads from the committed node, or from another node
/// that has the tail if the committed one does not answer.
pub(super) fn steps(c: &Context<'_>, t: &Transition) -> Vec<Step> {
    const RULE: &str = "rescue";
    let (Some(to), Some(committed), Some(primary)) = (c.group.spec.member(&t.to), t.rescue, &c.group.primary)
    else {
        return give_up(c, t, RULE, format!("{} is no longer a member", t.to));
    };
    if detect::verdict(c.group, &to.name, c.view, c.now).health == Health::Dead {
        return give_up(c, t, RULE, format!("{} died before it was promoted", t.to));
    }
    if let Some(why) = restarted(c, t, to).or_else(|| is_open_after_all(c, t)) {
        return give_up(c, t, RULE, why);
    }
    let away = c.now.since(c.view.heard_at(committed)) > CURRENT_WITHIN;
    let key = c.key(t.epoch, &to.name, ActionVerb::Rescue);
    let tried = c.view.failures.get(&key).map_or(0, |f| f.count);
    let instead = detect::copy(c.group, c.view, &to.name, c.now).map(|(node, _)| node);
    let instead = instead.filter(|node| *node != committed && (away || tried >= RESCUES_BEFORE_ANOTHER));
    let times = if instead.is_some() { 2 } else { 1 };
    let tries_min = match instead {
        _ if (instead.is_some() || !away) && is_reading(c, t) => TRIES_MAX,
        // Allow at least one attempt at the other node, however many have failed: the committed node may be
        // gone only now.
        Some(_) => RESCUES_BEFORE_ANOTHER + 1,
        None if away => 0,
        None => RESCUES_MIN,
    };
    let why = hopeless_after(
        c,
        t,
        &to.name,
        ActionVerb::Rescue,
        RESCUE_WITHIN * times,
        tries_min..TRIES_MAX * times,
    );
    let tail_node = instead.unwrap_or(committed);
    let read = || -> Vec<Step> {
        c.perform(RULE, t.epoch, to, read_from(c, t, primary, to, tail_node, tried)).into_iter().collect()
    };
    if let Some(why) = why {
        if c.has_just_woken() {
            c.wait_for_reports();
            return vec![];
        }
        if let Some(silent) = silent_for(c, t) {
            return without_candidate(c, t, RULE, silent);
        }
        // `Proof::Sealed` promised the clients of gates all their writes, and the old primary still has them.
        if let Some(why) = is_back(c, t).filter(|_| matches!(t.proof, Some(Proof::Sealed { .. }))) {
            return give_up(c, t, RULE, why);
        }
        let estimate = for_gates(c, t, Tail::None, without_tail(c, t, 0), until(c, t));
        let tried_at = c.view.failures.get(&key).map(|f| f.at);
        if !t.may_lose(estimate, c.group) {
            if let Some(why) = is_back(c, t).or_else(|| better(c, t, until(c, t))) {
                return give_up(c, t, RULE, why);
            }
            let blocked = over_budget(c, t, RULE, estimate);
            if !blocked.is_empty() {
                return blocked;
            }
            if tried_at.is_some_and(|at| c.now.since(at) < RESCUE_AGAIN) {
                return vec![];
            }
            return read();
        }
        // What prevented the rescue may be over, for instance a frozen candidate: it has answered since the
        // last attempt.
        let answered_at = c.view.freshest(&t.group, &t.to).map(|(at, _)| at);
        if tried_at.is_some_and(|tried_at| answered_at > Some(tried_at)) {
            return read();
        }
        let command = Command::ConfirmRescue {
            aborted_transactions: None,
            group: t.group.clone(),
            epoch: t.epoch,
            end: None,
            fetched_bytes: 0,
            lost: estimate.lost,
            lost_time: estimate.time,
            note: format!("the tail of n{tail_node} could not be read: {why}"),
            at: c.wall,
        };
        return Context::propose(RULE, command);
    }
    read()
}

/// Whether the candidate has a link to a node that serves the tail. Then it is only slow.
fn is_reading(c: &Context<'_>, t: &Transition) -> bool {
    c.view.answer(&t.group, &t.to, c.now).is_some_and(|(_, status)| {
        matches!(status.role, MemberRole::Replica { link_up: true, .. })
            && !c.group.spec.members.iter().any(|member| status.role.follows(&member.address))
    })
}

fn read_from(
    c: &Context<'_>,
    t: &Transition,
    primary: &Primary,
    to: &MemberSpec,
    tail_node: NodeId,
    tried: u32,
) -> ActionKind {
    // A leader that never reached the old primary uses the committed estimate. That also assumes that the
    // tail is read.
    let residue = if detect::witness_saw_the_end(c.group, c.view) {
        detect::residue(c.group, c.view)
    } else {
        t.estimate()
    };
    // If the old primary is proven dead, the loss after a complete tail is known now. Then the promotion
    // follows at once.
    let decided = primary.witness == Some(tail_node)
        && matches!(t.proof, Some(Proof::ProcessDead { .. }))
        && shards::wrong_claim(c.group, c.view, t).is_none()
        && shards::handover(c.group, c.view, t).is_none()
        && residue.lost != Loss::Unknown
        && t.may_lose(residue, c.group);
    // The committed estimate assumes the tail of the committed node.
    let counted_on = t.rescue == Some(tail_node);
    let lost = if counted_on {
        t.estimate()
    } else {
        without_tail(c, t, detect::copied_to(c.group, c.view, tail_node))
    };
    ActionKind::RecoverTail {
        tail_node,
        by: served_by(c, to, tail_node, tried),
        of: primary.epoch,
        within: time_limit(c, t, tail_node, tried),
        residue: residue.lost,
        lost: for_gates(c, t, Tail::At(tail_node), lost, until(c, t)),
        then: decided.then(|| promotion(c, t, to)),
    }
}

/// The time for one attempt. A long tail must not be given up only because it is long. Each attempt begins an
/// unfinished transaction anew, so later ones get more time.
fn time_limit(c: &Context<'_>, t: &Transition, tail_node: NodeId, tried: u32) -> Duration {
    let reach_bytes = c.view.freshest(&t.group, &t.to).map_or(0, |(_, status)| status.reach_bytes());
    let end_bytes = match c.view.witness(c.group) {
        Some((witness, report)) if witness == tail_node => report.end_bytes,
        Some(_) | None => detect::copied_to(c.group, c.view, tail_node),
    };
    let lacking_bytes = end_bytes.saturating_sub(reach_bytes);
    let first = RESCUE_WITHIN + Duration::from_secs(lacking_bytes / BYTES_PER_SECOND_MIN);
    doubled(first, tried.saturating_sub(RESCUES_MIN - 1), ATTEMPT_MAX)
}

/// The node that serves the tail to a member: one at its site, and there the leader first. Behind a cut line it is any node
/// that reaches both. Each attempt asks the next node, because a node that reports may still not reach the candidate.
fn served_by(c: &Context<'_>, m: &MemberSpec, tail_node: NodeId, tried: u32) -> Option<NodeId> {
    let is_able = |id: NodeId| detect::can_serve_tail(c.group, c.view, [id, tail_node], &m.name, c.now);
    let nodes = c.view.nodes.iter().chain(&c.view.learners).filter(|(id, _)| is_able(**id));
    // A node that has not reported to this leader may be the former one, and frozen.
    let (beside, elsewhere): (Vec<_>, Vec<_>) =
        nodes.partition(|(id, site)| **site == m.site && c.view.heard.contains_key(id));
    let mut able = if beside.is_empty() && !is_able(c.view.me) { elsewhere } else { beside };
    // Nodes that have not reported to this leader yet come last.
    able.sort_by_key(|(id, _)| (**id != c.view.me, !c.view.heard.contains_key(id)));
    able.get(tried as usize % able.len().max(1)).map(|(id, _)| **id)
}
