//! What needs a person: the findings of the assessment, the worst first.

use crate::action::{self, Verb};
use crate::params::link;
use crate::parts::{notice, prose};
use crate::snapshot::GroupView;
use crate::visit::Visit;
use maud::{Html, html};
use primacy_core::Scope;
use primacy_core::state::findings::FindingKind;
use primacy_show::assessment::{Condition, FindingReport, RemedyReport, Severity, remedy_words};
use primacy_show::screen::table::Tone;
use primacy_show::screen::units::plural;
use primacy_show::shards::RedisClusterReport;
use primacy_show::vocabulary::{GroupState, Writes};

/// The overview names so many groups, and counts the others.
const GROUPS_MAX: usize = 4;

/// The page of a group has its buttons elsewhere.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Buttons {
    Shown,
    Omitted,
}

/// Empty for a group that needs nothing.
pub(crate) fn group_notice(visit: &Visit, group: &GroupView, buttons: Buttons) -> Html {
    let Some(severity) = group.concern() else { return html! {} };
    let (name, status) = (group.name().as_str(), &group.status);
    let waits = severity == Severity::Outage && (status.blocked.is_some() || status.paused.is_some());
    let actions = status.paused.iter().map(|_| Verb::Resume).chain(waits.then_some(Verb::Failover));
    let above = lack_of_leader(visit).map(|finding| &finding.remedies[..]);
    let body = html! {
        (findings(status.assessment.concerns(), above))
        @if buttons == Buttons::Shown {
            div.buttons {
                @for verb in actions { (action::button(visit, verb, name, Scope::Group(group.name()))) }
                a.button href=(link("group", &[("name", name)])) { "Open the group" }
            }
        }
    };
    let tone = if severity == Severity::Outage { Tone::Bad } else { Tone::Busy };
    html! { div id={ "concern-" (name) } { (notice(tone, &format!("{name} {}", summary(group)), &body)) } }
}

/// The headline of the overview, and its tone.
pub(crate) fn headline(visit: &Visit) -> (String, Tone) {
    let count = |is: fn(&GroupView) -> bool| visit.groups().filter(|group| is(group)).count() as u64;
    let some = |count: u64, word: &str| (count > 0).then(|| plural(count, word));
    let needs = [
        some(count(|group| group.status.assessment.condition == Condition::AtRisk), "group"),
        (Condition::of(&visit.snapshot.cluster.findings) > Condition::Ok).then(|| "the cluster".to_owned()),
        some(visit.committed.access.approvals.len() as u64, "request"),
    ];
    let needs: Vec<_> = needs.into_iter().flatten().collect();
    let outages = count(|group| group.status.assessment.condition == Condition::Outage);
    let switching = count(|group| group.status.group.state == GroupState::Switching);
    match visit.groups().count() {
        _ if outages > 0 => (format!("Outage of {}", plural(outages, "group")), Tone::Bad),
        _ if !visit.has_leader() => ("No leader answers".to_owned(), Tone::Busy),
        _ if !needs.is_empty() => (format!("Needs attention: {}", needs.join(", ")), Tone::Busy),
        _ if switching > 0 => (format!("Switching: {}", plural(switching, "group")), Tone::Plain),
        0 if !visit.sees_all => ("You may see no group".to_owned(), Tone::Plain),
        0 => ("No groups yet".to_owned(), Tone::Plain),
        _ => ("Every group is serving".to_owned(), Tone::Good),
    }
}

/// The notices below that headline.
pub(crate) fn notices(visit: &Visit) -> Html {
    let groups: Vec<_> = visit.groups().collect();
    let approvals = visit.committed.access.approvals.len();
    html! {
        (group_notices(visit, &groups))
        @if approvals > 0 {
            (notice(Tone::Busy, "A second person is needed", &html! {
                a href="approvals" { "Review " (plural(approvals as u64, "request")) }
            }))
        }
        (crate::pages::run::under_way(visit))
        (cluster_notices(visit))
    }
}

/// What all shards of a Redis Cluster have in common is shown once.
pub(crate) fn group_notices(visit: &Visit, all: &[&GroupView]) -> Html {
    let clusters = RedisClusterReport::all(all.iter().map(|group| &group.status));
    let mut groups = all.to_vec();
    groups.retain(|group| !group.status.assessment.concerns().all(FindingReport::is_of_all_shards));
    groups.sort_by_key(|group| std::cmp::Reverse(group.concern()));
    html! {
        @for (cluster, shards) in &clusters {
            @for finding in shards[0].assessment.concerns().filter(|finding| finding.is_of_all_shards()) {
                @let (tone, words) = if finding.severity == Severity::Outage { (Tone::Bad, "has an outage") } else { (Tone::Busy, "is at risk") };
                (notice(tone, &format!("{} {words}", cluster.name), &findings([finding], None)))
            }
        }
        @for group in groups.iter().take(GROUPS_MAX) { (group_notice(visit, group, Buttons::Shown)) }
        @if groups.len() > GROUPS_MAX {
            p {
                a href="?state=needs+attention#groups" {
                    "All " (plural(groups.len() as u64, "group")) " that need attention"
                }
            }
        }
    }
}

/// The findings about the cluster, except the one that each page has at its top.
pub(crate) fn cluster_notices(visit: &Visit) -> Html {
    let others =
        visit.snapshot.cluster.findings.iter().filter(|finding| Some(*finding) != lack_of_leader(visit));
    let (risks, warnings): (Vec<_>, Vec<_>) =
        others.partition(|finding| finding.severity > Severity::Warning);
    let titles = ["The cluster is at risk".to_owned(), plural(warnings.len() as u64, "warning")];
    html! {
        @for (title, found) in titles.iter().zip([risks, warnings]).filter(|(_, found)| !found.is_empty()) {
            (notice(Tone::Busy, title, &findings(found, None)))
        }
    }
}

/// The top of each page while no leader answers.
pub(crate) fn without_leader(visit: &Visit) -> Html {
    let body = html! {
        p { "This is what one node knows and sees by itself, and it may be out of date. The page of another node may know more." }
        (findings(lack_of_leader(visit), None))
    };
    notice(Tone::Bad, "No leader: read-only", &body)
}

fn lack_of_leader(visit: &Visit) -> Option<&FindingReport> {
    let mut findings = visit.snapshot.cluster.findings.iter().filter(|_| !visit.has_leader());
    findings.find(|finding| matches!(finding.kind(), Some(FindingKind::NoMajority | FindingKind::NoLeader)))
}

/// Follows the name of the group.
fn summary(GroupView { status, .. }: &GroupView) -> String {
    match (status.assessment.condition, &status.group.state) {
        (Condition::Outage, state) => {
            let clients = if status.assessment.writes == Writes::DirectOnly { " at its gates" } else { "" };
            let length =
                status.outlook.as_ref().and_then(|outlook| Some(outlook.outage.as_ref()?.length_words()));
            let state =
                if *state == GroupState::Serving { String::new() } else { format!(", and is {state}") };
            format!("has an outage{clients}{}{state}", length.unwrap_or_default())
        }
        (Condition::AtRisk, GroupState::Serving) => "is at risk".to_owned(),
        (Condition::AtRisk, state) => format!("is {state}, and at risk"),
        (Condition::Ok, _) => "has a warning".to_owned(),
    }
}

/// Leaves out remedies that the page has `above`.
fn findings<'a>(all: impl IntoIterator<Item = &'a FindingReport>, above: Option<&[RemedyReport]>) -> Html {
    html! {
        ul.evidence {
            @for finding in all {
                @let is_new = above != Some(&finding.remedies[..]);
                li data-finding=(finding.code) {
                    (prose(&finding.detail))
                    @for (n, remedy) in finding.remedies.iter().filter(|_| is_new).enumerate() {
                        p {
                            strong { @if n == 0 { "What to do: " } @else { "Or: " } }
                            @if let Some(command) = &remedy.command {
                                @if !remedy.text.is_empty() { (prose(&remedy.text)) ": " }
                                code.command { (command) }
                            } @else {
                                (prose(&remedy_words(remedy)))
                            }
                        }
                    }
                }
            }
        }
    }
}
