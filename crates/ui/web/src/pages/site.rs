//! A site, and what its loss would cost now.

use super::nodes;
use crate::action::{self, Verb};
use crate::layout::Page;
use crate::params::link;
use crate::parts::{badge, field, is_found, named, paged, prose, table};
use crate::problem::Problem;
use crate::snapshot::GroupView;
use crate::visit::Visit;
use maud::{Html, html};
use primacy_core::Scope;
use primacy_show::assessment::{Condition, SiteLossReport};
use primacy_show::outlook::ForecastReport;
use primacy_show::screen::table::Tone;
use primacy_show::screen::units::{millis, plural};
use primacy_show::vocabulary::{Fault, SiteEffect};
use std::cmp::Reverse;

/// A card names so many groups.
const WORST_MAX: usize = 3;

pub(super) fn card(visit: &Visit, site: &str) -> Html {
    let groups = affected(visit, site);
    html! {
        article.card.site {
            h3 { (named("site", site)) }
            (nodes_at(visit, site))
            h4 { "If it is lost now" }
            (summary(visit, site))
            @for group in groups.iter().take(WORST_MAX) {
                p.cost {
                    (named("group", group.name().as_str())) br;
                    span.phrase { span.soft { "outage " } (outage(group, site)) } " "
                    span.phrase { span.soft { "loss " } (lost(group, site)) }
                }
            }
            @if groups.len() > WORST_MAX {
                a href=(link("site", &[("name", site)])) { "All " (plural(groups.len() as u64, "group")) }
            }
        }
    }
}

pub(super) fn page(visit: &Visit) -> Result<Page, Problem> {
    let (params, site) = (&visit.params, visit.params.text("name"));
    if !visit.sites().contains(&site) {
        return Err(Problem::missing("site", site));
    }
    let all = affected(visit, site);
    let found: Vec<_> = all.iter().filter(|group| is_found(params, group.name().as_str())).collect();
    let (shown, pager) = paged(&found, params, "groups");
    let rows = html! {
        @for group in shown {
            @let own = forecast(group).filter(|_| group.has_primary_at(site));
            @let remedy = own.map_or("bring up nodes, gates and standbys at other sites", |own| own.remedy.as_str());
            tr {
                td { (named("group", group.name().as_str())) }
                td { (outage(group, site)) } td { (lost(group, site)) } td.text { (prose(remedy)) }
            }
        }
    };
    let body = html! {
        div.heading {
            h1 { "Site " (site) }
            (action::buttons(visit, &[Verb::Evacuate, Verb::Return], site, Scope::Cluster))
        }
        div.card { (nodes_at(visit, site)) }
        section #groups {
            div.heading {
                h2 { "If it is lost now" }
                form.filter role="search" {
                    input type="hidden" name="name" value=(site);
                    (field(params, "Group", "q", "search")) button { "Search" }
                }
            }
            (summary(visit, site))
            @if !all.is_empty() {
                (table("Outage and loss", &["Group", "Outage", "Loss", "What shortens the outage"], "No group matches.", &rows))
            }
            (pager)
            p.small {
                "Estimates. The loss is what no other site has yet. "
                "A site that is only cut off also loses what its primaries accept until they are fenced."
            }
        }
    };
    Ok(Page { title: format!("Site {site}"), body })
}

/// Whether an evacuation keeps primaries away from the site.
pub(crate) fn is_evacuated(visit: &Visit, site: &str) -> bool {
    visit.committed.evacuated.contains(site)
}

fn nodes_at(visit: &Visit, site: &str) -> Html {
    // The last round trip of a node that is gone stays in the status.
    let answers =
        |site: &str| visit.snapshot.cluster.nodes.iter().any(|node| node.site == site && node.reachable);
    let delays = visit
        .snapshot
        .delays
        .iter()
        .filter(|delay| delay.from == site && answers(site) && answers(&delay.to));
    let delays: Vec<_> =
        delays.map(|delay| format!("{} {}", delay.to, millis(delay.round_trip_us as f64 / 1e3))).collect();
    html! {
        @for node in visit.snapshot.cluster.nodes.iter().filter(|node| node.site == site) {
            p {
                (nodes::state(node)) " · node n" (node.id) @if node.leader && visit.has_leader() {
                    " " span.tag { "leader" }
                }
            }
        }
        @if is_evacuated(visit, site) { p { (badge(Tone::Busy, "evacuated")) } }
        @if !delays.is_empty() {
            p.small {
                "Round trip to"
                @for (n, delay) in delays.iter().enumerate() { " " span.phrase { (delay) @if n + 1 < delays.len() { "," } } }
            }
        }
    }
}

fn summary(visit: &Visit, site: &str) -> Html {
    let count = |wanted: Option<&SiteEffect>| {
        let count = visit.groups().filter(|group| effect(group, site) == wanted).count();
        (count > 0).then(|| plural(count as u64, "group"))
    };
    html! {
        @if visit.groups().filter_map(|group| loss(group, site)).any(|loss| loss.ends_majority) {
            p { (badge(Tone::Bad, "No majority")) " of the nodes would be left, so no group could fail over." }
        }
        p.soft {
            @if visit.has_leader() {
                @if let Some(groups) = count(Some(&SiteEffect::Stops)) { strong { (groups) " would stop. " } }
                @if let Some(groups) = count(Some(&SiteEffect::FailsOver)) { (groups) " would fail over. " }
                @if let Some(groups) = count(Some(&SiteEffect::Serves)) { (groups) " would go on. " }
                @if let Some(groups) = count(None) { "No forecast for " (groups) ". " }
                @if !visit.sees_all { "Only your groups are counted." }
                @else if visit.groups().next().is_none() { "No group would notice." }
            } @else {
                "Unknown without a leader."
            }
        }
    }
}

/// The groups that would have an outage, the longest first.
fn affected<'a>(visit: &'a Visit, site: &str) -> Vec<&'a GroupView> {
    let is_hit = |group: &&GroupView| {
        effect(group, site).map_or_else(|| group.has_primary_at(site), |effect| *effect != SiteEffect::Serves)
    };
    let mut groups: Vec<_> = visit.groups().filter(is_hit).collect();
    groups.sort_by_cached_key(|group| Reverse(outage_ms(group, site).unwrap_or(u64::MAX)));
    groups
}

/// None while the group does not serve.
fn loss<'a>(group: &'a GroupView, site: &str) -> Option<&'a SiteLossReport> {
    group.status.assessment.site_losses.iter().find(|loss| loss.site == site)
}

fn effect<'a>(group: &'a GroupView, site: &str) -> Option<&'a SiteEffect> {
    loss(group, site).map(|loss| &loss.effect)
}

/// The forecast for the loss of the primary's site.
fn forecast(group: &GroupView) -> Option<&ForecastReport> {
    group.status.outlook.as_ref()?.forecasts.iter().find(|forecast| forecast.fault == Fault::SiteLost)
}

fn outage_ms(group: &GroupView, site: &str) -> Option<u64> {
    forecast(group)?.ms.filter(|_| effect(group, site) == Some(&SiteEffect::FailsOver))
}

fn outage(group: &GroupView, site: &str) -> Html {
    match outage_ms(group, site) {
        Some(ms) => html! { "about " (millis(ms as f64)) },
        None if effect(group, site) == Some(&SiteEffect::Stops) => badge(Tone::Busy, "until you act"),
        None if group.status.assessment.condition == Condition::Outage => badge(Tone::Bad, "already"),
        None => html! { "unknown" },
    }
}

fn lost(group: &GroupView, site: &str) -> String {
    match group.status.outlook.as_ref().filter(|outlook| outlook.at_risk.is_some()) {
        _ if !group.spec.has_data() || !group.has_primary_at(site) => "none".to_owned(),
        Some(outlook) => outlook.at_risk_words(),
        None => "unknown".to_owned(),
    }
}
