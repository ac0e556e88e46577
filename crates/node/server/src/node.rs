//! A node as a whole: how it starts, and how it stops.
//!
//! Every primary goes on serving when a node stops. First the node drains: its gates finish their requests, and other
//! nodes take over its leadership, its witnesses and its remote copies. Then consensus ends, and then its services.

use crate::api::Audience;
use crate::dial::Dialer;
use crate::engine::{Engine, consensus_config};
use crate::lead::stray_writers;
use crate::peers::Peers;
use crate::reload::Reloader;
use crate::site::Gates;
use crate::site::hooks;
use crate::{api, certificates, open_files, telemetry};
use futures::future::{self, BoxFuture, FutureExt};
use primacy_config::NodeConfig;
use primacy_consensus::{Consensus, Grpc, HaltReason};
use primacy_core::NodeId;
use primacy_redis::TailServer;
use primacy_runtime::{Task, spawn, timeout, watch};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tracing::{debug, info};

/// How long the current requests may take once the node stops. The report streams of other nodes end only
/// when those nodes end them, so the node usually waits for the whole time.
const DRAIN_WITHIN: Duration = Duration::from_millis(300);

/// Why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A port is in use, or this process may not use it.
    #[error("{key}: cannot listen on {address}: {error}; free the port or choose another")]
    Listen {
        /// The configuration key, such as `node.listen`.
        key: &'static str,
        /// The address.
        address: SocketAddr,
        /// The error of the system.
        error: std::io::Error,
    },
    /// Consensus does not start.
    #[error(transparent)]
    Consensus(#[from] primacy_consensus::StartError),
}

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

impl StartError {
    /// Whether the cluster knows this node with another data directory.
    pub fn is_known_elsewhere(&self) -> bool {
        matches!(
            self,
            Self::Consensus(primacy_consensus::StartError::Halted(HaltReason::KnownElsewhere { .. }))
        )
    }
}

impl RunError {
    /// As [`StartError::is_known_elsewhere`].
    pub fn is_known_elsewhere(&self) -> bool {
        matches!(self, Self::Halted(HaltReason::KnownElsewhere { .. }))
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
            telemetry::metrics();
            open_files::permit(&config.gates);
            let config = Arc::new(config);
            let grpc = listen("node.listen", config.node.listen).await?;
            let http = listen_if("node.http", config.node.http).await?;
            let directory = listen_if("node.directory", config.node.directory).await?;
            let sentinel = listen_if("node.sentinel", config.node.sentinel).await?;
            let tails = listen("node.witness", witness_address(&config)).await?;
            let announce = announce(&config, &tails);
            let gates = Gates::default();
            gates.replace(&config).await?;
            let (latest, of_latest) = watch::channel(config.clone());
            let founding = || config.founding_sites().into_keys().collect();
            let dialer =
                |consensus| Arc::new(Dialer { tls: config.tls.clone(), founding: founding(), consensus });
            let consensus =
                Consensus::start_over(consensus_config(&config), Arc::new(Grpc(dialer(None)))).await?;
            let peers = Peers::over(dialer(Some(consensus.clone())));
            let mut engine = Engine::with_gates(
                &of_latest,
                consensus.clone(),
                peers,
                announce,
                gates,
                crate::observe::probe_threads::handle(),
            );
            let (api, stopping) = (engine.api.clone(), engine.stopping.clone());
            let (site, neighbours) = (engine.services.clone(), engine.neighbours.clone());
            let reloader = Reloader { services: site.clone(), neighbours: neighbours.clone(), latest };
            let (health, health_service) = tonic_health::server::health_reporter();
            let tail_server = engine.tails().clone();
            engine.tasks.add("tail", spawn(serve_tails(tail_server, tails)));
            engine.tasks.add("health", spawn(api::follow_health(api.clone(), health)));
            engine.tasks.add("telemetry", spawn(telemetry::upkeep()));
            engine.tasks.add("clients", spawn(api::follow_clients(api.clone())));
            engine.tasks.add("certificates", spawn(certificates::follow(&config, neighbours.clone())));
            engine.tasks.add(
                "neighbours",
                spawn(neighbours.clone().run(
                    consensus.clone(),
                    site.peers.clone(),
                    site.cluster_view.clone(),
                )),
            );
            engine
                .tasks
                .add("stray writers", spawn(stray_writers::run(consensus.clone(), site.links.clone())));
            let (series, dir) = (engine.recovery.series.clone(), config.node.data_dir.clone());
            let series = series.keep(config.node.id, dir, consensus.clone(), site.peers.clone());
            engine.tasks.add("series", spawn(series));
            engine.tasks.add("canary", spawn(crate::site::canary::run(site.clone())));
            engine.tasks.add("gates", spawn(crate::site::sample_gates(site.clone(), neighbours.clone())));
            engine.tasks.add("gates without a group", spawn(site.clone().close_gates_without_group()));
            engine.tasks.add("kafka_peers", spawn(site.clone().follow_kafka_peers()));
            engine.tasks.add("hooks", spawn(hooks::run(site, neighbours)));
            engine.tasks.add("archive", spawn(api.archivist.clone().run()));
            engine.tasks.add("audit", spawn(api.clone().keep_trail()));
            if let Some((section, listener)) = config.sentinel.clone().zip(sentinel) {
                engine.tasks.add("sentinel", spawn(api::serve_sentinel(api.clone(), section, listener)));
            }
            engine.tasks.add("journal", spawn(engine.recovery.clone().run()));
            let mut services = Vec::new();
            if let Some(http) = http {
                let serving = api::serve_http(api.clone(), http, stopped(stopping.clone()));
                services.push(("HTTP", spawn(serving.map(|ended| ended.map_err(|e| e.to_string())))));
            }
            for (audience, listener) in [(Audience::Nodes, Some(grpc)), (Audience::Clients, directory)] {
                let Some(listener) = listener else { continue };
                let until = stopped(stopping.clone());
                let serving = api::serve_grpc(api.clone(), audience, listener, health_service.clone(), until);
                services.push(("gRPC", spawn(serving.map(|ended| ended.map_err(|e| e.to_string())))));
            }
            let me = config.node.id;
            info!(node = me.0, site = %config.node.site, listen = %config.node.listen, "node started");
            Ok((Node { me, consensus, services, engine }, reloader))
        })
    }

    /// Runs until `shutdown` is done, then drains and stops. Every primary goes on serving.
    ///
    /// # Errors
    /// [`RunError`] if the node ended by itself before.
    pub fn run_until(mut self, shutdown: BoxFuture<'_, ()>) -> BoxFuture<'_, Result<(), RunError>> {
        Box::pin(async move {
            let mut halted = self.consensus.halted();
            let services = self.services.iter_mut().map(|(name, task)| task.map(|ended| (*name, ended)));
            let service_ended = future::select_all(services);
            let result = tokio::select! {
                biased;
                () = shutdown => Ok(()),
                _ = halted.wait_for(Option::is_some) => match halted.borrow().clone() {
                    Some(why) => Err(RunError::Halted(why)),
                    None => Ok(()),
                },
                ((service, ended), _, _) = service_ended => {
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
            if result.is_ok() {
                info!(node = self.me.0, "node drains");
                self.engine.recovery.hand_over().await;
                self.engine.services.drain().await;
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
        engine.stop.send(true);
        drop(engine);
        let drained = future::join_all(services.into_iter().map(|(_, task)| task));
        if timeout(DRAIN_WITHIN, drained).await.is_err() {
            debug!(node = me.0, "streams that had not ended were cut off");
        }
        info!(node = me.0, "node stopped");
    }
}

pub(crate) async fn listen(key: &'static str, address: SocketAddr) -> Result<TcpListener, StartError> {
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

/// The address of the tail server: as configured, else a free port on the host of `node.listen`.
fn witness_address(config: &NodeConfig) -> SocketAddr {
    config.node.witness.unwrap_or_else(|| SocketAddr::new(config.node.listen.ip(), 0))
}

/// The address at which replicas read tails.
fn announce(config: &NodeConfig, tails: &TcpListener) -> (String, u16) {
    let port = tails.local_addr().map_or(0, |address| address.port());
    let own = witness_address(config).ip();
    let advertised = config.node.advertise.rsplit_once(':').map(|(host, _)| host.trim_matches(['[', ']']));
    let host = if own.is_unspecified() { advertised.map(str::to_owned) } else { Some(own.to_string()) };
    (host.unwrap_or_else(|| own.to_string()), port)
}

async fn serve_tails(server: TailServer, listener: TcpListener) {
    if let Err(error) = server.serve(listener).await {
        tracing::error!(%error, "the tail server failed; standbys can no longer read tails from this node");
    }
}

async fn stopped(mut stopping: watch::Receiver<bool>) {
    // A dropped sender also means that the node stops.
    let _ = stopping.wait_for(|stop| *stop).await;
}
