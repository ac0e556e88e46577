//! Chooses the node that records, and gives it the lease.

use super::CLOCK_OFF_MS;
use super::clock::{off_ms, read_clock};
use primacy_core::view::View;
use primacy_core::view::{BackupReport, BackupView, Recording, StoreAccess};
use primacy_core::{Group, MemberSpec, Moment, NodeId};
use std::cmp::Reverse;
use std::time::Duration;

/// The recorder follows the standbys to another site only after this time. A drill is over by then.
const PRIMARY_STAYS: Duration = Duration::from_mins(1);
/// A node whose clock is further off would store wrong times, or prune too much.
pub(super) const CLOCKS_DIFFER_MAX: Duration = Duration::from_secs(30);

/// What the leader tells a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Another node records.
    Stop,
    /// Record, but delete nothing.
    Record,
    /// Record, prune and test. The lease lasts for [`crate::decide::lease::ttl`] from the request.
    Lease,
}

/// Takes in the report of a node, and answers it. The caller has checked its quorum lease.
pub fn order(group: &Group, node: NodeId, mut report: BackupReport, view: &mut View, now: Moment) -> Order {
    let (name, is_in_force) = (&group.spec.name, group.spec.backup() == Some(&report.spec));
    if group.spec.backup().is_none() {
        return Order::Stop;
    }
    let records = report.recording.is_some();
    // A node whose store fails holds writes with their times. The next node may only not have noticed that failure yet.
    let is_needed = report.recording.as_ref().is_some_and(|own| own.is_current() || report.store().is_none());
    let mut known = view.backups.remove(name).unwrap_or(BackupView { since: now, ..BackupView::default() });
    if known.reporting(view, now).next().is_none() {
        known.since = now;
    }
    read_clock(&mut known, node, report.at, now);
    let is_on_time = Duration::from_millis(off_ms(&known, node, view, now)) <= CLOCKS_DIFFER_MAX;
    if !is_on_time && report.store().is_some() {
        report.access = StoreAccess::Fails("its clock differs from those of the other nodes".to_owned());
    }
    known.reports.insert(node, (now, report));
    known.reports.retain(|id, _| view.nodes.contains_key(id) || view.learners.contains_key(id));
    known.clocks.retain(|id, _| known.reports.contains_key(id));
    let order = if known.is_complete(view, now) {
        known.chosen = best(&known, group, view, now);
        let is_over = |at| now >= view.times.lease_over(at);
        let is_free =
            is_over(view.leading_since) && known.granted.is_none_or(|(to, at)| to == node || is_over(at));
        match known.chosen {
            // A node that has missed a longer retention would delete too much.
            Some(chosen) if chosen == node && is_free && is_in_force && is_on_time => Order::Lease,
            Some(chosen) if chosen == node || (is_needed && !has_taken_over(&known, chosen)) => Order::Record,
            Some(_) | None => Order::Stop,
        }
    } else if records {
        Order::Record
    } else {
        Order::Stop
    };
    if order == Order::Lease {
        known.granted = Some((node, known.granted.map_or(now, |(_, at)| at.max(now))));
    }
    view.backups.insert(name.clone(), known);
    order
}

fn has_taken_over(known: &BackupView, node: NodeId) -> bool {
    known
        .reports
        .get(&node)
        .and_then(|(_, report)| report.recording.as_ref())
        .is_some_and(Recording::is_current)
}

/// A node beside a standby needs no second stream between sites, and outlives the site of the primary.
fn best(known: &BackupView, group: &Group, view: &View, now: Moment) -> Option<NodeId> {
    let name = &group.spec.name;
    let standbys = || group.spec.members.iter().filter(|member| group.primary_member() != Some(member));
    let has_moved = view.primary_since.get(name).is_none_or(|at| now.since(*at) < PRIMARY_STAYS);
    let patience = view.times.lease_ttl;
    let rank = |&(node, report): &(NodeId, &BackupReport)| {
        let is_cut_off = |member: &MemberSpec| view.is_cut_off(node, name, &member.name, patience, now);
        let is_down = |member: &MemberSpec| view.freshest(name, &member.name).is_none();
        let reaches_none = standbys().any(is_cut_off) && standbys().all(|m| is_cut_off(m) || is_down(m));
        let others = known.reporting(view, now).filter_map(|(_, other)| other.store().zip(report.store()));
        let agreeing = others.filter(|(a, b)| a.is_shared_with(b) && a.key_id == b.key_id).count();
        let is_present = known.chosen.map_or(report.recording.is_some(), |chosen| chosen == node);
        let site = view.nodes.get(&node).or(view.learners.get(&node));
        let is_placed = (is_present && has_moved) || standbys().any(|member| Some(&member.site) == site);
        let is_unfit = (report.store().is_none(), view.leaving.contains(&node), reaches_none);
        // With one bound for both, a clock near it would move the recorder back and forth.
        let is_off =
            off_ms(known, node, view, now) >= if is_present { CLOCK_OFF_MS } else { CLOCK_OFF_MS / 2 };
        // A move into another store would split the backup.
        (is_unfit, Reverse(agreeing), is_off && agreeing > 1, !is_placed && agreeing > 1, !is_present, node)
    };
    // While the store fails for every node, the recorder keeps what it has read.
    let able = known.reporting(view, now).filter(|(_, report)| match report.access {
        StoreAccess::Open(_) => true,
        StoreAccess::Fails(_) => report.recording.is_some(),
        StoreAccess::Unnamed => false,
    });
    able.min_by_key(rank).map(|(node, _)| node)
}
