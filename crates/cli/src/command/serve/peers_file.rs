//! `node.peers_file`: the leader adds the nodes that this file lists and the cluster lacks.
//!
//! A node that is no member has no rights, so it cannot ask for that itself.

use crate::command::ask::client_of_node;
use crate::command::{failure_of, invalid_file, rejoin, requested_by};
use crate::exit::Failure;
use primacy_client::Client;
use primacy_config::{NodeConfig, Peer};
use primacy_core::NodeId;
use primacy_node::Consensus;
use primacy_wire::v1;
use std::path::Path;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

const READ_EVERY: Duration = Duration::from_secs(2);
const REQUEST_WITHIN: Duration = Duration::from_secs(10);

/// Runs until it is dropped.
pub(super) async fn follow(
    config: &NodeConfig,
    consensus: &Consensus,
    note_problem: impl Fn(&'static str, Option<String>),
) {
    let Some(file) = &config.node.peers_file else { return };
    loop {
        sleep(READ_EVERY).await;
        let failure =
            if consensus.has_authority() { add_missing(config, consensus, file).await.err() } else { None };
        note_problem("peers_file", failure.map(|failure| format!("peers_file: {}", failure.message)));
    }
}

async fn add_missing(config: &NodeConfig, consensus: &Consensus, file: &Path) -> Result<(), Failure> {
    let listed = Peer::load_all(file).map_err(|problems| invalid_file(file, &problems))?;
    let members = consensus.membership().nodes;
    // A successor finishes its own rejoin.
    let is_missing = |peer: &&Peer| {
        !members.iter().any(|(id, member)| id.succeeds(peer.id) || (*id == peer.id && member.voter))
    };
    let mut outcome = Ok(());
    for peer in listed.iter().filter(is_missing) {
        let added = add(&client_of_node(config, REQUEST_WITHIN)?, peer, &listed).await;
        outcome = outcome.and(added.map_err(|failure| {
            Failure::failed(format!("n{} at {} has not joined yet: {}", peer.id, peer.site, failure.message))
        }));
    }
    outcome?;
    let is_listed = |id: NodeId| listed.iter().any(|peer| peer.id == id.original());
    if members.keys().all(|id| is_listed(*id)) {
        return Ok(());
    }
    // This file may be older than that of other nodes, so only an operator removes a node without a successor.
    let nodes = rejoin::status(&client_of_node(config, REQUEST_WITHIN)?).await?.nodes;
    nodes.iter().find(|node| !node.reachable && !is_listed(NodeId(node.id))).map_or(Ok(()), |node| {
        let (id, site) = (node.id, &node.site);
        Err(Failure::failed(format!(
            "n{id} is down and not listed; if it is gone for good, run: primacy site remove {site} --node {id}"
        )))
    })
}

/// The new node replaces the nodes at its site that are down and not listed. They leave before it votes: four voters,
/// two of them down, would have no majority.
async fn add(client: &Client, peer: &Peer, listed: &[Peer]) -> Result<(), Failure> {
    // Each request has an entry in the audit trail, and the node may take hours to start.
    if !matches!(timeout(READ_EVERY, TcpStream::connect(&peer.address)).await, Ok(Ok(_))) {
        return Err(Failure::failed(format!("it does not answer at {}", peer.address)));
    }
    let (admin, id, site) = (client.admin(), peer.id.0, peer.site.to_string());
    let request = v1::AddNodeRequest { id, site: site.clone(), address: peer.address.clone() };
    admin.add_node(request).await.map_err(|error| failure_of(&error))?;
    for former in rejoin::status(client).await?.nodes.iter().filter(|node| node.site == site) {
        let original = NodeId(former.id).original();
        if listed.iter().any(|peer| peer.id == original) {
            continue;
        }
        if former.reachable {
            let message = format!("n{} still runs at that site; stop it, or list it", former.id);
            return Err(Failure::failed(message));
        }
        admin
            .remove_node(v1::RemoveNodeRequest { id: former.id })
            .await
            .map_err(|error| failure_of(&error))?;
        let (retire_nodes, requested_by) = (vec![original.0], requested_by());
        let request = v1::ChangeSettingsRequest { retire_nodes, requested_by, ..Default::default() };
        admin.change_settings(request).await.map_err(|error| failure_of(&error))?;
    }
    admin.promote_node(v1::PromoteNodeRequest { id }).await.map(drop).map_err(|error| failure_of(&error))
}
