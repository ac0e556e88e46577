//! Is anything wrong, what would the loss of a site cost, and what comes next?

use super::{site, topology};
use crate::attention;
use crate::layout::Page;
use crate::parts::{class, field, is_found, named, paged, select, table, when};
use crate::snapshot::GroupView;
use crate::visit::Visit;
use maud::{Markup, html};
use primacy_core::Event;
use primacy_show::Stamp;
use primacy_show::event::EventKind;
use primacy_show::screen::units::plural;

const EVENTS_MAX: usize = 10;
/// Most commits are steps of a transition, which the history shows.
const BATCHES_MAX: usize = 100;
const STATES: [&str; 6] = ["needs attention", "serving", "switching", "blocked", "paused", "unassigned"];

pub(super) fn page(visit: &Visit) -> Page {
    let (headline, tone, notices) = attention::of_cluster(visit);
    let (params, sites, count) = (&visit.params, visit.sites(), visit.groups().count());
    let found: Vec<_> = visit.groups().filter(|group| is_wanted(visit, group)).collect();
    let (shown, pager) = paged(&found, params, "groups");
    let empty = if count == 0 && visit.sees_all {
        "`primacy apply -f groups.toml` creates groups."
    } else {
        "No group matches."
    };
    let body = html! {
        div.heading {
            h1.badge.(class(tone)) aria-live="polite" { (headline) }
            span.soft { (plural(count as u64, "group")) " at " (plural(sites.len() as u64, "site")) }
        }
        div.stack #attention { (notices) }
        section #sites { h2 { "Sites" } div.cards { @for name in &sites { (site::card(visit, name)) } } }
        section #groups {
            div.heading {
                h2 { "Groups" }
                form.filter role="search" action="#groups" {
                    (field(params, "Name or kind", "q", "search"))
                    (select(params, "State", "state", "any", &STATES))
                    button { "Search" }
                }
            }
            (topology::picture(visit, &sites, shown, empty))
            (pager)
        }
        section #events { h2 { "Recent events" } (events(visit)) }
    };
    Page { title: headline, body }
}

fn is_wanted(visit: &Visit, group: &GroupView) -> bool {
    let (summary, state) = (&group.status.group, visit.params.text("state"));
    let mut names = [summary.group.as_str(), summary.kind.word()]
        .into_iter()
        .chain(group.status.members.iter().map(|m| m.member.as_str()));
    (state.is_empty() || state == summary.state.word() || (state == STATES[0] && group.concern.is_some()))
        && names.any(|name| is_found(&visit.params, name))
}

fn events(visit: &Visit) -> Markup {
    let batches = visit.visitor.events(BATCHES_MAX);
    let all = batches.iter().flat_map(|batch| batch.events.iter().rev().map(|event| (batch.at, event)));
    let is_step = |event: &Event| {
        matches!(
            event,
            Event::PhasePassed { .. } | Event::FenceChanged { .. } | Event::WitnessAppointed { .. }
        )
    };
    let rows = html! {
        @for (at, event) in all.filter(|(_, event)| !is_step(event)).take(EVENTS_MAX) {
            tr {
                td.soft { (when(visit.now_us, Stamp(at.0))) }
                td { @if let Some(group) = event.group() { (named("group", group.as_str())) } }
                td.text { (EventKind::from(event).words().1.replace("->", "→")) }
            }
        }
    };
    table("Recent events", &["When", "Group", "Event"], "Nothing has happened yet.", &rows)
}
