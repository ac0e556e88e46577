//! A node as a whole: how it starts, and how it stops.
//!
//! Every primary goes on serving when a node stops. First the node drains: its gates finish their requests, and other
//! nodes take over its leadership, its witnesses and its remote copies. Then consensus ends, and then its services.

use crate::grpc::{self, Audience};
use crate::{Api, clients, health, http, sentinel};
use futures::future::{self, BoxFuture, FutureExt};
use futures::stream::{FuturesUnordered, StreamExt};
use primacy_config::NodeConfig;
use primacy_consensus::{Consensus, HaltReason};
use primacy_core::NodeId;
use primacy_node::{Engine, Reloader, StartError};
use primacy_runtime::{Task, spawn, timeout, watch};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tonic::service::Routes;
use tracing::{debug, info};

/// How long the current requests may take once the node stops. The report streams of other nodes end only
/// when those nodes end them, so the node usually waits for the whole time.
const DRAIN_WITHIN: Duration = Duration::from_millis(300);

/// Why a running node ended by itself.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The node no longer takes part in the cluster.
    #[error(transparent)]
    Halted(#[from] HaltReason),
    /// A service ended.
    #[error("the {service} service ended: {reason}")]
    Service {
        /// The service.
        service: &'static str,
        /// The reason.
        reason: String,
    },
}

impl RunError {
    /// Why the node takes no part in the cluster, if that is the cause.
    pub fn halt_reason(&self) -> Option<&HaltReason> {
        if let Self::Halted(why) = self { Some(why) } else { None }
    }
}

/// A running node. [`Node::run_until`] ends it in order; dropping it ends it at once.
pub struct Node {
    me: NodeId,
    consensus: Consensus,
    services: Vec<(&'static str, Task<Result<(), String>>)>,
    /// Ends when dropped.
    engine: Engine,
}

impl Node {
    /// Opens the data directory and the ports, and joins the cluster. Returns at once, even if no other node
    /// runs.
    ///
    /// # Errors
    /// [`StartError`] names the key and the remedy.
    pub fn start(config: NodeConfig) -> BoxFuture<'static, Result<(Node, Reloader), StartError>> {
        Box::pin(async move {
            let config = Arc::new(config);
            let grpc = listen("node.listen", config.node.listen).await?;
            let http = listen_if("node.http", config.node.http).await?;
            let directory = listen_if("node.directory", config.node.directory).await?;
            let sentinel = listen_if("node.sentinel", config.node.sentinel).await?;
            let (mut engine, reloader) = Engine::open(config.clone()).await?;
            let api = start_api(&mut engine);
            let (consensus, stopping) = (api.consensus.clone(), api.stopping.clone());
            let (health, health_service) = tonic_health::server::health_reporter();
            engine.tasks.add("health", spawn(health::run(api.clone(), health)));
            if let Some((section, listener)) = config.sentinel.clone().zip(sentinel) {
                engine.tasks.add_when_reached(
                    "sentinel",
                    &consensus,
                    sentinel::serve(api.clone(), section, listener),
                );
            }
            let mut services = Vec::new();
            if let Some(http) = http {
                let serving = http::serve(api.clone(), http, stopped(stopping.clone()));
                services.push(("HTTP", spawn(serving.map(|ended| ended.map_err(|e| e.to_string())))));
            }
            for (audience, listener) in [(Audience::Nodes, Some(grpc)), (Audience::Clients, directory)] {
                let Some(listener) = listener else { continue };
                let until = stopped(stopping.clone());
                let serving = grpc::serve(api.clone(), audience, listener, health_service.clone(), until);
                services.push(("gRPC", spawn(serving.map(|ended| ended.map_err(|e| e.to_string())))));
            }
            let me = config.node.id;
            info!(node = me.0, site = %config.node.site, listen = %config.node.listen, "node started");
            Ok((Node { me, consensus, services, engine }, reloader))
        })
    }

    /// A node on an engine that is open already. The caller serves its gRPC services, which admit every caller.
    pub fn without_ports(mut engine: Engine) -> (Node, Routes) {
        let api = start_api(&mut engine);
        let (me, consensus) = (engine.services.me, engine.services.consensus.clone());
        (Node { me, consensus, services: Vec::new(), engine }, grpc::routes(&api))
    }

    /// Runs until `shutdown` is done, then drains and stops. Every primary goes on serving.
    ///
    /// # Errors
    /// [`RunError`] if the node ended by itself before.
    pub fn run_until(mut self, shutdown: BoxFuture<'_, ()>) -> BoxFuture<'_, Result<(), RunError>> {
        Box::pin(async move {
            let mut halted = self.consensus.halted();
            let services = self.services.iter_mut().map(|(name, task)| task.map(|ended| (*name, ended)));
            let mut services: FuturesUnordered<_> = services.collect();
            let result = tokio::select! {
                biased;
                () = shutdown => Ok(()),
                _ = halted.wait_for(Option::is_some) => match halted.borrow().clone() {
                    Some(why) => Err(RunError::Halted(why)),
                    None => Ok(()),
                },
                Some((service, ended)) = services.next() => {
                    let reason = match ended {
                        Ok(Ok(())) => "it was not asked to stop".to_owned(),
                        Ok(Err(reason)) => reason,
                        Err(cancelled) => cancelled.to_string(),
                    };
                    Err(RunError::Service { service, reason })
                }
                (service, panicked) = self.engine.tasks.panicked() => {
                    Err(RunError::Service { service, reason: panicked.to_string() })
                }
            };
            drop(services);
            if result.is_ok() {
                info!(node = self.me.0, "node drains");
                self.engine.drain().await;
            }
            self.stop().await;
            result
        })
    }

    /// The consensus of this node, for tests and for programs that embed a node.
    pub fn consensus(&self) -> &Consensus {
        &self.consensus
    }

    async fn stop(self) {
        let Node { me, consensus, services, engine } = self;
        info!(node = me.0, "node stops");
        consensus.shutdown().await;
        engine.stop();
        let drained = future::join_all(services.into_iter().map(|(_, task)| task));
        if timeout(DRAIN_WITHIN, drained).await.is_err() {
            debug!(node = me.0, "streams that had not ended were cut off");
        }
        info!(node = me.0, "node stopped");
    }
}

fn start_api(engine: &mut Engine) -> Arc<Api> {
    let api = Arc::new(Api::new(engine));
    engine.tasks.add("clients", spawn(clients::follow(api.clone())));
    engine.tasks.add("cluster version", spawn(crate::cluster_version::raise(api.clone())));
    engine.tasks.add("leaderless", spawn(crate::leaderless::keep_record(api.clone())));
    engine.tasks.add_when_reached("restores", &api.consensus, crate::admin::keep_restores(api.clone()));
    engine.tasks.add("audit", spawn(api.clone().keep_trail()));
    api
}

/// The servers behind these ports run only on tokio.
async fn listen(key: &'static str, address: SocketAddr) -> Result<TcpListener, StartError> {
    TcpListener::bind(address).await.map_err(|error| StartError::Listen { key, address, error })
}

async fn listen_if(
    key: &'static str,
    address: Option<SocketAddr>,
) -> Result<Option<TcpListener>, StartError> {
    match address {
        Some(address) => listen(key, address).await.map(Some),
        None => Ok(None),
    }
}

async fn stopped(mut stopping: watch::Receiver<bool>) {
    // A dropped sender also means that the node stops.
    let _ = stopping.wait_for(|stop| *stop).await;
}
