//! A server that works on one command for a long time and answers no client meanwhile.
//!
//! The problem: such a primary does not notice a lost replica before its command ends. Then it acknowledges
//! what the command wrote, however long ago its replicas were detached, and that write is lost if another
//! member is the primary by then. So a passive bound that has expired proves nothing. The idea: a node on the
//! same host sees that the server works, and reports it. Silence and the passive bound start again at the
//! last such report, and there is no failover while the reports go on.
//!
//! This module must not know how a node finds that out, nor what is done about a server that stays busy for
//! too long.

use super::current;
use primacy_core::view::{BusyReport, View};
use primacy_core::{Group, GroupName, MemberName, Moment};
use std::time::Duration;

/// Since when a member has been working on one command; none if it answered after the last such report.
pub(crate) fn busy_since(group: &GroupName, member: &MemberName, view: &View, now: Moment) -> Option<Moment> {
    let report = reported(group, member, view).filter(|report| current(report.at, now))?;
    let answered = view.freshest(group, member).is_some_and(|(at, _)| at >= report.at);
    (!answered).then_some(report.since)
}

/// When a member was last reported busy.
pub(super) fn last(group: &GroupName, member: &MemberName, view: &View) -> Option<Moment> {
    reported(group, member, view).map(|report| report.at)
}

/// The earliest time at which the primary can notice the loss of a replica that was detached at `gone`: not
/// before its command has ended.
pub(super) fn notices_from(group: &Group, view: &View, gone: Moment) -> Moment {
    let primary = group.primary.as_ref();
    let busy = primary.and_then(|p| last(&group.spec.name, &p.member, view));
    busy.map_or(gone, |at| at.max(gone))
}

/// How much of the time since its last answer the primary spent on one command. It served no other client in
/// that time.
pub(super) fn served_no_client_for(group: &Group, view: &View, answered: Moment) -> Duration {
    let primary = group.primary.as_ref();
    let report = primary.and_then(|p| reported(&group.spec.name, &p.member, view));
    report.map_or(Duration::ZERO, |report| report.at.since(report.since.max(answered)))
}

/// Whether the primary was reported busy after its last answer.
pub(super) fn never_answered_again(group: &Group, view: &View, answered: Moment) -> bool {
    let primary = group.primary.as_ref();
    primary.and_then(|p| last(&group.spec.name, &p.member, view)).is_some_and(|at| at > answered)
}

fn reported<'a>(group: &GroupName, member: &MemberName, view: &'a View) -> Option<&'a BusyReport> {
    view.busy.get(&(group.clone(), member.clone()))
}
