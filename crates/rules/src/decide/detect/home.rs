//! Whether the home of a group is a healthy standby.

use super::{Health, kafka, verdict, why_not, why_unready};
use crate::decide::hindrances;
use primacy_core::view::View;
use primacy_core::{Group, GroupKind, MemberSpec, Moment};

/// Why the home is not a healthy standby, in words that name the member.
pub(crate) enum HomeFault {
    /// An answer or a report is missing, and may only be late.
    Silent(String),
    /// The answers show the fault.
    Unfit(String),
}

pub(crate) fn home_fault(group: &Group, home: &MemberSpec, view: &View, now: Moment) -> Option<HomeFault> {
    let (name, member, site) = (&group.spec.name, &home.name, &home.site);
    match verdict(group, member, view, now).health {
        Health::Up if view.answer(name, member, now).is_some() => {}
        Health::Up | Health::Suspected | Health::Busy | Health::Unseen => {
            return Some(HomeFault::Silent(format!("{member} does not answer")));
        }
        health @ (Health::Silent | Health::Dead | Health::Restarted | Health::Demoted) => {
            return Some(HomeFault::Unfit(format!("{member} is {}", health.word())));
        }
    }
    // Without that node, the witness and the gates would be at other sites than the primary.
    let is_reached =
        view.current(name, member, now).any(|(_, at, seen)| at == site && seen.status().is_some());
    if !is_reached && view.nodes.values().any(|at| at == site) {
        return Some(HomeFault::Silent(format!("no node at {site} reaches {member}")));
    }
    match group.spec.kind {
        GroupKind::Redis(_) => redis_fault(group, home, view, now).map(HomeFault::Unfit),
        GroupKind::Endpoint => None,
        GroupKind::Kafka(_) => kafka_fault(group, home, view, now),
    }
}

fn redis_fault(group: &Group, home: &MemberSpec, view: &View, now: Moment) -> Option<String> {
    let member = &home.name;
    let unready = why_unready(group, member, view, now).map(|why| format!("{member} is not in sync: {why}"));
    let refuses = || hindrances::would_refuse(group, member, view);
    crate::decide::writes::absent::failing_copy(group, home, view, now)
        .map(|copy| format!("{member} gets no copy of the data: {}", copy.why))
        .or(unready)
        .or_else(|| why_not(group, member, view, now).map(|why| format!("{member} {why}")))
        .or_else(|| refuses().map(|obstacle| format!("{member} would refuse writes: {obstacle}")))
}

fn kafka_fault(group: &Group, home: &MemberSpec, view: &View, now: Moment) -> Option<HomeFault> {
    let member = &home.name;
    let cluster = view.freshest(&group.spec.name, member).and_then(|(_, status)| status.as_cluster());
    if let Some(trouble) = cluster.and_then(|cluster| cluster.troubles(member).into_iter().next()) {
        return Some(HomeFault::Unfit(trouble));
    }
    let is_mirrored =
        kafka::mirror(group, member, view).is_some_and(|(_, report)| kafka::is_live(report, now));
    (!is_mirrored).then(|| HomeFault::Silent(format!("no node mirrors to {member}")))
}
