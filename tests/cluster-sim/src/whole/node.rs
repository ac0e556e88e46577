//! One node in its process, and the service manager that starts it again.

use super::Scene;
use super::files::node_address;
use super::servers::scratch_of;
use crate::cluster::Crash;
use crate::executor::Place;
use futures::FutureExt;
use futures::future::BoxFuture;
use primacy_config::NodeConfig;
use primacy_consensus::Consensus;
use primacy_node::{Engine, Peers, StartError};
use primacy_node_api::Node;
use primacy_runtime::sleep;
use std::sync::Arc;
use std::time::Duration;

/// How often a node that relies on vouches is counted.
const LOOK_EVERY: Duration = Duration::from_secs(1);
const RESTARTS_AFTER: Duration = Duration::from_secs(1);

type Joining = BoxFuture<'static, Result<Consensus, primacy_consensus::StartError>>;

/// Runs a node until its process ends. Only a full disk may end it by itself.
pub(crate) async fn run(scene: Scene, place: Place, config: NodeConfig, joining: Joining) {
    let node = place.node;
    // The scratch server of a default installation ends with its node.
    scene.servers.start_empty(&scene.cluster, scratch_of(node));
    let ended = serve(&scene, place, config, joining).await;
    if let Err(why) = &ended {
        scene.cluster.trace(|| format!("node {node} exits: {why}"));
        if !scene.cluster.disk(node).was_full() && !scene.cluster.checker().truth.removed.contains(&node) {
            scene.violate("takes_part", format!("node {node}: {why}"));
        }
    }
    let cluster = scene.cluster.clone();
    scene.cluster.beside(async move {
        if cluster.executor().is_alive(place) {
            cluster.kill(node, Crash::Process);
            if ended.is_err() {
                sleep(RESTARTS_AFTER).await;
                cluster.start(node);
            }
        }
    });
}

async fn serve(scene: &Scene, place: Place, config: NodeConfig, joining: Joining) -> Result<(), String> {
    let (net, node) = (scene.cluster.net().clone(), place.node);
    net.name(&node_address(node), node);
    let peers = Peers::new(move |address| net.channel(node, address));
    let joining = joining.map(|joined| Ok::<_, StartError>((joined?, peers)));
    let (engine, _reloader) =
        Engine::open_on(Arc::new(config), joining.boxed()).await.map_err(|why| why.to_string())?;
    let (services, consensus) = (engine.services.clone(), engine.services.consensus.clone());
    let (running, routes) = Node::without_ports(engine);
    scene.cluster.net().answer_with(place, routes);
    let mut stopping = scene.stopping.subscribe();
    let stop = stopping.wait_for(|nodes| nodes.contains(&node)).map(drop);
    let count_vouches = async {
        loop {
            sleep(LOOK_EVERY).await;
            if services.members_vouched() > 0 {
                scene.count("relied_on_vouches");
            }
        }
    };
    tokio::select! {
        biased;
        () = follow_state(scene, &consensus) => Ok(()),
        ended = running.run_until(stop.boxed()) => ended.map_err(|why| why.to_string()),
        () = count_vouches => Ok(()),
    }
}

/// Shows the checker each state that this node applies. Never returns.
async fn follow_state(scene: &Scene, consensus: &Consensus) {
    let mut revisions = consensus.revision_watch();
    while revisions.changed().await.is_ok() {
        let now_us = scene.now_us();
        consensus.read(|state| scene.cluster.checker().follow_group(now_us, &scene.servers, state));
        let phase = scene.group().and_then(|group| Some(group.transition?.phase));
        scene.phases.send_if_modified(|known| std::mem::replace(known, phase) != phase);
    }
    std::future::pending::<()>().await;
}
