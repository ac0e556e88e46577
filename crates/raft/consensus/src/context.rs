//! What all parts of one node's consensus share.

use crate::address_proof::Callers;
use crate::authority::{CommitBound, commit_bound};
use crate::confirmed::Confirmations;
use crate::echo::{FollowerAnswer, FollowerClock};
use crate::leader_calls::LeaderCalls;
use crate::log_faults::{LogFaults, Matched};
use crate::machine::{Machine, Replica};
use crate::old_peers::OldPeers;
use crate::transport::IdleConnection;
use crate::{Config, HaltReason, LeaderHint, Link, Peer, Transport};
use openraft::Raft;
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftMetrics;
use parking_lot::Mutex;
use primacy_core::view::AddressProof;
use primacy_core::{Moment, NodeId, SiteName, Term};
use primacy_runtime::watch;
use primacy_storage::{Ban, Membership, NodeInfo, TypeConfig, Vote};
use primacy_wire::v1;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

pub(crate) type Metrics = RaftMetrics<TypeConfig>;

/// The link to each peer, with the peer's address.
type Links = BTreeMap<NodeId, (String, Arc<dyn Link>)>;

/// The identity of this node and its links to the peers. Created before openraft starts, because openraft's
/// network uses it.
pub(crate) struct Identity {
    pub(crate) config: Config,
    pub(crate) store_id: u64,
    /// A random number that tells this process from every other one; never 0.
    pub(crate) process: u64,
    pub(crate) replica: Arc<Replica>,
    transport: Arc<dyn Transport>,
    links: Mutex<Links>,
    pub(crate) echo: FollowerClock,
    /// The newest answer of each follower.
    heard: Mutex<BTreeMap<NodeId, FollowerAnswer>>,
    pub(crate) confirmed: Confirmations,
    pub(crate) log_faults: LogFaults,
    pub(crate) old_peers: OldPeers,
    /// The highest commit index that this node has sent to a follower, plus one.
    pub(crate) told_next: AtomicU64,
    /// The metrics of openraft, once openraft runs.
    metrics: OnceLock<WatchReceiverOf<TypeConfig, Metrics>>,
}

impl Identity {
    pub(crate) fn new(
        config: Config,
        store_id: u64,
        replica: Arc<Replica>,
        transport: Arc<dyn Transport>,
    ) -> Self {
        Self {
            config,
            store_id,
            process: primacy_runtime::random_u64().max(1),
            log_faults: LogFaults::default(),
            old_peers: OldPeers::default(),
            replica,
            transport,
            links: Mutex::default(),
            echo: FollowerClock::new(),
            heard: Mutex::default(),
            confirmed: Confirmations::default(),
            told_next: AtomicU64::new(0),
            metrics: OnceLock::new(),
        }
    }

    /// Records the clock reading in a follower's answer, and for how long that follower refuses other
    /// candidates.
    pub(crate) fn record_answer(&self, follower: NodeId, answer: &v1::AppendResponse) {
        if let Some(time) = answer.time {
            let mut heard = self.heard.lock();
            heard.insert(follower, FollowerAnswer::new(time, answer.patience_us, primacy_runtime::now()));
        }
    }

    /// How long a leader is certainly the only one after a quorum's answer. Each follower refuses other
    /// candidates for the time that it reports, by its own clock. That clock may run one percent faster.
    pub(crate) fn lease(&self) -> Duration {
        let heard = self.heard.lock();
        let patience = heard.values().filter_map(FollowerAnswer::patience);
        patience.fold(self.config.timings.election_max, Duration::min) * 99 / 100
    }

    /// The newest answer of a follower.
    pub(crate) fn heard(&self, follower: NodeId) -> Option<FollowerAnswer> {
        self.heard.lock().get(&follower).copied()
    }

    /// What this node knows as leader of `term`.
    pub(crate) fn commit_bound(&self, term: u64, now: Moment) -> Option<CommitBound> {
        commit_bound(&self.metrics.get()?.borrow_watched(), &self.confirmed, term, now)
    }

    /// What `follower` has acknowledged to this node as leader of `term`, at least.
    pub(crate) fn matched(&self, follower: NodeId, term: u64) -> Matched {
        let index = self.metrics.get().and_then(|metrics| {
            let metrics = metrics.borrow_watched();
            let of_term = metrics.replication.as_ref().filter(|_| metrics.vote.leader_id.term == term)?;
            of_term.get(&follower.0)?.map(|log_id| log_id.index)
        });
        Matched { term, index }
    }

    pub(crate) fn node(&self) -> NodeId {
        self.config.node
    }

    /// The link to `peer`. Opened again when the peer's address has changed.
    pub(crate) fn link(&self, peer: &Peer) -> Arc<dyn Link> {
        let mut links = self.links.lock();
        match links.get(&peer.id) {
            Some((address, link)) if *address == peer.address => link.clone(),
            _ => {
                let link = self.transport.link(peer);
                links.insert(peer.id, (peer.address.clone(), link.clone()));
                link
            }
        }
    }

    /// Opens an idle connection to `peer`; none when that fails. See [`Transport::idle_connection`].
    pub(crate) async fn idle_connection(&self, peer: &Peer) -> Option<IdleConnection> {
        self.transport.idle_connection(peer).await
    }

    /// Whether the host of `peer` answers and refuses a connection, because no process listens there.
    pub(crate) async fn refuses_connections(&self, peer: &Peer) -> bool {
        self.transport.refuses_connections(peer).await
    }

    pub(crate) fn header(&self, to: NodeId) -> v1::RaftHeader {
        v1::RaftHeader {
            cluster: self.config.cluster.clone(),
            from_node: self.node().0,
            to_node: to.0,
            from_store_id: self.store_id,
            to_store_id: self.replica.store_of(to).unwrap_or(0),
            refounding_index: self.replica.refounding_index(),
        }
    }
}

/// Converts a node of the membership; none when its site's name is invalid, which this program never writes.
pub(crate) fn peer(id: u64, info: &NodeInfo) -> Option<Peer> {
    let site = SiteName::new(&info.site).ok()?;
    Some(Peer { id: NodeId(id), site, address: info.address.clone() })
}

pub(crate) struct Core {
    pub(crate) identity: Arc<Identity>,
    pub(crate) raft: Raft<TypeConfig, Machine>,
    /// Whether this node answers Raft requests. False until its data directory is known to be the right one.
    open: AtomicBool,
    /// Whether another node has reached this process at its address.
    pub(crate) address_proof: watch::Sender<AddressProof>,
    pub(crate) callers: Callers,
    pub(crate) leader_calls: LeaderCalls,
    /// Until when a leader may rely on a promise that this node gave before its restart. None for a new node.
    pub(crate) promised_until: Option<Moment>,
    halted: watch::Sender<Option<HaltReason>>,
    /// What is missing to found the cluster, as of the last round of questions.
    waits_for: Mutex<Option<String>>,
    /// The term whose leadership this node is transferring. Its lease no longer counts in that term.
    pub(crate) handing_over: AtomicU64,
    /// The leader that closed its idle connection to this node by EOF; none once another such connection is
    /// open.
    pub(crate) disconnected_leader: Mutex<Option<LeaderHint>>,
    /// When this node last accepted a message of a leader.
    pub(crate) leader_heard_at: Mutex<Moment>,
    /// When a primary at the leader's site last failed to answer this node.
    pub(crate) leader_suspected_at: watch::Sender<Moment>,
    /// Allows one membership change at a time.
    pub(crate) changing: tokio::sync::Mutex<()>,
}

impl Core {
    pub(crate) fn new(identity: Arc<Identity>, raft: Raft<TypeConfig, Machine>, open: bool) -> Self {
        // Cannot fail: each identity gets one `Core`.
        let _ = identity.metrics.set(raft.metrics());
        let promised_until = open.then(|| primacy_runtime::now().after(identity.config.timings.election_max));
        // The only voter of a cluster has no other node to wait for.
        let is_alone = raft
            .metrics()
            .borrow_watched()
            .membership_config
            .membership()
            .voter_ids()
            .eq([identity.node().0]);
        let proof = if is_alone { AddressProof::Given } else { AddressProof::Missing };
        Self {
            address_proof: watch::channel(proof).0,
            callers: Callers::default(),
            leader_calls: LeaderCalls::default(),
            identity,
            raft,
            open: AtomicBool::new(open),
            promised_until,
            halted: watch::channel(None).0,
            waits_for: Mutex::default(),
            handing_over: AtomicU64::new(u64::MAX),
            disconnected_leader: Mutex::default(),
            leader_heard_at: Mutex::new(primacy_runtime::now()),
            leader_suspected_at: watch::channel(Moment(0)).0,
            changing: tokio::sync::Mutex::new(()),
        }
    }

    pub(crate) fn config(&self) -> &Config {
        &self.identity.config
    }

    pub(crate) fn node(&self) -> NodeId {
        self.identity.node()
    }

    pub(crate) fn replica(&self) -> &Replica {
        &self.identity.replica
    }

    pub(crate) fn is_open(&self) -> bool {
        self.open.load(Ordering::Acquire)
    }

    pub(crate) fn open(&self) {
        self.note_reached();
        if !self.open.swap(true, Ordering::AcqRel) {
            tracing::info!(node = %self.node(), "takes part in the cluster");
        }
    }

    pub(crate) fn waits_for(&self, lacking: Option<String>) {
        *self.waits_for.lock() = lacking;
    }

    /// What this node waits for before it takes part.
    pub(crate) fn waiting(&self) -> Option<String> {
        let proof = *self.address_proof.borrow();
        if self.is_open() || proof == AddressProof::Refuted {
            return proof.obstacle(self.node(), &self.own_address());
        }
        self.waits_for.lock().clone()
    }

    pub(crate) fn halted(&self) -> watch::Receiver<Option<HaltReason>> {
        self.halted.subscribe()
    }

    pub(crate) fn halt_reason(&self) -> Option<HaltReason> {
        self.halted.borrow().clone()
    }

    /// Stops taking part, also after a restart.
    pub(crate) fn ban(&self, ban: Ban) {
        if self.halt_reason().is_some() {
            return;
        }
        // Written first, because the process ends after the halt. A simulation has no directory.
        let dir = &self.config().data_dir;
        if !dir.as_os_str().is_empty()
            && let Err(error) = ban.store(dir)
        {
            tracing::error!(%error, "this node may take part again after a restart; do not start it");
        }
        self.halt(HaltReason::from_ban(ban, self.node()));
    }

    /// Stops taking part, for good.
    pub(crate) fn halt(&self, why: HaltReason) {
        self.open.store(false, Ordering::Release);
        self.halted.send_if_modified(|held| {
            let first = held.is_none();
            if first {
                tracing::error!(node = %self.node(), "{why}");
                *held = Some(why);
            }
            first
        });
    }

    /// Reads openraft's metrics. Keep `f` short: it blocks openraft.
    pub(crate) fn metrics<R>(&self, f: impl FnOnce(&Metrics) -> R) -> R {
        f(&self.raft.metrics().borrow_watched())
    }

    /// The leader, as far as this node knows.
    pub(crate) fn leader_hint(&self) -> Option<LeaderHint> {
        self.metrics(|m| leader_in(&m.vote, m.membership_config.membership()))
    }

    /// The leader, as far as this node knows, when it is another node.
    pub(crate) fn other_leader(&self) -> Option<LeaderHint> {
        self.leader_hint().filter(|leader| leader.id != self.node())
    }

    /// Whether this node knows that the cluster ever had a leader. Founding a cluster writes entry 0 only.
    pub(crate) fn knows_leader(&self) -> bool {
        self.metrics(|m| m.last_log_index.is_some_and(|index| index > 0) || m.last_applied.is_some())
    }
}

/// The leader that a committed vote names.
pub(crate) fn leader_in(vote: &Vote, membership: &Membership) -> Option<LeaderHint> {
    // Founding the cluster writes a committed vote of term 0, which has no leader.
    if !vote.committed || vote.leader_id.term == 0 {
        return None;
    }
    let id = vote.leader_id.voted_for;
    let peer = peer(id, membership.get_node(&id)?)?;
    Some(LeaderHint { id: peer.id, site: peer.site, address: peer.address, term: Term(vote.leader_id.term) })
}
