//! Converts the state of a group: its primary, and the reason why it is blocked.

use super::hindrance;
use super::{chosen, each, mirror, optional, parsed, required};
use crate::{WireError, v1};
use primacy_core::{
    Block, BlockReason, CollectOrdered, Epoch, FenceQuorum, Group, GroupState, LeaseStage, MemberName,
    NodeId, Pause, Primary, Revision, ShortLeases, StandbyLag, SyncStage, SyncStandby, WallTime,
};
use std::collections::{BTreeMap, BTreeSet};

mirror!(GroupState { Unassigned, Serving, Switching, Blocked, Paused });

impl From<&FenceQuorum> for v1::FenceQuorum {
    fn from(fence: &FenceQuorum) -> Self {
        Self {
            min_replicas: fence.min_replicas,
            replicas: fence.replicas.iter().map(|m| m.as_str().to_owned()).collect(),
        }
    }
}

impl TryFrom<v1::FenceQuorum> for FenceQuorum {
    type Error = WireError;

    fn try_from(fence: v1::FenceQuorum) -> Result<Self, WireError> {
        let mut replicas = BTreeSet::new();
        for (i, name) in fence.replicas.iter().enumerate() {
            let member = parsed(name, &format!("replicas[{i}]"))?;
            if !replicas.insert(member) {
                return Err(WireError::new(format!("replicas[{i}]"), format!("{name} occurs twice")));
            }
        }
        Ok(Self { min_replicas: fence.min_replicas, replicas })
    }
}

pub(super) fn new_members_to_wire(members: &BTreeMap<MemberName, Revision>) -> Vec<v1::NewMember> {
    members
        .iter()
        .map(|(member, added)| v1::NewMember { member: member.to_string(), revision: added.0 })
        .collect()
}

pub(super) fn new_members_of_wire(
    members: &[v1::NewMember],
    field: &str,
) -> Result<BTreeMap<MemberName, Revision>, WireError> {
    let one = |(i, new): (usize, &v1::NewMember)| {
        Ok((parsed(&new.member, &format!("{field}[{i}].member"))?, Revision(new.revision)))
    };
    members.iter().enumerate().map(one).collect()
}

mirror!(SyncStage { Appointed, Awaited, Complete });

impl From<&SyncStandby> for v1::SyncStandby {
    fn from(standby: &SyncStandby) -> Self {
        Self {
            member: standby.member.to_string(),
            since_revision: standby.since.0,
            stage: v1::SyncStage::from(standby.stage).into(),
            cluster_id: standby.cluster_id.clone(),
            released_topics: standby.released.iter().cloned().collect(),
        }
    }
}

impl TryFrom<v1::SyncStandby> for SyncStandby {
    type Error = WireError;
    fn try_from(standby: v1::SyncStandby) -> Result<Self, WireError> {
        Ok(Self {
            member: parsed(&standby.member, "member")?,
            since: Revision(standby.since_revision),
            stage: chosen::<v1::SyncStage, _>(standby.stage, "stage")?,
            cluster_id: standby.cluster_id,
            released: standby.released_topics.into_iter().collect_ordered(),
        })
    }
}

pub(super) fn lease_stage(in_force: bool) -> LeaseStage {
    if in_force { LeaseStage::InForce } else { LeaseStage::Announced }
}

impl From<&Primary> for v1::PrimaryRecord {
    fn from(primary: &Primary) -> Self {
        Self {
            member: primary.member.as_str().to_owned(),
            epoch: primary.epoch.0,
            lineage: Some((&primary.lineage).into()),
            since_us: primary.since.0,
            fence: Some((&primary.fence).into()),
            witness: primary.witness.map(|n| n.0),
            holder: primary.copy_node.map(|n| n.0),
            degraded: primary.degraded,
            sync_standby: primary.sync_standby.as_ref().map(Into::into),
            short_leases: primary.short_leases.map(|leases| v1::ShortLeases {
                since_revision: leases.since.0,
                in_force: leases.stage == LeaseStage::InForce,
            }),
            new_members: new_members_to_wire(&primary.new_members),
            was_async: primary.was_async,
            alone_since_us: primary.alone_since.map(|since| since.0),
        }
    }
}

impl TryFrom<v1::PrimaryRecord> for Primary {
    type Error = WireError;

    fn try_from(primary: v1::PrimaryRecord) -> Result<Self, WireError> {
        Ok(Self {
            member: parsed(&primary.member, "member")?,
            epoch: Epoch(primary.epoch),
            lineage: required(primary.lineage, "lineage")?,
            since: WallTime(primary.since_us),
            fence: optional(primary.fence, "fence")?.unwrap_or_default(),
            witness: primary.witness.map(NodeId),
            copy_node: primary.holder.map(NodeId),
            degraded: primary.degraded,
            sync_standby: optional(primary.sync_standby, "sync_standby")?,
            short_leases: primary.short_leases.map(|leases| ShortLeases {
                since: Revision(leases.since_revision),
                stage: lease_stage(leases.in_force),
            }),
            new_members: new_members_of_wire(&primary.new_members, "new_members")?,
            was_async: primary.was_async,
            alone_since: primary.alone_since_us.map(WallTime),
        })
    }
}

impl From<&Pause> for v1::PauseRecord {
    fn from(pause: &Pause) -> Self {
        Self { by: pause.by.clone(), reason: pause.reason.clone(), at_us: pause.at.0 }
    }
}

impl TryFrom<v1::PauseRecord> for Pause {
    type Error = WireError;

    fn try_from(pause: v1::PauseRecord) -> Result<Self, WireError> {
        Ok(Self { by: pause.by, reason: pause.reason, at: WallTime(pause.at_us) })
    }
}

impl From<&BlockReason> for v1::BlockReason {
    fn from(reason: &BlockReason) -> Self {
        use v1::block_reason::{ClusterDown, Kind, LossOverBudget, OfAll, OfMember};
        let mut hindrance = None;
        let kind = match reason {
            BlockReason::PrimaryHindered { member, hindrance: found } => {
                hindrance = Some((*found).into());
                Kind::FenceUnproven(OfMember { member: member.as_str().to_owned() })
            }
            BlockReason::FenceUnproven { member } => {
                Kind::FenceUnproven(OfMember { member: member.as_str().to_owned() })
            }
            BlockReason::LossOverBudget { loss, budget } => {
                Kind::LossOverBudget(LossOverBudget { loss: Some(loss.into()), budget: Some(budget.into()) })
            }
            BlockReason::NoCandidate { detail } => Kind::NoCandidate(OfAll { detail: detail.clone() }),
            BlockReason::ManualFailover { member } => {
                Kind::ManualFailover(OfMember { member: member.as_str().to_owned() })
            }
            BlockReason::NoFirstPrimary { detail } => Kind::NoFirstPrimary(OfAll { detail: detail.clone() }),
            BlockReason::ClusterDown { member, standbys, is_reset } => {
                let standby = |lag: &StandbyLag| v1::StandbyLag {
                    member: lag.member.as_str().to_owned(),
                    records: lag.records,
                    sample_age_ms: lag.sample_age_ms,
                };
                let standbys = standbys.iter().map(standby).collect();
                Kind::ClusterDown(ClusterDown {
                    member: member.as_str().to_owned(),
                    standbys,
                    reset: *is_reset,
                })
            }
        };
        Self { kind: Some(kind), hindrance }
    }
}

impl TryFrom<v1::BlockReason> for BlockReason {
    type Error = WireError;

    fn try_from(reason: v1::BlockReason) -> Result<Self, WireError> {
        use v1::block_reason::Kind;
        Ok(match reason.kind.ok_or_else(|| WireError::missing("kind"))? {
            Kind::FenceUnproven(of) => {
                let member = parsed(&of.member, "fence_unproven.member")?;
                match reason.hindrance.and_then(hindrance::hindrance) {
                    Some(hindrance) => BlockReason::PrimaryHindered { member, hindrance },
                    None => BlockReason::FenceUnproven { member },
                }
            }
            Kind::LossOverBudget(over) => BlockReason::LossOverBudget {
                loss: required(over.loss, "loss_over_budget.loss")?,
                budget: required(over.budget, "loss_over_budget.budget")?,
            },
            Kind::NoCandidate(of) => BlockReason::NoCandidate { detail: of.detail },
            Kind::ManualFailover(of) => {
                BlockReason::ManualFailover { member: parsed(&of.member, "manual_failover.member")? }
            }
            Kind::NoFirstPrimary(of) => BlockReason::NoFirstPrimary { detail: of.detail },
            Kind::ClusterDown(of) => {
                let standby = |lag: v1::StandbyLag| -> Result<StandbyLag, WireError> {
                    let member = parsed(&lag.member, "cluster_down.standbys.member")?;
                    Ok(StandbyLag { member, records: lag.records, sample_age_ms: lag.sample_age_ms })
                };
                BlockReason::ClusterDown {
                    member: parsed(&of.member, "cluster_down.member")?,
                    standbys: of.standbys.into_iter().map(standby).collect::<Result<_, _>>()?,
                    is_reset: of.reset,
                }
            }
        })
    }
}

impl From<&Block> for v1::BlockRecord {
    fn from(blocked: &Block) -> Self {
        Self { reason: Some((&blocked.reason).into()), since_us: blocked.since.0 }
    }
}

impl TryFrom<v1::BlockRecord> for Block {
    type Error = WireError;

    fn try_from(blocked: v1::BlockRecord) -> Result<Self, WireError> {
        Ok(Self { reason: required(blocked.reason, "reason")?, since: WallTime(blocked.since_us) })
    }
}

impl From<&Group> for v1::Group {
    fn from(group: &Group) -> Self {
        Self {
            spec: Some((&group.spec).into()),
            primary: group.primary.as_ref().map(Into::into),
            transition: group.transition.as_ref().map(Into::into),
            paused: group.paused.as_ref().map(Into::into),
            blocked: group.blocked.as_ref().map(Into::into),
            history: group.history.iter().map(Into::into).collect(),
            lost_sites: super::refounding::lost_sites_to_wire(&group.lost_sites),
            revision: group.revision.0,
        }
    }
}

impl TryFrom<v1::Group> for Group {
    type Error = WireError;

    fn try_from(group: v1::Group) -> Result<Self, WireError> {
        Ok(Self {
            spec: required(group.spec, "spec")?,
            primary: optional(group.primary, "primary")?,
            transition: optional(group.transition, "transition")?,
            paused: optional(group.paused, "paused")?,
            blocked: optional(group.blocked, "blocked")?,
            history: each(group.history, "history")?,
            lost_sites: optional(group.lost_sites, "lost_sites")?.unwrap_or_default(),
            revision: Revision(group.revision),
        })
    }
}
