//! The engine of one node, in the process of that node.

use super::setup::tail_address;
use crate::cluster::Cluster;
use crate::executor::Place;
use primacy_config::NodeConfig;
use primacy_consensus::Consensus;
use primacy_node::{Engine, Peers};
use std::time::Duration;

/// How often a node that relies on vouches is counted.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Runs the engine of a node until the process ends.
pub(crate) async fn run(cluster: Cluster, place: Place, config: NodeConfig, consensus: Consensus) {
    let (net, node) = (cluster.net().clone(), place.node);
    let ways = net.clone();
    let peers = Peers::new(move |address| ways.channel(node, address));
    let announce = tail_address(node);
    let mut accepted = net.accept_at(&format!("{}:{}", announce.0, announce.1), node);
    net.name(&config.node.advertise, node);
    let engine = Engine::start(config, consensus, peers, announce);
    net.answer_with(place, primacy_node_api::routes(&engine));
    loop {
        let Ok(replica) = primacy_runtime::timeout(LOOK_EVERY, accepted.recv()).await else {
            if engine.members_vouched() > 0 {
                cluster.checker().count("relied_on_vouches");
            }
            continue;
        };
        let Some(replica) = replica else { return };
        let tails = engine.tails().clone();
        // A replica handles the end of its own connection.
        primacy_runtime::spawn(async move { drop(tails.answer(replica, "a replica").await) }).detach();
    }
}
