//! Which node should lead.
//!
//! The problem: if the primary's site is cut off together with the leader, a failover first waits for an
//! election. Then the next leader waits for a whole lease, because it does not know which leases were granted
//! before. The idea: the leader is at a site without a primary, if there is one. It is beside the member that
//! would be promoted next, which also saves a round trip between sites.
//!
//! A leader that does not reach a Redis primary can neither make it accept writes nor set its `min_replicas`.
//! A leader that does not reach another member can neither fence it, nor detach it, nor let it follow. Such a leader hands over
//! to a node that reaches them, even during a transition. A leader to which no node can connect also hands over.
//!
//! Each move costs an election, and the next leader starts without observations. So the leader moves only
//! while no group is in trouble, and only to a node that reaches all that it reaches itself. The site of
//! that node must have fewer primaries, or as many and more next candidates. The leader stays if the nodes at
//! other sites are no majority: without its site they could not elect a leader anyway.
//!
//! Behind a cut line a leader gets no reports from one site, and would say less than it could. So a node that reaches
//! more Redis members is a better place, whatever its site.
//!
//! A site that is evacuated or keeps failing may be gone at any moment. So the leader leaves it in any case, and never
//! moves there for a better place.

use crate::decide::detect::{self, Health, known_since, verdict};
use primacy_core::view::vouch::FULL_PACE_GROUPS;
use primacy_core::view::{Observation, View};
use primacy_core::{
    BlockReason, Group, GroupName, MemberName, MemberSpec, Moment, NodeId, Phase, SiteName, State,
};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// A leader stays for at least this long: then all leases that an earlier leader granted are over.
pub const STAYS: Duration = Duration::from_secs(10);
/// How long the leader may fail to reach a primary that another node reaches.
const PATIENCE: Duration = Duration::from_secs(2);
/// The leader has detached the standbys that it reaches after this time.
const DETACHED_WITHIN: Duration = Duration::from_secs(1);
/// How long a leader that has a majority may get no report.
const UNREACHED_MAX: Duration = Duration::from_secs(5);
/// How long a node may take to report to a new leader, besides three round trips.
const FIRST_REPORTS_WITHIN: Duration = Duration::from_millis(250);

/// The voter that should lead instead of this node; none if this node is in the right place or a group is in
/// trouble.
pub fn better_leader(state: &State, view: &View, now: Moment) -> Option<NodeId> {
    if let Some(node) = in_its_place(state, view, now).or_else(|| behind_closed_port(view, now)) {
        return Some(node);
    }
    if now < view.leading_since.after(STAYS) {
        return None;
    }
    let site = view.nodes.get(&view.me)?;
    let elsewhere = view.nodes.values().filter(|at| *at != site).count();
    let is_in_every_majority = elsewhere * 2 <= view.nodes.len();
    let stays = !view.avoids(site) && (is_in_every_majority || many_have_moved(state, view, now));
    // A run would wait for the leases of this leader.
    if stays || state.admin.journal.progress.run.is_some() {
        return None;
    }
    let missed: Vec<_> = missed(state, view, now).collect();
    let rank = |id: NodeId, site: &SiteName| {
        let misses = missed.iter().filter(|(group, member)| !reaches(view, id, group, member)).count();
        (view.avoids(site), misses, primaries(state, site), Reverse(successors(state, view, site)))
    };
    let here = rank(view.me, site);
    let better = view.nodes.iter().map(|(id, site)| (rank(*id, site), *id)).filter(|(rank, _)| *rank < here);
    let better = better.filter(|((is_avoided, ..), id)| !is_avoided && !view.leaving.contains(id));
    let (_, best) = better.filter(|(_, id)| view.is_heard(*id, now) && sees_as_much(view, *id)).min()?;
    state.groups.values().all(|group| is_calm(group, view, now)).then_some(best)
}

/// A Redis primary that `node` does not reach, although another node does. As the leader it would stop that one's writes, and
/// then hand over again.
pub fn missed_primary<'a>(
    state: &'a State,
    view: &View,
    node: NodeId,
    now: Moment,
) -> Option<&'a MemberSpec> {
    state.groups.values().filter(|group| group.spec.is_redis()).find_map(|group| {
        let is_missed =
            |primary: &&MemberSpec| view.is_cut_off(node, &group.spec.name, &primary.name, PATIENCE, now);
        group.primary_member().filter(is_missed)
    })
}

/// A node that acknowledges the log, if none can connect to this leader to report. Without reports no primary counts as down.
fn behind_closed_port(view: &View, now: Moment) -> Option<NodeId> {
    let mut others = view.nodes.keys().copied().filter(|node| *node != view.me);
    let is_unreached = others.clone().all(|node| now.since(view.heard_at(node)) > UNREACHED_MAX);
    others.find(|node| is_unreached && !view.without_log.contains(node))
}

/// Whether this leader is so new that the first report of a voter may still be on its way. Until then it would refuse
/// requests, and warn, only because the leadership has moved.
pub fn awaits_first_reports(view: &View, now: Moment) -> bool {
    now < view.leading_since.after(FIRST_REPORTS_WITHIN + 3 * view.times.rtt)
        && (view.nodes.is_empty() || view.nodes.keys().any(|node| !view.heard.contains_key(node)))
}

/// Whether many groups have just changed their primary. Nodes and clients are then still catching up with this
/// leader, although every transition has ended. No client waits for the first primary of a group.
fn many_have_moved(state: &State, view: &View, now: Moment) -> bool {
    let has_moved = |group: &&Group| {
        now < known_since(group, view).after(STAYS) && group.history.iter().any(|ended| ended.from.is_some())
    };
    state.groups.values().filter(has_moved).count() > FULL_PACE_GROUPS
}

/// A node that can act where this leader cannot. The leader misses a member that it has to open, to fence or to
/// point elsewhere, and that node reaches all of them.
pub fn in_its_place(state: &State, view: &View, now: Moment) -> Option<NodeId> {
    if now < view.leading_since.after(PATIENCE) || missed(state, view, now).next().is_none() {
        return None;
    }
    let redis = || state.groups.values().filter(|group| group.spec.is_redis());
    let mut needed: Vec<_> = redis().filter_map(|group| Some((&group.spec.name, to_open(group)?))).collect();
    let primaries = needed.len();
    needed
        .extend(redis().flat_map(|group| to_shut(group, view, now).map(|member| (&group.spec.name, member))));
    let writers = needed.len();
    needed.extend(
        redis().flat_map(|group| to_point(group, view, now).map(|member| (&group.spec.name, member))),
    );
    // If no node reaches all of them, the earlier ones count more.
    let mut counts = vec![needed.len(), writers, primaries];
    counts.dedup();
    counts.into_iter().find_map(|count| who_reaches(&needed[..count], view, now))
}

/// Another node that reaches all these members, if this node misses any of them.
fn who_reaches(needed: &[(&GroupName, &MemberName)], view: &View, now: Moment) -> Option<NodeId> {
    let misses =
        |(group, member): &(&GroupName, &MemberName)| view.is_cut_off(view.me, group, member, PATIENCE, now);
    if !needed.iter().any(misses) {
        return None;
    }
    let is_up = |(group, member): &&(&GroupName, &MemberName)| {
        view.of(group, member).any(|(_, _, seen)| seen.status().is_some() && now.since(seen.at) <= PATIENCE)
    };
    let needed: Vec<_> = needed.iter().filter(is_up).collect();
    let others = view.nodes.iter().filter(|(id, _)| **id != view.me && view.is_heard(**id, now));
    let able =
        others.filter(|(id, _)| needed.iter().all(|(group, member)| reaches(view, **id, group, member)));
    able.min_by_key(|(_, site)| view.avoids(site)).map(|(id, _)| *id)
}

/// The Redis members that this leader has not reached for a while, and that another node reaches.
fn missed<'a>(
    state: &'a State,
    view: &'a View,
    now: Moment,
) -> impl Iterator<Item = &'a (GroupName, MemberName)> {
    view.seen.keys().filter(move |(group, member)| {
        view.is_cut_off(view.me, group, member, PATIENCE, now)
            && state.groups.get(group).is_some_and(|group| group.spec.is_redis())
    })
}

fn reaches(view: &View, node: NodeId, group: &GroupName, member: &MemberName) -> bool {
    view.of(group, member).any(|(by, _, seen)| by == node && seen.status().is_some())
}

/// The present or next primary, which the leader makes accept writes.
fn to_open(group: &Group) -> Option<&MemberName> {
    let next = group.transition.as_ref().filter(|t| t.phase != Phase::RollBack).map(|t| &t.to);
    next.or_else(|| group.primary.as_ref().map(|p| &p.member))
}

/// The members that accept writes besides the present primary, and that the leader fences.
fn to_shut<'a>(group: &'a Group, view: &'a View, now: Moment) -> impl Iterator<Item = &'a MemberName> {
    let present =
        group.primary.as_ref().map(|p| &p.member).filter(|present| to_open(group) == Some(*present));
    let others = group.spec.members.iter().map(|m| &m.name);
    let others = others.filter(move |name| present.is_some_and(|present| present != *name));
    others.filter(move |name| {
        view.answer(&group.spec.name, name, now).is_some_and(|(_, status)| status.accepts_writes())
    })
}

/// The standbys that the leader must point elsewhere: away from a silent primary that they keep open, or at a new one.
fn to_point<'a>(group: &'a Group, view: &'a View, now: Moment) -> impl Iterator<Item = &'a MemberName> {
    let is_wrong = move |member: &&MemberSpec| match &group.transition {
        // The next leader waits for the leases of this one. So it takes over only where the proof cannot come otherwise.
        Some(t) if t.phase == Phase::Fence => {
            !t.planned
                && view.phase_since.get(&t.group).is_some_and(|since| now.since(*since) >= DETACHED_WITHIN)
                && !detect::has_detached_enough(group, t, view)
                && detect::to_take_away(group, t, view, now).any(|attached| attached.name == member.name)
        }
        Some(t) if t.phase != Phase::Settle => false,
        Some(_) | None => {
            let answer = view.answer(&group.spec.name, &member.name, now).filter(|_| group.paused.is_none());
            let primary = group.primary_member().filter(|primary| primary.name != member.name);
            primary.zip(answer).is_some_and(|(primary, (_, status))| !status.role.follows(&primary.address))
        }
    };
    group.spec.members.iter().filter(is_wrong).map(|member| &member.name)
}

/// A group whose primary is down is calm only while it waits for an operator, not for the leader. A move would abort a
/// rewind or a catch-up, which can cost a full copy.
fn is_calm(group: &Group, view: &View, now: Moment) -> bool {
    let serves = |member| verdict(group, member, view, now).health == Health::Up;
    let up = group.primary.as_ref().is_none_or(|primary| serves(&primary.member));
    group.transition.is_none()
        && !view.feeds_a_member(group)
        && (up || group.blocked.as_ref().is_some_and(|b| waits_for_operator(&b.reason)))
}

fn waits_for_operator(reason: &BlockReason) -> bool {
    match reason {
        BlockReason::ManualFailover { .. }
        | BlockReason::PrimaryHindered { .. }
        | BlockReason::ClusterDown { .. } => true,
        BlockReason::FenceUnproven { .. }
        | BlockReason::LossOverBudget { .. }
        | BlockReason::NoCandidate { .. }
        | BlockReason::NoFirstPrimary { .. } => false,
    }
}

/// Whether a node reaches each member and each node that this leader reaches. A node that is cut off from a site
/// cannot act there.
fn sees_as_much(view: &View, node: NodeId) -> bool {
    let up = |seen: &BTreeMap<NodeId, Observation>, by| {
        seen.get(&by).is_some_and(|observation| observation.status().is_some())
    };
    view.seen.values().all(|seen| !up(seen, view.me) || up(seen, node))
        && view.cut_lines.iter().all(|(from, to)| *from != node && *to != node)
}

/// How many groups have their primary at a site.
fn primaries(state: &State, site: &SiteName) -> usize {
    let at = |group: &&Group| {
        let primary = group.primary.as_ref().and_then(|p| group.spec.member(&p.member));
        primary.is_some_and(|member| member.site == *site)
    };
    state.groups.values().filter(at).count()
}

/// How many groups have the next member by priority at a site.
fn successors(state: &State, view: &View, site: &SiteName) -> usize {
    let at = |group: &&Group| {
        let primary = group.primary.as_ref().map(|p| &p.member);
        let others = group.spec.members.iter().filter(|m| Some(&m.name) != primary && m.priority > 0);
        // Among members of equal priority the first one in the file counts.
        others
            .min_by_key(|m| (view.avoids(&m.site), Reverse(m.priority)))
            .is_some_and(|member| member.site == *site)
    };
    state.groups.values().filter(at).count()
}
