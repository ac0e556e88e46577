//! Everything that a node does except answering requests: the observers, the leader's loop and the site services.
//!
//! The problem: a simulation must run the shipped code, connected as it is shipped, but tonic's connections run only on
//! tokio. The idea: an [`Engine`] starts on a consensus and on channels to the other nodes, whatever transport is below
//! them: see [`Engine::open_on`].

use crate::archive::Archivist;
use crate::credentials::access_for;
use crate::latest_config::LatestConfig;
use crate::lead::{Lead, Recovery, place_leader};
use crate::observe::{
    ActiveClusters, ClusterView, Neighbours, News, Observer, ProbeRequests, probe_threads, report_to_leader,
};
use crate::peers::Peers;
use crate::site::{Gates, SiteDependencies, SiteServices};
use futures::future::{BoxFuture, FutureExt};
use futures::stream::{FuturesUnordered, StreamExt};
use primacy_config::{LeaderPlacement, NodeConfig};
use primacy_consensus::{Config, Consensus, Peer, Timings};
use primacy_core::HostPort;
use primacy_core::view::SafetyTimes;
use primacy_redis::{ActionExecutor, Links};
use primacy_runtime::{Cancelled, Task, spawn, watch};
use std::sync::Arc;
use tokio::runtime::Handle;

/// The number of log entries between two snapshots.
const SNAPSHOT_EVERY: u64 = 5_000;

/// A node without its ports. Dropping it ends it at once.
pub struct Engine {
    /// The history that has left the state.
    pub archivist: Arc<Archivist>,
    /// The witnesses, gates and mirrors.
    pub services: Arc<SiteServices>,
    /// What this node knows of the others.
    pub neighbours: Arc<Neighbours>,
    /// Drills, evacuations and their record.
    pub recovery: Arc<Recovery>,
    /// Becomes true when the node stops.
    pub stopping: watch::Receiver<bool>,
    stop: watch::Sender<bool>,
    /// The tasks of all parts.
    pub tasks: Tasks,
}

/// The tasks that run as long as the node does, by name.
pub struct Tasks(Vec<(&'static str, Task<()>)>);

impl Tasks {
    /// Runs `task` as long as the other tasks.
    pub fn add(&mut self, name: &'static str, task: Task<()>) {
        self.0.push((name, task));
    }

    /// Runs `work` as long as the other tasks, once this process is known to be no copy of its node.
    pub fn add_when_reached(
        &mut self,
        name: &'static str,
        consensus: &Consensus,
        work: impl Future<Output = ()> + Send + 'static,
    ) {
        self.add(name, spawn(consensus.reached().then(|()| work)));
    }

    /// Waits until a task has panicked. The node must end then, because the other nodes rely on what each
    /// part does.
    pub async fn panicked(&mut self) -> (&'static str, Cancelled) {
        let tasks = self.0.iter_mut().map(|(name, task)| async { (*name, task.await) });
        let mut ended: FuturesUnordered<_> = tasks.collect();
        while let Some((name, result)) = ended.next().await {
            if let Err(panicked) = result {
                return (name, panicked);
            }
        }
        std::future::pending().await
    }
}

impl Engine {
    /// Starts the observers, the leader's loop and the site services. Replicas read tails at `announce`.
    pub(crate) fn start(
        latest: &LatestConfig,
        consensus: Consensus,
        peers: Peers,
        announce: HostPort,
        gates: Gates,
    ) -> Engine {
        let config = latest.borrow().clone();
        let me = config.node.id;
        let times = SafetyTimes {
            rtt: config.cluster.timings.rtt,
            ..SafetyTimes::of(config.cluster.timings.lease_ttl)
        };
        let mut cluster_view = ClusterView::new(me, times);
        cluster_view.kafka = ActiveClusters::new(&config.node.data_dir);
        cluster_view.report_arbiter(me, config.node.is_arbiter);
        let cluster_view = Arc::new(cluster_view);
        let news = Arc::new(News::default());
        let peers = Arc::new(peers);
        let access = latest.clone();
        let links = Links::new(move |group| access_for(&access.borrow().redis, group));
        let (stop, stopping) = watch::channel(false);
        let probe_requests = Arc::new(ProbeRequests::default());
        let services = SiteServices::new(SiteDependencies {
            me,
            latest: latest.clone(),
            consensus: consensus.clone(),
            links: links.clone(),
            cluster_view: cluster_view.clone(),
            news: news.clone(),
            probe_requests: probe_requests.clone(),
            peers: peers.clone(),
            announce,
            gates,
        });
        let neighbours = Arc::new(Neighbours::new(config.clone()));
        let recovery = Arc::new(Recovery::new(latest.clone(), consensus.clone(), neighbours.clone()));
        let archivist =
            Arc::new(Archivist::new(&config, consensus.clone(), peers.clone(), neighbours.clone()));
        let executor = ActionExecutor::new(links.clone());
        let observer = Observer {
            site: config.node.site.clone(),
            consensus: consensus.clone(),
            links,
            config: latest.clone(),
            cluster_view: cluster_view.clone(),
            news: news.clone(),
            probe_requests: probe_requests.clone(),
        };
        let observer = {
            let _entered = probe_threads::handle().map(Handle::enter);
            spawn(consensus.reached().then(|()| observer.run()))
        };
        let vouches =
            cluster_view.vouches.clone().run(consensus.clone(), me, config.node.site.clone(), peers.clone());
        let mut tasks = Tasks(vec![("observer", observer)]);
        tasks.add_when_reached("vouches", &consensus, vouches);
        tasks.add_when_reached("guard", &consensus, services.clone().run());
        tasks
            .add("report", spawn(report_to_leader(consensus.clone(), me, cluster_view.clone(), news, peers)));
        if config.cluster.leader_placement == LeaderPlacement::Auto {
            tasks.add("placement", spawn(place_leader(consensus.clone(), cluster_view.clone())));
        }
        tasks.add(
            "leader",
            spawn(
                Lead {
                    me,
                    consensus,
                    executor,
                    cluster_view,
                    probe_requests,
                    neighbours: neighbours.clone(),
                    services: services.clone(),
                    recovery: recovery.clone(),
                }
                .run(),
            ),
        );
        Engine { archivist, services, neighbours, recovery, stopping, stop, tasks }
    }

    /// Lets the gates finish their requests, and hands everything over that other nodes can take.
    pub fn drain(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.recovery.hand_over().await;
            self.services.drain().await;
        })
    }

    /// Ends all tasks and the streams of the API.
    pub fn stop(self) {
        self.stop.send(true);
    }
}

/// The part of a node's configuration that consensus needs.
pub fn consensus_config(config: &NodeConfig) -> Config {
    let timings = config.cluster.timings;
    let founding = config.cluster.peers.iter();
    Config {
        node: config.node.id,
        site: config.node.site.clone(),
        address: config.node.advertise.clone(),
        cluster: config.cluster.name.clone(),
        founding: founding
            .map(|p| Peer { id: p.id, site: p.site.clone(), address: p.address.clone() })
            .collect(),
        needs_all_founders: config.node.peers_file.is_some(),
        timings: Timings {
            heartbeat: timings.heartbeat,
            election_min: timings.election_min,
            election_max: timings.election_max,
        },
        data_dir: config.node.data_dir.clone(),
        snapshot_every: SNAPSHOT_EVERY,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::panic)]
    use super::*;

    #[tokio::test]
    async fn a_part_that_panics_is_named_and_one_that_ends_is_not() {
        let mut tasks = Tasks(vec![("quiet", spawn(std::future::pending()))]);
        tasks.add("done", spawn(async {}));
        tasks.add("faulty", spawn(async { panic!("on purpose") }));
        let (name, why) = tasks.panicked().await;
        assert_eq!((name, why.panicked), ("faulty", true));
    }
}
