//! The program of a node. It has four parts, and each uses only those after it:
//!
//! - `api` answers requests.
//! - `lead` is the leader.
//! - `site` runs witnesses, gates, mirrors and hooks.
//! - `observe` probes members and nodes, and keeps what they answer.
//!
//! `archive` keeps the history that has left the state, for `api`.
//!
//! [`Node`] starts the parts, and stops them so that every primary goes on serving.
//!
//! This crate must not decide: `primacy_core` has the rules, `primacy_consensus` the agreement between nodes,
//! and `primacy_redis` the actions on servers.

// This crate also runs in simulations.
#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod api;
mod archive;
mod certificates;
mod changes;
mod credentials;
mod dial;
mod engine;
mod http_request;
mod lead;
mod node;
mod observe;
mod open_files;
mod peers;
pub mod refound;
mod reload;
mod site;
pub mod telemetry;
mod timers;

pub use engine::{Engine, consensus_config};
pub use node::{Node, RunError, StartError};
pub use peers::{Channel, Peers};
pub use primacy_consensus::{node_of, renumber};
pub use reload::Reloader;
pub use site::canary::find as find_canary;
pub use site::exports;
