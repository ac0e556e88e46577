//! Chooses the node that keeps the remote copy of the stream. With it, replies survive the loss of the
//! primary's whole site.
//!
//! The problem: a gate passes on a reply because a node at another site has the stream that covers it. After
//! the loss of the primary's site it must be known which node that is. The idea: the node is committed before
//! any reply relies on it, and so is each decision to go on without one. The present node stays while it can
//! acknowledge, because after a change replies wait until the next node has caught up. A degraded group may
//! keep its node. When that acknowledges again, the group returns to it and no reply waits.

use super::write_access::answers;
use crate::decide::detect::{self, Candidate, Health};
use crate::decide::plan::{Context, Step, StepKind};
use crate::decide::short_leases;
use primacy_core::view::failing_sites::Instability;
use primacy_core::{Command, Durability, MemberSpec, Moment, NodeId, Primary, SiteName, SiteWaiver};
use std::cmp::Reverse;
use std::time::Duration;

const RULE: &str = "holder";
/// A node that has been silent for this long is replaced.
const AWAY: Duration = Duration::from_secs(2);
/// A node that reports and acknowledges nothing for this long is replaced, if another node can receive the
/// stream.
const IDLE: Duration = Duration::from_millis(1_500);
/// Replaces `IDLE` if the site of the other node keeps failing. The stream may only have lacked a witness for a lease.
const IDLE_FOR_LONG: Duration = Duration::from_secs(10);

/// Commits a change of that node. Only while the primary serves: after its death there is no other copy to
/// make.
pub(super) fn steps(c: &Context<'_>, primary: &Primary, member: &MemberSpec) -> Vec<Step> {
    let (node, degraded) = match c.group.spec.durability() {
        Durability::Site => wanted(c, primary, &member.site),
        Durability::Async | Durability::Local => (None, false),
    };
    if (node, degraded) == (primary.copy_node, primary.degraded) && !has_caught_up(c, primary) {
        return vec![];
    }
    let (group, epoch) = (c.group.spec.name.clone(), primary.epoch);
    let command = Command::AppointCopyNode { group, epoch, node, degraded, at: c.wall };
    vec![Step { rule: RULE, kind: StepKind::Propose(command) }]
}

/// Whether the remote copy has all that gates have acknowledged without it, and the log does not say so yet. A repeated
/// appointment commits that, so that a later leader knows it too.
fn has_caught_up(c: &Context<'_>, primary: &Primary) -> bool {
    let copy = c.view.copy_node(c.group).filter(|(_, report)| report.covers && !report.sealed);
    let has_all = |(node, _)| {
        detect::has_degraded_writes(c.group, c.view, detect::copied_to(c.group, c.view, node), c.now)
    };
    primary.alone_since.is_some() && !primary.degraded && copy.is_some_and(has_all)
}

/// The node that should keep the copy, and whether gates should go on without one.
fn wanted(c: &Context<'_>, primary: &Primary, site: &SiteName) -> (Option<NodeId>, bool) {
    let unable_for = unable_since(c, primary).map(|since| c.now.since(since));
    let present = primary.copy_node.filter(|id| may_keep_copy(c, primary, *id, site) && !is_away(c, *id));
    let idle = unable_for.is_some_and(|d| d >= IDLE);
    let (fed, refuses) = (can_be_fed(c, site), !c.group.may_degrade());
    let is_doubtful =
        |id: NodeId| is_avoided(c, id) || is_isolated(c, id, site) || gets_nothing(c, primary, id);
    let node = match present {
        Some(id) if c.view.leaving.contains(&id) && fed => another(c, primary, site).or(Some(id)),
        Some(id) if idle && fed => {
            let is_worth_it = |other: &NodeId| !keeps_failing(c, *other) || unable_for >= Some(IDLE_FOR_LONG);
            another(c, primary, site).filter(is_worth_it).or(Some(id))
        }
        Some(id) if fed && is_doubtful(id) => another(c, primary, site)
            .filter(|other| !is_doubtful(*other) && !is_cut_off(c, primary, *other, site))
            .or(Some(id)),
        // The gates close, because no node could acknowledge the stream.
        Some(_) if idle && refuses => None,
        Some(id) => Some(id),
        None if refuses && !fed => None,
        None => another(c, primary, site),
    };
    let degraded = match (c.group.spec.may_degrade(), unable_for) {
        // The first commit that is not degraded ends the waiver, so the copy must work by then.
        _ if c.group.lost_sites.waiver == SiteWaiver::InForce => {
            unable_for.is_some() || !fed || node != primary.copy_node
        }
        (false, _) | (true, None) => false,
        (true, Some(unable)) => {
            let no_new_replica = node.is_none() || node == primary.copy_node;
            let has_waited = unable >= Duration::from_millis(c.group.spec.down_after_ms);
            primary.degraded || (no_new_replica && (has_waited || is_alone(c, site)))
        }
    };
    (node, degraded)
}

/// Since when no node at another site acknowledges the stream, as far as this leader knows; none while one
/// does.
fn unable_since(c: &Context<'_>, primary: &Primary) -> Option<Moment> {
    let appointed = c.view.copy_node_since.get(&c.group.spec.name).copied().unwrap_or(c.now);
    let known = appointed.max(c.view.leading_since);
    match (primary.copy_node, c.view.copy_node(c.group)) {
        (Some(id), Some((_, report))) if report.covers && !report.sealed => {
            is_away(c, id).then(|| c.view.heard_at(id))
        }
        (_, Some((_, report))) => Some(report.since.max(appointed)),
        (_, None) => Some(known),
    }
}

/// Whether all members outside `site` are down, so that a wait for a copy would be in vain.
fn is_alone(c: &Context<'_>, site: &SiteName) -> bool {
    let health = |member: &MemberSpec| detect::verdict(c.group, &member.name, c.view, c.now).health;
    let elsewhere = c.group.spec.members.iter().filter(|member| member.site != *site);
    elsewhere.map(health).all(|health| matches!(health, Health::Dead | Health::Silent))
}

/// Whether a node at another site can receive the stream, and a candidate there could continue from it.
fn can_be_fed(c: &Context<'_>, site: &SiteName) -> bool {
    let Some((_, report)) = c.view.witness(c.group).filter(|(_, report)| report.attached) else {
        return false;
    };
    let candidates = detect::candidates(c.group, c.view, c.now);
    // A candidate that lacks more than the witness keeps could not use the copy. Right after a promotion it
    // may still catch up.
    let begins = c.now.since(detect::known_since(c.group, c.view)) < IDLE;
    let joins = |other: &Candidate<'_>| begins || other.reach_bytes >= report.start_bytes;
    candidates.iter().any(|other| other.member.site != *site && joins(other))
}

/// A node that reports from another site than the primary's, preferably from the site of the best candidate.
fn another(c: &Context<'_>, primary: &Primary, site: &SiteName) -> Option<NodeId> {
    let best = best_site(c, site);
    let others = c
        .view
        .nodes
        .iter()
        .filter(|(id, _)| may_keep_copy(c, primary, **id, site) && Some(**id) != primary.copy_node);
    let others = others.filter(|(id, _)| heard(c, **id) && !c.view.leaving.contains(id));
    let rank = |id: &NodeId, at| {
        (
            is_cut_off(c, primary, *id, site),
            is_isolated(c, *id, site),
            c.view.avoids(at),
            Reverse(best == Some(at)),
            *id,
        )
    };
    others.min_by_key(|(id, at)| rank(id, *at)).map(|(id, _)| *id)
}

/// Whether a node misses the witness, or lacks the log and so does not learn that it was chosen. A node with a full disk
/// ends at each new entry, such as the one that begins a failover, and reports in each of its short lives.
fn gets_nothing(c: &Context<'_>, primary: &Primary, node: NodeId) -> bool {
    let seen = c.group.spec.members.iter().flat_map(|member| c.view.of(&c.group.spec.name, &member.name));
    let mut own = seen.filter(|(by, ..)| *by == node).filter_map(|(_, _, seen)| seen.status());
    c.view.without_log.contains(&node)
        || own.any(|status| status.condition.local.disk_free_bytes == Some(0))
        || primary.witness.is_some_and(|witness| c.view.cut_lines.contains(&(node, witness)))
}

/// Whether a node could acknowledge no copy: it gets none, or misses every candidate that could continue from it.
fn is_cut_off(c: &Context<'_>, primary: &Primary, node: NodeId, site: &SiteName) -> bool {
    let misses = |member: &MemberSpec| c.view.misses(node, &c.group.spec.name, &member.name, c.now);
    let candidates = detect::candidates(c.group, c.view, c.now);
    gets_nothing(c, primary, node)
        || candidates.iter().map(|it| it.member).filter(|member| member.site != *site).all(misses)
}

/// Whether no other node could fetch the copy of `node` after the loss of the primary's `site`.
fn is_isolated(c: &Context<'_>, node: NodeId, site: &SiteName) -> bool {
    let mut others = c.view.nodes.iter().filter(|(other, at)| **other != node && *at != site);
    !c.view.cut_lines.is_empty() && others.all(|(other, _)| c.view.cut_lines.contains(&(*other, node)))
}

/// The site of the best candidate that is not at the primary's site.
fn best_site<'a>(c: &'a Context<'_>, site: &SiteName) -> Option<&'a SiteName> {
    let candidates = detect::candidates(c.group, c.view, c.now);
    candidates.into_iter().map(|candidate| &candidate.member.site).find(|at| *at != site)
}

/// A witness that stands in at another site keeps no second copy.
fn may_keep_copy(c: &Context<'_>, primary: &Primary, node: NodeId, site: &SiteName) -> bool {
    c.view.nodes.get(&node).is_some_and(|at| at != site)
        && primary.witness != Some(node)
        && !c.view.arbiters.contains(&node)
}

fn is_avoided(c: &Context<'_>, node: NodeId) -> bool {
    c.view.nodes.get(&node).is_some_and(|site| c.view.avoids(site))
}

fn keeps_failing(c: &Context<'_>, node: NodeId) -> bool {
    c.view.nodes.get(&node).is_some_and(|site| Instability::from_site(site, c.view).is_some())
}

fn heard(c: &Context<'_>, node: NodeId) -> bool {
    c.view.heard.contains_key(&node) && !is_away(c, node) && !c.may_be_lost_too(node)
}

/// Whether a node has been silent for so long that it is replaced.
fn is_away(c: &Context<'_>, node: NodeId) -> bool {
    let is_silent_beside = |m: &MemberSpec| c.view.nodes.get(&node) == Some(&m.site) && !answers(c, m);
    let holds_replies_up =
        c.group.spec.has_only_gate_clients() && c.group.spec.members.iter().any(is_silent_beside);
    c.now.since(c.view.heard_at(node)) > if holds_replies_up { short_leases::COPY_SITE_AWAY } else { AWAY }
}
