//! Chooses the Kafka cluster that gates wait for, and proves that it has what they acknowledged.
//!
//! The problem: when a whole site is lost, no survivor knows what its gate has acknowledged. The idea: the log names
//! one standby beforehand, in three stages. Once it is *appointed*, only nodes that know this get leases. When the
//! earlier leases are over, it is *awaited* by every gate. When its mirror has then copied all that the active cluster
//! had, it is *complete*. A failover to it needs no report from the lost site.

use crate::detect::{self, Health, kafka};
use crate::view::{SyncReport, View};
use crate::{
    CollectOrdered, Command, Estimate, Group, GroupSpec, LagBudget, Loss, LossTime, MemberName, MemberSpec,
    Moment, SyncStage, SyncStandby, Transition, WallTime,
};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

/// How old an answer of a cluster, or a sign that a standby keeps up, may be.
const RECENT: Duration = Duration::from_millis(1_500);

/// The history has these words in each proof.
const PROVEN: &str = "every gate has waited for it";

/// The members that gates may wait for: those at other sites that can become active.
pub(crate) fn eligible(group: &Group) -> impl Iterator<Item = &MemberSpec> {
    let active = group.primary_member().filter(|_| group.spec.has_sync_standby());
    group
        .spec
        .members
        .iter()
        .filter(move |m| m.priority > 0 && active.is_some_and(|active| active.site != m.site))
}

/// The change that is due.
pub(crate) fn change(group: &Group, view: &View, now: Moment, at: WallTime) -> Option<Command> {
    let standby = match group.sync_standby() {
        Some(standby) if !is_lost(group, standby, view, now) => Some(next_stage(group, standby, view, now)?),
        Some(_) => best(group, view, now),
        None => Some(best(group, view, now)?),
    };
    let node = standby.as_ref().and_then(|standby| Some(kafka::mirror(group, &standby.member, view)?.0));
    Some(Command::SetSyncStandby {
        group: group.spec.name.clone(),
        revision: group.revision,
        standby,
        node,
        at,
    })
}

/// Whether the active cluster answers, and has its controller and most of its partitions.
pub(crate) fn active_serves(group: &Group, view: &View, now: Moment) -> bool {
    let answer = group.primary.as_ref().and_then(|primary| view.freshest(&group.spec.name, &primary.member));
    let cluster =
        answer.filter(|(at, _)| now.since(*at) <= RECENT).and_then(|(_, status)| status.as_cluster());
    cluster.is_some_and(|cluster| cluster.unavailable_ms == 0 && cluster.reset.is_none())
}

/// The proof that a member has what gates have promised, in words.
pub(crate) fn proof(group: &Group, member: &MemberName, view: &View) -> Option<String> {
    let standby = group.sync_standby().filter(|s| s.member == *member && s.stage == SyncStage::Complete)?;
    let promised = promised(&group.spec);
    (!has_lost_records(group, standby, view))
        .then(|| format!("{member} has {promised}: {PROVEN} since revision {}", standby.since.0))
}

/// An estimate for a failover to a member, lowered to what is proven.
pub(crate) fn bounded(group: &Group, to: &MemberName, view: &View, estimate: Estimate) -> Estimate {
    let Some(kafka) = group.spec.kafka().filter(|_| proof(group, to, view).is_some()) else {
        return estimate;
    };
    match (kafka.holds_every_record(), kafka.enforced_lag()) {
        (true, _) | (_, Some(LagBudget::Records(0))) => Estimate { lost: Loss::Records(0), time: None },
        (_, Some(LagBudget::Records(max))) => Estimate {
            lost: Loss::AboutRecords(estimate.lost.records().map_or(max, |n| n.min(max))),
            ..estimate
        },
        (_, Some(budget)) => {
            Estimate { time: budget.time().map(|lag| LossTime::new(lag, Duration::ZERO)), ..estimate }
        }
        (_, None) => estimate,
    }
}

/// The loss of a failover, once the records are counted that only the old cluster has. No gate has acknowledged those
/// beyond an enforced lag.
pub(crate) fn counted_loss(spec: &GroupSpec, t: &Transition, records: u64) -> Loss {
    let is_proven = t.phases.iter().any(|phase| phase.note.contains(PROVEN));
    match spec.kafka().and_then(crate::KafkaSpec::enforced_lag) {
        Some(LagBudget::Records(max)) if is_proven && records > max => Loss::AboutRecords(max),
        _ => Loss::Records(records),
    }
}

/// Whether new keys would stop the producers of a group at once, because every standby to wait for is silent.
pub fn would_stop_producers(known: &Group, spec: &GroupSpec, view: &View, now: Moment) -> bool {
    if known.primary.is_none()
        || known.spec.has_sync_standby()
        || !spec.has_sync_standby()
        || spec.may_degrade()
    {
        return false;
    }
    let group = Group { spec: spec.clone(), ..known.clone() };
    eligible(&group).all(|m| detect::verdict(&group, &m.name, view, now).health == Health::Silent)
}

/// What `status` says of the standby, and of what keeps producers waiting.
pub fn notes(group: &Group, view: &View) -> Vec<String> {
    let Some(standby) = group.sync_standby() else {
        // The outlook says that the group is degraded, or that writes fail.
        return Vec::new();
    };
    let member = &standby.member;
    let state = match proof(group, member, view) {
        Some(_) => format!("gates wait for {member}, which has {}", promised(&group.spec)),
        None => format!("gates wait for {member}; it is not proven yet that it has the records from before"),
    };
    let obstacle = report(group, member, view).and_then(|report| report.obstacle.as_ref());
    let obstacle = obstacle.map(|why| format!("producers wait for {member}: {why}"));
    [Some(state), obstacle, stops_after_failover(&group.spec)].into_iter().flatten().collect()
}

/// What gates do because they have no standby to wait for, and the remedy.
pub(crate) fn why_none(group: &Group, view: &View) -> Option<(String, &'static str)> {
    if !group.spec.has_sync_standby() || group.primary.as_ref()?.sync_standby.is_some() {
        return None;
    }
    let obstacle =
        |m: &MemberSpec| Some(format!(" ({}: {})", m.name, report(group, &m.name, view)?.obstacle.as_ref()?));
    let lack = format!(
        "no standby at another site keeps up{}",
        eligible(group).find_map(obstacle).unwrap_or_default()
    );
    Some(if group.spec.may_degrade() {
        (
            format!("{lack}, so the group is degraded: gates acknowledge records that only one site has"),
            "bring a standby back",
        )
    } else {
        let has_topics = group.spec.kafka().is_some_and(|kafka| !kafka.site_topics.is_empty());
        (
            format!(
                "{lack}, so the gates refuse producers{}",
                if has_topics { " of site_topics" } else { "" }
            ),
            "bring a standby back, or set on_no_site = \"degrade\"",
        )
    })
}

/// Says beforehand that the loss of one site would leave no standby to wait for.
pub fn stops_after_failover(spec: &GroupSpec) -> Option<String> {
    let sites: BTreeSet<_> =
        spec.members.iter().filter(|m| m.priority > 0).map(|m| &m.site).collect_ordered();
    (spec.has_sync_standby() && !spec.may_degrade() && sites.len() < 3).then(|| {
        "the loss of either site stops producers until it is back, also after a failover; add a cluster at a third \
         site, or set on_no_site = \"degrade\""
            .to_owned()
    })
}

fn promised(spec: &GroupSpec) -> String {
    match spec.kafka().and_then(crate::KafkaSpec::enforced_lag) {
        Some(budget) => format!("the acknowledged records but for max_lag ({budget})"),
        None if spec.holds_every_write() => "every acknowledged record".to_owned(),
        None => "every acknowledged record of site_topics".to_owned(),
    }
}

/// No standby keeps up with an active cluster that fails. Giving it up then would give up the proof for the failover.
fn is_lost(group: &Group, standby: &SyncStandby, view: &View, now: Moment) -> bool {
    let current_at =
        kafka::reports(group, &standby.member, view).filter_map(|(_, r)| r.sync.as_ref()?.current_at);
    let stalled_for = now.since(current_at.fold(known_since(group, view, now), Moment::max));
    // Another node needs the end of a lease, and some time of its own, to take the mirror over.
    let patience = Duration::from_millis(group.spec.down_after_ms) + 2 * view.times.lease_ttl;
    let is_silent = detect::verdict(group, &standby.member, view, now).health == Health::Silent;
    has_lost_records(group, standby, view)
        || (active_serves(group, view, now) && (is_silent || stalled_for > patience))
}

fn has_lost_records(group: &Group, standby: &SyncStandby, view: &View) -> bool {
    let answer =
        view.freshest(&group.spec.name, &standby.member).filter(|_| standby.stage == SyncStage::Complete);
    answer.is_some_and(|(_, status)| status.run_id != standby.cluster_id)
        || report(group, &standby.member, view).is_some_and(|report| report.has_lost)
}

fn next_stage(group: &Group, standby: &SyncStandby, view: &View, now: Moment) -> Option<SyncStandby> {
    match standby.stage {
        SyncStage::Appointed => (now >= view.times.lease_over(known_since(group, view, now)))
            .then(|| SyncStandby { stage: SyncStage::Awaited, ..standby.clone() }),
        SyncStage::Awaited => {
            report(group, &standby.member, view)
                .filter(|report| report.complete_for == Some(standby.since))?;
            let cluster_id = view.freshest(&group.spec.name, &standby.member)?.1.run_id.clone();
            Some(SyncStandby { stage: SyncStage::Complete, cluster_id, ..standby.clone() })
        }
        // An evacuated site is about to be shut down.
        SyncStage::Complete => {
            let is_evacuated =
                |name: &MemberName| group.spec.member(name).is_some_and(|m| view.is_evacuated(&m.site));
            let leaves = is_evacuated(&standby.member) && active_serves(group, view, now);
            best(group, view, now).filter(|next| leaves && !is_evacuated(&next.member))
        }
    }
}

/// Of the standbys that keep up, the one with the highest priority.
fn best(group: &Group, view: &View, now: Moment) -> Option<SyncStandby> {
    let keeps_up = |m: &&MemberSpec| {
        let report = report(group, &m.name, view).filter(|report| !report.has_lost);
        report.and_then(|report| report.current_at).is_some_and(|at| now.since(at) <= RECENT)
            && detect::verdict(group, &m.name, view, now).health == Health::Up
    };
    let best =
        eligible(group).filter(keeps_up).min_by_key(|m| (view.is_evacuated(&m.site), Reverse(m.priority)))?;
    Some(SyncStandby::appointed(best.name.clone(), group.revision))
}

/// Since when this leader knows the present appointment.
fn known_since(group: &Group, view: &View, now: Moment) -> Moment {
    view.copy_node_since.get(&group.spec.name).copied().unwrap_or(now).max(view.leading_since)
}

fn report<'a>(group: &Group, member: &MemberName, view: &'a View) -> Option<&'a SyncReport> {
    kafka::mirror(group, member, view)?.1.sync.as_ref()
}
