//! When the gates of a Redis group get short leases, so that they can fence a silent primary.
//!
//! The problem: a new leader knows only the log, and must not promote while a reply can rely on a lease. The idea: short
//! leases are announced in the log, and come into force when all longer ones are over. The leader withdraws them while a
//! condition of ADR 0105 is missing.
//!
//! A lost site must not withdraw them. So they begin on positive evidence, and silence does not end them.

use crate::decide::detect::{self, Health};
use crate::decide::{lease, standby_confirmation};
use primacy_core::view::direct_clients::COUNTS_FOR;
use primacy_core::view::{Bypass, BypassKind, GateReport, SafetyTimes, View};
use primacy_core::{
    Command, Durability, Group, LeaseStage, MemberName, MemberSpec, Moment, NodeId, RepliesOn, WallTime,
};
use std::time::Duration;

/// How long a reply may rely on a short lease, from its request. Leaders of all versions count on this value.
pub const TTL: Duration = Duration::from_millis(800);
/// How often a node renews a short lease.
pub const RENEW_EVERY: Duration = Duration::from_millis(250);
/// A copy node is replaced after this silence if the standby at its site is silent too: nothing stands in for it then.
pub(crate) const COPY_SITE_AWAY: Duration = Duration::from_secs(1);
/// How long the last report of a silent node counts, and how long a new leader waits for the first one.
const REPORT_COUNTS_FOR: Duration = Duration::from_secs(5);

/// Why the gates of a group with `entrance = "gate"` cannot fence its primary.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// Replies do not wait for another site.
    #[error("durability is not \"site\"")]
    Durability,
    /// A client writes without a gate, or was told how to.
    #[error("a client uses no gate")]
    DirectClient,
    /// The node of 0.6.0, and the address of its gate that reads no commands.
    #[error("the gate of n{0} at {1} reads no commands, because that node runs 0.6.0")]
    Relay(NodeId, String),
    /// The group is degraded, or has no copy node.
    #[error("no second site gets a copy of the writes")]
    NoRemoteCopy,
    /// Nothing could stand in for a late lease.
    #[error("{0} does not follow the primary")]
    StandbyMissing(MemberName),
    /// This node is silent, so its gates may follow an earlier configuration.
    #[error("n{0} does not report")]
    NodeSilent(NodeId),
    /// A direct client would not be found.
    #[error("no node has examined the clients of the primary")]
    Unchecked,
}

/// The first condition that is missing. None also for a group without the key, or without a primary.
pub fn obstacle(group: &Group, view: &View, now: Moment) -> Option<Obstacle> {
    let primary = group.primary.as_ref().filter(|_| group.spec.has_only_gate_clients())?;
    if group.spec.durability() != Durability::Site {
        return Some(Obstacle::Durability);
    }
    if let Some((node, bypass)) = bypasses(group, view, now).next() {
        return Some(match bypass.kind {
            BypassKind::Writer | BypassKind::Sentinel => Obstacle::DirectClient,
            BypassKind::Relay => Obstacle::Relay(node, bypass.address.clone()),
        });
    }
    let (RepliesOn::RemoteCopy(_), Some(standbys)) =
        (group.replies_on(), standby_confirmation::standbys(group))
    else {
        return Some(Obstacle::NoRemoteCopy);
    };
    if let Some(standby) = standbys.into_iter().find(|standby| is_missing(group, standby, view, now)) {
        return Some(Obstacle::StandbyMissing(standby.name.clone()));
    }
    let is_in_force = group.is_fenced_by_gates();
    let is_recent = |at: Moment| now.since(at) <= REPORT_COUNTS_FOR;
    let recent = |node: NodeId| report(group, view, node).filter(|_| is_recent(view.heard_at(node)));
    if let Some(node) = nodes(view).find(|node| !is_in_force && recent(*node).is_none()) {
        return Some(Obstacle::NodeSilent(node));
    }
    let is_checked =
        nodes(view).filter_map(recent).any(|report| report.entrance.checked == Some(primary.epoch))
            || (is_in_force && is_recent(view.leading_since.max(view.awake_since)));
    (!is_checked).then_some(Obstacle::Unchecked)
}

/// What the nodes have found lately, each with its node.
pub(crate) fn bypasses<'a>(
    group: &'a Group,
    view: &'a View,
    now: Moment,
) -> impl Iterator<Item = (NodeId, &'a Bypass)> {
    let heard = nodes(view).filter(move |node| now.since(view.heard_at(*node)) <= COUNTS_FOR);
    let reports = heard.filter_map(move |node| Some((node, report(group, view, node)?)));
    reports.flat_map(|(node, report)| report.entrance.bypasses.iter().map(move |bypass| (node, bypass)))
}

/// After this time no reply relies on a short lease, with the margin of any lease.
pub(crate) fn over_after() -> Duration {
    TTL + SafetyTimes::of(TTL).lease_margin
}

/// The next stage or the withdrawal, if one is due.
pub(crate) fn change(group: &Group, view: &View, now: Moment, wall: WallTime) -> Option<Command> {
    let primary = group.open_primary().filter(|_| group.spec.has_only_gate_clients())?;
    if detect::verdict(group, &primary.member, view, now).health != Health::Up {
        return None;
    }
    let stage = match (primary.short_leases.map(|leases| leases.stage), obstacle(group, view, now)) {
        (Some(_), Some(_)) => None,
        // A node that is cut off would not learn the terms, and get no lease through other nodes.
        (None, None) if group.transition.is_none() && nodes(view).all(|node| view.is_heard(node, now)) => {
            Some(LeaseStage::Announced)
        }
        (Some(LeaseStage::Announced), None) if are_long_ones_over(group, view, now) => {
            Some(LeaseStage::InForce)
        }
        (Some(_) | None, _) => return None,
    };
    Some(Command::SetShortLeases {
        group: group.spec.name.clone(),
        revision: group.revision,
        stage,
        at: wall,
    })
}

/// Whether every node knows the announcement, and the remote copy has the stream up to a time after the last long lease.
fn are_long_ones_over(group: &Group, view: &View, now: Moment) -> bool {
    let knows = |node: NodeId| {
        let applied = report(group, view, node).and_then(|report| report.applied);
        applied.is_some_and(|applied| applied.revision >= lease::terms(group))
    };
    let copy = view.copy_node(group).filter(|(_, copy)| copy.covers);
    let copied_until = copy.and_then(|(_, copy)| view.growth_of_primary(group)?.last_within(copy.end_bytes));
    nodes(view).all(knows) && copied_until.is_some_and(|at| at.min(now) >= lease::long_over_at(group, view))
}

/// Once leases are short, only the primary's word counts: a standby at its site falls silent together with it.
fn is_missing(group: &Group, standby: &MemberSpec, view: &View, now: Moment) -> bool {
    let confirmed = || {
        let (_, status) = view.answer(&group.spec.name, &standby.name, now)?;
        standby_confirmation::offset(group.primary.as_ref()?, group.primary_member()?, status.into()).ok()
    };
    view.unattached_since(group, &standby.name).is_some()
        || (group.short_leases().is_none() && confirmed().is_none())
}

fn nodes(view: &View) -> impl Iterator<Item = NodeId> {
    view.nodes.keys().chain(view.learners.keys()).copied()
}

fn report<'a>(group: &Group, view: &'a View, node: NodeId) -> Option<&'a GateReport> {
    view.gates.get(&(group.spec.name.clone(), node))
}
