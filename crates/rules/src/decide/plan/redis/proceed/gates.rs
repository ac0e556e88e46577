//! What the gates must have done before the old primary is fenced, and before the new one accepts writes.
//!
//! A gate cannot tell which part of a script or a pipeline has run if a fence arrives meanwhile. So in a switchover
//! the gates stop first: they hold new requests, read their last replies, and report that.
//!
//! An old primary that has acknowledged its fence still answers reads. A gate that has a lease and has not heard of
//! the transition would pass such an answer on, although the new primary has acknowledged a later write.
//!
//! In a switchover a gate also moves its subscribers to the new primary, and reports itself open until then. They
//! would miss what is published before.

use super::{answer_of, old_primary, phase_since};
use crate::decide::detect::{self, Health};
use crate::decide::lease;
use crate::decide::plan::{Context, Wait};
use primacy_core::view::{FENCED_MIN_REPLICAS, GateReport, GateRequests, group_entries};
use primacy_core::{ActionVerb, Cause, MemberSpec, NodeId, Proof, Transition};
use std::time::Duration;

/// How long the fence waits for a node that has not reported on the switchover.
const REPORT_WITHIN: Duration = Duration::from_millis(250);
/// How long the fence waits for a node that reports requests under way.
const STOP_WITHIN: Duration = Duration::from_secs(1);
/// Added to both: one for the commit and the report, one for the last replies, and one for a new connection.
const STOP_ROUND_TRIPS: u32 = 3;
/// How long a switchover waits for gates that move their subscribers.
const MOVE_WITHIN: Duration = Duration::from_millis(500);
const MOVE_ROUND_TRIPS: u32 = 6;
/// How much longer the candidate stays paused. The commit of its promotion, or an election, comes before that wait.
const PAUSE_BEYOND: Duration = Duration::from_secs(2);

/// What the gates mean for the fence of the old primary.
pub(super) enum BeforeFence {
    Proceed,
    Wait(Wait),
    RollBack(String),
}

/// Whether gates are known to stop before the fence of this transition.
pub(super) fn stop_first(c: &Context<'_>, t: &Transition) -> bool {
    t.planned
        && group_entries(&c.view.gates, &t.group)
            .any(|(_, report)| report.requests != GateRequests::Untracked)
}

pub(super) fn before_fence(c: &Context<'_>, t: &Transition, from: &MemberSpec) -> BeforeFence {
    if !t.planned || was_fence_tried(c, t, from) {
        return BeforeFence::Proceed;
    }
    let (since, round_trips) = (phase_since(c), STOP_ROUND_TRIPS * c.view.times.rtt);
    // No lease is renewed during a transition, and a rollback should find the witness still attached.
    let stop_within = (STOP_WITHIN + round_trips).min(c.view.times.lease_ttl / 2);
    let stop_by = since.after(stop_within);
    let is_busy = |report: &GateReport| report.epoch >= t.epoch && report.requests == GateRequests::UnderWay;
    if let Some(nodes) = heard_nodes(c, t, |report| report.is_some_and(is_busy)) {
        // A primary that is left because it accepts no writes may never answer. A rollback would prolong the outage.
        if c.now >= stop_by && t.cause == Cause::Refusal {
            return BeforeFence::Proceed;
        }
        if c.now >= stop_by {
            return BeforeFence::RollBack(format!(
                "the gates of {nodes} still waited for replies of {} after {} ms; look for a slow command or paused \
                 writes with SLOWLOG GET and CLIENT LIST there, then switch over again",
                from.name,
                stop_within.as_millis()
            ));
        }
        let reason = format!("the gates of {nodes} must read their last replies from {}", from.name);
        return BeforeFence::Wait(Wait { reason, since, until: Some(stop_by) });
    }
    let report_by = since.max(c.view.awake_since).after(REPORT_WITHIN + round_trips).min(stop_by);
    let unreported = heard_nodes(c, t, |report| may_send(c, t, report)).filter(|_| c.now < report_by);
    unreported.map_or(BeforeFence::Proceed, |nodes| {
        let reason = format!("the gates of {nodes} must report that they have stopped");
        BeforeFence::Wait(Wait { reason, since, until: Some(report_by) })
    })
}

/// How long the candidate must expire no key: subscribers that have not moved yet would miss the event.
pub(super) fn candidate_pause(c: &Context<'_>, t: &Transition) -> Option<Duration> {
    is_switchover(t).then(|| move_within(c) + PAUSE_BEYOND)
}

/// What the new primary waits for; none if no gate is in the way.
pub(super) fn wait(c: &Context<'_>, t: &Transition) -> Option<Wait> {
    for_stale_reads(c, t).or_else(|| for_subscribers(c, t))
}

pub(super) fn have_subscribers_at_old_primary(c: &Context<'_>, t: &Transition) -> bool {
    for_subscribers(c, t).is_some()
}

fn for_stale_reads(c: &Context<'_>, t: &Transition) -> Option<Wait> {
    let was_alive = matches!(t.proof, Some(Proof::Acknowledged { .. }));
    let from =
        old_primary(c, t).filter(|from| from.name != t.to && was_alive && c.group.spec.holds_replies())?;
    let follow = c.key(t.epoch, &from.name, ActionVerb::Follow);
    // The barrier of a gate fails at a replica.
    let answers_no_barrier = c.view.done.contains_key(&follow)
        || answer_of(c, t, from).is_some_and(|status| !status.is_primary())
        || detect::verdict(c.group, &from.name, c.view, c.now).health == Health::Dead;
    // Later leases are on the new primary.
    let since = phase_since(c);
    let over_at = lease::gates_over_at(c.group, t, c.view).min(c.view.times.lease_over(since));
    if answers_no_barrier || c.now >= over_at {
        return None;
    }
    let leased = lease::leased_nodes(c.group, c.view, c.now).into_iter();
    let nodes = in_words(leased.filter(|node| !lease::gates_shut(c.group, t, c.view, *node)))?;
    let reason = format!("the gates of {nodes} may still read from {}", from.name);
    Some(Wait { reason, since, until: Some(over_at) })
}

fn for_subscribers(c: &Context<'_>, t: &Transition) -> Option<Wait> {
    let since = phase_since(c);
    let until = Some(since.after(move_within(c))).filter(|until| is_switchover(t) && c.now < *until)?;
    // A gate that has stopped gets no further subscriber at the old primary. An earlier report proves nothing.
    let nodes =
        heard_nodes(c, t, |report| may_send(c, t, report) || report.is_some_and(|report| report.open))?;
    let reason = format!("the gates of {nodes} must move their subscribers to {}", t.to);
    Some(Wait { reason, since, until: Some(until) })
}

fn is_switchover(t: &Transition) -> bool {
    t.planned && t.from.is_some()
}

fn move_within(c: &Context<'_>) -> Duration {
    MOVE_WITHIN + MOVE_ROUND_TRIPS * c.view.times.rtt
}

/// Whether this leader or an earlier one has sent the fence. Its pause keeps requests under way.
fn was_fence_tried(c: &Context<'_>, t: &Transition, from: &MemberSpec) -> bool {
    let key = c.key(t.epoch, &from.name, ActionVerb::Fence);
    let answer = c.view.answer(&t.group, &from.name, c.now).filter(|(at, _)| *at > phase_since(c));
    c.view.running.contains(&key)
        || c.view.failures.contains_key(&key)
        || c.view.done.contains_key(&key)
        || answer.is_some_and(|(_, status)| status.min_replicas == FENCED_MIN_REPLICAS)
}

/// Whether a node may have a gate that reads commands and has not stopped for this transition.
fn may_send(c: &Context<'_>, t: &Transition, report: Option<&GateReport>) -> bool {
    let Some(report) = report else { return c.has_just_woken() };
    match report.requests {
        GateRequests::Untracked => false,
        GateRequests::UnderWay => true,
        GateRequests::Stopped => report.epoch < t.epoch,
    }
}

/// The nodes with such a report, in words, except those that have been silent while this leader listened.
fn heard_nodes(
    c: &Context<'_>,
    t: &Transition,
    is_such: impl Fn(Option<&GateReport>) -> bool,
) -> Option<String> {
    let nodes = c.view.nodes.keys().chain(c.view.learners.keys()).copied();
    let heard = nodes.filter(|node| c.has_just_woken() || c.view.is_heard(*node, c.now));
    in_words(heard.filter(|node| is_such(c.view.gates.get(&(t.group.clone(), *node)))))
}

fn in_words(nodes: impl Iterator<Item = NodeId>) -> Option<String> {
    nodes.map(|node| format!("node {}", node.0)).reduce(|all, next| format!("{all} and {next}"))
}
