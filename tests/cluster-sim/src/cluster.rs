//! The nodes of a run: their disks, their processes, and the operations on them.

use crate::check::Checker;
use crate::defect::Defect;
use crate::disk::SimulatedDisk;
use crate::executor::{Clock, Executor, Place, WORLD};
use crate::net::Net;
use crate::setup::Setup;
use crate::whole::{self, Installation, Scene};
use futures::FutureExt;
use parking_lot::{Mutex, MutexGuard};
use primacy_consensus::{Consensus, HaltReason, StartError};
use primacy_core::NodeId;
use primacy_runtime::watch;
use primacy_sim::Dice;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::oneshot;

/// A process that has started completely.
#[derive(Clone)]
pub(crate) struct RunningNode {
    /// The node of the process, and the number of the process.
    pub(crate) place: Place,
    /// The consensus of the process.
    pub(crate) consensus: Consensus,
    /// Why the node no longer takes part in the cluster.
    pub(crate) halted: watch::Receiver<Option<HaltReason>>,
}

/// What a kill ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Crash {
    Process,
    /// The host loses its power.
    Host,
}

/// The nodes. Clones share them.
#[derive(Clone)]
pub(crate) struct Cluster(Arc<Shared>);

struct Shared {
    executor: Executor,
    net: Net,
    setup: Setup,
    defect: Option<Defect>,
    checker: Arc<Mutex<Checker>>,
    /// Set in a run with whole nodes.
    installation: Option<Arc<Installation>>,
    nodes: Mutex<Nodes>,
}

struct Nodes {
    dice: Dice,
    disks: BTreeMap<u64, SimulatedDisk>,
    running_node: BTreeMap<u64, RunningNode>,
    /// Nodes whose process was started and has not ended, whether or not it has started completely.
    running: BTreeSet<u64>,
    /// Nodes that must never start again.
    retired: BTreeSet<u64>,
    /// Nodes whose disk was emptied. They notice that, and refuse to take part.
    emptied: BTreeSet<u64>,
    /// When each frozen node was frozen.
    frozen_us: BTreeMap<u64, u64>,
    /// The next unused id.
    next: u64,
}

impl Cluster {
    /// The nodes of `setup`. No process runs yet.
    pub(crate) fn new(
        executor: Executor,
        net: Net,
        setup: Setup,
        defect: Option<Defect>,
        checker: Arc<Mutex<Checker>>,
        installation: Option<Arc<Installation>>,
    ) -> Self {
        let nodes = Nodes {
            dice: Dice::new(setup.seed, 104),
            disks: BTreeMap::new(),
            running_node: BTreeMap::new(),
            running: BTreeSet::new(),
            retired: BTreeSet::new(),
            emptied: BTreeSet::new(),
            frozen_us: BTreeMap::new(),
            next: setup.nodes + 1,
        };
        Self(Arc::new(Shared {
            executor,
            net,
            setup,
            defect,
            checker,
            installation,
            nodes: Mutex::new(nodes),
        }))
    }

    fn nodes(&self) -> MutexGuard<'_, Nodes> {
        self.0.nodes.lock()
    }

    /// The executor.
    pub(crate) fn executor(&self) -> &Executor {
        &self.0.executor
    }

    /// The network.
    pub(crate) fn net(&self) -> &Net {
        &self.0.net
    }

    /// Set in a run with whole nodes.
    pub(crate) fn scene(&self) -> Option<Scene> {
        Some(Scene { cluster: self.clone(), installation: self.0.installation.clone()? })
    }

    /// The setup.
    pub(crate) fn setup(&self) -> &Setup {
        &self.0.setup
    }

    /// The deliberate defect of this run, if there is one.
    pub(crate) fn defect(&self) -> Option<Defect> {
        self.0.defect
    }

    /// The checker.
    pub(crate) fn checker(&self) -> MutexGuard<'_, Checker> {
        self.0.checker.lock()
    }

    /// Adds a line to the transcript.
    pub(crate) fn trace(&self, text: impl FnOnce() -> String) {
        self.checker().trace(self.executor().now_us(), text);
    }

    /// A new node id.
    pub(crate) fn new_id(&self) -> u64 {
        let mut nodes = self.nodes();
        nodes.next += 1;
        nodes.next - 1
    }

    /// The disk of `node`.
    pub(crate) fn disk(&self, node: u64) -> SimulatedDisk {
        let Shared { executor, setup, .. } = &*self.0;
        let fresh =
            || SimulatedDisk::new(executor.clone(), setup.seed, node, setup.speed, setup.disk_defects);
        self.nodes().disks.entry(node).or_insert_with(fresh).clone()
    }

    /// Gives `node`, whose process does not run, another disk.
    pub(crate) fn replace_disk(&self, node: u64, disk: SimulatedDisk) {
        self.nodes().disks.insert(node, disk);
    }

    /// Starts a process of `node`, unless one runs already or the node is retired.
    pub(crate) fn start(&self, node: u64) {
        if self.scene().is_some_and(|scene| scene.lacks_power(node)) {
            return;
        }
        let disk = self.disk(node);
        let mut nodes = self.nodes();
        if nodes.retired.contains(&node) || !nodes.running.insert(node) {
            return;
        }
        let first_us = primacy_runtime::FIRST_MOMENT.0 + nodes.dice.below(1_000_000);
        drop(nodes);
        let whole = self.scene().and_then(|scene| Some((scene.files.node_config(node)?, scene)));
        let Some(config) = self.setup().config(node, whole.as_ref().map(|(config, _)| config)) else {
            return;
        };
        let fast_ppm = self.setup().drift_ppm(node, self.defect());
        let clock = Clock { began_us: self.executor().now_us(), first_us, fast_ppm };
        let place = self.executor().begin(node, clock);
        self.net().lit(node);
        self.trace(|| format!("node {node} starts"));
        let cluster = self.clone();
        let joining = async move {
            let opened = primacy_storage::open_on(disk.mount()).map_err(StartError::Storage)?;
            let consensus = Consensus::start_on(config, cluster.net().transport(node), opened).await?;
            cluster.come_up(place, consensus.clone());
            Ok(consensus)
        };
        let cluster = self.clone();
        self.executor().spawn_at(place, async move {
            if let Some((config, scene)) = whole {
                whole::run_node(scene, place, config, joining.boxed()).await;
            } else if let Err(error) = joining.await {
                cluster.refused(node, &error);
            }
        });
    }

    fn come_up(&self, place: Place, consensus: Consensus) {
        self.net().listen(place, &consensus);
        let halted = consensus.halted();
        self.nodes().running_node.insert(place.node, RunningNode { place, consensus, halted });
    }

    fn refused(&self, node: u64, error: &StartError) {
        let expected = self.is_emptied(node) && matches!(error, StartError::Halted(_));
        self.trace(|| format!("node {node} does not start: {error}"));
        if !expected {
            let at_us = self.executor().now_us();
            self.checker().violate("starts", at_us, format!("node {node}: {error}"));
        }
    }

    /// Kills the process of `node`.
    pub(crate) fn kill(&self, node: u64, crash: Crash) {
        let power_lost = crash == Crash::Host;
        let mut nodes = self.nodes();
        if !nodes.running.remove(&node) {
            return;
        }
        nodes.frozen_us.remove(&node);
        let running_node = nodes.running_node.remove(&node);
        let disk = nodes.disks.get(&node).cloned();
        drop(nodes);
        self.trace(|| format!("node {node} {}", if power_lost { "loses its power" } else { "is killed" }));
        self.net().gone(node, power_lost);
        self.executor().kill(node);
        self.checker().forget(node);
        if let Some(running_node) = running_node {
            // Tasks that wake up when the handle is dropped belong to the ended process.
            self.executor().at(running_node.place, || drop(running_node.consensus));
        }
        if disk.is_some_and(|disk| disk.crash()) {
            self.checker().count("batches_lost");
        }
    }

    /// Freezes the process of `node`.
    pub(crate) fn freeze(&self, node: u64) {
        let now_us = self.executor().now_us();
        let mut nodes = self.nodes();
        if nodes.running.contains(&node) && !nodes.frozen_us.contains_key(&node) {
            nodes.frozen_us.insert(node, now_us);
            drop(nodes);
            self.trace(|| format!("node {node} is frozen"));
            self.executor().freeze(node);
        }
    }

    /// Resumes the process of `node`.
    pub(crate) fn thaw(&self, node: u64) {
        let frozen_us = self.nodes().frozen_us.remove(&node);
        let Some(frozen_us) = frozen_us else { return };
        let now_us = self.executor().now_us();
        self.trace(|| format!("node {node} goes on"));
        if self.defect() == Some(Defect::ClockStopsWithProcess) {
            self.executor().set_back(node, now_us - frozen_us);
        }
        self.executor().thaw(node);
    }

    /// Ends all faults of the network, the disks and the nodes.
    pub(crate) fn calm_down(&self) {
        self.trace(|| "-- calm".to_owned());
        self.net().mend_all();
        for node in self.known() {
            self.disk(node).set_speed(self.setup().speed);
            self.thaw(node);
            self.start(node);
        }
    }

    /// Stops a node for good.
    pub(crate) fn retire(&self, node: u64) {
        self.kill(node, Crash::Process);
        self.nodes().retired.insert(node);
        self.trace(|| format!("node {node} is retired"));
    }

    /// Empties the disk of `node`, whose process does not run.
    pub(crate) fn empty(&self, node: u64) {
        let keeps_name = self.defect() == Some(Defect::EmptiedUnderItsName);
        self.disk(node).empty(keeps_name);
        self.nodes().emptied.insert(node);
        self.checker().emptied = Some(node);
        self.trace(|| format!("the disk of node {node} is emptied"));
    }

    /// Whether the disk of `node` was emptied.
    pub(crate) fn is_emptied(&self, node: u64) -> bool {
        self.nodes().emptied.contains(&node)
    }

    /// Whether any disk was emptied.
    pub(crate) fn any_emptied(&self) -> bool {
        !self.nodes().emptied.is_empty()
    }

    /// All nodes that were ever started and are not retired.
    pub(crate) fn known(&self) -> Vec<u64> {
        let nodes = self.nodes();
        nodes.disks.keys().copied().filter(|node| !nodes.retired.contains(node)).collect()
    }

    /// The processes that have started completely.
    pub(crate) fn running_node(&self) -> Vec<RunningNode> {
        self.nodes().running_node.values().cloned().collect()
    }

    /// The process of `node`, if it has started completely.
    pub(crate) fn process(&self, node: u64) -> Option<RunningNode> {
        self.nodes().running_node.get(&node).cloned()
    }

    /// Whether the process of `node` has started completely, and is not frozen.
    pub(crate) fn is_awake(&self, node: u64) -> bool {
        let nodes = self.nodes();
        nodes.running_node.contains_key(&node) && !nodes.frozen_us.contains_key(&node)
    }

    /// The process that leads with a valid quorum lease.
    pub(crate) fn leader(&self) -> Option<RunningNode> {
        self.running_node().into_iter().find(|running_node| {
            self.executor().at(running_node.place, || running_node.consensus.has_authority())
        })
    }

    /// The id of the node that leads with a valid quorum lease.
    pub(crate) fn leading(&self) -> Option<NodeId> {
        self.leader().map(|running_node| NodeId(running_node.place.node))
    }

    /// Runs `work` in the process of `running_node`. None if that process ends first.
    pub(crate) async fn within<T: Send + 'static>(
        &self,
        running_node: &RunningNode,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (tell, told) = oneshot::channel();
        self.executor().spawn_at(running_node.place, async move {
            // The asking task may have ended.
            let _ = tell.send(work.await);
        });
        told.await.ok()
    }

    /// Runs `work` outside of all nodes.
    pub(crate) fn beside(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.executor().spawn_at(Place { node: WORLD, life: 0 }, work);
    }
}
