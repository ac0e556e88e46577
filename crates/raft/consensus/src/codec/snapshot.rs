//! The metadata and the content of a snapshot.

use super::entry::{membership_from, membership_to, registration_from};
use super::{log_id_from, log_id_to, required};
use bytes::Bytes;
use primacy_core::{NodeId, State};
use primacy_storage::{SnapshotMeta, StoredMembership};
use primacy_wire::{WireError, v1};
use prost::Message;
use std::collections::BTreeMap;

/// The version of the encoding of a snapshot's content.
const FORMAT: u32 = 1;
/// The snapshot format of a refounded cluster.
const FORMAT_REFOUNDED: u32 = 2;

pub(crate) fn meta_to(meta: &SnapshotMeta) -> v1::RaftSnapshotMeta {
    let membership = &meta.last_membership;
    v1::RaftSnapshotMeta {
        last_log_id: meta.last_log_id.as_ref().map(log_id_to),
        membership: Some(v1::RaftStoredMembership {
            log_id: membership.log_id().as_ref().map(log_id_to),
            membership: Some(membership_to(membership.membership())),
        }),
    }
}

pub(crate) fn meta_from(sent: v1::RaftSnapshotMeta) -> Result<SnapshotMeta, WireError> {
    let stored = required(sent.membership, "membership")?;
    let membership = required(stored.membership, "membership.membership")?;
    let membership = membership_from(membership).map_err(|e| e.within("membership.membership"))?;
    Ok(SnapshotMeta {
        last_log_id: sent.last_log_id.map(log_id_from),
        last_membership: StoredMembership::new(stored.log_id.map(log_id_from), membership),
    })
}

/// Encodes the state and the registered data directories.
pub(crate) fn snapshot_to(state: &State, registry: &BTreeMap<NodeId, u64>) -> Bytes {
    let registrations =
        registry.iter().map(|(node, store_id)| v1::RaftRegistration { node: node.0, store_id: *store_id });
    v1::RaftSnapshot {
        format: if state.refounding.is_some() { FORMAT_REFOUNDED } else { FORMAT },
        state: primacy_wire::encode_state(state),
        registrations: registrations.collect(),
    }
    .encode_to_vec()
    .into()
}

pub(crate) fn snapshot_from(bytes: Bytes) -> Result<(State, BTreeMap<NodeId, u64>), WireError> {
    let sent = v1::RaftSnapshot::decode(bytes).map_err(|e| WireError::new("snapshot", e.to_string()))?;
    if !(FORMAT..=FORMAT_REFOUNDED).contains(&sent.format) {
        let reason = format!("is {}, this version knows up to {FORMAT_REFOUNDED}", sent.format);
        return Err(WireError::new("snapshot.format", reason));
    }
    let state = primacy_wire::decode_state(&sent.state).map_err(|e| e.within("snapshot.state"))?;
    let registry = sent.registrations.iter().map(registration_from).collect::<Result<_, _>>()?;
    Ok((state, registry))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use primacy_core::{
        Command, FailoverMode, GroupKind, GroupSpec, MaxLoss, MemberSpec, Policy, Probe, Term, WallTime,
    };
    use primacy_storage::{Membership, NodeInfo, log_id};
    use std::collections::BTreeSet;

    #[test]
    fn the_content_survives_a_round_trip() {
        let mut state = State::default();
        let command = Command::AssumeLeadership {
            node: NodeId(1),
            term: Term(2),
            lease_ttl_us: 4,
            longer_are_over: false,
            knows_short_leases: false,
            at: WallTime(3),
        };
        state.apply(7, &command).unwrap();
        let registry = BTreeMap::from([(NodeId(1), 11), (NodeId(2), u64::MAX)]);
        assert_eq!(snapshot_from(snapshot_to(&state, &registry)).unwrap(), (state, registry));
    }

    /// A state with so many groups of three members.
    fn with_groups(count: usize) -> State {
        let group = |n: usize| {
            let member = |site: &str| MemberSpec {
                name: site.parse().unwrap(),
                site: site.parse().unwrap(),
                address: format!("{site}-{n:05}:6379").parse().unwrap(),
                priority: 100,
                probe: Probe::Native,
            };
            GroupSpec {
                name: format!("group-{n:05}").parse().unwrap(),
                kind: GroupKind::Redis(primacy_core::RedisSpec {
                    max_loss: MaxLoss::Any,
                    ..primacy_core::RedisSpec::default()
                }),
                failover: FailoverMode::Automatic,
                down_after_ms: 1_000,
                members: ["east", "north", "west"].map(member).to_vec(),
                policy: Policy::default(),
            }
        };
        let (mut state, groups) = (State::default(), (0..count).map(group).collect());
        state
            .apply(7, &Command::ConfigureGroups { groups, prune: true, by: "t".into(), at: WallTime(1) })
            .unwrap();
        state
    }

    #[test]
    fn a_snapshot_grows_in_proportion_to_its_groups() {
        let [small, large] = [1_000, 10_000].map(|count| {
            let state = with_groups(count);
            let snapshot = snapshot_to(&state, &BTreeMap::new());
            let bytes = snapshot.len();
            assert_eq!(snapshot_from(snapshot).unwrap().0, state);
            bytes
        });
        assert!((9 * small..=10 * small).contains(&large), "{small} and {large} bytes");
    }

    #[test]
    fn a_later_format_is_refused() {
        let later = v1::RaftSnapshot { format: 3, ..v1::RaftSnapshot::default() }.encode_to_vec();
        assert_eq!(snapshot_from(later.into()).unwrap_err().field, "snapshot.format");
        assert_eq!(snapshot_from(vec![0xff].into()).unwrap_err().field, "snapshot");
    }

    #[test]
    fn the_metadata_survives_a_round_trip() {
        let nodes = BTreeMap::from(
            [1, 2, 3, 4]
                .map(|id| (id, NodeInfo { site: format!("site-{id}"), address: format!("host-{id}:7400") })),
        );
        let half_way = vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 2, 4])];
        let membership = Membership::new(half_way, nodes).unwrap();
        for meta in [
            SnapshotMeta::default(),
            SnapshotMeta {
                last_log_id: Some(log_id(3, 9)),
                last_membership: StoredMembership::new(Some(log_id(2, 5)), membership),
            },
        ] {
            assert_eq!(meta_from(meta_to(&meta)).unwrap(), meta);
        }
    }
}
