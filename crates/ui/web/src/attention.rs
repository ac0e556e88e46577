//! What needs a person: picks from the status what the leader has found, the worst first.

use crate::action::{self, Verb};
use crate::params::link;
use crate::parts::{notice, prose};
use crate::snapshot::GroupView;
use crate::visit::Visit;
use maud::{Markup, html};
use primacy_core::Scope;
use primacy_show::hook::HookReport;
use primacy_show::member::MemberReport;
use primacy_show::screen::table::Tone;
use primacy_show::screen::units::plural;
use primacy_show::status::GroupStatusReport;
use primacy_show::vocabulary::{GroupState, Health, Role};

/// The overview names so many groups, and counts the others.
const GROUPS_MAX: usize = 4;

pub(crate) struct Concern {
    /// Whether clients may be unable to write now.
    pub(crate) is_urgent: bool,
    /// Follows the name of the group.
    pub(crate) summary: String,
    findings: Vec<String>,
    remedy: Option<String>,
    actions: Vec<Verb>,
}

pub(crate) fn of_group(
    status: &GroupStatusReport,
    gates: &[primacy_wire::v1::GateStatus],
) -> Option<Concern> {
    let (group, outlook) = (&status.group, status.outlook.as_ref());
    let outage = outlook.and_then(|outlook| outlook.outage.as_ref());
    let is_primary_lost = status.primary().is_some_and(MemberReport::is_lost);
    // Only a leader reports an outage.
    let are_closed = outlook.is_none()
        && status.primary().is_some()
        && !gates.is_empty()
        && gates.iter().all(|gate| !gate.open);
    let members = status.members.iter().filter_map(|member| match &member.why_not {
        _ if member.health != Health::Up => {
            Some(format!("{} at {} is {}", member.member, member.address, member.health))
        }
        Some(why) if member.priority > 0 && status.transition.is_none() => {
            Some(format!("{} cannot take over: {why}", member.member))
        }
        _ => None,
    });
    let risks = outlook.filter(|_| outage.is_none()).into_iter().flat_map(|outlook| {
        let overdue = outlook.drill_overdue.then(|| "a drill is overdue".to_owned());
        outlook
            .would_block
            .iter()
            .chain(&outlook.degraded)
            .chain(&outlook.problems)
            .chain(&outlook.canary_failure)
            .chain(&outlook.drill_waits_because)
            .cloned()
            .chain(overdue)
            .chain(outlook.drill_failed_at.map(|_| "the last drill has failed; Recovery says why".to_owned()))
    });
    let findings: Vec<String> = (outage.map(|outage| outage.words(group.reason.as_deref())).into_iter())
        .chain(group.reason.clone())
        .chain(
            are_closed
                .then(|| "no writes through gates: every gate that this node hears of is closed".to_owned()),
        )
        .chain(members)
        .chain(status.mirror_words())
        .chain(status.hooks.iter().filter_map(HookReport::notice))
        .chain(risks)
        .collect();
    let is_urgent = outage.is_some() || are_closed || is_primary_lost || group.state == GroupState::Blocked;
    let summary = match &group.state {
        GroupState::Serving if findings.is_empty() => return None,
        GroupState::Serving if is_urgent => "has an outage".to_owned(),
        GroupState::Serving => "is at risk".to_owned(),
        GroupState::Paused if is_urgent => "is paused, and has an outage".to_owned(),
        state => format!("is {state}"),
    };
    let lost = status.members.iter().find(|member| member.is_lost() && member.role == Role::Standby);
    let restart = lost.map(|member| format!("start {}, or mend the network to it", member.member));
    let remedy = group.remedy.clone().or_else(|| outage?.remedy.clone()).or(restart);
    let is_stuck = is_primary_lost && (status.blocked.is_some() || status.paused.is_some());
    let actions =
        status.paused.iter().map(|_| Verb::Resume).chain(is_stuck.then_some(Verb::Failover)).collect();
    Some(Concern { is_urgent, summary, findings, remedy, actions })
}

impl Concern {
    pub(crate) fn tone(&self) -> Tone {
        if self.is_urgent { Tone::Bad } else { Tone::Busy }
    }
}

/// The page of a group has its buttons elsewhere.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Buttons {
    Shown,
    Omitted,
}

/// Empty for a group that needs nothing.
pub(crate) fn group_notice(visit: &Visit, group: &GroupView, buttons: Buttons) -> Markup {
    let Some(concern) = &group.concern else { return html! {} };
    let name = group.name().as_str();
    let body = html! {
        ul.evidence { @for finding in &concern.findings { li { (prose(finding)) } } }
        @if let Some(remedy) = &concern.remedy { p { strong { "What to do: " } (prose(remedy)) } }
        @if buttons == Buttons::Shown {
            div.buttons {
                @for verb in &concern.actions {
                    (action::button(visit, *verb, name, Scope::Group(group.name())))
                }
                a.button href=(link("group", &[("name", name)])) { "Open the group" }
            }
        }
    };
    html! {
        div id={ "concern-" (name) } { (notice(concern.tone(), &format!("{name} {}", concern.summary), &body)) }
    }
}

/// The headline of the overview, its tone, and the notices below it.
pub(crate) fn of_cluster(visit: &Visit) -> (String, Tone, Markup) {
    let (cluster, approvals) = (&visit.snapshot.cluster, visit.committed.access.approvals.len());
    let groups: Vec<_> = visit.groups().filter(|group| group.concern.is_some()).collect();
    // Only a leader hears all nodes.
    let nodes: Vec<_> = cluster.nodes.iter().filter(|node| !node.reachable && visit.has_leader()).collect();
    let counts = [(groups.len(), "group"), (nodes.len(), "node"), (approvals, "request")];
    let counts: Vec<_> =
        counts.iter().filter(|(n, _)| *n > 0).map(|(n, word)| plural(*n as u64, word)).collect();
    let worst = groups.iter().flat_map(|group| &group.concern).map(Concern::tone).next();
    let (headline, tone) = match visit.groups().count() {
        _ if !visit.has_leader() => ("No leader answers".to_owned(), Tone::Bad),
        _ if !counts.is_empty() => {
            (format!("Needs attention: {}", counts.join(", ")), worst.unwrap_or(Tone::Busy))
        }
        0 if !visit.sees_all => ("You may see no group".to_owned(), Tone::Plain),
        0 => ("No groups yet".to_owned(), Tone::Plain),
        _ => ("Every group is serving".to_owned(), Tone::Good),
    };
    let notices = html! {
        @for group in groups.iter().take(GROUPS_MAX) { (group_notice(visit, group, Buttons::Shown)) }
        @if groups.len() > GROUPS_MAX {
            p {
                a href="?state=needs+attention#groups" {
                    "All " (plural(groups.len() as u64, "group")) " that need attention"
                }
            }
        }
        @for node in nodes {
            (notice(Tone::Busy, &format!("Node n{} at {} does not answer", node.id, node.site), &html! {
                strong { "What to do: " } "start it, or mend the network to " (node.address)
            }))
        }
        @if approvals > 0 {
            (notice(Tone::Busy, "A second person is needed", &html! {
                a href="approvals" { "Review " (plural(approvals as u64, "request")) }
            }))
        }
        (crate::pages::run::under_way(visit))
        (warnings(visit))
    };
    (headline, tone, notices)
}

pub(crate) fn warnings(visit: &Visit) -> Markup {
    let warnings = &visit.snapshot.cluster.warnings;
    html! {
        @if !warnings.is_empty() {
            (notice(Tone::Busy, &plural(warnings.len() as u64, "warning"), &html! {
                @for warning in warnings { p { (prose(warning)) } }
            }))
        }
    }
}
