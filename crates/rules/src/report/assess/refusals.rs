//! Running Redis servers that refuse writes of clients, the nodes, a standby, or the mark in their data.

use crate::decide::writes::absent::{self, FailingCopy};
use crate::decide::writes::hindrance_remedies;
use crate::decide::{hindrances, shards};
use primacy_core::state::findings::{Finding, FindingKind, Remedy};
use primacy_core::view::{Facts, MemberRole, MemberStatus, Persistence, group_entries};
use primacy_core::{AccessFailure, BlockReason, Group, Hindrance, MemberName};
use std::collections::BTreeMap;
use std::time::Duration;

/// A standby tries to attach once a second. After this time it has failed several times.
const ATTACHES_WITHIN: Duration = Duration::from_secs(3);

pub(super) fn findings(facts: &Facts<'_>, group: &Group) -> Vec<Finding> {
    let mut found = Vec::new();
    let members = group.spec.members.iter().map(|member| &member.name).filter(|_| group.spec.is_redis());
    for member in members.filter(|member| !is_blocked_by(group, member)) {
        let answer = facts.view.answer(&group.spec.name, member, facts.now);
        let of_answer = answer.into_iter().flat_map(|(_, status)| {
            [
                refuses_writes(facts, group, member, status),
                refuses_connections(group, member, status),
                cannot_attach(facts, group, member, status),
                refuses_mark(group, member, status),
                small_backlog(facts, group, member, status),
            ]
        });
        let all = refuses_nodes(facts, group, member).into_iter().chain(of_answer.flatten());
        found.extend(all.map(|finding| finding.about(member)));
    }
    found
}

/// Whether the reason why the group is blocked says that already.
fn is_blocked_by(group: &Group, name: &MemberName) -> bool {
    let reason = group.blocked.as_ref().map(|blocked| &blocked.reason);
    matches!(reason, Some(BlockReason::PrimaryHindered { member, .. }) if member == name)
}

fn is_primary(group: &Group, member: &MemberName) -> bool {
    group.primary.as_ref().is_some_and(|primary| primary.member == *member)
}

fn refuses_nodes(facts: &Facts<'_>, group: &Group, member: &MemberName) -> Vec<Finding> {
    let mut refused: BTreeMap<&'static str, (AccessFailure, Vec<String>)> = BTreeMap::new();
    for (node, site, access) in hindrances::refused_nodes(group, member, facts.view, facts.now) {
        let (_, nodes) = refused.entry(access.word()).or_insert((access, vec![]));
        nodes.push(format!("n{node} ({site})"));
    }
    let finding = |(access, nodes): (AccessFailure, Vec<String>)| {
        Finding::new(FindingKind::RefusesNodes, format!("{member} refuses {}: {access}", nodes.join(", ")))
            .remedies(hindrance_remedies(facts, group, member, Hindrance::RefusesNodes(access)))
    };
    refused.into_values().map(finding).collect()
}

fn refuses_writes(
    facts: &Facts<'_>,
    group: &Group,
    member: &MemberName,
    status: &MemberStatus,
) -> Option<Finding> {
    let obstacle = hindrances::obstacle(status)?;
    let does =
        if is_primary(group, member) { "refuses writes" } else { "would refuse writes as the primary" };
    let remedies = hindrance_remedies(facts, group, member, Hindrance::RefusesWrites(obstacle));
    Some(Finding::new(FindingKind::RefusesWrites, format!("{member} {does}: {obstacle}")).remedies(remedies))
}

/// The nodes keep their connections, so all else looks healthy.
fn refuses_connections(group: &Group, member: &MemberName, status: &MemberStatus) -> Option<Finding> {
    status.condition.refuses_connections.then(|| {
        let effect =
            if is_primary(group, member) { "New clients get an error" } else { "A failover may fail" };
        let remedy = format!("close idle connections, or raise maxclients of {}", group.spec.locate(member));
        Finding::new(FindingKind::RefusesConnections, format!("{effect}: {member} has reached maxclients"))
            .remedy(Remedy::Repair(remedy))
    })
}

/// A standby does not report why its link is down, so the finding says where the cause stands.
fn cannot_attach(
    facts: &Facts<'_>,
    group: &Group,
    member: &MemberName,
    status: &MemberStatus,
) -> Option<Finding> {
    let (Facts { view, now, .. }, name, primary) = (*facts, &group.spec.name, group.primary_member()?);
    if let Some(FailingCopy { since, why, remedy }) =
        absent::failing_copy(group, group.spec.member(member)?, view, now)
    {
        let seconds = now.since(since).as_secs();
        let detail = format!("{member} cannot take over. Its copy has failed for {seconds} s: {why}");
        return Some(Finding::new(FindingKind::CannotAttach, detail).remedy(remedy));
    }
    let since = view.unattached_since(group, member)?;
    // The time in which it missed a former primary does not count.
    let since = view.primary_since.get(name).map_or(since, |promoted| since.max(*promoted));
    // Nor does the time in which a node fed it.
    let fed = group_entries(&view.done, name).filter(|(key, _)| key.member == *member && key.verb.feeds());
    let since = fed.map(|(_, at)| *at).fold(since, Ord::max);
    let awaits_rewind = group.spec.rewinds() && !group.primary.as_ref()?.fence.replicas.contains(member);
    let fails = !status.loading
        && !view.is_catching_up(group, member)
        && !awaits_rewind
        && !status.condition.syncing
        && status.role.follows(&primary.address)
        && matches!(status.role, MemberRole::Replica { link_up: false, .. })
        && view
            .answer(name, &primary.name, now)
            .is_some_and(|(_, source)| shards::may_have_standbys(group, source))
        && now.since(since).min(Duration::from_secs(status.uptime_s)) >= ATTACHES_WITHIN;
    fails.then(|| {
        let detail = format!("{member} does not replicate from {}, and its log says why", primary.name);
        let by_name = match primary.address.ip() {
            Some(_) => "",
            None => "; if that name leads it elsewhere than its node, set replicate_by = \"name\" under [node] in node.toml",
        };
        Finding::new(FindingKind::CannotAttach, detail)
            .remedy(Remedy::repair(format!("let {} reach {}{by_name}", group.spec.locate(member), primary.address)))
            .remedy(Remedy::renew_users("after WRONGPASS or NOPERM", name))
    })
}

/// An append-only file has no replication id, so only the mark shows whose data is the newest.
fn refuses_mark(group: &Group, member: &MemberName, status: &MemberStatus) -> Option<Finding> {
    (!status.loading && !status.condition.markable && status.condition.persistence >= Persistence::Log).then(|| {
        let detail = format!(
            "{member} does not let the nodes run FUNCTION, so after a restart of all servers the group waits for you"
        );
        Finding::new(FindingKind::Unproven, detail)
            .remedy(Remedy::repair(format!("use Redis 7.0 or later for {}, and do not rename that command", group.spec.locate(member))))
            .remedy(Remedy::renew_users("if the user lacks the right", &group.spec.name))
    })
}

/// Little free memory keeps the backlog of the primary small. The standbys hold the same data.
fn small_backlog(
    facts: &Facts<'_>,
    group: &Group,
    member: &MemberName,
    status: &MemberStatus,
) -> Option<Finding> {
    let resources = facts.view.resources(&group.spec.name, member, status);
    let note = resources.filter(|_| is_primary(group, member))?.backlog_note()?;
    Some(Finding::new(FindingKind::Replication, format!("{member}: {note}")))
}
