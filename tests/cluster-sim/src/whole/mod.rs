//! Whole nodes. Their observers, leader's loop and site services run as they ship, on the consensus that
//! ships, with servers that speak the Redis protocol.
//!
//! The problem: `tests/sim` simulates the rules, and the rest of this crate simulates consensus. Neither
//! finds a defect between the two, such as a command that is sent too late or a witness that attaches once
//! too often. The idea: each node of [`crate::cluster::Cluster`] also runs `primacy_node::Engine`, and each
//! site has a server. Both use the same network, which carries bytes to the servers and gRPC between nodes.

pub(crate) mod check;
mod client;
pub(crate) mod converge;
pub(crate) mod fault;
mod node;
mod operator;
pub(crate) mod redis;
mod servers;
mod setup;

pub(crate) use node::run as run_node;
pub(crate) use servers::Servers;
pub(crate) use setup::node_config;

use crate::cluster::Cluster;

/// Starts the servers, the operator and the clients of a run.
pub(crate) fn begin(cluster: &Cluster) {
    let Some(servers) = cluster.servers() else { return };
    servers.names().for_each(|site| servers.start(cluster, site));
    cluster.beside(operator::configure(cluster.clone()));
    for number in 0..cluster.setup().clients {
        cluster.beside(client::run(cluster.clone(), number));
    }
}
