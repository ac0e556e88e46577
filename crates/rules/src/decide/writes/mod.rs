//! Whether clients can write. An outage is the time of an unplanned transition, and any other time in which clients cannot write.

pub(crate) mod absent;
mod gates;
mod remedies;

pub(crate) use gates::{failing_since, last_shut, standbys_confirm, why_gate_is_shut};
pub use remedies::block_remedies;
pub(crate) use remedies::hindrance_remedies;
use remedies::stall_remedies;

use crate::decide::detect::{self, Health};
use crate::decide::{hindrances, plan, shards};
use primacy_core::state::findings::Remedy;
use primacy_core::view::{Condition, Facts, MemberStatus, View};
use primacy_core::{
    Cause, CollectOrdered, FailoverMode, Group, Hindrance, MemberName, Moment, Transition, WallTime,
};
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

/// Why clients cannot write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutageCause {
    /// The cause, as a clause that records and alerts also quote.
    pub reason: String,
    /// What an operator can do; empty while the leader acts.
    pub remedies: Vec<Remedy>,
    /// Whether clients that connect directly can write.
    pub gates_only: bool,
}

/// What a client that writes now would find.
pub(crate) enum Writes {
    Pass,
    Unknown,
    Fail {
        cause: OutageCause,
        /// None if no report says when it began.
        since: Option<WallTime>,
        /// Whether one look is enough. Other causes also appear for a moment while all is well.
        is_certain: bool,
    },
}

#[derive(Clone, Copy)]
enum Certainty {
    Proven,
    Suspected,
}

impl Writes {
    fn fail(reason: String, remedies: Vec<Remedy>, since: Option<WallTime>, certainty: Certainty) -> Writes {
        let is_certain = matches!(certainty, Certainty::Proven);
        Writes::Fail { cause: OutageCause { reason, remedies, gates_only: false }, since, is_certain }
    }
}

pub(crate) fn misses(rto_ms: Option<u64>, lasted: Duration) -> bool {
    rto_ms.is_some_and(|ms| lasted > Duration::from_millis(ms))
}

/// Whether the time without writes was chosen. A switchover away from a primary that refuses writes was not.
pub(crate) fn is_planned(t: &Transition) -> bool {
    t.planned && t.cause != Cause::Refusal
}

/// From the fault, or from when a planned change stopped writes, until an acknowledgement could pass. While none can, the
/// rest is a period of its own.
pub(crate) fn outage_span(t: &Transition) -> Range<WallTime> {
    let closed = t.closed_at.unwrap_or(t.started_at);
    (if is_planned(t) { closed } else { closed.min(t.detected_at) })
        ..t.outage_ended_at().or(t.opened_at).unwrap_or(t.phase_since)
}

pub(crate) fn writes(facts: &Facts<'_>, group: &Group) -> Writes {
    let Facts { view, now, wall, .. } = *facts;
    let Some(primary) = group.primary.as_ref().map(|primary| &primary.member) else {
        return without_primary(facts, group);
    };
    if shards::is_dissolved(group, view) {
        return Writes::Pass;
    }
    let (name, verdict) = (&group.spec.name, detect::verdict(group, primary, view, now));
    let since = verdict.since.map(|since| wall.before(now.since(since)));
    if verdict.health == Health::Silent
        && group.transition.is_none()
        && gates::one_reaches(group, primary, view, now)
    {
        return refusal(facts, group, primary).unwrap_or_else(|| gates::writes(facts, group));
    }
    if let Some(blocked) = group.outage_block() {
        let since = since.unwrap_or(wall).min(blocked.since);
        let reason = detect::present_block(group, view, now).unwrap_or_else(|| blocked.reason.clone());
        let resume = group.paused.iter().map(|_| Remedy::resume(name));
        return Writes::fail(
            reason.to_string(),
            resume.chain(block_remedies(facts, group, &reason)).collect(),
            Some(since),
            Certainty::Proven,
        );
    }
    if let Some(t) = group.transition.as_ref().filter(|t| t.phase.refuses_writes()) {
        return in_transition(facts, group, t);
    }
    let refuses_nodes = || {
        hindrances::may_serve(group, view, now)
            || (group.spec.is_kafka() && detect::kafka::refusal(group, primary, view, now).is_some())
    };
    if matches!(verdict.health, Health::Suspected | Health::Silent) && refuses_nodes() {
        return gates::writes(facts, group);
    }
    let down = |state: &str, certainty| {
        let Some(pause) = &group.paused else {
            return Writes::fail(format!("{primary} {state}"), vec![], since, certainty);
        };
        let why = pause.reason.as_ref().map_or_default(|why| format!(": {why}"));
        let reason = format!("{primary} {state}, and {} has paused the group{why}", pause.by);
        let resume = (group.spec.failover == FailoverMode::Automatic).then(|| Remedy::resume(name));
        Writes::fail(
            reason,
            resume.into_iter().chain(remedies::failovers(facts, group)).collect(),
            since,
            certainty,
        )
    };
    match verdict.health {
        Health::Dead | Health::Silent | Health::Restarted | Health::Demoted => {
            down(&format!("is {}", verdict.health.word()), Certainty::Proven)
        }
        Health::Busy => waits_for_receiver(facts, group, primary, since)
            .unwrap_or_else(|| down("works on one command", Certainty::Suspected)),
        Health::Suspected if is_seen_by_quorum(group, primary, view, now, |status| status.is_none()) => {
            down("does not answer", Certainty::Suspected)
        }
        // Too few sites report for a verdict. The gates may still know that nothing passes.
        Health::Suspected | Health::Unseen if gates::all_shut_since(facts, group).is_some() => {
            down("is not reached from enough sites", Certainty::Suspected)
        }
        Health::Suspected | Health::Unseen => Writes::Unknown,
        Health::Up => refusal(facts, group, primary).unwrap_or_else(|| through_gates(facts, group)),
    }
}

/// A primary answers no client while it waits in `MIGRATE`, for a large key or for a receiver that is lost.
fn waits_for_receiver(
    facts: &Facts<'_>,
    group: &Group,
    primary: &MemberName,
    since: Option<WallTime>,
) -> Option<Writes> {
    let receiver = facts.state.groups.get(shards::awaited_receiver(group, facts.view)?)?;
    let name = &receiver.spec.name;
    // The receiver may have a new primary by now.
    let target = receiver
        .transition
        .iter()
        .chain(receiver.history.back())
        .find(|t| t.slots.is_some() && since.is_some_and(|since| t.started_at >= since));
    let target = target.and_then(|t| t.from.as_ref()).unwrap_or(&receiver.primary.as_ref()?.member);
    let reason = format!(
        "{primary} answers no client, and probably waits in MIGRATE for {} of {name}",
        receiver.spec.locate(target)
    );
    let remedy = Remedy::repair(
        "wait until the keys have moved or MIGRATE gives up, which takes a minute with redis-cli; if it is frozen instead, its failover starts after 70 s",
    );
    Some(Writes::fail(reason, vec![remedy], since, Certainty::Suspected))
}

/// The outage of a transition goes on while the gates hold all acknowledgements.
fn through_gates(facts: &Facts<'_>, group: &Group) -> Writes {
    match (gates::writes(facts, group), group.transition_awaiting_standby()) {
        (writes, None) => writes,
        (Writes::Fail { cause, is_certain, .. }, Some(t)) => {
            Writes::Fail { cause, since: t.opened_at, is_certain }
        }
        (Writes::Pass | Writes::Unknown, Some(t)) => in_transition(facts, group, t),
    }
}

/// A new group has no clients yet. After the cluster was founded anew, a server may still take the writes of direct ones.
fn without_primary(facts: &Facts<'_>, group: &Group) -> Writes {
    let Facts { state, view, now, .. } = *facts;
    let (name, blocked) = (&group.spec.name, group.blocked.as_ref().map(|blocked| &blocked.reason));
    let mut answers = group.spec.members.iter().filter_map(|member| view.answer(name, &member.name, now));
    let gates_only = group.spec.is_redis() && answers.any(|(_, status)| status.accepts_writes());
    if !group.has_served() || (gates_only && !state.admin.journal.progress.gate_nodes.contains_key(name)) {
        return Writes::Pass;
    }
    let reason = "the group has had no primary since the cluster was founded anew".to_owned();
    let resume = group.paused.iter().map(|_| Remedy::resume(name));
    let remedies = resume.chain(blocked.into_iter().flat_map(|why| block_remedies(facts, group, why)));
    let cause = OutageCause { reason, remedies: remedies.collect(), gates_only };
    Writes::Fail {
        cause,
        since: state.refounding.as_ref().map(|refounding| refounding.at),
        is_certain: false,
    }
}

/// A planned change becomes an outage when it takes longer than `rto`.
fn in_transition(facts: &Facts<'_>, group: &Group, t: &Transition) -> Writes {
    let (since, wall) = (outage_span(t).start, facts.wall);
    if t.cause == Cause::Initial || (is_planned(t) && !misses(group.spec.policy.rto_ms, wall.since(since))) {
        return Writes::Unknown;
    }
    let (reason, remedies) = match stall(facts, group, t) {
        Some(wait) => {
            (format!("{}, and waits: {}", outage_reason(t), wait.reason), stall_remedies(facts, group))
        }
        None => (outage_reason(t), vec![]),
    };
    Writes::fail(reason, remedies, Some(since), Certainty::Suspected)
}

/// What the failover of a Redis group has long waited for, if no time ends that wait.
fn stall(&Facts { view, now, wall, .. }: &Facts<'_>, group: &Group, t: &Transition) -> Option<plan::Wait> {
    const STALLED_AFTER: Duration = Duration::from_secs(12);
    let is_long = |since: &Moment| now.since(*since) >= STALLED_AFTER;
    let applies = group.spec.is_redis() && !t.planned && view.phase_since.get(&t.group).is_some_and(is_long);
    applies.then(|| plan::wait(group, view, now, wall))?.filter(|wait| wait.until.is_none())
}

/// A transition as the reason of an outage.
pub(crate) fn outage_reason(t: &Transition) -> String {
    if t.from.as_ref() == Some(&t.to) {
        return format!("{} becomes the primary again ({})", t.to, t.cause);
    }
    let from = t.from.as_ref().map_or("the primary", MemberName::as_str);
    format!("{} takes over from {from} ({})", t.to, t.cause)
}

fn is_seen_by_quorum(
    group: &Group,
    primary: &MemberName,
    view: &View,
    now: Moment,
    fits: fn(Option<&MemberStatus>) -> bool,
) -> bool {
    let seen = view.current(&group.spec.name, primary, now);
    let sites = seen.filter(|(_, _, seen)| fits(seen.status())).map(|(_, site, _)| site);
    sites.collect_ordered::<BTreeSet<_>>().len() >= view.site_quorum()
}

/// Why a primary that answers takes no writes, or not all of them.
fn refusal(facts: &Facts<'_>, group: &Group, primary: &MemberName) -> Option<Writes> {
    let Facts { view, now, wall, .. } = *facts;
    let name = &group.spec.name;
    if let Some(hindrance @ Hindrance::RefusesWrites(_)) = hindrances::hindrance(group, view, now) {
        return Some(Writes::fail(
            format!("{primary} {hindrance}"),
            hindrance_remedies(facts, group, primary, hindrance),
            None,
            Certainty::Suspected,
        ));
    }
    let (_, status) = view.answer(name, primary, now)?;
    if status.is_primary() && status.is_fenced() {
        return Some(Writes::fail(format!("{primary} is fenced"), vec![], None, Certainty::Suspected));
    }
    if shards::is_cluster_down(status) {
        let remedy = Remedy::repair(format!(
            "bring the primaries of the other shards back, and let {} reach their cluster bus",
            group.spec.locate(primary)
        ));
        return Some(Writes::fail(
            format!("{primary} answers CLUSTERDOWN"),
            vec![remedy],
            None,
            Certainty::Suspected,
        ));
    }
    if is_seen_by_quorum(group, primary, view, now, |status| status.is_some_and(|s| s.condition.writes_wait))
    {
        let remedy = vec![Remedy::repair(format!(
            "run CLIENT UNPAUSE on {}, and find what has sent CLIENT PAUSE",
            group.spec.locate(primary)
        ))];
        let since = Some(wall.before(Condition::WRITE_WITHIN));
        return Some(Writes::fail(
            format!("{primary} keeps writes waiting"),
            remedy,
            since,
            Certainty::Suspected,
        ));
    }
    // In an available cluster, a partition without a leader concerns only its own clients. The assessment names it.
    let best =
        detect::kafka::best_answer(group, primary, view, now).filter(|best| best.unavailable_ms > 0)?;
    let remedy = vec![Remedy::repair(format!("bring the brokers of {} back", group.spec.locate(primary)))];
    // Without a controller the partitions keep their leaders.
    if best.controller.is_some() {
        let since = wall.before(Duration::from_millis(best.unavailable_ms));
        return Some(Writes::fail(
            format!("most partitions of {primary} do not answer"),
            remedy,
            Some(since),
            Certainty::Suspected,
        ));
    }
    (best.leaderless.count > 0).then(|| {
        Writes::fail(
            format!("{} of {primary} have no leader", best.leaderless.words()),
            remedy,
            None,
            Certainty::Suspected,
        )
    })
}
