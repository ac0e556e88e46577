//! Starts an engine with its data directory, its gates and all its tasks.

use crate::dial::Dialer;
use crate::engine::{Engine, consensus_config};
use crate::lead::{stray_writers, tables};
use crate::peers::Peers;
use crate::reload::Reloader;
use crate::site::{Gates, hooks};
use crate::start_error::{StartError, listen};
use crate::{certificates, open_files, telemetry};
use futures::future::BoxFuture;
use primacy_config::NodeConfig;
use primacy_consensus::{Consensus, Grpc};
use primacy_core::HostPort;
use primacy_redis::TailServer;
use primacy_runtime::{Listener, spawn, watch};
use std::net::SocketAddr;
use std::sync::Arc;

/// Opens the log, and returns the consensus with the channels to the other nodes.
pub type Joining = BoxFuture<'static, Result<(Consensus, Peers), StartError>>;

impl Engine {
    /// Like [`Engine::open_on`], with the log in the data directory and with gRPC over TCP. Adds what belongs to the
    /// whole process or has threads of its own: the telemetry, and the store of the time series.
    ///
    /// # Errors
    /// [`StartError`] names the key and the remedy.
    pub fn open(config: Arc<NodeConfig>) -> BoxFuture<'static, Result<(Engine, Reloader), StartError>> {
        Box::pin(async move {
            telemetry::metrics();
            open_files::permit(&config.gates);
            let (mut engine, reloader) =
                Engine::open_on(config.clone(), Box::pin(join(config.clone()))).await?;
            let (consensus, peers) = (engine.services.consensus.clone(), engine.services.peers.clone());
            engine.tasks.add("telemetry", spawn(telemetry::upkeep()));
            let (series, dir) = (engine.recovery.series.clone(), config.node.data_dir.clone());
            let series = series.keep(config.node.id, dir, consensus.clone(), peers);
            engine.tasks.add_when_reached("series", &consensus, series);
            Ok((engine, reloader))
        })
    }

    /// Opens the gates and the port for tails, joins the cluster, and starts the parts.
    ///
    /// # Errors
    /// [`StartError`] names the key and the remedy.
    pub fn open_on(
        config: Arc<NodeConfig>,
        joining: Joining,
    ) -> BoxFuture<'static, Result<(Engine, Reloader), StartError>> {
        Box::pin(async move {
            let tails = listen("node.witness", witness_address(&config)).await?;
            let announce = announce(&config, &tails);
            let gates = Gates::default();
            gates.replace(&config, primacy_core::Execution::Real).await?;
            let (latest, of_latest) = watch::channel(config.clone());
            let addresses = crate::site::SavedAddresses::load(&config.node.data_dir);
            let (consensus, peers) = joining.await?;
            let mut engine = Engine::start(&of_latest, consensus.clone(), peers, announce, gates);
            let (site, neighbours) = (engine.services.clone(), engine.neighbours.clone());
            addresses.restore(&config.node, &mut site.links.address_book());
            engine.tasks.add("addresses", spawn(site.clone().keep_addresses(addresses)));
            let reloader = Reloader { services: site.clone(), neighbours: neighbours.clone(), latest };
            engine.tasks.add("tail", spawn(serve_tails(site.tails.clone(), tails)));
            engine.tasks.add("certificates", spawn(certificates::follow(&config, neighbours.clone())));
            engine
                .tasks
                .add("neighbours", spawn(neighbours.clone().run(consensus.clone(), site.peers.clone())));
            engine.tasks.add_when_reached(
                "stray writers",
                &consensus,
                stray_writers::run(consensus.clone(), site.links.clone()),
            );
            engine.tasks.add_when_reached(
                "comparisons",
                &consensus,
                site.clone().keep_comparing(neighbours.clone()),
            );
            engine.tasks.add_when_reached("tables", &consensus, tables::run(site.clone()));
            engine.tasks.add_when_reached("backups", &consensus, crate::site::backup::run(site.clone()));
            engine.tasks.add_when_reached("canary", &consensus, crate::site::canary::run(site.clone()));
            engine.tasks.add("gates", spawn(crate::site::sample_gates(site.clone(), neighbours.clone())));
            engine.tasks.add("gates without a group", spawn(site.clone().close_gates_without_group()));
            engine.tasks.add_when_reached("bypasses", &consensus, site.clone().look_for_bypasses());
            engine.tasks.add_when_reached("kafka_peers", &consensus, site.clone().follow_kafka_peers());
            engine.tasks.add_when_reached("hooks", &consensus, hooks::run(site, neighbours));
            engine.tasks.add_when_reached("archive", &consensus, engine.archivist.clone().run());
            engine.tasks.add_when_reached("journal", &consensus, engine.recovery.clone().run());
            Ok((engine, reloader))
        })
    }
}

async fn join(config: Arc<NodeConfig>) -> Result<(Consensus, Peers), StartError> {
    let founding = || config.founding_sites().into_keys().collect();
    let dialer = |consensus| Arc::new(Dialer { tls: config.tls.clone(), founding: founding(), consensus });
    let consensus = Consensus::start_over(consensus_config(&config), Arc::new(Grpc(dialer(None)))).await?;
    Ok((consensus.clone(), Peers::over(dialer(Some(consensus)))))
}

/// The address of the tail server: as configured, else a free port on the host of `node.listen`.
fn witness_address(config: &NodeConfig) -> SocketAddr {
    config.node.witness.unwrap_or_else(|| SocketAddr::new(config.node.listen.ip(), 0))
}

/// The address at which replicas read tails.
fn announce(config: &NodeConfig, tails: &Listener) -> HostPort {
    let port = tails.local_addr().map_or(0, |address| address.port());
    let own = witness_address(config).ip();
    let advertised = config.node.advertise.rsplit_once(':').map(|(host, _)| host.trim_matches(['[', ']']));
    let host = if own.is_unspecified() { advertised.map(str::to_owned) } else { Some(own.to_string()) };
    (host.unwrap_or_else(|| own.to_string()), port)
}

async fn serve_tails(server: TailServer, listener: Listener) {
    if let Err(error) = server.serve(listener).await {
        tracing::error!(%error, "the tail server failed; standbys can no longer read tails from this node");
    }
}
