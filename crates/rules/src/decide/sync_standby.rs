//! Chooses the Kafka cluster that gates wait for, and proves that it has what they acknowledged.
//!
//! The problem: when a whole site is lost, no survivor knows what its gate has acknowledged. The idea: the log names
//! one standby beforehand, in three stages. Once it is *appointed*, only nodes that know this get leases. When the
//! earlier leases are over, it is *awaited* by every gate. When its mirror has then copied all that the active cluster
//! had, it is *complete*. A failover to it needs no report from the lost site.

mod choice;
mod notes;

pub(crate) use choice::change;
pub use notes::notes;
pub(crate) use notes::{refused_partitions, why_degraded, why_refused};

use crate::decide::detect::{self, Health, kafka};
use primacy_core::state::types::sync_standby::{PROVEN, eligible};
use primacy_core::view::{SyncReport, View};
use primacy_core::{
    CollectOrdered, Estimate, Group, GroupSpec, LagBudget, Loss, LossTime, MemberName, Moment, SyncStage,
    SyncStandby,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// How old an answer of a cluster, or a sign that a standby keeps up, may be.
const RECENT: Duration = Duration::from_millis(1_500);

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

/// The released topics, if there are any and gates wait for this member in the others.
pub(crate) fn released<'a>(group: &'a Group, member: &MemberName) -> Option<&'a BTreeSet<String>> {
    group.sync_standby().filter(|s| s.member == *member && !s.released.is_empty()).map(|s| &s.released)
}

/// An estimate for a failover to a member, lowered to what is proven.
pub(crate) fn bounded(group: &Group, to: &MemberName, view: &View, estimate: Estimate) -> Estimate {
    // The lag leaves out a topic that the mirror may not see.
    let is_counted = |topic: &String| {
        kafka::mirror(group, to, view).is_some_and(|(_, r)| r.topics.iter().any(|item| item.name == *topic))
    };
    if released(group, to).is_some_and(|topics| !topics.iter().all(is_counted)) {
        return Estimate::UNKNOWN;
    }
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

/// Says beforehand that the loss of one site would leave no standby to wait for.
pub fn stops_after_failover(spec: &GroupSpec) -> Option<String> {
    let sites: BTreeSet<_> =
        spec.members.iter().filter(|m| m.priority > 0).map(|m| &m.site).collect_ordered();
    (spec.has_sync_standby() && !spec.may_degrade() && sites.len() < 3).then(|| {
        "The loss of either site stops producers until it is back, also after a failover. Add a cluster at a third \
         site, or set on_no_site = \"degrade\""
            .to_owned()
    })
}

fn promised(spec: &GroupSpec) -> String {
    match spec.kafka().and_then(primacy_core::KafkaSpec::enforced_lag) {
        Some(budget) => format!("the acknowledged records but for max_lag ({budget})"),
        None if spec.holds_every_write() => "every acknowledged record".to_owned(),
        None => "every acknowledged record of site_topics".to_owned(),
    }
}

fn has_lost_records(group: &Group, standby: &SyncStandby, view: &View) -> bool {
    is_other_cluster(group, standby, view)
        || report(group, &standby.member, view).is_some_and(|report| report.has_lost)
}

fn is_other_cluster(group: &Group, standby: &SyncStandby, view: &View) -> bool {
    let answer =
        view.freshest(&group.spec.name, &standby.member).filter(|_| standby.stage == SyncStage::Complete);
    answer.is_some_and(|(_, status)| status.run_id != standby.cluster_id)
}

fn report<'a>(group: &Group, member: &MemberName, view: &'a View) -> Option<&'a SyncReport> {
    kafka::mirror(group, member, view)?.1.sync.as_ref()
}
