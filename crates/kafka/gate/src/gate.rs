//! One gate: its ports, and where it leads.

use crate::commits::Commits;
use crate::connection::{self, BrokerConnection};
use crate::context::GateContext;
use crate::fillers::FillerBudget;
use crate::peers::{GateAddresses, PEER_LOST_AFTER};
use crate::session::{Session, Stage};
use crate::switchover::Switchover;
use parking_lot::Mutex;
use primacy_base::ForeignPatterns;
use primacy_base::{Epoch, MirrorSpec, Moment, NodeId};
use primacy_kafka::ClusterAccess;
use primacy_relay::{ConnectionSlot, Counters, GateStats, Port, add};
use primacy_runtime::{Listener, Socket, now, spawn, timeout};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;

/// How long a new connection waits for a closed gate to open. A client that is refused waits longer and longer
/// before it tries again.
const WAITS_MAX: Duration = Duration::from_secs(3);

/// How long a new connection waits for a broker. Several clients take a connection that is closed before its first
/// answer for a fatal error, so this is longer than an automatic failover takes.
const CONNECTS_MAX: Duration = Duration::from_secs(30);

/// How a gate is configured.
#[derive(Clone, Debug)]
pub struct KafkaGateOptions {
    /// The group. The cluster id that clients see is derived from its name.
    pub group: String,
    /// The host that clients are told to connect to.
    pub announce: String,
    /// The ports for brokers, at least one.
    pub ports: RangeInclusive<u16>,
    /// The gate refuses further connections above this number, over all ports.
    pub connections_max: usize,
}

/// The TLS of a gate's new connections.
#[derive(Clone, Debug, Default)]
pub struct GateTls {
    /// Towards clients.
    pub clients: Option<Arc<rustls::ServerConfig>>,
    /// Towards brokers, for the connections of clients.
    pub brokers: Option<Arc<rustls::ClientConfig>>,
}

/// Where a gate leads, under which epoch, until when.
#[derive(Clone, Debug)]
pub struct Route {
    /// The epoch under which the cluster is active. Another epoch ends every connection.
    pub epoch: Epoch,
    /// The epoch before, if a switchover has ended it within [`crate::REPEATED_WITHIN`].
    pub switched_from: Option<Epoch>,
    /// The active cluster. The gate uses the login only for its own requests: clients log in themselves.
    pub cluster: ClusterAccess,
    /// May change with each route, as may the login.
    pub tls: GateTls,
    /// The end of the lease by [`primacy_runtime::now`]. From that moment on nothing passes.
    pub until: Moment,
    /// Set if answers wait for a standby.
    pub hold: Option<Arc<crate::GateHold>>,
    /// Set while a switchover waits for transactions: for how long the gate holds the beginning of a long one.
    pub transaction_hold: Option<Duration>,
}

/// A gate for Kafka, closed until it gets a route. Dropping it closes its ports and every connection.
pub struct KafkaGate {
    shared: Arc<GateState>,
    ports: Vec<Port>,
}

struct GateState {
    options: Arc<KafkaGateOptions>,
    context: Arc<GateContext>,
    counters: Arc<Counters>,
    session: watch::Sender<Option<Arc<Session>>>,
    /// Former sessions, until their last connection is closed. Locked before `session`.
    ended: Mutex<Vec<Weak<Session>>>,
    room: Arc<FillerBudget>,
    last: Mutex<Option<LastCluster>>,
    /// Until then the gate ends each connection, so that its client asks another gate.
    lost_until: watch::Sender<Moment>,
}

/// The cluster that the gate led to last.
struct LastCluster {
    bootstrap: Vec<String>,
    commits: Option<Arc<Commits>>,
}

impl KafkaGate {
    /// Accepts connections. `brokers` has one listener for each of the `ports` of `options`, in their order.
    pub fn spawn(bootstrap: Listener, brokers: Vec<Listener>, options: KafkaGateOptions) -> KafkaGate {
        let (options, session) = (Arc::new(options), watch::Sender::new(None));
        let context = Arc::<GateContext>::default();
        *context.settings_changed_at.lock() = Some(now());
        let shared = Arc::new(GateState {
            options,
            context,
            counters: Arc::default(),
            session,
            ended: Mutex::default(),
            room: Arc::default(),
            last: Mutex::default(),
            lost_until: watch::Sender::default(),
        });
        let listeners = brokers.into_iter().enumerate().map(|(port, listener)| (Some(port), listener));
        let ports = listeners.chain([(None, bootstrap)]).map(|(port, listener)| {
            let shared = shared.clone();
            Port::open(listener, shared.options.group.clone(), move |client| shared.admit(client, port))
        });
        KafkaGate { ports: ports.collect(), shared }
    }

    /// Leads to a cluster, or cuts every connection. The same cluster under the same epoch keeps the
    /// connections, and ends a pause.
    pub fn lead(&self, route: Option<Route>) {
        let GateState { options, counters, session, ended, room, .. } = &*self.shared;
        let mut ended = ended.lock();
        ended.retain(|session| session.strong_count() > 0);
        let route = route.filter(|route| now() < route.until);
        if let Some(route) = &route {
            self.shared.context.producers.follow(&options.group, route);
        }
        session.send_if_modified(|session| {
            if let Some((session, route)) = session.as_ref().zip(route.as_ref())
                && session.is_open()
                && (session.epoch, &session.access().bootstrap) == (route.epoch, &route.cluster.bootstrap)
            {
                let was_paused = session.stage() == Stage::Paused;
                session.renew(route);
                return was_paused;
            }
            if let Some(former) = session.take() {
                former.end();
                ended.push(Arc::downgrade(&former));
                tracing::info!(group = options.group, epoch = former.epoch.0, "the Kafka gate closed");
            }
            let Some(route) = route else { return false };
            tracing::info!(group = options.group, epoch = route.epoch.0, "the Kafka gate opened");
            let commits = self.shared.commits_for(&route.cluster.bootstrap);
            *session = Some(Arc::new(Session::new(
                route,
                self.shared.context.clone(),
                options.clone(),
                counters.clone(),
                room.clone(),
                commits,
            )));
            true
        });
    }

    /// Keeps clients to the topics of the group from now on, if other groups are on its clusters.
    pub fn set_scope(&self, own: &MirrorSpec, foreign: ForeignPatterns) {
        self.shared.context.set_scope(&self.shared.options.group, own, foreign);
    }

    /// Tells this gate, which is on the node `me`, which gates of its group another node has now.
    pub fn note_peers(&self, me: NodeId, reaches_cluster: bool, node: NodeId, gates: Vec<GateAddresses>) {
        let KafkaGateOptions { group, announce, ports, .. } = &*self.shared.options;
        let session = self.shared.session.borrow().clone().filter(|session| session.is_open());
        let broker_ports = session.as_ref().map(|session| {
            session.learn_brokers_early();
            session
                .brokers
                .lock()
                .owners()
                .iter()
                .zip(ports.clone())
                .filter_map(|(id, port)| Some(((*id)?, port)))
                .collect()
        });
        let own = GateAddresses {
            node: me,
            host: announce.clone(),
            ports: ports.clone(),
            is_open: session.is_some() && reaches_cluster,
            broker_ports: broker_ports.unwrap_or_default(),
            peer_ports: BTreeMap::new(),
        };
        let (mut peers, at) = (self.shared.context.peers.lock(), now());
        peers.note(own, node, gates, at);
        let is_lost = peers.is_own_lost(at);
        self.shared.lost_until.send_if_modified(|until| {
            if is_lost && *until <= at {
                let lacks = if reaches_cluster { "a lease" } else { "a way to the active cluster" };
                tracing::warn!(group, lacks, "the Kafka gate leaves its clients to other gates");
            } else if !is_lost && *until > at {
                tracing::info!(group, "the Kafka gate accepts clients again");
            }
            // The lost state expires unless a later call renews it, because a reload may end these calls.
            *until = if is_lost { at.after(PEER_LOST_AFTER) } else { at };
            is_lost
        });
    }

    /// What other gates need to announce this one, as of the last [`KafkaGate::note_peers`].
    pub fn addresses(&self) -> Option<Arc<GateAddresses>> {
        self.shared.context.peers.lock().own()
    }

    /// The transactional producers that other gates are to learn of now.
    pub fn producer_news(&self) -> Vec<crate::KnownProducer> {
        self.shared.context.producers.news()
    }

    /// Notes one that another gate has told of.
    pub fn learn_producer(&self, producer: crate::KnownProducer) {
        self.shared.context.producers.learn(producer);
    }

    /// Lets open transactions end, and then pauses. Call it again until the gate is closed.
    pub fn pause_for(&self, switchover: Switchover) {
        if let Some(session) = &*self.shared.session.borrow()
            && self.shared.context.producers.prepare(switchover, session, now())
        {
            session.pause();
        }
    }

    /// Begins no further request, and passes on the answers to the others. Connections stay open until the
    /// lease ends.
    pub fn pause(&self) {
        if let Some(session) = &*self.shared.session.borrow() {
            session.pause();
        }
    }

    /// Closes the ports, and pauses.
    pub fn drain(&self) {
        self.ports.iter().for_each(Port::close);
        self.pause();
    }

    /// Whether no request passes, and the brokers have answered every write that passed or its connection is
    /// gone. A paused gate that has lost the answer to an idempotent write is not closed. This stays true until
    /// the gate gets another route.
    pub fn is_closed(&self) -> bool {
        let ended = self.shared.ended.lock();
        self.shared.session.borrow().as_ref().is_none_or(|session| session.is_drained())
            && ended.iter().all(|session| session.strong_count() == 0)
    }

    /// Whether the gate ends each connection, so that its clients move to other gates.
    pub fn is_lost(&self) -> bool {
        now() < *self.shared.lost_until.borrow()
    }

    /// How many commits it has refused because their producers are fenced, and the transactional ids of the last hour.
    pub fn refused_commits(&self) -> (u64, Vec<String>) {
        let refused = self.shared.context.refused_commits.lock();
        (refused.total, refused.recent_ids(now()))
    }

    /// When the gate last passed a request that changes settings.
    pub fn settings_changed_at(&self) -> Option<Moment> {
        *self.shared.context.settings_changed_at.lock()
    }

    /// What the gate has counted so far.
    pub fn stats(&self) -> GateStats {
        self.shared.counters.snapshot()
    }
}

impl Drop for KafkaGate {
    fn drop(&mut self) {
        self.lead(None);
    }
}

impl GateState {
    fn commits_for(&self, bootstrap: &[String]) -> Option<Arc<Commits>> {
        let mut last = self.last.lock();
        let last = last.get_or_insert_with(|| LastCluster { bootstrap: bootstrap.to_vec(), commits: None });
        if last.bootstrap != bootstrap {
            *last = LastCluster { bootstrap: bootstrap.to_vec(), commits: Some(Arc::default()) };
        }
        last.commits.clone()
    }

    fn admit(self: &Arc<Self>, client: Socket, port: Option<usize>) {
        match self.counters.slot(self.options.connections_max) {
            Some(slot) => spawn(self.clone().serve(client, port, slot)).detach(),
            None => add(&self.counters.refused, 1),
        }
    }

    /// Ends by itself: without a broker after [`CONNECTS_MAX`], else with the session at the latest.
    async fn serve(self: Arc<Self>, client: Socket, port: Option<usize>, _slot: ConnectionSlot) {
        let connected = tokio::select! {
            biased;
            () = self.until_lost() => Ok(None),
            connected = timeout(CONNECTS_MAX, self.connect(port)) => connected,
        };
        let (session, broker) = match connected {
            Ok(Some(connected)) => connected,
            Ok(None) => return add(&self.counters.refused, 1),
            Err(_) => return add(&self.counters.unreachable, 1),
        };
        add(&self.counters.accepted, 1);
        tokio::select! {
            biased;
            () = session.is_over() => add(&self.counters.cut, 1),
            () = self.until_lost() => add(&self.counters.cut, 1),
            () = connection::serve(client, broker, port, &session) => {}
        }
    }

    async fn until_lost(&self) {
        // The gate itself holds the sender.
        let _ = self.lost_until.subscribe().wait_for(|until| now() < *until).await;
    }

    /// Connects to a broker of the active cluster, also if that changes meanwhile. None if the gate stays closed.
    async fn connect(&self, port: Option<usize>) -> Option<(Arc<Session>, BrokerConnection)> {
        let mut sessions = self.session.subscribe();
        let serves = |session: &Arc<Session>| session.serves();
        loop {
            let opened = async { sessions.wait_for(|s| s.as_ref().is_some_and(serves)).await.ok()?.clone() };
            let session = timeout(WAITS_MAX, opened).await.ok()??;
            tokio::select! {
                biased;
                () = session.reaches(|stage| stage != Stage::Serving) => {}
                () = session.is_over() => {}
                broker = connection::connect(port, &session) => return Some((session, broker)),
            }
        }
    }
}
