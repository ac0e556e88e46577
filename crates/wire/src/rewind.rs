//! Converts the record of a rewind, and the leader's request for one.

use crate::convert::{each_parsed, parsed, required, texts};
use crate::{WireError, v1};
use primacy_core::{Action, ActionKind, Epoch, NodeId, Rewind, RewindEnd, RewindOrder, WallTime};

/// The request for the node of an order.
pub fn request_to(action: &Action, order: &RewindOrder) -> v1::RewindMemberRequest {
    v1::RewindMemberRequest {
        group: action.group.to_string(),
        epoch: action.epoch.0,
        member: action.member.to_string(),
        address: action.address.to_string(),
        of_epoch: order.of.0,
        diverged: order.diverged.clone(),
        fork: Some((&order.fork).into()),
        primary: order.primary.to_string(),
        primary_address: order.primary_address.to_string(),
        replid: order.replid.clone(),
        witness: order.witness.0,
        members: texts(&order.members),
    }
}

/// Reads a request that the node `by` has received.
///
/// # Errors
/// Names the field that is missing or impossible.
pub fn request_from(
    request: v1::RewindMemberRequest,
    by: NodeId,
) -> Result<(Action, RewindOrder), WireError> {
    let order = RewindOrder {
        by,
        of: Epoch(request.of_epoch),
        diverged: request.diverged,
        fork: required(request.fork, "fork")?,
        primary: parsed(&request.primary, "primary")?,
        primary_address: parsed(&request.primary_address, "primary_address")?,
        replid: request.replid,
        witness: NodeId(request.witness),
        members: each_parsed(&request.members, "members")?,
    };
    let action = Action {
        group: parsed(&request.group, "group")?,
        epoch: Epoch(request.epoch),
        member: parsed(&request.member, "member")?,
        address: parsed(&request.address, "address")?,
        kind: ActionKind::Rewind(Box::new(order.clone())),
    };
    Ok((action, order))
}

impl From<&Rewind> for v1::Rewind {
    fn from(rewind: &Rewind) -> Self {
        Self {
            member: rewind.member.to_string(),
            node_id: rewind.node.map(|node| node.0),
            started_at_us: rewind.started_at.0,
            end: rewind.end.as_ref().map(Into::into),
        }
    }
}

impl TryFrom<v1::Rewind> for Rewind {
    type Error = WireError;

    fn try_from(rewind: v1::Rewind) -> Result<Self, WireError> {
        Ok(Self {
            member: parsed(&rewind.member, "member")?,
            node: rewind.node_id.map(NodeId),
            started_at: WallTime(rewind.started_at_us),
            end: rewind.end.map(Into::into),
        })
    }
}

impl From<&RewindEnd> for v1::RewindEnd {
    fn from(end: &RewindEnd) -> Self {
        match end {
            RewindEnd::Done { keys, bytes } => Self { keys: *keys, bytes: *bytes, ..Self::default() },
            RewindEnd::DoneWithoutReport => Self { lacks_figures: true, ..Self::default() },
            RewindEnd::GivenUp(why) => Self { failure: Some(why.clone()), ..Self::default() },
        }
    }
}

impl From<v1::RewindEnd> for RewindEnd {
    fn from(end: v1::RewindEnd) -> Self {
        match end.failure {
            Some(why) => Self::GivenUp(why),
            None if end.lacks_figures => Self::DoneWithoutReport,
            None => Self::Done { keys: end.keys, bytes: end.bytes },
        }
    }
}
