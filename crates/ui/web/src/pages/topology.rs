//! The picture of the groups: a column for each site, and arrows from each primary to its standbys.
//!
//! It is a table whose cells draw their own piece of the arrows. So the browser lays out names of any length, and a
//! screen reader finds each member under its site.

use crate::parts::{badge, class, named, table};
use crate::snapshot::GroupView;
use crate::visit::Visit;
use maud::{Html, html};
use primacy_show::assessment::{Condition, Severity};
use primacy_show::member::{MemberReport, health_tone};
use primacy_show::primary::state_tone;
use primacy_show::screen::table::Tone;
use primacy_show::screen::units::{millis, plural};
use primacy_show::vocabulary::{GroupState, Health, Role};

pub(super) fn picture(visit: &Visit, sites: &[&str], groups: &[&GroupView], empty: &str) -> Html {
    let rows = html! { @for group in groups { (row(visit, sites, group)) } };
    html! { div.topology { (table("Members by site", &[&["Group"], sites].concat(), empty, &rows)) } }
}

fn row(visit: &Visit, sites: &[&str], group: &GroupView) -> Html {
    let (summary, members) = (&group.status.group, &group.status.members);
    let has_member = |site: &&str| members.iter().any(|member| member.site == *site);
    let (first, last) = (sites.iter().position(has_member), sites.iter().rposition(has_member));
    let state = match (group.status.assessment.condition, &summary.state) {
        (Condition::Outage, _) => badge(Tone::Bad, "outage"),
        (Condition::AtRisk, GroupState::Serving) => badge(Tone::Busy, "serving, at risk"),
        (Condition::AtRisk | Condition::Ok, state) => badge(state_tone(state), state.word()),
    };
    let replicates = group.spec.has_data() && group.status.primary().is_some() && first != last;
    html! {
        tr id={ "group-" (summary.group) } {
            th scope="row" {
                (named("group", &summary.group))
                div { (state) span.soft { " · " (summary.kind) } }
                @if let Some(shard) = &group.status.shard {
                    div.small { "slots of " (named("group", &shard.redis_cluster)) ": " (shard.slots_words()) }
                }
            }
            @for (column, site) in sites.iter().enumerate() {
                @let here = Some(column);
                td data-site=(site) {
                    svg aria-hidden="true" {
                        @if replicates {
                            @if first < here && here <= last { path d="M0 10H32" {} }
                            @if first <= here && here < last { line x1="32" y1="10" x2="100%" y2="10" {} }
                            @if group.has_primary_at(site) {
                                path d="M32 10V26" {} circle cx="32" cy="10" r="3" {}
                            }
                            @else if members.iter().any(|m| m.site == *site && follows(group, m)) {
                                path d="M32 10V25m-4-5 4 5 4-5" {}
                            }
                            @else if has_member(site) { path.broken d="M28 14l8 8m0-8-8 8" {} }
                        }
                    }
                    @for one in members.iter().filter(|member| member.site == *site) { (member(group, one)) }
                    (gates(visit, group, site))
                }
            }
        }
    }
}

fn follows(group: &GroupView, member: &MemberReport) -> bool {
    let mut links = group.status.outlook.iter().flat_map(|outlook| &outlook.links);
    member.health == Health::Up
        && member
            .link_up
            .unwrap_or_else(|| links.any(|link| link.member == member.member && link.at_risk.is_some()))
}

fn member(group: &GroupView, member: &MemberReport) -> Html {
    let link = group
        .status
        .outlook
        .iter()
        .flat_map(|outlook| &outlook.links)
        .find(|link| link.member == member.member);
    let mut risks = group.status.assessment.concerns().filter(|finding| finding.severity >= Severity::Risk);
    let has_risk = risks.any(|finding| finding.member.as_ref() == Some(&member.member));
    let tone = health_tone(&member.health);
    html! {
        div.member.(member.role).(class(tone)) {
            div { span.name { (member.member) } " " span.role { (member.role) } }
            div.small {
                @if tone != Tone::Good || member.role == Role::Primary || !group.spec.has_data() {
                    (badge(tone, member.health.word()))
                }
                @else if member.syncing { (badge(Tone::Busy, "full copy")) }
                @else if !follows(group, member) { (badge(Tone::Busy, "link down")) }
                @else { "lag " (member.lag_words().as_deref().unwrap_or("unknown")) }
                @if has_risk && tone == Tone::Good && follows(group, member) { " · " (badge(Tone::Busy, "at risk")) }
                @if member.role == Role::Primary { " · epoch " (group.status.group.epoch_words()) }
                @if let Some(link) = link { " · " span.phrase { "round trip " (millis(link.round_trip_ms)) } }
            }
        }
    }
}

fn gates(visit: &Visit, group: &GroupView, site: &str) -> Html {
    let is_here = |id| visit.snapshot.cluster.nodes.iter().any(|node| node.id == id && node.site == site);
    html! {
        @for gate in group.gates.iter().filter(|gate| is_here(gate.node_id)) {
            div.gate.small {
                @if gate.open {
                    "gate open · " (plural(gate.connections, "client"))
                } @else {
                    (badge(Tone::Bad, "gate closed"))
                }
            }
        }
    }
}
