//! A network in memory whose directions can be cut. A message that is sent during a cut arrives after the cut
//! has healed, as TCP would deliver it, unless its sender has given up.

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use primacy_consensus::{Consensus, IdleConnection, Link, Peer, Replies, Reply, Requests, Transport};
use primacy_runtime::watch;
use primacy_wire::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tonic::Status;

type Cuts = BTreeSet<(u64, u64)>;

#[derive(Clone)]
pub(crate) struct Mesh {
    services: Arc<Mutex<BTreeMap<u64, Arc<dyn Link>>>>,
    cuts: watch::Sender<Cuts>,
    /// How often all idle connections were ended.
    idle_closes: watch::Sender<u64>,
    /// From which node to which one an idle connection was opened.
    idle_opened: Arc<Mutex<BTreeSet<(u64, u64)>>>,
    /// The nodes whose requests with entries are delayed, in both directions. Heartbeats pass.
    entries_held: watch::Sender<Vec<u64>>,
    /// The node whose process exits, and the nodes whose connections it has accepted since.
    exiting: Arc<Mutex<(u64, BTreeSet<u64>)>>,
    /// Whether the next vote that is granted is lost on its way.
    loses_vote: Arc<AtomicBool>,
}

impl Mesh {
    pub(crate) fn new() -> Self {
        Self {
            services: Arc::default(),
            cuts: watch::channel(Cuts::new()).0,
            idle_closes: watch::channel(0).0,
            entries_held: watch::channel(Vec::new()).0,
            idle_opened: Arc::default(),
            exiting: Arc::default(),
            loses_vote: Arc::default(),
        }
    }

    pub(crate) fn transport(&self, from: u64) -> Arc<dyn Transport> {
        Arc::new(NodeTransport { mesh: self.clone(), from })
    }

    pub(crate) fn join(&self, id: u64, consensus: &Consensus) {
        self.services.lock().insert(id, consensus.service());
    }

    pub(crate) fn leave(&self, id: u64) {
        self.services.lock().remove(&id);
        self.idle_opened.lock().retain(|(from, _)| *from != id);
    }

    /// Cuts the nodes of `side` off from all other nodes, in both directions.
    pub(crate) fn isolate(&self, side: &[u64], nodes: u64) {
        self.cuts.send_if_modified(|cuts| {
            for other in (1..=nodes).filter(|other| !side.contains(other)) {
                cuts.extend(side.iter().flat_map(|id| [(*id, other), (other, *id)]));
            }
            true
        });
    }

    /// Ends every idle connection by EOF, as a server may.
    pub(crate) fn close_idle_connections(&self) {
        self.idle_closes.send_if_modified(|times| {
            *times += 1;
            true
        });
    }

    /// The process of a node exits slowly. It ends the idle connections by EOF, and still accepts one connection
    /// of each node. It resets the next idle connections, and refuses all others.
    pub(crate) fn exit_slowly(&self, id: u64) {
        *self.exiting.lock() = (id, BTreeSet::new());
        self.leave(id);
        self.close_idle_connections();
    }

    /// How many nodes have opened an idle connection to that node.
    pub(crate) fn idle_connections(&self, id: u64) -> usize {
        self.idle_opened.lock().iter().filter(|(_, to)| *to == id).count()
    }

    /// Delays entries and lets heartbeats pass, as a slow disk would.
    pub(crate) fn hold_entries_of(&self, nodes: &[u64]) {
        self.entries_held.send(nodes.to_vec());
    }

    pub(crate) fn lose_next_vote(&self) {
        self.loses_vote.store(true, Ordering::SeqCst);
    }

    pub(crate) fn heal(&self) {
        self.cuts.send(Cuts::new());
        self.entries_held.send(Vec::new());
    }
}

struct NodeTransport {
    mesh: Mesh,
    from: u64,
}

impl NodeTransport {
    fn way(&self, peer: &Peer) -> MeshLink {
        MeshLink { mesh: self.mesh.clone(), from: self.from, to: peer.id.0 }
    }
}

impl Transport for NodeTransport {
    fn link(&self, peer: &Peer) -> Arc<dyn Link> {
        Arc::new(self.way(peer))
    }

    fn idle_connection(&self, peer: &Peer) -> BoxFuture<'static, Option<IdleConnection>> {
        let way = self.way(peer);
        async move {
            way.pass(way.from, way.to).await;
            if way.mesh.exiting.lock().0 == way.to {
                return Some(async { false }.boxed());
            }
            let mut ended = way.mesh.idle_closes.subscribe();
            let before = *ended.borrow();
            way.mesh.idle_opened.lock().insert((way.from, way.to));
            Some(async move { ended.wait_for(|times| *times > before).await.is_ok() }.boxed())
        }
        .boxed()
    }

    /// Only a process that exits refuses connections. A node that is cut off does not answer.
    fn refuses_connections(&self, peer: &Peer) -> BoxFuture<'static, bool> {
        let way = self.way(peer);
        async move {
            way.pass(way.from, way.to).await;
            let mut exiting = way.mesh.exiting.lock();
            exiting.0 == way.to && !exiting.1.insert(way.from)
        }
        .boxed()
    }
}

/// The two directions between one node and another.
#[derive(Clone)]
struct MeshLink {
    mesh: Mesh,
    from: u64,
    to: u64,
}

impl MeshLink {
    async fn pass(&self, from: u64, to: u64) {
        let mut cuts = self.mesh.cuts.subscribe();
        // Cannot fail: the mesh outlives its messages.
        let _ = cuts.wait_for(|cuts| !cuts.contains(&(from, to))).await;
    }

    async fn pass_entries(&self, request: &v1::AppendRequest) {
        if !request.entries.is_empty() {
            let mut held = self.mesh.entries_held.subscribe();
            let _ = held.wait_for(|held| !held.contains(&self.from) && !held.contains(&self.to)).await;
        }
    }

    fn service(&self) -> Result<Arc<dyn Link>, Status> {
        let service = self.mesh.services.lock().get(&self.to).cloned();
        service.ok_or_else(|| Status::unavailable("connection refused"))
    }

    fn call<Q, A>(
        &self,
        request: Q,
        ask: impl FnOnce(Arc<dyn Link>, Q) -> Reply<A> + Send + 'static,
    ) -> Reply<A>
    where
        Q: Send + 'static,
        A: Send + 'static,
    {
        let way = self.clone();
        async move {
            way.pass(way.from, way.to).await;
            let answer = ask(way.service()?, request).await;
            way.pass(way.to, way.from).await;
            answer
        }
        .boxed()
    }

    fn there<T: Send + 'static>(&self, stream: Requests<T>) -> Requests<T> {
        let way = self.clone();
        let pass = move |item| {
            let way = way.clone();
            async move {
                way.pass(way.from, way.to).await;
                item
            }
        };
        stream.then(pass).boxed()
    }

    fn back<T: Send + 'static>(&self, stream: Replies<T>) -> Replies<T> {
        let way = self.clone();
        let pass = move |item| {
            let way = way.clone();
            async move {
                way.pass(way.to, way.from).await;
                item
            }
        };
        stream.then(pass).boxed()
    }
}

impl Link for MeshLink {
    fn append(&self, requests: Requests<v1::AppendRequest>) -> Reply<Replies<v1::AppendResponse>> {
        let way = self.clone();
        let held = self.clone();
        let requests = requests.then(move |request| {
            let way = held.clone();
            async move {
                way.pass_entries(&request).await;
                request
            }
        });
        self.call(self.there(requests.boxed()), move |link, requests| {
            async move { Ok(way.back(link.append(requests).await?)) }.boxed()
        })
    }

    fn append_once(&self, request: v1::AppendRequest) -> Reply<v1::AppendResponse> {
        let way = self.clone();
        self.call(request, move |link, request| {
            async move {
                way.pass_entries(&request).await;
                link.append_once(request).await
            }
            .boxed()
        })
    }

    fn vote(&self, request: v1::VoteRequest) -> Reply<v1::VoteResponse> {
        let loses_vote = self.mesh.loses_vote.clone();
        let answer = self.call(request, |link, request| link.vote(request));
        async move {
            let answer = answer.await?;
            if answer.granted && loses_vote.swap(false, Ordering::SeqCst) {
                return Err(Status::unavailable("the answer was lost"));
            }
            Ok(answer)
        }
        .boxed()
    }

    fn pre_vote(&self, request: v1::VoteRequest) -> Reply<v1::VoteResponse> {
        self.call(request, |link, request| link.pre_vote(request))
    }

    fn install_snapshot(
        &self,
        parts: Requests<v1::InstallSnapshotRequest>,
    ) -> Reply<v1::InstallSnapshotResponse> {
        self.call(self.there(parts), |link, parts| link.install_snapshot(parts))
    }

    fn transfer_leader(&self, request: v1::TransferLeaderRequest) -> Reply<v1::TransferLeaderResponse> {
        self.call(request, |link, request| link.transfer_leader(request))
    }

    fn identify(&self, request: v1::IdentifyRequest) -> Reply<v1::IdentifyResponse> {
        self.call(request, |link, request| link.identify(request))
    }
}
