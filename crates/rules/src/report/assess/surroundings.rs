//! What the assessing node knows besides the state and its view.

use crate::report::record::ClusterTimes;
use primacy_core::TooOld;
use primacy_core::view::{AddressProof, LogFault};
use primacy_core::{Address, GroupName, NodeId, SiteName, WallTime};
use std::collections::BTreeMap;
use std::time::Duration;

/// Whose view an assessment rests on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The view of a leader that a majority answers. The leader has the reports of all nodes.
    Leader,
    /// The view of one node. Its state may be old, and other nodes may see something else.
    OwnView,
}

/// What the assessing node knows of the nodes.
#[derive(Clone, Debug)]
pub struct Surroundings {
    /// Whose view it has.
    pub source: Source,
    /// Whether the assessing node leads with a majority, or hears of a leader that does.
    pub has_leader: bool,
    /// Whether another node has reached it at its address.
    pub own_proof: AddressProof,
    /// The timings and the round trips.
    pub times: ClusterTimes,
    /// Voters and learners, the assessing node included.
    pub nodes: BTreeMap<NodeId, NodeFacts>,
    /// The files in which nodes have saved lost writes.
    pub orphan_files: BTreeMap<String, super::OrphanFile>,
    /// The hooks whose last attempt failed.
    pub failed_hooks: BTreeMap<GroupName, Vec<HookFailure>>,
    /// The Kafka gates that leave their clients to other gates: each node, and the address.
    pub lost_gates: BTreeMap<GroupName, Vec<(NodeId, String)>>,
    /// The gates that take no new clients.
    pub gate_obstacles: BTreeMap<GroupName, Vec<(NodeId, GateObstacle)>>,
    /// The transactional ids whose commits the Kafka gates of each group have refused lately.
    pub refused_commits: BTreeMap<GroupName, Vec<String>>,
}

/// One node, with what it has last said about itself.
#[derive(Clone, Debug)]
pub struct NodeFacts {
    /// The site of the node.
    pub site: SiteName,
    /// Where other nodes reach it.
    pub address: String,
    /// Whether the node votes.
    pub is_voter: bool,
    /// Whether the assessing node gets answers from it. On the leader it must also acknowledge the log.
    pub answers: bool,
    /// Why the node does not acknowledge the log although it runs, if the leader knows that.
    pub log_fault: Option<LogFault>,
    /// Whether a second process says that it is this node.
    pub has_copy: bool,
    /// The age of its last answer; none if there was none.
    pub silence: Option<Duration>,
    /// The path of its node.toml on its host.
    pub config_file: Option<String>,
    /// Whether the node admits callers without an identity.
    pub is_open: bool,
    /// Set if this node refuses the other one for its version.
    pub too_old: Option<TooOld>,
    /// When the node's certificate ends, if that is soon.
    pub certificate_ends_at: Option<WallTime>,
    /// Why the node does not use the present files of `[tls]`.
    pub tls_problem: Option<String>,
    /// Why the node does not use other files as they are.
    pub file_problems: Vec<String>,
    /// Why the last start of the server on its host has failed.
    pub server_error: Option<String>,
    /// The addresses of its gates whose group does not exist, and is not known to have existed.
    pub gates_without_group: Vec<String>,
    /// The addresses of its gates whose group was removed.
    pub gates_of_removed_groups: Vec<String>,
    /// The hashes of the revoked certificates that it knows of, the lowest first; none without TLS.
    pub revoked_certificates: Option<Vec<u32>>,
}

impl NodeFacts {
    /// The most hashes in `revoked_certificates`.
    pub const REVOKED_MAX: usize = 256;
}

/// Why a gate takes no new clients, although it may serve those that it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GateObstacle {
    /// The gate has `connections_max` clients.
    Full,
    /// Its node has reached the limit of open files.
    NoFiles,
    /// New connections from its node to the primary fail.
    PrimaryUnreached,
}

/// A hook whose last attempt failed.
#[derive(Clone, Debug)]
pub struct HookFailure {
    /// The name of the hook.
    pub name: String,
    /// The node that runs it.
    pub node: NodeId,
    /// Why the last attempt failed.
    pub error: String,
}

impl Surroundings {
    /// The host of a node, or its name if its address is unknown.
    pub(super) fn host(&self, node: NodeId) -> String {
        let address = self.nodes.get(&node).and_then(|node| node.address.parse::<Address>().ok());
        address.map_or_else(|| format!("n{node}"), |address| address.host)
    }

    /// The path of a node's configuration as one word of a command.
    pub(super) fn config_file(&self, node: NodeId) -> String {
        let known = self.nodes.get(&node).and_then(|node| node.config_file.as_deref());
        primacy_core::state::findings::shell_word(known.unwrap_or("/etc/primacy/node.toml"))
    }
}
