//! Whether writes pass the gates of a group whose primary accepts them.

use super::{OutageCause, Writes, absent};
use crate::decide::standby_confirmation;
use primacy_core::state::findings::Remedy;
use primacy_core::view::{Facts, MemberStatus, NODE_SILENCE_MAX, UNWATCHED_AFTER, View};
use primacy_core::{Group, MemberName, MemberSpec, Moment, NodeId, RepliesOn, WallTime};
use std::ops::Range;

/// One gate that passes writes is enough, because a client can have the addresses of all.
pub(super) fn writes(facts: &Facts<'_>, group: &Group) -> Writes {
    let (Facts { state, view, now, wall }, name) = (*facts, &group.spec.name);
    let Some(nodes) = state.admin.journal.progress.gate_nodes.get(name) else { return Writes::Pass };
    let fail = |(reason, remedies): (String, Vec<Remedy>), since: Option<Moment>| Writes::Fail {
        cause: OutageCause { reason, remedies, gates_only: true },
        since: since.map(|since| wall.before(now.since(since))),
        is_certain: false,
    };
    if let Some(why) = why_replies_wait(group, view, now) {
        return fail(why, None);
    }
    let (mut since, mut states, mut is_known) = (Moment::default(), Vec::new(), true);
    let mut remedies = Vec::new();
    for node in nodes {
        let report = view.gates.get(&(name.clone(), *node));
        let (shut_since, (state, remedy)) = match report.map(|report| report.shut_since) {
            _ if now >= view.times.lease_over(view.heard_at(*node)) => {
                let start = Remedy::repair(format!("start the node {}", absent::node(*node, view)));
                (view.heard_at(*node), ("does not answer".to_owned(), start))
            }
            Some(Some(since)) => (since, why_gate_is_shut(group, *node, view, now)),
            Some(None) if view.is_heard(*node, now) => return Writes::Pass,
            Some(None) | None => {
                is_known = false;
                continue;
            }
        };
        since = since.max(shut_since);
        states.push(format!("n{node} {state}"));
        remedies.push(remedy);
    }
    // A silent node may have a lease yet. Beside gates that are shut, it does not keep the outage from the record for so long.
    if !is_known && (states.is_empty() || failing_since(facts, group).is_none()) {
        return Writes::Unknown;
    }
    fail((format!("no gate leads to the primary: {}", states.join(", ")), remedies), Some(since))
}

/// Whether a node whose gates pass replies finds that a Redis primary accepts writes. A quorum of sites may miss it all the same.
pub(super) fn one_reaches(group: &Group, primary: &MemberName, view: &View, now: Moment) -> bool {
    let name = &group.spec.name;
    let serves = |node| {
        let report = view.gates.get(&(name.clone(), node));
        view.is_heard(node, now) && report.is_some_and(|report| report.open && report.shut_since.is_none())
    };
    let mut seen = view.current(name, primary, now).filter(|_| group.spec.is_redis());
    seen.any(|(node, _, seen)| serves(node) && seen.status().is_some_and(MemberStatus::accepts_writes))
}

/// Since when no gate of a Redis group has passed a reply, if each one says so or has no node that may have a lease.
pub(super) fn all_shut_since(facts: &Facts<'_>, group: &Group) -> Option<WallTime> {
    shut_since(facts, group, facts.view.leading_since)
}

/// The same, once writes are known to fail.
pub(crate) fn failing_since(facts: &Facts<'_>, group: &Group) -> Option<WallTime> {
    shut_since(facts, group, before_election(facts.view))
}

/// When a node fell silent that this leader has never heard.
fn before_election(view: &View) -> Moment {
    view.leading_since.before(UNWATCHED_AFTER)
}

fn shut_since(
    &Facts { state, view, now, wall }: &Facts<'_>,
    group: &Group,
    unheard_since: Moment,
) -> Option<WallTime> {
    let name = &group.spec.name;
    let nodes = state.admin.journal.progress.gate_nodes.get(name).filter(|_| group.spec.is_redis())?;
    let shut_since = |node: &NodeId| match view.gates.get(&(name.clone(), *node)) {
        Some(report) if view.is_heard(*node, now) => report.shut_since,
        Some(_) | None => Some(*view.heard.get(node).unwrap_or(&unheard_since))
            .filter(|at| now.since(*at) > NODE_SILENCE_MAX),
    };
    let since = nodes.iter().map(shut_since).collect::<Option<Vec<_>>>()?.into_iter().max()?;
    Some(wall.before(now.since(since)))
}

/// The last time in which no gate of a Redis group passed a reply, if it has ended. A silent node has passed none.
pub(crate) fn last_shut(
    &Facts { state, view, now, wall }: &Facts<'_>,
    group: &Group,
) -> Option<Range<WallTime>> {
    let name = &group.spec.name;
    let nodes = state.admin.journal.progress.gate_nodes.get(name).filter(|_| group.spec.is_redis())?;
    let mut all = Moment::default()..now;
    for node in nodes {
        let shut = match view.gates.get(&(name.clone(), *node)) {
            Some(report) if view.is_heard(*node, now) => {
                report.shut_since.map(|since| since..now).or_else(|| report.last_shut.clone())?
            }
            Some(_) | None => view.heard.get(node).copied().unwrap_or(before_election(view))..now,
        };
        all = all.start.max(shut.start)..all.end.min(shut.end);
    }
    (all.start < all.end && all.end < now)
        .then(|| wall.before(now.since(all.start))..wall.before(now.since(all.end)))
}

/// Why the gates of a node that reports pass no writes, as a clause about that node, and the remedy.
pub(crate) fn why_gate_is_shut(group: &Group, node: NodeId, view: &View, now: Moment) -> (String, Remedy) {
    let is_missed = |member: &&MemberSpec| view.misses(node, &group.spec.name, &member.name, now);
    let node = absent::node(node, view);
    match group.primary_member().filter(is_missed) {
        Some(primary) => (
            format!("does not reach the primary {}", primary.name),
            Remedy::repair(format!("let {node} reach {}", primary.address.host)),
        ),
        None => (
            "has closed its gates, because it gets no lease or no confirmation of a copy".to_owned(),
            Remedy::repair(format!("let {node} reach the other nodes and the standbys, and see its log")),
        ),
    }
}

/// The reason and the remedy, if gates hold replies that neither a copy of the stream nor the standbys release.
fn why_replies_wait(group: &Group, view: &View, now: Moment) -> Option<(String, Vec<Remedy>)> {
    if let Some(why) = crate::decide::sync_standby::why_refused(group, view, now) {
        return Some(why);
    }
    let needs_second_site = match group.replies_on() {
        _ if !group.spec.holds_replies() => return None,
        RepliesOn::Witness if view.is_witness_attached(group, now) => return None,
        RepliesOn::Witness => false,
        // The copy still covers what it has when the witness is detached, but it gets nothing new.
        RepliesOn::RemoteCopy(node)
            if view.witness(group).is_none_or(|(_, witness)| witness.attached)
                && view.is_heard(node, now)
                && view.copy_node(group).is_some_and(|(_, copy)| copy.covers) =>
        {
            return None;
        }
        RepliesOn::RemoteCopy(_) | RepliesOn::NoNode => true,
    };
    if standbys_confirm(group, view, now) {
        return None;
    }
    if needs_second_site {
        let (cause, mut remedies) = absent::second_site(group, view, now);
        remedies.push(Remedy::degrade());
        return Some((
            format!("each write needs a copy at a second site, but none confirms one{cause}"),
            remedies,
        ));
    }
    let host = &group.primary_member()?.address.host;
    let remedy = absent::all_members(group, view, now)
        .unwrap_or_else(|| Remedy::repair(format!("let the nodes reach {host}")));
    let why = "each write needs a copy at a node or at every standby, and none confirms one";
    Some((why.to_owned(), vec![remedy]))
}

/// Whether every standby follows the primary, so that gates need no lease.
pub(crate) fn standbys_confirm(group: &Group, view: &View, now: Moment) -> bool {
    let (Some(primary), Some(member)) = (&group.primary, group.primary_member()) else { return false };
    // After a cut, a standby may call its link up for long, although the primary has closed it.
    let is_left_behind = |standby: &MemberName, applied: u64| {
        let ahead = view.answer(&group.spec.name, &primary.member, now);
        group.spec.has_fence_quorum()
            && view.unattached_since(group, standby).is_some()
            && ahead.is_some_and(|(_, status)| status.offset_bytes > applied)
    };
    standby_confirmation::standbys(group).is_some_and(|standbys| {
        standbys.iter().all(|standby| {
            let answer = view.answer(&group.spec.name, &standby.name, now);
            answer.is_some_and(|(_, status)| {
                standby_confirmation::offset(primary, member, status.into())
                    .is_ok_and(|applied| !is_left_behind(&standby.name, applied))
            })
        })
    })
}
