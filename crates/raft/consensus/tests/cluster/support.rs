//! Nodes for tests. Each runs in its own runtime: ending the runtime ends the node as a kill would.

use primacy_consensus::{Config, Consensus, Grpc, HaltReason, Peer, StartError, Timings, Transport};
use primacy_core::{Command, NodeId, SiteName, State, Term, WallTime};
use primacy_wire::v1;
use std::future::Future;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio_stream::wrappers::TcpListenerStream;
use tracing_subscriber::EnvFilter;

/// The time limit for everything that must happen.
pub(crate) const SOON: Duration = Duration::from_secs(30);

pub(crate) const TIMINGS: Timings = Timings {
    heartbeat: Duration::from_millis(100),
    election_min: Duration::from_millis(400),
    election_max: Duration::from_millis(800),
};

/// Waits until `probe` succeeds. Panics with its last error after [`SOON`].
pub(crate) async fn eventually<T>(what: &str, mut probe: impl AsyncFnMut() -> Result<T, String>) -> T {
    let began = Instant::now();
    loop {
        match probe().await {
            Ok(value) => return value,
            Err(why) if began.elapsed() > SOON => panic!("{what}: {why}"),
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
}

/// A command that a test can find again in the state. `n` must rise.
pub(crate) fn mark(n: u64) -> Command {
    Command::AssumeLeadership {
        node: NodeId(n),
        term: Term(n),
        lease_ttl_us: 0,
        longer_are_over: false,
        knows_short_leases: true,
        at: WallTime(n),
    }
}

/// The marks in a state, in order.
pub(crate) fn marks(state: &State) -> Vec<u64> {
    let events = state.events.iter().flat_map(|batch| &batch.events);
    events
        .filter_map(|event| match event {
            primacy_core::Event::LeadershipAssumed { node, .. } => Some(node.0),
            _ => None,
        })
        .collect()
}

pub(crate) fn peer(id: u64, address: &str) -> Peer {
    Peer { id: NodeId(id), site: SiteName::new(format!("site-{id}")).unwrap(), address: address.to_owned() }
}

fn free_address() -> String {
    format!("127.0.0.1:{}", primacy_testbed::ports::free().unwrap())
}

pub(crate) struct Node {
    pub(crate) consensus: Consensus,
    runtime: Option<Runtime>,
}

impl Node {
    /// Ends the node and its connections at once, as SIGKILL would.
    pub(crate) fn kill(mut self) {
        self.end();
    }

    fn end(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }

    pub(crate) async fn shutdown(mut self) {
        self.consensus.shutdown().await;
        self.end();
    }

    pub(crate) fn leads(&self) -> bool {
        self.consensus.has_authority()
    }

    pub(crate) fn term(&self) -> Term {
        self.consensus.leadership().borrow().term
    }

    pub(crate) fn marks(&self) -> Vec<u64> {
        self.consensus.read(marks)
    }

    pub(crate) async fn halted(&self) -> HaltReason {
        let mut halted = self.consensus.halted();
        tokio::time::timeout(SOON, halted.wait_for(Option::is_some)).await.expect("halts").unwrap();
        halted.borrow().clone().unwrap()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.end();
    }
}

/// The configuration of a cluster, from which nodes are started one by one.
pub(crate) struct ClusterSetup {
    dirs: tempfile::TempDir,
    pub(crate) founding: Vec<Peer>,
    pub(crate) snapshot_every: u64,
    transport: Arc<dyn Fn(u64) -> Arc<dyn Transport>>,
}

impl ClusterSetup {
    pub(crate) fn new(nodes: u64) -> Self {
        Self::over(nodes, |_| Arc::new(Grpc(Arc::new(primacy_consensus::Plain))))
    }

    pub(crate) fn over(nodes: u64, transport: impl Fn(u64) -> Arc<dyn Transport> + 'static) -> Self {
        // A test that fails prints this log. Another test may have installed the subscriber already.
        let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| "primacy_consensus=info".into());
        let _ = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false).try_init();
        let founding = (1..=nodes).map(|id| peer(id, &free_address())).collect();
        let dirs = tempfile::tempdir().unwrap();
        Self { dirs, founding, snapshot_every: 10_000, transport: Arc::new(transport) }
    }

    pub(crate) fn dir(&self, id: u64) -> PathBuf {
        self.dirs.path().join(format!("node-{id}"))
    }

    pub(crate) fn config(&self, id: u64) -> Config {
        let me = self.founding.iter().find(|peer| peer.id.0 == id).cloned();
        let me = me.unwrap_or_else(|| peer(id, &free_address()));
        Config {
            node: me.id,
            site: me.site,
            address: me.address,
            cluster: "test".to_owned(),
            founding: self.founding.clone(),
            needs_all_founders: false,
            timings: TIMINGS,
            data_dir: self.dir(id),
            snapshot_every: self.snapshot_every,
        }
    }

    pub(crate) async fn start(&self, id: u64) -> Node {
        self.try_start(self.config(id)).await.unwrap()
    }

    /// Starts a node and serves its requests. Waits while a killed node still holds the lock of the data
    /// directory.
    pub(crate) async fn try_start(&self, config: Config) -> Result<Node, StartError> {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        let transport = (self.transport)(config.node.0);
        let began = Instant::now();
        let started = loop {
            let start = Consensus::start_over(config.clone(), transport.clone());
            match runtime.spawn(start).await.unwrap() {
                Err(StartError::Storage(in_use))
                    if in_use.to_string().contains("lock") && began.elapsed() < SOON =>
                {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                started => break started,
            }
        };
        let consensus = match started {
            Ok(consensus) => consensus,
            Err(error) => {
                runtime.shutdown_background();
                return Err(error);
            }
        };
        let address: SocketAddr = config.address.parse().unwrap();
        let service = consensus.raft_service();
        runtime.spawn(async move {
            let listener = loop {
                match tokio::net::TcpListener::bind(address).await {
                    Ok(listener) => break listener,
                    Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
                }
            };
            let incoming = TcpListenerStream::new(listener);
            tonic::transport::Server::builder().add_routes(service).serve_with_incoming(incoming).await
        });
        Ok(Node { consensus, runtime: Some(runtime) })
    }

    pub(crate) async fn start_all(&self) -> Vec<Node> {
        let mut nodes = vec![];
        for peer in &self.founding {
            nodes.push(self.start(peer.id.0).await);
        }
        nodes
    }
}

/// The index of the node that is certainly the leader.
pub(crate) async fn leader(nodes: &[Node]) -> usize {
    eventually("a leader", async || nodes.iter().position(Node::leads).ok_or("none leads".to_owned())).await
}

pub(crate) async fn propose(node: &Node, n: u64) {
    node.consensus.propose(mark(n), SOON).await.unwrap();
}

/// Waits until each of the nodes holds exactly the wanted marks.
pub(crate) async fn all_hold(nodes: &[&Node], wanted: &[u64]) {
    for node in nodes {
        eventually("the same marks everywhere", async || {
            let held = node.marks();
            if held == wanted {
                Ok(())
            } else {
                Err(format!("{:?} holds {held:?}, not {wanted:?}", node.consensus))
            }
        })
        .await;
    }
}

/// Waits until `node`, whose id is `asked`, has registered the data directory of node `id`. Asks as node `id`
/// would.
pub(crate) async fn registered(node: &Node, asked: u64, id: u64) {
    let header = v1::RaftHeader {
        cluster: "test".to_owned(),
        from_node: id,
        to_node: asked,
        from_store_id: 99,
        to_store_id: 0,
        refounding_index: 0,
    };
    eventually("registration", async || {
        let request = v1::IdentifyRequest { header: Some(header.clone()), ..Default::default() };
        let answer = node.consensus.service().identify(request).await.map_err(|e| e.to_string())?;
        answer.registered_store_id.map(drop).ok_or("not registered".to_owned())
    })
    .await;
}

/// Fails when `future` takes longer than [`SOON`].
pub(crate) async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(SOON, future).await.unwrap_or_else(|_| panic!("{what}: not within {SOON:?}"))
}
