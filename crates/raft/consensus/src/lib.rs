//! Several nodes agree on one sequence of commands, and each node can tell how fresh its state is.
//!
//! The problem: a decision must survive the node that took it, and a node that was cut off or frozen must not
//! go on deciding. The idea: Raft. The leader proposes a command, and all nodes apply it in the same order to
//! [`primacy_core::State`]. A node asks [`Consensus`] what it may claim about the present.
//! [`linearizable`](Consensus::linearizable) asks a quorum. [`lease`](Consensus::lease) and
//! [`has_authority`](Consensus::has_authority) use the quorum's last answer.
//! [`staleness`](Consensus::staleness) says how old the local state may be.
//!
//! [`Transport`] is the interface to the network: gRPC over one channel per peer in production, memory in a
//! simulation. Time and tasks come from `primacy_runtime` alone. No type of openraft leaves this crate.
//!
//! This crate must not know what the commands mean, nor Redis, nor the services of the node.

// This crate also runs in simulations.
#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod address_proof;
mod authority;
mod codec;
mod config;
mod confirmed;
mod consensus;
mod context;
mod echo;
mod error;
mod founding;
mod leader_calls;
mod leadership;
mod log_faults;
mod machine;
mod membership;
mod network;
mod old_peers;
mod promise;
mod propose;
mod reads;
mod refound;
mod service;
mod silent_site;
mod succession;
mod transfer;
mod transport;
mod upkeep;

pub use config::{Config, Peer, Timings};
pub use consensus::Consensus;
pub use error::{ChangeError, HaltReason, LeaderHint, ProposeError, ReadError, StartError};
pub use leadership::LeadershipView;
pub use membership::change::NodeChange;
pub use membership::{Member, Membership};
pub use primacy_storage::{Preview, SeriesStore, StorageError, archive, is_unused, node_of, renumber};
pub use propose::CommitResult;
pub use refound::{NodeFinding, RefoundError, SurveyedNode, Survivor};
pub use service::{ProvenNode, RaftService};
pub use transport::{
    Dial, Grpc, IdleConnection, Link, Plain, Replies, Reply, Requests, Transport, connector,
};
