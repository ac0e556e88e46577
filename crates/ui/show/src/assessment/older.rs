//! Nodes before version 0.5.0 send no assessment. This makes a coarse one of the fields that they do send.

use crate::vocabulary::Health;
use primacy_core::state::findings::{Finding, FindingKind, Remedy, shell_word};
use primacy_core::view::NodeVersion;
use primacy_rules::report::assess::WriteAccess;
use primacy_wire::v1;

/// Leaves the answer of a later node as it is.
pub(crate) fn complete(cluster: &mut v1::ClusterStatusResponse) {
    if !cluster.findings.is_empty() || cluster.own_view_of.is_some() {
        return;
    }
    let mut found = Vec::new();
    let voters = cluster.nodes.iter().filter(|node| node.voter);
    let silent = voters.clone().filter(|node| !node.reachable).count();
    if silent > 0 && 2 * silent >= voters.count() {
        cluster.leader = None;
        cluster.own_view_of = cluster.nodes.iter().find(|node| node.reachable).map(|node| node.id);
        found.push(
            Finding::new(FindingKind::NoMajority, "no majority of the nodes answers")
                .remedies(without_leader()),
        );
    }
    found.extend(cluster.nodes.iter().filter(|node| !node.reachable).map(|node| {
        Finding::new(
            FindingKind::NodeDown,
            format!("n{} {} ({}) does not answer", node.id, node.site, node.address),
        )
    }));
    found.extend(cluster.warnings.iter().map(|warning| Finding::new(FindingKind::OlderWarning, warning)));
    cluster.findings = found.into_iter().map(Into::into).collect();
}

/// An older node drops the assessment from the answer of a later leader, which may have found a risk.
pub(crate) fn dropped(status: &v1::StatusResponse) -> Option<v1::AssessedFinding> {
    let cluster = status.cluster.as_ref()?;
    let leader = cluster.leader.as_ref()?;
    let version = cluster.nodes.iter().find(|node| node.id == leader.id)?.version.as_ref()?;
    let is_dropped =
        NodeVersion::of(version) != NodeVersion::Before0_5 && status.groups.first()?.assessment.is_none();
    is_dropped.then(|| {
        Finding::new(
            FindingKind::AssessmentDropped,
            "an older node has passed this answer on without the leader's findings",
        )
        .remedy(Remedy::run("ask the leader", format!("status --endpoints {}", shell_word(&leader.address))))
        .into()
    })
}

pub(super) fn group(status: &v1::GroupStatus) -> v1::GroupAssessment {
    let (writes, of_service) = service(status);
    let mut found: Vec<Finding> = of_service.into_iter().collect();
    found.extend(
        status.members.iter().filter(|member| member.role() == v1::Role::Standby).filter_map(standby),
    );
    found.extend(status.hooks.iter().filter_map(|hook| {
        let detail = format!("hook {} on n{} fails: {}", hook.name, hook.node, hook.error.as_ref()?);
        Some(Finding::new(FindingKind::HookFails, detail))
    }));
    if let Some(outlook) = &status.outlook {
        let overdue = outlook.drill_overdue.then(|| "a drill is overdue".to_owned());
        let failed = outlook.drill_failed_us.map(|_| "the last drill has failed".to_owned());
        for (kind, details) in [
            (FindingKind::Degraded, outlook.degraded.as_slice()),
            (FindingKind::WouldBlock, outlook.would_block.as_slice()),
            (FindingKind::WouldMiss, outlook.problems.as_slice()),
            (FindingKind::CanaryFails, outlook.canary_failure.as_slice()),
            (FindingKind::DrillFailed, failed.as_slice()),
            (FindingKind::DrillOverdue, overdue.as_slice()),
            (FindingKind::DrillWaits, outlook.drill_waits_because.as_slice()),
        ] {
            found.extend(details.iter().map(|detail| Finding::new(kind, detail)));
        }
    }
    found.extend(status.notes.iter().map(|note| Finding::new(FindingKind::OlderNote, note)));
    let findings = found.into_iter().map(Into::into).collect();
    v1::GroupAssessment { writes: writes.word().to_owned(), site_losses: Vec::new(), findings, shard: None }
}

fn service(status: &v1::GroupStatus) -> (WriteAccess, Option<Finding>) {
    let outage = |writes, why: &str, remedies: Vec<Remedy>| {
        (writes, Some(Finding::new(FindingKind::NoWrites, why).remedies(remedies)))
    };
    if let Some(told) = status.outlook.as_ref().and_then(|outlook| outlook.outage.as_ref()) {
        let writes = if told.gates_only { WriteAccess::DirectOnly } else { WriteAccess::Fail };
        return outage(writes, &told.reason, told.remedy.iter().map(Remedy::repair).collect());
    }
    let primary = status.members.iter().find(|member| member.role() == v1::Role::Primary);
    let serves = primary.is_some_and(|primary| is_up(primary) && primary.shut != Some(true));
    // Only a leader has an outlook.
    if let Some(primary) = primary.filter(|_| status.outlook.is_none()) {
        if !serves {
            let why = format!("{} is not seen to serve, and no leader answers", primary.name);
            return outage(WriteAccess::Fail, &why, without_leader());
        }
        if !status.gates.is_empty() && status.gates.iter().all(|gate| !gate.open) {
            return outage(
                WriteAccess::DirectOnly,
                "the gates are closed, and no leader answers",
                without_leader(),
            );
        }
    }
    let finding = status.summary.as_ref().and_then(|summary| {
        let kind = match summary.state() {
            v1::GroupState::Blocked => FindingKind::Blocked,
            v1::GroupState::Paused => FindingKind::Paused,
            v1::GroupState::Unassigned => FindingKind::NoPrimary,
            v1::GroupState::Serving | v1::GroupState::Switching | v1::GroupState::Unspecified => return None,
        };
        Some(Finding::new(kind, summary.reason.as_ref()?).remedies(summary.remedy.iter().map(Remedy::repair)))
    });
    (if serves { WriteAccess::Pass } else { WriteAccess::Unknown }, finding)
}

fn standby(member: &v1::MemberStatus) -> Option<Finding> {
    let mirror = member.mirror.clone().and_then(crate::mirror::link);
    let (kind, state) = match &member.why_not {
        _ if !is_up(member) => (FindingKind::StandbyDown, format!("is {}", member.health)),
        Some(why) if member.priority > 0 => (FindingKind::StandbyUnready, why.clone()),
        _ if member.link_up == Some(false) => {
            (FindingKind::StandbyUnready, "does not follow the primary".to_owned())
        }
        _ => (
            FindingKind::NotCopied,
            format!(
                "falls behind: {}",
                mirror.and_then(|mirror| mirror.silent().or_else(|| mirror.not_copied()))?
            ),
        ),
    };
    Some(Finding {
        member: member.name.parse().ok(),
        ..Finding::new(kind, format!("{} {state}", member.name))
    })
}

fn is_up(member: &v1::MemberStatus) -> bool {
    Health::from(member.health.as_str()) == Health::Up
}

fn without_leader() -> Vec<Remedy> {
    vec![
        Remedy::repair("start the other nodes"),
        Remedy::run("if they are lost for good, see on the host of this node", "cluster refound --help"),
    ]
}
