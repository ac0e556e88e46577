//! The services of a node: gRPC on `listen`, HTTP on `http`, and the protocol of Sentinel on `sentinel`.
//!
//! Each service only translates between the API and the committed state, the view or a proposal. None of them
//! decides anything. Every request is limited in size and in time, and the number of concurrent requests is
//! limited, too.
//!
//! [`Node`] opens the ports, starts the engine behind them, and stops both so that every primary goes on serving.

// This crate also runs in simulations.
#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod acceptor;
mod admin;
mod admission;
mod answer;
mod archive;
mod assessment;
mod assessment_metrics;
mod backups;
mod caller;
mod clients;
mod cluster_version;
mod directory;
mod grpc;
mod guard;
mod health;
mod http;
mod leaderless;
mod limits;
mod node;
mod opaque;
mod pages;
mod recovery;
mod refusals;
mod refuse;
mod router;
mod sentinel;
mod series;
mod site;
mod trail;
mod watch;
mod web;

pub use node::{Node, RunError};

use guard::Guard;
use opaque::Opaque;
use primacy_config::NodeConfig;
use primacy_consensus::Consensus;
use primacy_core::Moment;
use primacy_core::view::View;
use primacy_node::Engine;
use primacy_node::archive::Archivist;
use primacy_node::lead::Recovery;
use primacy_node::observe::{ClusterView, Neighbours};
use primacy_node::site::SiteServices;
use primacy_rules::decide::placement::awaits_first_reports;
use primacy_runtime::watch::Receiver;
use primacy_runtime::{now, sleep};
use router::Router;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use trail::Trail;

/// The most watch streams of a node.
const WATCHERS_MAX: usize = 1_024;
const VIEW_WITHIN: Duration = Duration::from_millis(250);
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// What the handlers of requests use.
pub(crate) struct Api {
    archivist: Opaque<Arc<Archivist>>,
    config: Opaque<Arc<NodeConfig>>,
    consensus: Opaque<Consensus>,
    cluster_view: Opaque<Arc<ClusterView>>,
    neighbours: Opaque<Arc<Neighbours>>,
    services: Opaque<Arc<SiteServices>>,
    recovery: Opaque<Arc<Recovery>>,
    router: Arc<Router>,
    trail: Arc<Trail>,
    guard: Arc<Guard>,
    turns: admin::Turns,
    restores: admin::RestoreReports,
    watchers: Arc<Semaphore>,
    /// Becomes true when the node stops, which ends the streams.
    stopping: Receiver<bool>,
}

impl Api {
    fn new(engine: &Engine) -> Api {
        let (services, neighbours) = (engine.services.clone(), engine.neighbours.clone());
        let (me, config, consensus) = (services.me, services.config.clone(), services.consensus.clone());
        let cluster_view = services.cluster_view.clone();
        let router = Arc::new(Router {
            me,
            consensus: consensus.clone().into(),
            peers: services.peers.clone().into(),
        });
        let trail = Arc::new(Trail::new(consensus.clone(), router.clone()));
        let guard = Arc::new(Guard {
            config: config.clone().into(),
            consensus: consensus.clone().into(),
            trail: trail.clone(),
            clients: Arc::default(),
        });
        let watchers = Arc::new(Semaphore::new(WATCHERS_MAX));
        Api {
            archivist: engine.archivist.clone().into(),
            config: config.into(),
            consensus: consensus.into(),
            cluster_view: cluster_view.into(),
            neighbours: neighbours.into(),
            services: services.into(),
            recovery: engine.recovery.clone().into(),
            router,
            trail,
            guard,
            turns: admin::Turns::default(),
            restores: admin::RestoreReports::default(),
            watchers,
            stopping: engine.stopping.clone(),
        }
    }

    /// Writes refusals into the audit trail until it is dropped.
    async fn keep_trail(self: Arc<Self>) {
        self.trail.keep().await;
    }

    /// Returns at once, unless this node has only just begun to lead.
    async fn wait_for_first_reports(&self) {
        let awaits = || self.cluster_view.read(|view| awaits_first_reports(view, now()));
        // The view begins a moment after the leadership.
        let view_by = now().after(VIEW_WITHIN);
        while awaits().unwrap_or_else(|| self.consensus.leadership().borrow().leading && now() < view_by) {
            sleep(LOOK_EVERY).await;
        }
    }

    fn with_view<R>(&self, at: Moment, f: impl Fn(&View) -> R) -> R {
        self.cluster_view.read_or_own(&self.consensus, at, f)
    }
}
