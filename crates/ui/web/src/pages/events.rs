//! What has happened lately, for a person: one sentence for a whole transition, and nothing about the nodes' own work.

use crate::params::link;
use crate::parts::{named, prose, table, when};
use crate::visit::Visit;
use maud::{Html, html};
use primacy_core::{Cause, Event, Transition, TransitionOutcome};
use primacy_show::Stamp;
use primacy_show::screen::units::{bytes, millis};
use primacy_show::transition::TransitionReport;

const EVENTS_MAX: usize = 10;
/// Most commits are steps of a transition.
const BATCHES_MAX: usize = 200;

pub(super) fn recent(visit: &Visit) -> Html {
    let batches = visit.visitor.events(BATCHES_MAX);
    let all = batches.iter().flat_map(|batch| batch.events.iter().rev().map(|event| (batch.at, event)));
    let mut last = None;
    let shown = all.filter_map(|(at, event)| Some((at, event.group()?, sentence(visit, event)?))).filter(
        |(_, group, words)| {
            let this = (*group, words.clone().into_string());
            last.replace(this.clone()) != Some(this)
        },
    );
    let rows = html! {
        @for (at, group, words) in shown.take(EVENTS_MAX) {
            tr {
                td.soft { (when(visit.now_us, Stamp(at.0))) }
                td { (named("group", group.as_str())) }
                td.text { (words) }
            }
        }
    };
    table("Recent events", &["When", "Group", "Event"], "Nothing has happened lately.", &rows)
}

fn sentence(visit: &Visit, event: &Event) -> Option<Html> {
    let words = match event {
        Event::TransitionStarted { group, epoch, .. } | Event::TransitionEnded { group, epoch, .. } => {
            let transition = visit.visitor.transition(group, *epoch)?;
            let is_latest = transition.outcome.is_some() == matches!(event, Event::TransitionEnded { .. });
            let details = link("group", &[("name", group.as_str()), ("epoch", &epoch.0.to_string())]);
            return is_latest
                .then(|| html! { (describe_transition(&transition)) " " a href=(details) { "Details" } });
        }
        Event::GroupConfigured { .. } => "Its configuration was applied.".to_owned(),
        Event::GroupRemoved { .. } => "The group was removed.".to_owned(),
        Event::GroupPaused { by, .. } => format!("{by} paused automatic failover."),
        Event::GroupResumed { by, .. } => format!("{by} resumed automatic failover."),
        Event::GroupBlocked { reason, .. } => format!("The group needed an operator: {reason}."),
        Event::GroupUnblocked { .. } => "The group no longer needed an operator.".to_owned(),
        Event::HolderAppointed { degraded: true, .. } => {
            "Gates began to acknowledge writes that only one site has.".to_owned()
        }
        Event::OrphanedFound { member, bytes: size @ 1.., .. } => {
            format!("{member} came back with {} that the new primary lacks.", bytes(*size))
        }
        Event::LeadershipAssumed { .. }
        | Event::PhasePassed { .. }
        | Event::PrimaryChanged { .. }
        | Event::FenceChanged { .. }
        | Event::WitnessAppointed { .. }
        | Event::HolderAppointed { .. }
        | Event::OrphanedFound { .. } => return None,
    };
    Some(prose(&words))
}

fn describe_transition(transition: &Transition) -> String {
    let (report, to) = (TransitionReport::from(transition), &transition.to);
    let from = report.from.as_deref().unwrap_or("The primary");
    let why = match (&transition.requested_by, transition.cause) {
        (Some(by), _) => {
            let reason = transition.reason.as_ref().map_or_default(|reason| format!(" ({reason})"));
            format!("{by} asked for a {}{reason}", if transition.planned { "switchover" } else { "failover" })
        }
        (None, Cause::Initial) => "The group had no primary".to_owned(),
        (None, Cause::Death) => format!("{from} stopped"),
        (None, Cause::Silence) if transition.planned => format!("{from} kept failing"),
        (None, Cause::Silence) => format!("{from} did not answer"),
        (None, Cause::Demotion) => format!("{from} was made a replica"),
        (None, Cause::Refusal) => format!("{from} refused writes"),
        (None, Cause::Operator) => "An operator asked for another primary".to_owned(),
        (None, Cause::Failback) => "The preferred member was ready again".to_owned(),
    };
    // Without a former primary, the outage began before the transition.
    let outage = report.outage_ms.filter(|_| report.from.is_some());
    let outage = outage.map_or_default(|ms| format!("{} without writes, ", millis(ms)));
    match transition.outcome {
        None => format!("{why}. {to} is taking over."),
        Some(TransitionOutcome::RolledBack) => {
            let failure = transition.failure.as_deref().unwrap_or("it was rolled back");
            format!("{why}. {to} could not take over: {failure}.")
        }
        Some(TransitionOutcome::Settled) if report.is_first_ever() => format!("{to} became the primary."),
        Some(TransitionOutcome::Settled) => {
            format!("{why}. {to} took over: {outage}{}.", report.loss_words())
        }
    }
}
