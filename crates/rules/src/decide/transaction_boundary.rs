//! A planned change of the active Kafka cluster waits until no long transaction is open (ADR 0112).
//!
//! The problem: a transaction cannot move to another cluster. Some applications, such as Apache Flink, cannot repeat one
//! that was aborted, and always have one open. The idea: before the intent, the leader asks the gates to hold the
//! beginning of long transactions for some seconds, and lists the open ones until only short ones are left.
//!
//! Brokers take seconds to describe the settings of thousands of topics. The mirror compares those during the wait too.
//!
//! No guarantee depends on this wait, so it is not in the log: a drain that finds an open transaction rolls back, and so
//! does a later change of settings through a gate.

use crate::decide::detect::kafka;
use primacy_core::view::{BoundaryWait, Listing, Sighting, View, group_entries};
use primacy_core::{
    Group, MemberName, Moment, OpenTransaction, StartTransition, WallTime, name_transactions,
};
use std::time::Duration;

/// A wait ends when its requester has not asked for this long.
const LAPSES_AFTER: Duration = Duration::from_secs(1);
/// The longest pause after which a requester continues its earlier wait. Its checks may have failed during the pause.
const PAUSE_MAX: Duration = Duration::from_secs(45);
/// How long a rule leaves the transactions alone after it has given up.
const RULE_RESTS: Duration = Duration::from_mins(5);
/// Only a listing of this age or less lets a switchover start.
const STARTS_WITHIN: Duration = Duration::from_millis(500);
/// An older listing says nothing about the present.
const LISTING_HOLDS: Duration = Duration::from_secs(3);
/// Each broker describes a setting with its new value within this time.
const SETTING_SPREADS_WITHIN: Duration = Duration::from_secs(1);

/// Whether a switchover may start, as far as transactions and the settings of topics are concerned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Boundary {
    /// No long transaction is known to be open.
    Reached,
    /// The leader has no present listing of the transactions.
    Unlisted,
    /// The switchover waits.
    Awaited {
        /// What the switchover waits for, in words.
        reason: String,
        /// When the wait is given up.
        until: Moment,
    },
    /// The switchover is given up, with the reason and the remedies.
    Missed(String),
}

/// Notes that a requester is about to propose `start`, and says whether it may. The requester asks again while it waits.
pub fn ask(view: &mut View, group: &Group, start: &StartTransition, now: Moment) -> Boundary {
    if !group.spec.is_kafka() || !start.planned {
        return Boundary::Reached;
    }
    let is_by_rule = start.cause.is_by_rule(start.requested_by.as_deref());
    let goes_on = wait_of(group, view).is_some_and(|wait| {
        let pause = now.since(wait.asked_at);
        if is_by_rule {
            pause < RULE_RESTS
        } else if wait.reason == start.reason {
            pause < PAUSE_MAX
        } else {
            // Another requester joins a wait that is under way, but none that was given up.
            pause < LAPSES_AFTER && now.since(wait.since) < limit(group)
        }
    });
    let before = wait_of(group, view).filter(|_| goes_on);
    let mut wait = BoundaryWait {
        epoch: group.epoch_last(),
        reason: before.map_or(&start.reason, |wait| &wait.reason).clone(),
        to: start.to.clone(),
        is_by_rule: before.map_or(is_by_rule, |wait| wait.is_by_rule),
        aborts: start.loss_accepted,
        since: before.map_or(now, |wait| wait.since),
        asked_at: before.map_or(now, |wait| wait.asked_at),
    };
    let boundary = boundary(&wait, group, view, now);
    if !(is_by_rule && matches!(boundary, Boundary::Missed(_))) {
        wait.asked_at = now;
    }
    view.boundary_waits.insert(start.group.clone(), wait);
    boundary
}

/// Whether a switchover waits now. Then the leader lists the transactions, and gates hold the beginning of long ones.
pub fn is_awaited(group: &Group, view: &View, now: Moment) -> bool {
    wait_of(group, view).is_some_and(|wait| now.since(wait.asked_at) < LAPSES_AFTER)
}

/// The wait that is under way, or that a rule has given up lately.
pub(crate) fn present<'a>(
    group: &Group,
    view: &'a View,
    now: Moment,
) -> Option<(&'a BoundaryWait, Boundary)> {
    let wait = wait_of(group, view)?;
    let boundary = boundary(wait, group, view, now);
    let rests = wait.is_by_rule && matches!(boundary, Boundary::Missed(_));
    (now.since(wait.asked_at) < if rests { RULE_RESTS } else { LAPSES_AFTER }).then_some((wait, boundary))
}

/// Whether a client of a gate may have changed a setting after the mirror into `to` has compared it.
pub(crate) fn has_uncompared_change(group: &Group, to: &MemberName, view: &View) -> bool {
    let changes =
        group_entries(&view.gates, &group.spec.name).filter_map(|(_, gates)| gates.settings_changed_at);
    let both = changes.max().zip(settings_compared_at(group, to, view));
    both.is_some_and(|(changed_at, compared_at)| compared_at < changed_at.after(SETTING_SPREADS_WITHIN))
}

/// Takes in the ongoing transactions that the coordinators have just listed, or why they have not.
pub fn note_listing(
    view: &mut View,
    group: &Group,
    listed: Result<Vec<OpenTransaction>, String>,
    now: Moment,
) {
    let (listing, epoch) =
        (view.transactions.entry(group.spec.name.clone()).or_default(), group.epoch_last());
    if listing.epoch != epoch || listing.listed_at.is_some_and(|at| now.since(at) > LISTING_HOLDS) {
        *listing = Listing { epoch, ..Listing::default() };
    }
    (listing.tried_at, listing.failure) = (now, listed.as_ref().err().cloned());
    if let Ok(open) = listed {
        listing.follow(open, now);
    }
}

/// The open transactions with their ages, and what a switchover does about them. None without a present listing.
pub(crate) fn describe(
    group: &Group,
    view: &View,
    aborts: bool,
    now: Moment,
    wall: WallTime,
) -> Option<String> {
    let listing = listing_of(group, view).filter(|listing| now.since(listing.tried_at) <= LISTING_HOLDS)?;
    if let Some(why) = &listing.failure {
        let then = if aborts { "it aborts them" } else { "one that is open rolls the switchover back" };
        return Some(format!("the leader cannot list the open transactions, and {then}: {why}"));
    }
    if listing.open.is_empty() {
        return Some("no transaction is open on the group's topics".to_owned());
    }
    let mut open: Vec<_> = listing.open.iter().collect();
    open.sort_by_key(|(_, seen)| seen.started_at);
    let with_age = |(id, seen): &(&String, &Sighting)| {
        format!("{id} (open for {:.1} s)", wall.since(seen.started_at).as_secs_f64())
    };
    let open = name_transactions(&open.iter().map(with_age).collect::<Vec<_>>());
    Some(if aborts {
        format!("it aborts those of these transactions that do not end at once: {open}")
    } else {
        format!("it waits up to {} s for these transactions to end: {open}", limit(group).as_secs())
    })
}

fn wait_of<'a>(group: &Group, view: &'a View) -> Option<&'a BoundaryWait> {
    view.boundary_waits.get(&group.spec.name).filter(|wait| wait.epoch == group.epoch_last())
}

fn listing_of<'a>(group: &Group, view: &'a View) -> Option<&'a Listing> {
    view.transactions.get(&group.spec.name).filter(|listing| listing.epoch == group.epoch_last())
}

/// None if the drain compares all settings.
fn settings_compared_at(group: &Group, to: &MemberName, view: &View) -> Option<Moment> {
    kafka::mirror(group, to, view)?.1.settings_compared_at
}

fn limit(group: &Group) -> Duration {
    Duration::from_millis(group.spec.kafka().map_or(0, |kafka| kafka.transaction_wait_ms))
}

fn boundary(wait: &BoundaryWait, group: &Group, view: &View, now: Moment) -> Boundary {
    let (listing, until) = (listing_of(group, view), wait.since.after(limit(group)));
    let is_since = |listing: &&Listing| listing.tried_at.after(LISTING_HOLDS) >= wait.since;
    let long = listing.filter(is_since).filter(|_| !wait.aborts).map_or_default(Listing::long_ids);
    let is_fresh = listing.is_some_and(|listing| now.since(listing.tried_at) <= STARTS_WITHIN);
    let is_uncompared = settings_compared_at(group, &wait.to, view).is_some_and(|at| at < wait.since)
        || has_uncompared_change(group, &wait.to, view);
    match (long.is_empty(), now < until) {
        (true, true) if is_uncompared => {
            let reason = "the mirror must compare the settings of all topics before the switchover";
            Boundary::Awaited { reason: reason.to_owned(), until }
        }
        (true, true) if !is_fresh && !wait.aborts => Boundary::Unlisted,
        (true, _) => Boundary::Reached,
        (false, true) => {
            let reason =
                format!("the open transactions must end before the switchover: {}", name_transactions(&long));
            Boundary::Awaited { reason, until }
        }
        (false, false) => Boundary::Missed(format!(
            "the switchover was given up after {} s, because these transactions were open: {}; let their \
                 producers end them, raise transaction_wait in groups.toml, or abort them: run the switchover of {} with \
                 --abort-transactions",
            limit(group).as_secs(),
            name_transactions(&long),
            group.spec.name
        )),
    }
}
