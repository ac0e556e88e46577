//! Converts transitions, finished or under way.

use super::{chosen, each, mirror, optional, optional_parsed, parsed, required};
use crate::{WireError, v1};
use primacy_core::{
    Acknowledgements, Cause, Epoch, NodeId, OrphanedPartition, Phase, PhaseRecord, Transition,
    TransitionOutcome, WallTime,
};

mirror!(Phase { Fence, Rescue, Promote, Redirect, Settle, RollBack });
mirror!(TransitionOutcome { Settled, RolledBack });

pub(super) fn acknowledgements_to_wire(
    acknowledgements: Acknowledgements,
) -> Option<v1::HeldAcknowledgements> {
    match acknowledgements {
        Acknowledgements::AtOpen => None,
        Acknowledgements::Held => Some(v1::HeldAcknowledgements { until_us: None }),
        Acknowledgements::Since(at) => Some(v1::HeldAcknowledgements { until_us: Some(at.0) }),
    }
}

pub(super) fn acknowledgements_of_wire(held: Option<v1::HeldAcknowledgements>) -> Acknowledgements {
    held.map_or(Acknowledgements::AtOpen, |held| {
        held.until_us.map(WallTime).map_or(Acknowledgements::Held, Acknowledgements::Since)
    })
}

/// Returns the cause as the message names it, and whether the message sets `refusal`. The stored format has no
/// cause for a refusal, so that is written as silence with `refusal` set.
pub(super) fn cause_to_wire(cause: Cause) -> (i32, bool) {
    let known = match cause {
        Cause::Initial => v1::Cause::Initial,
        Cause::Death => v1::Cause::Death,
        Cause::Silence | Cause::Refusal => v1::Cause::Silence,
        Cause::Demotion => v1::Cause::Demotion,
        Cause::Operator => v1::Cause::Operator,
        Cause::Failback => v1::Cause::Failback,
    };
    (known.into(), cause == Cause::Refusal)
}

/// Reads the cause of a message.
pub(super) fn cause_of_wire(cause: i32, refusal: bool) -> Result<Cause, WireError> {
    let known = chosen::<v1::Cause, Cause>(cause, "cause")?;
    Ok(if refusal { Cause::Refusal } else { known })
}

impl TryFrom<v1::Cause> for Cause {
    type Error = WireError;

    fn try_from(cause: v1::Cause) -> Result<Self, WireError> {
        match cause {
            v1::Cause::Unspecified => Err(WireError::missing("")),
            v1::Cause::Initial => Ok(Cause::Initial),
            v1::Cause::Death => Ok(Cause::Death),
            v1::Cause::Silence => Ok(Cause::Silence),
            v1::Cause::Demotion => Ok(Cause::Demotion),
            v1::Cause::Operator => Ok(Cause::Operator),
            v1::Cause::Failback => Ok(Cause::Failback),
        }
    }
}

impl From<&PhaseRecord> for v1::PhaseRecord {
    fn from(record: &PhaseRecord) -> Self {
        Self {
            phase: v1::Phase::from(record.phase).into(),
            started_at_us: record.started_at.0,
            us: record.us,
            note: record.note.clone(),
        }
    }
}

impl TryFrom<v1::PhaseRecord> for PhaseRecord {
    type Error = WireError;

    fn try_from(record: v1::PhaseRecord) -> Result<Self, WireError> {
        Ok(Self {
            phase: chosen::<v1::Phase, _>(record.phase, "phase")?,
            started_at: WallTime(record.started_at_us),
            us: record.us,
            note: record.note,
        })
    }
}

impl From<&OrphanedPartition> for v1::OrphanedPartition {
    fn from(p: &OrphanedPartition) -> Self {
        Self { topic: p.topic.clone(), partition: p.partition, offset: p.offset, records: p.records }
    }
}

impl From<v1::OrphanedPartition> for OrphanedPartition {
    fn from(p: v1::OrphanedPartition) -> Self {
        Self { topic: p.topic, partition: p.partition, offset: p.offset, records: p.records }
    }
}

impl From<&Transition> for v1::Transition {
    fn from(t: &Transition) -> Self {
        let (cause, refusal) = cause_to_wire(t.cause);
        Self {
            group: t.group.as_str().to_owned(),
            epoch: t.epoch.0,
            from: t.from.as_ref().map(|m| m.as_str().to_owned()),
            to: t.to.as_str().to_owned(),
            cause,
            refusal,
            planned: t.planned,
            requested_by: t.requested_by.clone(),
            reason: t.reason.clone(),
            evidence: t.evidence.iter().map(Into::into).collect(),
            proof: t.proof.as_ref().map(Into::into),
            expected: t.expected.clone(),
            to_run_id: t.to_run_id.clone(),
            end: t.end.as_ref().map(Into::into),
            rescue: t.rescue.map(|n| n.0),
            rescued_bytes: t.rescued_bytes,
            orphaned_bytes: t.orphaned_bytes,
            orphaned_partitions: t.orphaned_partitions.iter().map(Into::into).collect(),
            rewinds: t.rewinds.iter().map(Into::into).collect(),
            phase: v1::Phase::from(t.phase).into(),
            phase_since_us: t.phase_since.0,
            phases: t.phases.iter().map(Into::into).collect(),
            detected_at_us: t.detected_at.0,
            started_at_us: t.started_at.0,
            closed_at_us: t.closed_at.map(|at| at.0),
            opened_at_us: t.opened_at.map(|at| at.0),
            held: acknowledgements_to_wire(t.acknowledgements),
            replaced: t.replaced.as_ref().map(Into::into),
            slots: t.slots.as_ref().map(Into::into),
            lost: Some((&t.lost).into()),
            lost_time: t.lost_time.map(Into::into),
            loss_accepted: t.loss_accepted,
            aborted_transactions: t.aborted_transactions.clone().map(|ids| v1::TransactionalIds { ids }),
            outcome: t.outcome.map(|o| v1::TransitionOutcome::from(o).into()),
            failure: t.failure.clone(),
        }
    }
}

impl TryFrom<v1::Transition> for Transition {
    type Error = WireError;

    fn try_from(t: v1::Transition) -> Result<Self, WireError> {
        let outcome = t.outcome.map(|o| chosen::<v1::TransitionOutcome, _>(o, "outcome")).transpose()?;
        Ok(Self {
            group: parsed(&t.group, "group")?,
            epoch: Epoch(t.epoch),
            from: optional_parsed(t.from.as_deref(), "from")?,
            to: parsed(&t.to, "to")?,
            cause: cause_of_wire(t.cause, t.refusal)?,
            planned: t.planned,
            requested_by: t.requested_by,
            reason: t.reason,
            evidence: each(t.evidence, "evidence")?,
            proof: optional(t.proof, "proof")?,
            expected: t.expected,
            to_run_id: t.to_run_id,
            end: optional(t.end, "end")?,
            rescue: t.rescue.map(NodeId),
            rescued_bytes: t.rescued_bytes,
            orphaned_bytes: t.orphaned_bytes,
            orphaned_partitions: t.orphaned_partitions.into_iter().map(Into::into).collect(),
            rewinds: each(t.rewinds, "rewinds")?,
            phase: chosen::<v1::Phase, _>(t.phase, "phase")?,
            phase_since: WallTime(t.phase_since_us),
            phases: each(t.phases, "phases")?,
            detected_at: WallTime(t.detected_at_us),
            started_at: WallTime(t.started_at_us),
            closed_at: t.closed_at_us.map(WallTime),
            opened_at: t.opened_at_us.map(WallTime),
            acknowledgements: acknowledgements_of_wire(t.held),
            replaced: optional(t.replaced, "replaced")?,
            slots: optional(t.slots, "slots")?,
            lost: required(t.lost, "lost")?,
            lost_time: t.lost_time.map(Into::into),
            loss_accepted: t.loss_accepted,
            aborted_transactions: t.aborted_transactions.map(|aborted| aborted.ids),
            outcome,
            failure: t.failure,
        })
    }
}
