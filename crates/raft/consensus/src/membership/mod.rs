//! The nodes of the cluster as this node knows them, and how to change them.

pub(crate) mod change;

use crate::context::{Core, Metrics};
use crate::log_faults::Matched;
use primacy_core::view::AddressProof;
use primacy_core::view::LogFault;
use primacy_core::view::NODE_SILENCE_MAX;
use primacy_core::{Moment, NodeId, SiteName};
use std::collections::BTreeMap;
use std::time::Duration;

/// The nodes of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// Each node by its id.
    pub nodes: BTreeMap<NodeId, Member>,
    /// The index of the last entry in this node's log.
    pub last_index: Option<u64>,
}

/// One node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The site of the node.
    pub site: SiteName,
    /// The address of the node, `host:port`.
    pub address: String,
    /// Whether the node votes. A learner only follows the log.
    pub voter: bool,
    /// Whether the node's promotion has begun and is not committed.
    pub is_promoting: bool,
    /// The last index that the node is known to hold. Known of other nodes only on the leader.
    pub matched_index: Option<u64>,
    /// How long ago the node last acknowledged the log. Known of other nodes only on the leader.
    pub last_ack_age: Option<Duration>,
    /// Why the node does not keep the log, if it has answered lately or was set back. Known only on the leader.
    pub log_fault: Option<LogFault>,
    /// What this node has lately found when a process with that id asked it for a call.
    pub caller_proof: Option<AddressProof>,
}

impl Membership {
    /// How many entries `node` lacks, as far as this node knows.
    pub(crate) fn lag(&self, node: NodeId) -> Option<u64> {
        let matched = self.nodes.get(&node)?.matched_index?;
        Some(self.last_index.unwrap_or(0).saturating_sub(matched))
    }
}

impl Core {
    pub(crate) fn membership(&self) -> Membership {
        let now = primacy_runtime::now();
        self.metrics(|metrics| self.membership_in(metrics, now))
    }

    /// Whether a node has answered `within` that time, and has stored entries if it lacks some. A node whose disk hangs
    /// still answers heartbeats.
    pub(crate) fn keeps_up(&self, node: NodeId, member: &Member, within: Duration) -> bool {
        let stalled = self.identity.log_faults.stalled_for(node, primacy_runtime::now());
        member.last_ack_age.is_some_and(|age| age.max(stalled) < within)
    }

    fn membership_in(&self, metrics: &Metrics, now: Moment) -> Membership {
        let membership = metrics.membership_config.membership();
        let voters: Vec<u64> = membership.voter_ids().collect();
        let committed = metrics.committed_membership_config.membership();
        // The first set of a joint configuration has the voters from before the change.
        let was_learner =
            |id: &u64| committed.get_joint_config().first().is_some_and(|old| !old.contains(id));
        let member = |(id, info): (&u64, _)| {
            let peer = crate::context::peer(*id, info)?;
            let mine = peer.id == self.node();
            let matched = if mine {
                metrics.last_log_index
            } else {
                metrics.replication.as_ref().and_then(|of| *of.get(id)?).map(|log_id| log_id.index)
            };
            let acked = metrics.heartbeat.as_ref().and_then(|of| *of.get(id)?);
            let age = acked.map(|at| now.since(at.into_inner().moment()));
            let of_term = Matched { term: metrics.vote.leader_id.term, index: matched };
            let look = || self.identity.log_faults.look(peer.id, of_term, metrics.last_log_index, now);
            let fault = metrics.replication.as_ref().and_then(|_| look());
            let answers = age.is_some_and(|age| age <= NODE_SILENCE_MAX);
            let age = age.map(|age| age.max(fault.map_or(Duration::ZERO, |(_, stalled)| stalled)));
            let voter = voters.contains(id);
            Some((
                peer.id,
                Member {
                    site: peer.site,
                    address: peer.address,
                    voter,
                    is_promoting: voter && was_learner(id),
                    matched_index: matched,
                    last_ack_age: if mine { Some(Duration::ZERO) } else { age },
                    log_fault: fault
                        .map(|(fault, _)| fault)
                        .filter(|fault| answers || *fault == LogFault::SetBack),
                    caller_proof: self.callers.proof_of(peer.id, now),
                },
            ))
        };
        Membership {
            nodes: membership.nodes().filter_map(member).collect(),
            last_index: metrics.last_log_index,
        }
    }
}
