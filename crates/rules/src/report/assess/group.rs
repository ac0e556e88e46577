//! The assessment of one group.

use super::{
    GROUP_RULES, ShardAssessment, SiteLoss, Source, Surroundings, WriteAccess, backup, entrance, gates,
    kafka, objectives, orphans, own_view, restarts, servers, shard, site_loss, standbys,
};
use super::{writes, writes::Service};
use crate::decide::shards;
use crate::report::record::{Outlook, PresentOutage};
use crate::upkeep::backup::{BackupStatus, GroupBackup};
use primacy_core::state::findings::{Finding, FindingKind, Remedy, Severity, worst_first};
use primacy_core::view::Facts;
use primacy_core::{Group, GroupState, MemberSpec, Period};

/// Whether one group is well.
#[derive(Clone, Debug)]
pub struct GroupAssessment {
    /// Whether clients can write now.
    pub writes: WriteAccess,
    /// The committed state, except that it is not `Serving` while writes fail.
    pub state: GroupState,
    /// Why the group is not `Serving`.
    pub reason: Option<String>,
    /// What makes the group serve again.
    pub remedies: Vec<Remedy>,
    /// How many standbys follow the primary and can be promoted.
    pub standbys_ready: u32,
    /// One for each site. Empty without an outlook, and unless writes pass.
    pub site_losses: Vec<SiteLoss>,
    /// The worst first.
    pub findings: Vec<Finding>,
    /// What a fault would cost; none without a primary, or without the leader's view.
    pub outlook: Option<Outlook>,
    /// Set if the group has a backup. Only the leader knows how far that reaches.
    pub backup: Option<BackupStatus>,
    /// Set for a shard of a Redis Cluster.
    pub shard: Option<ShardAssessment>,
}

impl GroupAssessment {
    /// Whether the group has a finding of that kind.
    pub fn has(&self, kind: FindingKind) -> bool {
        self.findings.iter().any(|finding| finding.kind == kind)
    }

    /// The severity of the group's worst finding.
    pub fn severity(&self) -> Option<Severity> {
        self.findings.first().map(Finding::severity)
    }
}

/// `recorded` is the group's open outage in the record.
pub(super) fn assemble(
    facts: &Facts<'_>,
    around: &Surroundings,
    group: &Group,
    recorded: Option<&Period>,
    outlook: Option<Outlook>,
) -> GroupAssessment {
    if shards::is_dissolved(group, facts.view) {
        return assess_dissolved_shard(facts, group);
    }
    let Service { writes, state, reason, remedies, mut findings } = match around.source {
        Source::Leader => writes::service(facts, group, PresentOutage::of(facts, group, recorded).as_ref()),
        Source::OwnView => own_view::service(facts, around, group, recorded),
    };
    let following = standbys::following(facts, around, group);
    findings.extend(GROUP_RULES.iter().flat_map(|rule| rule(facts, group)));
    findings.extend(restarts::findings(facts, around, group));
    findings.extend(servers::findings(facts, around, group));
    findings.extend(entrance::findings(facts, around, group));
    findings.extend(gates::findings(facts, around, group, writes));
    findings.extend(kafka::findings(facts, around, group));
    findings.extend(standbys::findings(facts, group, &following, &findings));
    findings.extend(orphans::findings(facts, &around.orphan_files, group));
    findings.extend(hooks(around, group));
    let (shard, of_shard) = shard::assess(facts, group);
    findings.extend(of_shard);
    let backup = GroupBackup::of(facts, group);
    findings.extend(backup.iter().flat_map(|one| backup::findings(group, one, around, facts.wall)));
    let backup = backup.map(|backup| backup.status(facts.wall));
    findings.extend(outlook.iter().flat_map(|outlook| objectives::findings(group, outlook, writes)));
    // Gates that acknowledge nothing are not said to do so without a second copy.
    let is_degraded = group.spec.is_redis() && group.primary.as_ref().is_some_and(|primary| primary.degraded);
    if findings.iter().any(|finding| finding.kind == FindingKind::ServesAlone)
        || (is_degraded && writes == WriteAccess::Fail)
    {
        findings.retain(|finding| !matches!(finding.kind, FindingKind::Degraded | FindingKind::NoRemoteCopy));
    }
    let is_ready = |member: &&&MemberSpec| standbys::could_lead(facts, group, member, &findings);
    let standbys_ready = following.iter().filter(is_ready).count() as u32;
    let site_losses = match &outlook {
        Some(outlook) if writes == WriteAccess::Pass => site_loss::all(facts, group, outlook, &following),
        Some(_) | None => Vec::new(),
    };
    let findings = worst_first(findings);
    GroupAssessment {
        writes,
        state,
        reason,
        remedies,
        standbys_ready,
        site_losses,
        findings,
        outlook,
        backup,
        shard,
    }
}

/// No client depends on its servers, so their state does not matter.
fn assess_dissolved_shard(facts: &Facts<'_>, group: &Group) -> GroupAssessment {
    let detail =
        "The shard has given its last slot away, and Redis has made its servers replicas of another shard";
    let release = Remedy::repair(format!(
        "remove it with `primacy release {}` and redis-cli --cluster del-node",
        group.spec.name
    ));
    GroupAssessment {
        writes: WriteAccess::Pass,
        state: GroupState::Serving,
        reason: None,
        remedies: Vec::new(),
        standbys_ready: 0,
        site_losses: Vec::new(),
        findings: vec![Finding::new(FindingKind::ShardDissolved, detail).remedy(release)],
        outlook: None,
        backup: GroupBackup::of(facts, group).map(|backup| backup.status(facts.wall)),
        shard: shard::assess(facts, group).0,
    }
}

fn hooks<'a>(around: &'a Surroundings, group: &Group) -> impl Iterator<Item = Finding> + use<'a> {
    around.failed_hooks.get(&group.spec.name).into_iter().flatten().map(move |hook| {
        Finding::new(
            FindingKind::HookFails,
            format!("The hook {} on n{} fails: {}", hook.name, hook.node, hook.error),
        )
        .remedy(Remedy::repair(format!(
            "correct it, and restart n{} on {}",
            hook.node,
            around.host(hook.node)
        )))
    })
}
