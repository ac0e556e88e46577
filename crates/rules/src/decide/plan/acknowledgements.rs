//! Ends the outage of a transition when the first acknowledgement can pass.
//!
//! The problem: Kafka gates that wait for a standby are open before a mirror into it runs, and there may be no standby
//! for hours. After a rollback, a Redis primary refuses writes until its replicas are back, and after a failover its gates
//! may find no second site. The idea: the transition records that acknowledgements are held, and a later command
//! records until when. The transition may have ended by then.

use super::endpoint::phase_since;
use super::{Context, Step};
use crate::decide::detect::kafka;
use crate::decide::sync_standby;
use crate::decide::writes::{self, Writes};
use primacy_core::view::{Facts, UNWATCHED_AFTER, group_entries};
use primacy_core::{Acknowledgements, Command, Group, Moment, ProducerAnswers, Transition, WallTime};
use std::time::Duration;

/// How long a transition waits with its end, so that its command and its alert can name the outage.
const SETTLE_WITHIN: Duration = Duration::from_secs(5);
/// A gate with clients tries a reply within this time after the primary is open.
const FIRST_TRIAL_WITHIN: Duration = Duration::from_secs(2);

/// What the gates do when they open. The first primary of a group ends no outage.
pub(super) fn at_open(group: &Group) -> Acknowledgements {
    if group.producer_answers() == ProducerAnswers::Pass || group.was_never_open() {
        Acknowledgements::AtOpen
    } else {
        Acknowledgements::Held
    }
}

/// From when writes are acknowledged after a Redis transition is rolled back. Only a transition that replaces a
/// primary has held them.
pub(super) fn at_roll_back(group: &Group, t: &Transition) -> Acknowledgements {
    if t.replaced.is_none() || group.was_never_open() {
        Acknowledgements::AtOpen
    } else {
        Acknowledgements::Held
    }
}

/// Whether all clients use gates, and each gate that reports has been stalled since a failover opened the Redis primary.
pub(super) fn none_has_passed(c: &Context<'_>, t: &Transition) -> bool {
    let reports = group_entries(&c.view.gates, &t.group);
    let mut gates =
        reports.filter(|((_, node), report)| c.view.is_heard(*node, c.now) && report.has_gates()).peekable();
    // An earlier leader may have opened the primary, and replies may have passed until its end.
    let open_for = c.wall.since(t.opened_at.unwrap_or(c.wall));
    let first_trial = opened_at(c).min(c.now.before(open_for)).after(FIRST_TRIAL_WITHIN);
    !t.planned
        && t.from.is_some()
        && c.group.spec.has_only_gate_clients()
        && gates.peek().is_some()
        && gates.all(|(_, report)| report.shut_since.is_some_and(|since| since <= first_trial))
}

/// The last transition of Redis, if its outage goes on.
pub(super) fn lasting_outage(group: &Group) -> Option<&Transition> {
    group.history.back().filter(|t| t.holds_acknowledgements() && group.spec.is_redis())
}

/// The step that ends that outage, once a later answer of the primary shows that clients can write.
pub(super) fn end_lasting_outage(c: &Context<'_>, facts: &Facts<'_>) -> Option<Vec<Step>> {
    let (t, primary) = (lasting_outage(c.group)?, c.group.primary.as_ref()?);
    let (at, status) = c.view.answer(&t.group, &primary.member, c.now)?;
    let is_open = at > opened_at(c) && status.accepts_writes();
    if !is_open || matches!(writes::writes(facts, c.group), Writes::Fail { .. }) {
        return None;
    }
    // No leader may have watched since the transition. The journal has what is known of that time.
    let lifted_at = t.opened_at?;
    let is_new = c.now.since(c.view.leading_since) <= UNWATCHED_AFTER;
    let was_unwatched = is_new && c.wall.since(lifted_at) > 2 * UNWATCHED_AFTER;
    Some(Context::propose("acknowledgements", passed_at(c, if was_unwatched { lifted_at } else { c.wall })))
}

/// The command that ends the outage of a Kafka group, once that is due.
pub(super) fn confirm(c: &Context<'_>) -> Option<Command> {
    c.group.unacknowledged_transition()?;
    let is_open = c.group.transition.as_ref().is_none_or(|t| !t.phase.refuses_writes());
    (is_open && can_pass(c)).then(|| passed_at(c, c.wall))
}

/// Whether a transition in its last phase waits for the first acknowledgement. It does not wait for a lost site.
pub(super) fn must_wait(c: &Context<'_>, t: &Transition) -> bool {
    let until = phase_since(c).after(SETTLE_WITHIN);
    let has_standby =
        c.group.sync_standby().is_some() || sync_standby::stops_after_failover(&c.group.spec).is_none();
    let waits = t.holds_acknowledgements() && has_standby && c.now < until;
    if waits {
        c.wait(
            format!("a mirror from {} must start, because producers wait for it", t.to),
            phase_since(c),
            Some(until),
        );
    }
    waits
}

fn passed_at(c: &Context<'_>, since: WallTime) -> Command {
    Command::ConfirmOpen {
        group: c.group.spec.name.clone(),
        epoch: c.group.epoch_last(),
        acknowledgements: Acknowledgements::Since(since),
        at: c.wall,
    }
}

/// A leader that began after the transition has seen no phase of it.
fn opened_at(c: &Context<'_>) -> Moment {
    c.view.phase_since.get(&c.group.spec.name).copied().unwrap_or(c.view.leading_since)
}

fn can_pass(c: &Context<'_>) -> bool {
    match c.group.producer_answers() {
        ProducerAnswers::Pass => true,
        ProducerAnswers::Refuse => false,
        ProducerAnswers::WaitFor(standby) => kafka::reports(c.group, standby, c.view).any(|(_, report)| {
            // After a rollback, an earlier report may be of a mirror that has stopped since.
            let is_present = report.running && report.at >= opened_at(c);
            is_present
                && report
                    .sync
                    .as_ref()
                    .is_some_and(|sync| sync.working_at.or(sync.current_at).is_some() && !sync.is_unready)
        }),
    }
}
