//! Converts between openraft's types and the stored messages. A value that does not decode is a fault, never
//! a default.

use super::{Fault, Key};
use crate::proposal::{EncodedCommand, Proposal};
use crate::{Entry, LogId, Membership, NodeInfo, Payload, SnapshotMeta, StoredMembership, Vote, log_id};
use bytes::Bytes;
use primacy_core::{CollectOrdered, NodeId};
use primacy_wire::v1;
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};

/// The first and the last entry of the log, the vote, and the last committed entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct State {
    /// The number of the last batch.
    pub(crate) batch: u64,
    pub(crate) vote: Option<Vote>,
    pub(crate) committed: Option<LogId>,
    pub(crate) purged: Option<LogId>,
    /// The link that the first entry after `purged` names.
    pub(crate) purged_link: u32,
    /// The last entry, or `purged` when there is none.
    pub(crate) last: Option<LogId>,
    pub(crate) last_link: u32,
}

fn log_id_to(id: &LogId) -> v1::StoredLogId {
    v1::StoredLogId { term: id.leader_id.term, index: id.index }
}

/// Readers add 1 to an index, so the highest possible number is refused.
fn log_id_from(name: impl Into<String>, id: Option<v1::StoredLogId>) -> Result<Option<LogId>, Fault> {
    match id {
        Some(id) if id.index == u64::MAX => Err(Fault::new(name, "its index is out of range")),
        id => Ok(id.map(|id| log_id(id.term, id.index))),
    }
}

fn state_to(state: &State) -> v1::StoredState {
    let vote = state.vote.as_ref().map(|vote| v1::StoredVote {
        term: vote.leader_id.term,
        node: vote.leader_id.voted_for,
        committed: vote.committed,
    });
    v1::StoredState {
        batch: state.batch,
        vote,
        committed: state.committed.as_ref().map(log_id_to),
        purged: state.purged.as_ref().map(log_id_to),
        purged_link: state.purged_link,
        last: state.last.as_ref().map(log_id_to),
        last_link: state.last_link,
    }
}

/// Decodes the state as schema version 1 stores it.
pub(crate) fn decode_state(body: Bytes) -> Result<State, Fault> {
    state_from(v1::StoredState::decode(body).map_err(|e| Fault::new(Key::State, e.to_string()))?)
}

fn state_from(stored: v1::StoredState) -> Result<State, Fault> {
    let vote = stored.vote.map(|vote| {
        let with = if vote.committed { Vote::new_committed } else { Vote::new };
        with(vote.term, vote.node)
    });
    Ok(State {
        batch: stored.batch,
        vote,
        committed: log_id_from(Key::State, stored.committed)?,
        purged: log_id_from(Key::State, stored.purged)?,
        purged_link: stored.purged_link,
        last: log_id_from(Key::State, stored.last)?,
        last_link: stored.last_link,
    })
}

/// What one commit writes.
#[derive(Clone, Debug)]
pub(crate) struct Batch {
    /// The state of the log after the batch.
    pub(crate) state: State,
    /// The index of the first of `entries`. They replace all entries from there on.
    pub(crate) first: u64,
    pub(crate) entries: Vec<Bytes>,
}

pub(crate) fn encode_batch(batch: Batch) -> Vec<u8> {
    let Batch { state, first, entries } = batch;
    v1::StoredBatch { state: Some(state_to(&state)), first, entries }.encode_to_vec()
}

pub(crate) fn decode_batch(body: Bytes) -> Result<Batch, Fault> {
    let v1::StoredBatch { state, first, entries } =
        v1::StoredBatch::decode(body).map_err(|e| Fault::new("batch", e.to_string()))?;
    let state = state.ok_or_else(|| Fault::new("batch", "it has no state"))?;
    if first.checked_add(entries.len() as u64 + 1).is_none() {
        return Err(Fault::new("batch", "its index is out of range"));
    }
    Ok(Batch { state: state_from(state)?, first, entries })
}

/// Returns the bytes of an entry and their checksum, by which the next entry names this one.
pub(crate) fn encode_entry(entry: &Entry, previous_link: u32) -> (Bytes, u32) {
    use v1::stored_entry::Payload as Stored;
    let payload = match &entry.payload {
        Payload::Blank => Stored::Blank(v1::StoredBlank {}),
        Payload::Normal(Proposal::Command(command)) => Stored::Command(command.bytes().clone()),
        Payload::Normal(Proposal::RegisterNode { node, store_id }) => {
            Stored::RegisterNode(v1::StoredRegistration { node: node.0, store_id: *store_id })
        }
        Payload::Membership(membership) => Stored::Membership(membership_to(membership)),
    };
    let log_id = &entry.log_id;
    let stored = v1::StoredEntry {
        term: log_id.leader_id.term,
        index: log_id.index,
        previous_link,
        payload: Some(payload),
    };
    let bytes = stored.encode_to_vec();
    let checksum = crc32fast::hash(&bytes);
    (bytes.into(), checksum)
}

/// A decoded entry, the checksum that it names for the entry before it, and its own checksum.
pub(crate) struct ChainedEntry {
    pub(crate) entry: Entry,
    pub(crate) previous_link: u32,
    pub(crate) checksum: u32,
}

/// Decodes the entry that was stored under `index`.
pub(crate) fn decode_entry(index: u64, body: Bytes) -> Result<ChainedEntry, Fault> {
    use v1::stored_entry::Payload as Stored;
    let name = Key::Entry(index);
    let checksum = crc32fast::hash(&body);
    let stored = v1::StoredEntry::decode(body).map_err(|e| Fault::new(name, e.to_string()))?;
    let payload = match stored.payload {
        None => return Err(Fault::new(name, "its payload is of a kind that this version does not know")),
        Some(Stored::Blank(_)) => Payload::Blank,
        Some(Stored::Command(bytes)) => Payload::Normal(Proposal::Command(
            EncodedCommand::decode(bytes).map_err(|e| Fault::new(name, e.to_string()))?,
        )),
        Some(Stored::RegisterNode(v1::StoredRegistration { node, store_id })) => {
            Payload::Normal(Proposal::RegisterNode { node: NodeId(node), store_id })
        }
        Some(Stored::Membership(stored)) => Payload::Membership(membership_from(name, stored)?),
    };
    if stored.index != index {
        return Err(Fault::new(name, format!("it holds entry {}", stored.index)));
    }
    let log_id = log_id(stored.term, index);
    Ok(ChainedEntry { entry: Entry { log_id, payload }, previous_link: stored.previous_link, checksum })
}

fn membership_to(membership: &Membership) -> v1::StoredMembership {
    let configs = membership.get_joint_config().iter();
    let nodes = membership.nodes().map(|(id, node)| v1::StoredNode {
        id: *id,
        site: node.site.clone(),
        address: node.address.clone(),
    });
    v1::StoredMembership {
        configs: configs.map(|ids| v1::StoredVoters { ids: ids.iter().copied().collect() }).collect(),
        nodes: nodes.collect(),
    }
}

fn membership_from(name: impl Into<String>, stored: v1::StoredMembership) -> Result<Membership, Fault> {
    let nodes: BTreeMap<u64, NodeInfo> = stored
        .nodes
        .into_iter()
        .map(|node| (node.id, NodeInfo { site: node.site, address: node.address }))
        .collect_ordered();
    let configs: Vec<BTreeSet<u64>> =
        stored.configs.into_iter().map(|voters| voters.ids.into_iter().collect()).collect();
    if configs.is_empty() && nodes.is_empty() {
        return Ok(Membership::default());
    }
    Membership::new(configs, nodes).map_err(|e| Fault::new(name, e.to_string()))
}

/// Encodes the head of a snapshot file.
pub(crate) fn encode_snapshot(meta: &SnapshotMeta, data: &[u8]) -> Vec<u8> {
    v1::StoredSnapshot {
        last: meta.last_log_id.as_ref().map(log_id_to),
        membership_at: meta.last_membership.log_id().as_ref().map(log_id_to),
        membership: Some(membership_to(meta.last_membership.membership())),
        length: data.len() as u64,
        crc32: crc32fast::hash(data),
    }
    .encode_to_vec()
}

pub(crate) struct SnapshotHead {
    pub(crate) meta: SnapshotMeta,
    pub(crate) length: u64,
    pub(crate) crc32: u32,
}

pub(crate) fn decode_snapshot(name: &str, body: Bytes) -> Result<SnapshotHead, Fault> {
    let stored = v1::StoredSnapshot::decode(body).map_err(|e| Fault::new(name, e.to_string()))?;
    let membership = stored.membership.ok_or_else(|| Fault::new(name, "it has no membership"))?;
    let membership_at = log_id_from(name, stored.membership_at)?;
    let last_membership = StoredMembership::new(membership_at, membership_from(name, membership)?);
    let meta = SnapshotMeta { last_log_id: log_id_from(name, stored.last)?, last_membership };
    Ok(SnapshotHead { meta, length: stored.length, crc32: stored.crc32 })
}

/// Encodes the identity file.
pub(crate) fn encode_identity(identity: &v1::StoredIdentity) -> Vec<u8> {
    identity.encode_to_vec()
}

pub(crate) fn decode_identity(name: &str, body: Bytes) -> Result<v1::StoredIdentity, Fault> {
    v1::StoredIdentity::decode(body).map_err(|e| Fault::new(name, e.to_string()))
}
