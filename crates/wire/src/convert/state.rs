//! Converts the replicated state, the content of snapshots.

use super::{FORMAT, FORMAT_UNVERSIONED, check_format, each, optional};
use crate::{WireError, v1};
use primacy_core::Version;
use primacy_core::state::apply::Leadership;
use primacy_core::{EventBatch, Group, NodeId, Revision, State, Term};
use prost::Message;
use std::collections::{BTreeMap, VecDeque};

/// Encodes a state.
pub fn encode_state(state: &State) -> Vec<u8> {
    v1::State::from(state).encode_to_vec()
}

/// Decodes a state.
///
/// # Errors
/// Names the field that is missing or impossible. The field is `state` when the bytes are not a message.
pub fn decode_state(bytes: &[u8]) -> Result<State, WireError> {
    let state = v1::State::decode(bytes).map_err(|e| WireError::new("state", e.to_string()))?;
    State::try_from(state)
}

impl From<&State> for v1::State {
    fn from(state: &State) -> Self {
        let version = (state.version != Version::default()).then(|| state.version.to_string());
        Self {
            format: if version.is_some() { FORMAT } else { FORMAT_UNVERSIONED },
            version,
            overseen: state.admin.since.map(|_| (&state.admin).into()),
            groups: state.groups.values().map(Into::into).collect(),
            leadership: state.leadership.as_ref().map(|l| v1::Leadership {
                node_id: l.node.0,
                term: l.term.0,
                revision: l.revision.0,
                lease_ttl_us: l.lease_ttl_us,
            }),
            revision: state.revision.0,
            events: state.events.iter().map(Into::into).collect(),
            compacted: state.compacted.0,
            refounding: state.refounding.as_ref().map(Into::into),
        }
    }
}

impl TryFrom<v1::State> for State {
    type Error = WireError;

    fn try_from(state: v1::State) -> Result<Self, WireError> {
        check_format(state.format)?;
        let events: VecDeque<EventBatch> = each(state.events, "events")?;
        check_order(&events, Revision(state.compacted), Revision(state.revision))?;
        Ok(Self {
            version: state
                .version
                .map(|text| super::version(&text, "version"))
                .transpose()?
                .unwrap_or_default(),
            groups: by_name(each(state.groups, "groups")?)?,
            leadership: state.leadership.map(|l| Leadership {
                node: NodeId(l.node_id),
                term: Term(l.term),
                revision: Revision(l.revision),
                lease_ttl_us: l.lease_ttl_us,
            }),
            revision: Revision(state.revision),
            events,
            compacted: Revision(state.compacted),
            refounding: optional(state.refounding, "refounding")?,
            admin: optional(state.overseen, "overseen")?.unwrap_or_default(),
        })
    }
}

fn by_name(groups: Vec<Group>) -> Result<BTreeMap<primacy_core::GroupName, Group>, WireError> {
    let mut named = BTreeMap::new();
    for (i, group) in groups.into_iter().enumerate() {
        let name = group.spec.name.clone();
        if named.insert(name.clone(), group).is_some() {
            return Err(WireError::new(format!("groups[{i}].spec.name"), format!("{name} occurs twice")));
        }
    }
    Ok(named)
}

/// A watch searches the batches for its revision, so their revisions must rise, from `compacted` to
/// `revision`.
fn check_order(
    events: &VecDeque<EventBatch>,
    compacted: Revision,
    revision: Revision,
) -> Result<(), WireError> {
    let mut before = None;
    for (i, batch) in events.iter().enumerate() {
        let rises = before.is_none_or(|b| b < batch.revision);
        if !rises || batch.revision < compacted || batch.revision > revision {
            let reason = format!("{} is out of order", batch.revision);
            return Err(WireError::new(format!("events[{i}].revision"), reason));
        }
        before = Some(batch.revision);
    }
    Ok(())
}
