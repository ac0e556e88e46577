//! The daemon: configuration, observers, the leader's loop, gRPC and HTTP services, telemetry.
//!
//! The problem: one process must observe every member, agree with the other nodes, act when it leads, and
//! answer clients at any time. The idea: each of these tasks is a separate part that knows only the committed
//! state and the `ClusterView`. [`Node`] starts the parts, and stops them so that every primary goes on
//! serving.
//!
//! This crate must not decide: `primacy_core` has the rules, `primacy_consensus` the agreement between nodes,
//! and `primacy_redis` the actions on servers.

// This crate also runs in simulations.
#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod active_clusters;
mod certificates;
mod changes;
pub mod config;
mod dial;
mod engine;
pub mod exports;
pub mod forecast;
mod hooks;
mod http_request;
mod lead;
mod neighbours;
mod node;
mod observe;
mod open_files;
mod peers;
mod probe_threads;
mod serve;
mod services;
mod stray_writers;
pub mod telemetry;
mod timers;
mod trend;

pub use engine::{Engine, consensus_config};
pub use node::{Node, RunError, StartError};
pub use peers::{Channel, Peers};
