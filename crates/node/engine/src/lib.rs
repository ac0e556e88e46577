//! The work of a node. It has three parts, and each uses only those after it:
//!
//! - [`lead`] is the leader.
//! - [`site`] runs witnesses, gates, mirrors and hooks.
//! - [`observe`] probes members and nodes, and keeps what they answer.
//!
//! [`archive`] keeps the history that has left the state. [`Engine`] starts the parts.
//!
//! This crate must not answer requests: `primacy_node_api` does. It must not decide either: `primacy_core` has the
//! rules, `primacy_consensus` the agreement between nodes, and `primacy_redis` the actions on servers.

// This crate also runs in simulations.
#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod archive;
pub mod certificates;
mod changes;
pub mod credentials;
mod dial;
mod engine;
mod latest_config;
pub mod lead;
pub mod observe;
mod open;
mod open_files;
mod peers;
pub mod ports;
pub mod refound;
mod reload;
pub mod site;
mod start_error;
pub mod telemetry;
mod timers;

pub use engine::{Engine, Tasks, consensus_config};
pub use open::Joining;
pub use peers::{Channel, Peers};
pub use primacy_consensus::{Consensus, HaltReason, is_unused, node_of, renumber};
pub use reload::Reloader;
pub use site::canary::find as find_canary;
pub use site::exports;
pub use start_error::StartError;
