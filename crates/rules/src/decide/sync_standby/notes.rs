//! What `status` says of the synchronous standby, and of what keeps producers waiting.

use super::{eligible, promised, proof, report, stops_after_failover};
use crate::decide::detect::{self, Health, kafka};
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::{SyncReport, View};
use primacy_core::{Group, MemberSpec, Moment};

/// How many topics in trouble get a note each.
const NAMED_MAX: usize = 5;

/// The notes of a group with a synchronous standby. Without one, the outlook says that it is degraded or that writes fail.
pub fn notes(group: &Group, view: &View) -> Vec<String> {
    let Some(standby) = group.sync_standby() else { return Vec::new() };
    let member = &standby.member;
    let mut notes = vec![match proof(group, member, view) {
        Some(_) => format!("The gates wait for {member}, which has {}", promised(&group.spec)),
        None if !standby.released.is_empty() => {
            format!("The gates wait for {member}, but for the released topics")
        }
        None => {
            format!("The gates wait for {member}. It is not proven yet that it has the records from before")
        }
    }];
    if let Some(report) = report(group, member, view) {
        let effect = if group.spec.may_degrade() { "" } else { ", so gates refuse their producers" };
        let named = reasons(report).take(NAMED_MAX);
        notes.extend(named.map(|why| format!("Partitions cannot be copied to {member}{effect}: {why}")));
        if let more @ 1.. = report.troubles.len().saturating_sub(NAMED_MAX) {
            notes.push(format!("The same holds in at least {more} more topics"));
        }
        notes.extend(report.obstacle.as_ref().map(|why| format!("Producers wait for {member}: {why}")));
    }
    notes.extend(stops_after_failover(&group.spec));
    notes
}

/// Names the topics in which gates refuse the producers of some partitions.
pub(crate) fn refused_partitions(group: &Group, view: &View) -> Option<Finding> {
    let member = &group.sync_standby().filter(|_| !group.spec.may_degrade())?.member;
    let troubles = &report(group, member, view)?.troubles;
    let topics: Vec<&str> = troubles.keys().take(NAMED_MAX).map(String::as_str).collect();
    let more = if troubles.len() > NAMED_MAX { " and more topics" } else { "" };
    (!topics.is_empty()).then(|| {
        let detail = format!(
            "Partitions of {}{more} take no writes, because {member} gets no copy",
            topics.join(", ")
        );
        Finding::new(FindingKind::KafkaProblem, detail)
            .about(member)
            .remedy(Remedy::follow_notes(&group.spec.name))
    })
}

/// Why gates refuse the producers of all held topics, and the remedy.
pub(crate) fn why_refused(group: &Group, view: &View, now: Moment) -> Option<(String, Vec<Remedy>)> {
    group
        .primary
        .as_ref()
        .filter(|p| group.spec.has_sync_standby() && !group.spec.may_degrade() && !p.degraded)?;
    if let Some(standby) = group.sync_standby() {
        report(group, &standby.member, view).filter(|r| r.copies_nothing && !r.needed.is_empty())?;
    }
    let has_topics = group.spec.kafka().is_some_and(|kafka| !kafka.site_topics.is_empty());
    let whose = if has_topics { " to site_topics" } else { "" };
    let remedies = vec![standby_remedy(group, view, now), Remedy::degrade()];
    Some((
        format!("Writes{whose} have stopped: the gates refuse producers, because {}", lack(group, view)),
        remedies,
    ))
}

/// Why gates acknowledge records that no standby has, with the remedy.
pub(crate) fn why_degraded(group: &Group, view: &View, now: Moment) -> Option<Finding> {
    const EFFECT: &str = "The group is degraded: gates acknowledge records that only one site has";
    group.primary.as_ref().filter(|_| group.spec.has_sync_standby() && group.may_degrade())?;
    let Some(standby) = group.sync_standby() else {
        let finding = Finding::new(FindingKind::Degraded, format!("{EFFECT}, because {}", lack(group, view)));
        return Some(finding.remedy(standby_remedy(group, view, now)));
    };
    let topics: Vec<&str> = standby.released.iter().map(String::as_str).collect();
    (!topics.is_empty()).then(|| {
        let detail = format!(
            "{EFFECT}, because {} does not keep up in the released topics {}",
            standby.member,
            topics.join(", ")
        );
        Finding::new(FindingKind::Degraded, detail).remedy(Remedy::follow_notes(&group.spec.name))
    })
}

fn lack(group: &Group, view: &View) -> String {
    let why = |m: &MemberSpec| {
        let report = report(group, &m.name, view)?;
        let needed = reasons(report).take(report.needed.len()).next();
        Some(format!(" ({}: {})", m.name, needed.or(report.obstacle.as_ref())?))
    };
    format!("no standby at another site keeps up{}", eligible(group).find_map(why).unwrap_or_default())
}

fn standby_remedy(group: &Group, view: &View, now: Moment) -> Remedy {
    let one_answers =
        eligible(group).any(|m| detect::verdict(group, &m.name, view, now).health == Health::Up);
    match eligible(group).next() {
        Some(_) if one_answers => Remedy::repair(format!(
            "let the mirror catch up; `primacy status {}` shows what hinders it",
            group.spec.name
        )),
        Some(standby) => kafka::start_brokers(standby),
        None => Remedy::edit_groups("add a cluster at another site, with a priority above 0"),
    }
}

/// The reasons of the topics' troubles. The reasons of needed topics come first.
fn reasons(report: &SyncReport) -> impl Iterator<Item = &String> {
    let idle = report.troubles.iter().filter(|(topic, _)| !report.needed.contains(*topic));
    report.needed.iter().filter_map(|topic| report.troubles.get(topic)).chain(idle.map(|(_, why)| why))
}
