//! Opens and closes the periods of the journal, each with its alerts.

use super::Contact;
use crate::decide::writes::misses;
use primacy_core::view::Facts;
use primacy_core::{AlertStatus, Draft, GroupName, Journal, Period, PeriodKind, Record, WallTime};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// After the loss of all nodes, up to so much watched time counts as unwatched.
const MARK_EVERY: Duration = Duration::from_secs(30);

/// The periods that hold now.
pub(super) type PresentPeriods = BTreeMap<(GroupName, PeriodKind), Period>;

/// Records the time that no leader has watched, and how far the record reaches. Returns that time.
pub(super) fn mark_watched(
    facts: &Facts<'_>,
    contact: &Contact,
    draft: &mut Draft,
) -> Option<Range<WallTime>> {
    let recorded = draft.progress.watched_until;
    let gap = contact.gap(recorded);
    if let Some((from, to)) = gap {
        let is_refounded = facts.state.refounding.as_ref().is_some_and(|refounding| refounding.at > recorded);
        let lost = if is_refounded {
            "; the cluster was founded anew from one node, so records of that time may be missing"
        } else {
            ""
        };
        let detail = format!("no leader is known to have watched from {from} to {to}{lost}");
        draft.alert("unwatched", None, "warning", AlertStatus::Event, detail.clone());
        close(Period::new(PeriodKind::Unwatched, None, from, detail), to, draft);
        if let Some(since) = contact.leaderless_since(recorded, MARK_EVERY) {
            record_lapsed_leases(facts, since.after(facts.view.times.lease_ttl), to, draft);
        }
    }
    let is_new_leader = std::mem::replace(&mut draft.progress.watched_in, facts.view.term) != facts.view.term;
    if gap.is_some() || is_new_leader || draft.at.since(recorded) >= MARK_EVERY {
        draft.progress.watched_until = contact.since.max(draft.at);
    }
    gap.map(|(from, to)| from..to)
}

/// Records outages of Redis groups that have ended. Those of other kinds of groups follow from their leases.
pub(super) fn record_ended(facts: &Facts<'_>, outages: Vec<Period>, draft: &mut Draft) {
    let lasting: Vec<GroupName> = draft.progress.outages().into_keys().cloned().collect();
    for period in outages {
        let group = period.group.as_ref().and_then(|name| facts.state.groups.get(name));
        let Some((group, to)) = group.filter(|group| group.spec.is_redis()).zip(period.to) else { continue };
        let period = Period { rto_ms: group.spec.policy.rto_ms, ..period };
        // The alert of an outage that lasts must not be resolved.
        if lasting.binary_search(&group.spec.name).is_ok() {
            close(period, to, draft);
        } else {
            alert(&period, AlertStatus::Firing, period.detail.clone(), draft);
            end(period, to, draft);
        }
    }
}

/// Gates to Kafka and to endpoints close without a leader. Those to Redis go on while all standbys confirm.
fn record_lapsed_leases(facts: &Facts<'_>, from: WallTime, to: WallTime, draft: &mut Draft) {
    let outages = facts.state.admin.journal.progress.outages();
    for (name, group) in facts.state.groups.iter().filter(|(_, group)| !group.spec.is_redis()) {
        let progress = &draft.progress;
        if from < to && progress.gate_nodes.contains_key(name) && !outages.contains_key(name) {
            let detail = "the gates had no lease, because the cluster had no leader".to_owned();
            let period = Period::new(PeriodKind::Outage, Some(name.clone()), from, detail);
            let period = Period { rto_ms: group.spec.policy.rto_ms, gates_only: true, ..period };
            alert(&period, AlertStatus::Firing, period.detail.clone(), draft);
            end(period, to, draft);
        }
    }
}

/// Makes the open periods those that hold now. `ended_at` says when an outage has ended, if that is known.
pub(super) fn open_and_close(
    mut present: PresentPeriods,
    ended_at: impl Fn(&GroupName) -> Option<WallTime>,
    draft: &mut Draft,
) {
    let mut open = Vec::new();
    for period in std::mem::take(&mut draft.progress.open) {
        if let Some(found) = period.group.clone().and_then(|group| present.remove(&(group, period.kind))) {
            open.push(Period { gates_only: period.gates_only && found.gates_only, ..period });
        } else {
            let known = match period.kind {
                PeriodKind::Outage => period.group.as_ref().and_then(&ended_at),
                PeriodKind::AboveRpo => Some(draft.at.before(super::recorder::LASTS)),
                PeriodKind::Managed
                | PeriodKind::DrillOverdue
                | PeriodKind::Degraded
                | PeriodKind::Canary
                | PeriodKind::Backup
                | PeriodKind::Unwatched => None,
            };
            let to = known.filter(|at| *at > period.from).unwrap_or(draft.at);
            end(period, to, draft);
        }
    }
    for period in present.into_values() {
        alert(&period, AlertStatus::Firing, period.detail.clone(), draft);
        open.push(period);
    }
    for period in &mut open {
        judge(period, draft.at, draft);
    }
    draft.progress.open = open;
}

/// Alerts once when an outage has lasted longer than its objective.
fn judge(period: &mut Period, at: WallTime, draft: &mut Draft) {
    let is_missed = |_: &u64| !period.rto_missed && misses(period.rto_ms, at.since(period.from));
    if let Some(rto_ms) = period.rto_ms.filter(is_missed) {
        period.rto_missed = true;
        let rto = humantime::format_duration(Duration::from_millis(rto_ms));
        let summary = format!("no writes for longer than the rto of {rto}: {}", period.detail);
        draft.alert("rto_missed", period.group.as_ref(), "critical", AlertStatus::Event, summary);
    }
}

fn end(mut period: Period, to: WallTime, draft: &mut Draft) {
    judge(&mut period, to, draft);
    let summary = if period.kind == PeriodKind::Outage {
        format!("{:.1} s without writes: {}", to.since(period.from).as_secs_f64(), period.detail)
    } else {
        period.detail.clone()
    };
    alert(&period, AlertStatus::Resolved, summary, draft);
    close(period, to, draft);
}

fn close(period: Period, to: WallTime, draft: &mut Draft) {
    let key = Journal::key_of_number(draft.next_number());
    draft.put(key, to, Record::Period(Period { to: Some(to), ..period }));
}

fn alert(period: &Period, status: AlertStatus, summary: String, draft: &mut Draft) {
    let severity = match period.kind {
        PeriodKind::Outage => "critical",
        PeriodKind::AboveRpo
        | PeriodKind::DrillOverdue
        | PeriodKind::Degraded
        | PeriodKind::Canary
        | PeriodKind::Backup => "warning",
        PeriodKind::Managed | PeriodKind::Unwatched => return,
    };
    draft.alert(period.kind.word(), period.group.as_ref(), severity, status, summary);
}
