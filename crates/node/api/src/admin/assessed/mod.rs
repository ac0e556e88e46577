//! Makes the messages for an assessment, and fills from it the lists `notes` and `warnings`.

mod outlook;

use primacy_core::MoveDirection;
use primacy_core::state::findings::{Finding, FindingKind};
use primacy_rules::report::assess::{GroupAssessment, MovingSlots, ShardAssessment, SiteLoss};
use primacy_rules::upkeep::backup::BackupStatus;
use primacy_wire::backup::window;
use primacy_wire::v1;

/// The kinds of finding that have other fields than `notes` and `warnings`.
const IN_OTHER_FIELDS: &[FindingKind] = &[
    FindingKind::NoWrites,
    FindingKind::NoMajority,
    FindingKind::NoLeader,
    FindingKind::NodeDown,
    FindingKind::MajorityAtRisk,
    FindingKind::WritesUnknown,
    FindingKind::NoPrimary,
    FindingKind::Blocked,
    FindingKind::Paused,
    FindingKind::KafkaProblem,
    FindingKind::Degraded,
    FindingKind::StandbyDown,
    FindingKind::StandbyUnready,
    FindingKind::NotCopied,
    FindingKind::WouldBlock,
    FindingKind::WouldMiss,
    FindingKind::CanaryFails,
    FindingKind::HookFails,
    FindingKind::FailoverPauses,
    FindingKind::DrillFailed,
    FindingKind::DrillOverdue,
    FindingKind::DrillWaits,
];

/// Sets only the fields that an assessment decides.
pub(super) fn group_status(
    GroupAssessment { writes, site_losses, findings, outlook, backup, shard, .. }: GroupAssessment,
) -> v1::GroupStatus {
    let loss = |SiteLoss { site, effect, ends_majority }| v1::SiteLoss {
        site: site.to_string(),
        effect: effect.word().to_owned(),
        ends_majority,
    };
    let mut outlook = outlook.map(outlook::outlook);
    if let Some(outlook) = &mut outlook {
        let of_kafka = findings.iter().filter(|finding| finding.kind == FindingKind::KafkaProblem);
        outlook.problems.extend(of_kafka.map(ToString::to_string));
    }
    v1::GroupStatus {
        outlook,
        backup: backup.map(backup_status),
        notes: lines(&findings),
        assessment: Some(v1::GroupAssessment {
            shard: shard.map(shard_assessment),
            writes: writes.word().to_owned(),
            site_losses: site_losses.into_iter().map(loss).collect(),
            findings: findings.into_iter().map(Into::into).collect(),
        }),
        ..v1::GroupStatus::default()
    }
}

/// Sets only the findings and the warnings.
pub(super) fn cluster_status(findings: Vec<Finding>) -> v1::ClusterStatusResponse {
    v1::ClusterStatusResponse {
        warnings: lines(&findings),
        findings: findings.into_iter().map(Into::into).collect(),
        ..v1::ClusterStatusResponse::default()
    }
}

fn shard_assessment(
    ShardAssessment { slots, moves, unserved, unmanaged }: ShardAssessment,
) -> v1::ShardAssessment {
    let moving = |MovingSlots { slots, direction, peer }| v1::MovingSlots {
        slots: Some((&slots).into()),
        incoming: direction == MoveDirection::In,
        peer: peer.map(|peer| peer.to_string()),
    };
    v1::ShardAssessment {
        slots: slots.as_ref().map(Into::into),
        moves: moves.into_iter().map(moving).collect(),
        unserved: Some((&unserved).into()),
        unmanaged: Some((&unmanaged).into()),
    }
}

fn backup_status(status: BackupStatus) -> v1::BackupStatus {
    v1::BackupStatus {
        node_id: status.node.map(|node| node.0),
        source: status.source.map(|member| member.to_string()),
        lag_us: status.lag.map(|lag| lag.as_micros() as u64),
        windows: status.windows.iter().map(window).collect(),
        stored_bytes: status.stored_bytes,
        last_test: status.last_test.map(Into::into),
        proven: status.is_proven,
    }
}

fn lines(findings: &[Finding]) -> Vec<String> {
    findings
        .iter()
        .filter(|finding| !IN_OTHER_FIELDS.contains(&finding.kind))
        .map(ToString::to_string)
        .collect()
}
