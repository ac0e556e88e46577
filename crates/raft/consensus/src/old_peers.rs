//! Keeps nodes that are too old out of the cluster (ADR 0126).
//!
//! The problem: such a node would drop what it does not know, and break promises that the others rely on. The idea:
//! each answer from the address of a node is checked once. While the last one was too old, this node sends that
//! one no request and answers none. A request is no evidence, because it may come from a copy of the node.

use crate::Consensus;
use crate::context::Identity;
use parking_lot::Mutex;
use primacy_core::{NodeId, TooOld, Version};
use primacy_wire::v1;
use std::collections::BTreeMap;
use tonic::Status;

/// The nodes whose last answer came from a version that is too old.
#[derive(Default)]
pub(crate) struct OldPeers(Mutex<BTreeMap<NodeId, TooOld>>);

impl OldPeers {
    /// Refuses a request to or from a node that is too old.
    pub(crate) fn check(&self, node: NodeId) -> Result<(), Status> {
        self.0.lock().get(&node).map_or(Ok(()), |old| Err(Status::failed_precondition(old.to_string())))
    }
}

impl Identity {
    /// Checks the version of a node that is to join.
    pub(crate) fn check_joining(&self, node: NodeId, answer: &v1::IdentifyResponse) -> Result<(), TooOld> {
        self.meet(node, version_of(&answer.version, answer.process != 0))
    }

    fn meet(&self, node: NodeId, version: Version) -> Result<(), TooOld> {
        let checked = version.check_peer(node, self.replica.read(|state| state.version));
        let mut old_peers = self.old_peers.0.lock();
        match checked {
            Ok(()) => drop(old_peers.remove(&node)),
            Err(old) if old_peers.insert(node, old) != Some(old) => tracing::warn!(%node, "{old}"),
            Err(_) => {}
        }
        checked
    }
}

impl Consensus {
    /// Checks the version in the answer from the address of `node`, and remembers the result.
    pub fn meet(&self, node: NodeId, facts: &v1::NodeFacts) {
        // The result is read through `too_old`.
        let _ = self.identity().meet(node, version_of(&facts.version, facts.knows_unreached_nodes));
    }

    /// Why this node does not work with `node`, if it does not.
    pub fn too_old(&self, node: NodeId) -> Option<TooOld> {
        self.identity().old_peers.0.lock().get(&node).copied()
    }
}

/// An answer of 0.6.0 names no version. It has a field that earlier releases lack.
fn version_of(named: &str, has_field_of_0_6: bool) -> Version {
    Version::parse(named).unwrap_or(if has_field_of_0_6 { Version::default() } else { Version::EARLY })
}
