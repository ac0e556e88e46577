//! Answers the clients of Redis Sentinel, and reads the groups of a running Sentinel.
//!
//! The problem: most applications ask Sentinel for their primary, and must work unchanged. The idea: every node gives
//! Sentinel's answers from its committed state, and publishes Sentinel's events when that state changes.
//!
//! This crate decides nothing, and must not know how nodes talk to each other.

mod commands;
mod connection;
mod entries;
mod events;
pub mod import;
mod queries;
mod resp;
mod settings;
mod subscriptions;

pub use connection::serve;
pub use events::Events;

use primacy_core::view::View;
use primacy_core::{Address, GroupName, Moment, NodeId, Revision, State};
use primacy_runtime::watch;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The groups whose clients are given a gate as the primary.
pub type NamedGates = Arc<BTreeMap<GroupName, NamedGate>>;

/// The gate that clients are given as the primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedGate {
    /// Where clients reach it.
    pub address: Address,
    /// Whether a server with TLS would accept a client that has only the settings for this gate.
    pub reaches_tls_servers: bool,
}

/// What a node knows.
pub trait Cluster: Send + Sync {
    /// Why this node may not know the present primaries.
    fn doubt(&self) -> Option<String>;

    /// Whether all standbys of a group have just confirmed its primary to this node. Then a doubt does not matter for
    /// that group.
    fn is_confirmed(&self, group: &GroupName) -> bool;

    /// Reads the committed state.
    fn state<R>(&self, read: impl FnOnce(&State) -> R) -> R;

    /// Reads the state together with the observations. That costs more.
    fn view<R>(&self, at: Moment, read: impl Fn(&State, &View) -> R) -> R;

    /// Changes after each change of the state.
    fn revisions(&self) -> watch::Receiver<Revision>;

    /// The gates that stand for primaries.
    fn gates(&self) -> watch::Receiver<NamedGates>;

    /// This node and the others.
    fn nodes(&self) -> Nodes;
}

/// The rights of one connection.
pub trait Login: Send + Sync {
    /// Takes the words of `AUTH`. Returns false if they are wrong.
    fn log_in(&mut self, user: &str, password: &str) -> bool;

    /// Whether the connection may ask anything.
    fn is_logged_in(&self) -> bool;

    /// Whether the connection may know of a group.
    fn sees(&self, state: &State, group: &GroupName) -> bool;

    /// Notes that it is given the address of a group's primary, and not that of a gate.
    fn note_server_named(&self, group: &GroupName);

    /// Starts a switchover in its name.
    fn switch_over(&self, group: &GroupName) -> impl Future<Output = Result<(), SwitchoverRefusal>> + Send;
}

/// Why a switchover does not start.
#[derive(Debug)]
pub struct SwitchoverRefusal {
    /// The name of the rule; empty for another cause.
    pub rule: String,
    /// The reason and the remedy.
    pub message: String,
}

/// The nodes of a cluster.
#[derive(Debug)]
pub struct Nodes {
    /// This node.
    pub me: NodeId,
    /// The address of its listener.
    pub address: Address,
    /// The other nodes that have a listener.
    pub others: Vec<Node>,
    /// How many sites must agree that a primary is down.
    pub quorum: usize,
}

/// Another node.
#[derive(Debug)]
pub struct Node {
    /// The id of the node.
    pub id: NodeId,
    /// The address of its listener.
    pub address: Address,
    /// The time since its last answer.
    pub silence: Duration,
}

/// Converts a priority of Primacy to one of Redis, or back. Redis prefers a lower one, and both never promote with 0.
fn reversed(priority: u32) -> u32 {
    10_000_u32.checked_div(priority).map_or(0, |reversed| reversed.max(1))
}
