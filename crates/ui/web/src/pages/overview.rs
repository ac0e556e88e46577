//! Is anything wrong, what would the loss of a site cost, and what comes next?

use super::{events, redis_cluster, site, topology};
use crate::attention;
use crate::layout::Page;
use crate::parts::{class, field, is_found, paged, select};
use crate::snapshot::GroupView;
use crate::visit::Visit;
use maud::html;
use primacy_show::screen::units::plural;

const STATES: [&str; 6] = ["needs attention", "serving", "switching", "blocked", "paused", "unassigned"];

pub(super) fn page(visit: &Visit) -> Page {
    let (headline, tone) = attention::headline(visit);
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
        div.stack #attention { (attention::notices(visit)) }
        section #sites { h2 { "Sites" } div.cards { @for name in &sites { (site::card(visit, name)) } } }
        (redis_cluster::section(visit))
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
        section #events { h2 { "Recent events" } (events::recent(visit)) }
    };
    Page { title: headline, body }
}

fn is_wanted(visit: &Visit, group: &GroupView) -> bool {
    let (summary, state) = (&group.status.group, visit.params.text("state"));
    let mut names = [summary.group.as_str(), summary.kind.word()]
        .into_iter()
        .chain(group.status.members.iter().map(|m| m.member.as_str()));
    (state.is_empty() || state == summary.state.word() || (state == STATES[0] && group.concern().is_some()))
        && names.any(|name| is_found(&visit.params, name))
}
