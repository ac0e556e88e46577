//! The interface of this crate for the rest of the node.

use crate::context::{Core, Identity};
use crate::leadership::LeadershipView;
use crate::machine::{Machine, Replica};
use crate::membership::{Membership, change};
use crate::network::Network;
use crate::propose::CommitResult;
use crate::reads::{self, Reads};
use crate::service::{MESSAGE_BYTES_MAX, RaftService, Service};
use crate::{
    ChangeError, Config, Grpc, HaltReason, LeaderHint, Link, Peer, Plain, ProposeError, ReadError,
    StartError, Transport,
};
use crate::{address_proof, founding, leadership, promise, succession, upkeep};
use futures::future::BoxFuture;
use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use primacy_core::view::AddressProof;
use primacy_core::{Command, Execution, NodeId, Revision, State};
use primacy_runtime::{Task, watch};
use primacy_storage::{Ban, Proposal, Store};
use primacy_wire::v1::raft_server::RaftServer;
use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

/// How long a leader that shuts down tries to transfer leadership.
const TRANSFER_WITHIN: Duration = Duration::from_secs(2);

/// How long to wait for a snapshot before requesting it again.
const SNAPSHOT_AGAIN: Duration = Duration::from_millis(100);

/// This node's part in the cluster. Cheap to clone. Its tasks end when the last clone is dropped; prefer
/// [`Consensus::shutdown`].
#[derive(Clone)]
pub struct Consensus(Arc<Inner>);

struct Inner {
    core: Arc<Core>,
    reads: Reads,
    leadership: watch::Receiver<LeadershipView>,
    tasks: Mutex<Vec<Task<()>>>,
}

impl fmt::Debug for Consensus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consensus").field("node", &self.0.core.node()).finish_non_exhaustive()
    }
}

impl Consensus {
    /// Opens the data directory and joins the cluster over gRPC. Returns before the cluster is founded,
    /// because the other nodes need this node's answers to found it: serve [`Consensus::raft_service`] at
    /// once.
    ///
    /// # Errors
    /// [`StartError`] when the data directory cannot be used, or when the cluster knows that it was emptied.
    pub async fn start(config: Config) -> Result<Consensus, StartError> {
        Self::start_over(config, Arc::new(Grpc(Arc::new(Plain)))).await
    }

    /// Like [`Consensus::start`], over another transport.
    ///
    /// # Errors
    /// As [`Consensus::start`].
    pub fn start_over(
        config: Config,
        transport: Arc<dyn Transport>,
    ) -> BoxFuture<'static, Result<Consensus, StartError>> {
        Box::pin(async move {
            let fatal = |reason: String| StartError::Fatal { reason };
            // Checked before anything is created on disk.
            config.raft().map_err(|e| StartError::Timings { reason: e.to_string() })?;
            let (dir, cluster, node) = (config.data_dir.clone(), config.cluster.clone(), config.node);
            if let Some(ban) = Ban::find(&dir) {
                return Err(HaltReason::from_ban(ban, node).into());
            }
            let opened = primacy_runtime::blocking(move || primacy_storage::open(&dir, &cluster, node)).await;
            Self::start_on(config, transport, opened.map_err(|e| fatal(e.to_string()))??).await
        })
    }

    /// Like [`Consensus::start_over`], on a store that is already open. Does not touch `config.data_dir`.
    ///
    /// # Errors
    /// As [`Consensus::start`].
    pub fn start_on(
        config: Config,
        transport: Arc<dyn Transport>,
        opened: Store,
    ) -> BoxFuture<'static, Result<Consensus, StartError>> {
        Box::pin(async move {
            let fatal = |reason: String| StartError::Fatal { reason };
            let raft_config = config.raft().map_err(|e| StartError::Timings { reason: e.to_string() })?;
            let node = config.node;
            let replica = Arc::new(Replica::new());
            let identity = Arc::new(Identity::new(config, opened.store_id, replica.clone(), transport));
            if opened.fresh {
                identity.refuse_emptied().await?;
            }
            let machine = Machine::open(replica, opened.snapshots).await.map_err(|e| fatal(e.to_string()))?;
            let network = Network(identity.clone());
            let raft = Raft::new(node.0, Arc::new(raft_config), network, opened.log, machine).await;
            let raft = raft.map_err(|e| fatal(e.to_string()))?;
            let initialized = raft.is_initialized().await.map_err(|e| fatal(e.to_string()))?;
            Ok(Self::run(Arc::new(Core::new(identity, raft, initialized))))
        })
    }

    fn run(core: Arc<Core>) -> Consensus {
        let (reads, waiting) = reads::channel();
        let (views, leadership) = watch::channel(LeadershipView::default());
        let mut tasks = vec![
            primacy_runtime::spawn(leadership::publish(core.clone(), views)),
            primacy_runtime::spawn(reads::serve(core.clone(), waiting)),
            primacy_runtime::spawn(upkeep::run(core.clone(), leadership.clone())),
            primacy_runtime::spawn(succession::run(core.clone(), leadership.clone())),
            primacy_runtime::spawn(crate::silent_site::run(core.clone())),
            primacy_runtime::spawn(promise::run(core.clone())),
        ];
        tasks.push(if core.is_open() {
            primacy_runtime::spawn(address_proof::ask_for_call(core.clone()))
        } else {
            primacy_runtime::spawn(founding::settle(core.clone()))
        });
        Consensus(Arc::new(Inner { core, reads, leadership, tasks: Mutex::new(tasks) }))
    }

    /// The gRPC service for the other nodes.
    pub fn raft_service(&self) -> tonic::service::Routes {
        let service = RaftServer::new(RaftService(Service::new(self.0.core.clone())))
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX);
        tonic::service::Routes::new(service)
    }

    /// The Raft service for a [`Transport`] within this process.
    pub fn service(&self) -> Arc<dyn Link> {
        Arc::new(Service::new(self.0.core.clone()))
    }

    /// Opens the link to a node, so that an election finds it open. Halts this node if the other one shows that the
    /// cluster was founded anew without it.
    pub fn open_link<'a>(&'a self, peer: &'a Peer) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            // A node that is down is tried again at the next call.
            if let Ok(answer) = self.0.core.identity.identify(peer).await {
                self.0.core.heed(peer, &answer);
            }
        })
    }

    /// The id of this node's data directory.
    pub fn store_id(&self) -> u64 {
        self.0.core.identity.store_id
    }

    /// A number that tells this cluster from others with its name. It changes when the cluster is founded anew, and
    /// when its first founding node starts for the first time. None before the founding.
    pub fn cluster_id(&self) -> Option<u64> {
        self.0.core.replica().cluster_id()
    }

    /// Whether the data directory with that id belongs, or once belonged, to a node of this cluster.
    pub fn knows_store(&self, store_id: u64) -> bool {
        store_id == self.store_id() || self.0.core.replica().knows_store(store_id)
    }

    pub(crate) fn identity(&self) -> &crate::context::Identity {
        &self.0.core.identity
    }

    /// Why this node stopped taking part; none while it takes part. The process should end when this is set.
    pub fn halted(&self) -> watch::Receiver<Option<HaltReason>> {
        self.0.core.halted()
    }

    /// Whether another node has reached this process at its address. Until then it may be a copy: it knows no leader,
    /// stands for no election, and must touch no server.
    pub fn address_proof(&self) -> watch::Receiver<AddressProof> {
        self.0.core.address_proof.subscribe()
    }

    /// Returns once [`Consensus::address_proof`] is given.
    pub fn reached(&self) -> BoxFuture<'static, ()> {
        let core = self.0.core.clone();
        Box::pin(async move { core.reached().await })
    }

    /// Notes that a primary at this site does not answer. A leader there that is silent too is replaced sooner.
    pub fn suspect_site(&self, site: &primacy_core::SiteName) {
        self.0.core.suspect_site(site);
    }

    /// What this node waits for, in words: a founding, or a call. None once it takes part, and for an empty node that
    /// founds nothing.
    pub fn waiting(&self) -> Option<String> {
        self.0.core.waiting()
    }

    /// Proposes `command` as leader and waits until this node has applied it.
    ///
    /// # Errors
    /// See [`ProposeError`]. The command may be committed only after [`ProposeError::OutcomeUnknown`].
    pub fn propose(
        &self,
        command: Command,
        within: Duration,
    ) -> BoxFuture<'_, Result<CommitResult, ProposeError>> {
        Box::pin(self.0.core.propose(Proposal::from(command), within))
    }

    /// The term in which this node leads.
    ///
    /// # Errors
    /// It does not lead.
    pub fn leading_term(&self) -> Result<primacy_core::Term, ProposeError> {
        self.0.core.leading_term()
    }

    /// As [`Consensus::propose`]. With a term, the command enters the log in that term or not at all.
    pub fn propose_in(
        &self,
        term: Option<primacy_core::Term>,
        command: Command,
        within: Duration,
    ) -> BoxFuture<'_, Result<CommitResult, ProposeError>> {
        Box::pin(async move {
            let term = term.map_or_else(|| self.leading_term(), Ok)?;
            self.0.core.propose_in(term, Proposal::from(command), within).await
        })
    }

    /// Reads the state as this node has applied it, which may be old. Keep `f` short: it blocks the
    /// application of entries.
    pub fn read<R>(&self, f: impl FnOnce(&State) -> R) -> R {
        self.0.core.replica().read(f)
    }

    /// The revision of the applied state. Changes after each batch of entries that changed the state.
    pub fn revision_watch(&self) -> watch::Receiver<Revision> {
        self.0.core.replica().revisions()
    }

    /// The leader, as far as this node knows.
    pub fn leadership(&self) -> watch::Receiver<LeadershipView> {
        self.0.leadership.clone()
    }

    /// After this call, [`Consensus::read`] sees every entry that any node had committed before the call.
    /// Asks a quorum.
    ///
    /// # Errors
    /// [`ReadError`] when this node does not lead, or when no quorum confirms in time that it does.
    pub fn linearizable(&self, within: Duration) -> BoxFuture<'_, Result<(), ReadError>> {
        Box::pin(self.0.reads.linearizable(within))
    }

    /// Gives the same guarantee by the leader's lease, without a message. Holds as long as no clock of the
    /// cluster runs more than one percent faster than this node's clock.
    ///
    /// # Errors
    /// [`ReadError`] when this node does not lead, or when its lease has ended.
    pub fn lease(&self) -> impl Future<Output = Result<(), ReadError>> + Send + 'static {
        let core = self.0.core.clone();
        async move { core.read_by_lease().await }
    }

    /// Whether this node is certainly the only leader now and has applied the entries of earlier terms. The
    /// leader asks this before each action on servers. Costs one read of the clock.
    pub fn has_authority(&self) -> bool {
        self.0.core.lease().is_ok()
    }

    /// How long ago this node certainly held every committed entry of the cluster; none when it never did. In
    /// a healthy cluster that is about a heartbeat and a round trip. It grows on a node that is cut off, also
    /// when the old leader is cut off together with it.
    pub fn staleness(&self) -> Option<Duration> {
        self.0.core.staleness()
    }

    /// The nodes of the cluster. On the leader also how far each node has replicated the log.
    pub fn membership(&self) -> Membership {
        self.0.core.membership()
    }

    /// Makes the checks of a change, and changes nothing. Returns the node that it concerns.
    ///
    /// # Errors
    /// Fails with the error that these checks would give for the change itself.
    pub fn check_change(
        &self,
        wanted: change::NodeChange,
        within: Duration,
    ) -> BoxFuture<'_, Result<NodeId, ChangeError>> {
        Box::pin(change::check(self.0.core.clone(), wanted, within))
    }

    /// Adds a node without a vote, and waits until it has caught up with the log. The node must already run.
    ///
    /// # Errors
    /// [`ChangeError`]. When the node only did not catch up in time, it may already be a learner.
    pub fn add_learner(&self, node: Peer, within: Duration) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move { change::add_learner(self.0.core.clone(), node, within, Execution::Real).await })
    }

    /// Gives a learner a vote after it has caught up with the log.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub fn promote(&self, node: NodeId, within: Duration) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move { change::promote(self.0.core.clone(), node, within, Execution::Real).await })
    }

    /// Removes a node, dead or alive. A leader that removes itself steps down. No other node ever gets the
    /// id.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub fn remove(&self, node: NodeId, within: Duration) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move { change::remove(self.0.core.clone(), node, within).await })
    }

    /// Transfers leadership to `to`, or to the voter with the most recent log. Returns the new leader.
    ///
    /// # Errors
    /// [`ChangeError`].
    pub fn transfer(
        &self,
        to: Option<NodeId>,
        within: Duration,
    ) -> BoxFuture<'_, Result<LeaderHint, ChangeError>> {
        Box::pin(async move { self.0.core.transfer(to, within).await })
    }

    /// Takes a snapshot of the applied state and drops the log entries that it covers. Returns the last index
    /// in the snapshot.
    ///
    /// # Errors
    /// [`ChangeError`] when the snapshot is not finished in time.
    pub fn snapshot(&self, within: Duration) -> BoxFuture<'_, Result<u64, ChangeError>> {
        Box::pin(async move {
            let core = &self.0.core;
            let wanted = core.replica().progress_now().next;
            let stopped = |reason: String| ChangeError::Unavailable { reason };
            let mut metrics = core.raft.data_metrics();
            let taken = async {
                loop {
                    let covered = metrics.borrow_and_update().snapshot.map(|id| id.index);
                    if let Some(index) = covered.filter(|index| index + 1 >= wanted) {
                        return Ok(index);
                    }
                    // Repeated, because openraft ignores a request while it builds an older snapshot.
                    core.raft.trigger().snapshot().await.map_err(|e| stopped(e.to_string()))?;
                    let changed = primacy_runtime::timeout(SNAPSHOT_AGAIN, metrics.changed()).await;
                    changed.unwrap_or(Ok(())).map_err(|e| stopped(e.to_string()))?;
                }
            };
            let late = || Err(stopped(format!("the snapshot is not finished after {within:?}")));
            primacy_runtime::timeout(within, taken).await.unwrap_or_else(|_| late())
        })
    }

    /// Transfers leadership if this node leads, then stops. The data directory can be opened again
    /// afterwards.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let core = &self.0.core;
            if core.lease().is_ok()
                && core.membership().nodes.values().filter(|member| member.voter).count() > 1
            {
                // `transfer` logs a failure. The other nodes then elect a leader after their timeout.
                let _ = core.transfer(None, TRANSFER_WITHIN).await;
            }
            self.stop().await;
        })
    }

    /// Stops without a leadership transfer, and closes everything.
    pub fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let core = &self.0.core;
            let tasks = std::mem::take(&mut *self.0.tasks.lock());
            for task in tasks {
                task.abort();
                // The result is the cancellation that `abort` requested.
                let _ = task.await;
            }
            if let Err(error) = core.raft.shutdown().await {
                tracing::warn!(node = %core.node(), "consensus did not stop cleanly: {error}");
            }
        })
    }
}
