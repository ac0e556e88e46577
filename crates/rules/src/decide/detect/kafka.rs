//! What the nodes know about the clusters of a Kafka group: whether the active one is down, what its standbys
//! lack, and whether a mirror may still write.

use super::{Health, Verdict, candidates, current, verdict, verdict_on_primary};
use crate::decide::sync_standby;
use primacy_core::Durability;
use primacy_core::state::findings::{self, FindingKind, Remedy};
use primacy_core::view::{
    ClusterStatus, ConnectFailure, MirrorEnding, MirrorMode, MirrorReport, Observation, Reach, View,
    group_entries,
};
use primacy_core::{
    CollectOrdered, Entrance, Epoch, Estimate, Finding, Group, LagBudget, Loss, LossTime, MemberName,
    MemberSpec, MirrorEngine, Moment, NodeId, Primary, Transition,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// How old a sample of a mirror, or an answer of a cluster, may be and still count as present.
pub const FRESH: Duration = Duration::from_secs(3);

/// How long the controller or most partitions must be unavailable at least. Kafka itself takes about 10 s to replace the leaders of
/// a lost broker.
const UNAVAILABLE_MIN_MS: u64 = 30_000;

/// A sample that was older when the cluster last answered says nothing of the loss.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(30);

/// A cluster may serve its clients for this long after its last answer to a node.
const PROBED_EVERY: Duration = Duration::from_millis(200);

/// The report of the node that runs the mirror into a standby. Without one, the report with the latest sample.
pub fn mirror<'a>(group: &Group, member: &MemberName, view: &'a View) -> Option<(NodeId, &'a MirrorReport)> {
    reports(group, member, view).max_by_key(|(_, r)| (r.running, r.sampled_at, r.at))
}

/// Whether a mirror follows the active cluster.
pub(crate) fn is_live(report: &MirrorReport, now: Moment) -> bool {
    let is_fresh = report.sampled_at.is_some_and(|at| now.since(at) <= FRESH);
    report.running && report.mode != MirrorMode::Connecting && is_fresh
}

/// Why no other cluster can be made active, with the remedy: the clients do not come through gates.
pub fn why_no_gates(group: &Group, view: &View, now: Moment) -> Option<String> {
    let name = &group.spec.name;
    if group.spec.mirror().is_none_or(|mirror| mirror.entrance == Entrance::Direct) {
        return Some(format!(
            "{name} has entrance = \"direct\", and nothing could lead its clients to another cluster; connect them \
             to Kafka gates, and write entrance = \"gate\""
        ));
    }
    let mut gates = group_entries(&view.gates, name);
    let has_gate = gates.any(|((_, node), report)| report.open && view.is_heard(*node, now));
    (!has_gate).then(|| {
        format!(
            "no node has an open gate to {name}, and nothing could lead its clients to another cluster; add a \
             [[gate]] with ports and announce to node.toml, restart that node, and connect the clients to it; or start a \
             node that has one"
        )
    })
}

/// Whether a quorum of sites has found the cluster without a controller, or most of its partitions
/// unavailable, for too long.
pub fn is_unavailable(group: &Group, member: &MemberName, view: &View, now: Moment) -> bool {
    let bound_ms = group.spec.down_after_ms.max(UNAVAILABLE_MIN_MS);
    let sites = view.of(&group.spec.name, member).filter_map(|(_, site, seen)| match &seen.reach {
        Reach::Up(status) if current(seen.at, now) => {
            status.as_cluster().is_some_and(|cluster| cluster.unavailable_ms >= bound_ms).then_some(site)
        }
        Reach::Up(_) | Reach::Down { .. } => None,
    });
    sites.collect_ordered::<BTreeSet<_>>().len() >= view.site_quorum()
}

/// The healthiest of the present answers of a cluster, because one node may be cut off from some brokers.
pub(crate) fn best_answer<'a>(
    group: &'a Group,
    member: &'a MemberName,
    view: &'a View,
    now: Moment,
) -> Option<&'a ClusterStatus> {
    let answers =
        view.current(&group.spec.name, member, now).filter_map(|(_, _, seen)| seen.status()?.as_cluster());
    answers.min_by_key(|cluster| (cluster.unavailable_ms, cluster.leaderless.count))
}

/// The partitions of a cluster that have no leader, with the remedy.
pub(crate) fn leaderless(
    group: &Group,
    member: &MemberName,
    view: &View,
    now: Moment,
) -> Option<findings::Finding> {
    let partitions = &best_answer(group, member, view, now)?.leaderless;
    (partitions.count > 0).then(|| {
        let names = partitions.words();
        let detail = format!("Some partitions serve no client: {names} of {member} have no leader");
        findings::Finding::new(FindingKind::KafkaProblem, detail)
            .about(member)
            .remedies(group.spec.member(member).map(start_brokers))
    })
}

/// The nodes do not know the host of a broker that is down, so the remedy names that of the bootstrap address.
pub(crate) fn start_brokers(cluster: &MemberSpec) -> Remedy {
    Remedy::repair(format!(
        "start the stopped brokers of {}, the cluster at {}",
        cluster.name, cluster.address.host
    ))
}

/// The verdict `Restarted` if the active cluster answers without what it had. One node proves that a cluster was
/// set back. Another cluster id needs a quorum of sites, because the addresses may lead one node astray.
/// A loss that an operator has accepted does not count.
pub(super) fn reset(group: &Group, primary: &Primary, view: &View, now: Moment) -> Option<Verdict> {
    if group.transition.as_ref().is_some_and(|t| t.keeps_primary() && t.epoch != primary.epoch) {
        return None;
    }
    let found = view.of(&group.spec.name, &primary.member).filter_map(|(_, site, seen)| {
        let status = seen.status().filter(|_| current(seen.at, now))?;
        let reset = status.as_cluster()?.reset.as_ref()?;
        reset.epoch.is_none_or(|epoch| epoch == primary.epoch).then_some((site, seen.at, status, reset))
    });
    let found: Vec<_> = found.collect();
    let sites: BTreeSet<_> = found.iter().map(|(site, ..)| site).collect_ordered();
    let is_proven =
        sites.len() >= view.site_quorum() || found.iter().any(|(.., reset)| !reset.is_other_cluster);
    let all =
        found.iter().map(|(_, at, status, reset)| (at.before(Duration::from_millis(reset.age_ms)), status));
    let (since, status) = all.max_by_key(|(since, _)| *since).filter(|_| is_proven)?;
    Some(verdict_on_primary(
        primary,
        Health::Restarted,
        Finding::Restarted { run_id: status.run_id.clone() },
        since,
    ))
}

/// While the gates are closed for lost data: a node that has not found the active cluster whole. It alone may know of the
/// lost records. A node whose addresses lead to another cluster knows of none.
pub(crate) fn doubting_node(group: &Group, view: &View) -> Option<NodeId> {
    let member = &group.reset_since().and(group.primary.as_ref())?.member;
    let agrees = |seen: &Observation| {
        let cluster = seen.last_answer().and_then(|(_, status)| status.as_cluster());
        cluster.is_some_and(|cluster| cluster.reset.as_ref().is_none_or(|reset| reset.is_other_cluster))
    };
    let doubts =
        |node: &NodeId| !view.of(&group.spec.name, member).any(|(by, _, seen)| by == *node && agrees(seen));
    view.nodes.keys().copied().find(doubts)
}

/// What a node was told by a cluster that runs and refuses it. Such a cluster may serve its clients.
pub fn refusal<'a>(group: &Group, member: &MemberName, view: &'a View, now: Moment) -> Option<&'a str> {
    view.of(&group.spec.name, member).find_map(|(_, _, seen)| match &seen.reach {
        Reach::Down { connect: Some(ConnectFailure::Protocol), detail, .. } if current(seen.at, now) => {
            Some(detail.as_str())
        }
        Reach::Up(_) | Reach::Down { .. } => None,
    })
}

/// The standby that answers and would lose least; of equal ones, that with the highest priority.
pub fn best_standby<'a>(group: &'a Group, view: &View, now: Moment) -> Option<(&'a MemberSpec, Estimate)> {
    let all = candidates(group, view, now).into_iter();
    let all = all.map(|candidate| (candidate.member, estimate(group, &candidate.member.name, view, now)));
    all.min_by_key(|(member, estimate)| rank(group, &member.name, view, *estimate))
}

/// The lower, the better the candidate. A proof is better than any estimate, and so is a standby for
/// which gates wait in all topics but the released ones.
pub(super) fn rank(group: &Group, to: &MemberName, view: &View, estimate: Estimate) -> (bool, u64) {
    let is_awaited =
        sync_standby::proof(group, to, view).is_some() || sync_standby::released(group, to).is_some();
    (!is_awaited, estimate.lost.records().unwrap_or(u64::MAX))
}

/// Whether a failover needs no consent to its loss. Where gates have waited for a standby, it needs the proof.
pub(crate) fn is_within_budget(group: &Group, to: &MemberName, view: &View, estimate: Estimate) -> bool {
    let Some(budget) = group.spec.mirror().map(|mirror| mirror.max_lag) else { return false };
    if sync_standby::proof(group, to, view).is_some() {
        return budget == LagBudget::Auto || budget.allows(estimate);
    }
    why_unproven(group, to, view).is_none() && budget.allows(estimate)
}

/// Why a member may lack records for which gates have promised that no failover loses them.
pub(crate) fn why_unproven(group: &Group, to: &MemberName, view: &View) -> Option<String> {
    let other = group.sync_standby().filter(|standby| standby.member != *to);
    let budget = group.spec.mirror().map(|mirror| mirror.max_lag);
    // Only a budget that a person has named gives up what gates have acknowledged while the group was degraded.
    let keeps_all = group.spec.durability() == Durability::Site && budget == Some(LagBudget::Auto);
    let is_promised =
        other.is_some() || (group.spec.has_sync_standby() && (keeps_all || !group.spec.may_degrade()));
    let is_waived = budget == Some(LagBudget::Any);
    let alone = group.primary.as_ref().filter(|primary| primary.degraded || primary.alone_since.is_some());
    let alone = alone.map_or_default(|primary| format!("{}, and ", primary.alone_words()));
    (is_promised && !is_waived && sync_standby::proof(group, to, view).is_none()).then(|| match other {
        Some(standby) => format!("gates have waited for {}, not for {to}", standby.member),
        None => format!("{alone}it is not proven that {to} has every acknowledged record"),
    })
}

/// The lag of the last sample, and what clients may have written since at the rate of that time.
pub fn estimate(group: &Group, to: &MemberName, view: &View, now: Moment) -> Estimate {
    let Some(primary) = &group.primary else { return Estimate::UNKNOWN };
    if is_unavailable(group, &primary.member, view, now) {
        // A partition without a leader has no end.
        return sync_standby::bounded(group, to, view, Estimate::UNKNOWN);
    }
    let seen = verdict(group, &primary.member, view, now);
    let silent_since = seen.since.filter(|_| seen.health != Health::Up);
    let served_until = silent_since.map_or(now, |since| since.after(PROBED_EVERY));
    // A node that is cut off with the cluster keeps its gates open until its lease ends.
    let unheard = view.nodes.keys().chain(view.learners.keys()).filter(|node| !view.is_heard(**node, now));
    let granted = |node: &NodeId| view.granted.get(&(group.spec.name.clone(), *node)).copied();
    let leased_until = unheard.map(|node| view.times.lease_over(granted(node).unwrap_or(view.leading_since)));
    let leased_until = leased_until.max().filter(|until| *until > served_until);
    sync_standby::bounded(group, to, view, estimate_until(group, to, view, served_until, leased_until))
}

/// Estimates the loss from the samples alone. The nodes saw the cluster serve until `served_until`, and a gate may
/// stay open until `leased_until`.
pub(super) fn estimate_until(
    group: &Group,
    to: &MemberName,
    view: &View,
    served_until: Moment,
    leased_until: Option<Moment>,
) -> Estimate {
    let sampled = reports(group, to, view).filter_map(|(_, report)| Some((report.sampled_at?, report)));
    let Some((sampled_at, report)) = sampled.max_by_key(|(at, r)| (*at, r.at)) else {
        return Estimate::UNKNOWN;
    };
    let is_external = group.spec.mirror().is_none_or(|mirror| mirror.engine == MirrorEngine::External);
    // The standby may hold other records of a topic that is not copied.
    let is_copied = report.topics.iter().all(|topic| topic.problem.is_none() && !topic.is_unverified());
    let sample_age = served_until.since(sampled_at);
    if is_external || !is_copied || sample_age > SAMPLE_AGE_MAX {
        return Estimate::UNKNOWN;
    }
    let unseen = leased_until.unwrap_or(served_until).since(sampled_at);
    let unseen_records =
        report.sampled_records_per_second.saturating_mul(unseen.as_millis() as u64).div_ceil(1_000);
    // An idle group may have been written while no mirror looked.
    let was_unwatched = leased_until.is_some() || sample_age > FRESH;
    let records = report.lag.records.saturating_add(unseen_records).max(was_unwatched.into());
    // A mirror that takes no sample copies nothing either.
    let stalled = sample_age.saturating_sub(FRESH);
    // The uncopied records of a dead cluster grow older, but not more.
    let lag = Duration::from_millis(report.lag.ms.saturating_sub(report.lag_since_sample_ms));
    let time = LossTime::new(lag + stalled, unseen.saturating_sub(stalled));
    Estimate { lost: Loss::AboutRecords(records), time: Some(time) }
}

/// The old records that a failover gives up besides its loss, as the end of a sentence. Empty without any.
pub fn left_out(group: &Group, to: &MemberName, view: &View) -> String {
    match mirror(group, to, view).map_or(0, |(_, report)| report.left_out_records) {
        0 => String::new(),
        records => format!(", and {records} old records that rejoin = \"recent\" has left out"),
    }
}

/// How the mirror into the candidate ended for this transition, once its node has said so. That node had the
/// only lease, and no other is granted.
pub fn ending<'a>(group: &Group, t: &Transition, view: &'a View) -> Option<&'a MirrorEnding> {
    reports(group, &t.to, view).find_map(|(_, r)| r.ending.as_ref().filter(|ending| ending.epoch == t.epoch))
}

/// When every lease for the mirror into a member is over, whichever leader granted it.
pub fn mirror_over_at(group: &Group, member: &MemberName, view: &View) -> Moment {
    let granted = view.mirror_granted.get(&(group.spec.name.clone(), member.clone()));
    view.times.lease_over(granted.map_or(view.leading_since, |(_, at)| view.leading_since.max(*at)))
}

/// The reports about the mirror from the present active cluster into a member.
pub(crate) fn reports<'a>(
    group: &Group,
    member: &MemberName,
    view: &'a View,
) -> impl Iterator<Item = (NodeId, &'a MirrorReport)> + use<'a> {
    let epoch: Option<Epoch> = group.primary.as_ref().filter(|p| p.member != *member).map(|p| p.epoch);
    let all = view.mirrors.get(&(group.spec.name.clone(), member.clone())).into_iter().flatten();
    all.filter(move |(_, report)| Some(report.epoch) == epoch).map(|(node, report)| (*node, report))
}
