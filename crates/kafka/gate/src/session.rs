//! A period in which a gate leads to one cluster under one epoch, and what the gate knows of that cluster.

use crate::brokers::Brokers;
use crate::commits::Commits;
use crate::context::GateContext;
use crate::fillers::FillerBudget;
use crate::held::SeenTransactions;
use crate::ids::{self, TopicIds};
use crate::order::Sequences;
use crate::{GateHold, GateTls, KafkaGateOptions, Route};
use parking_lot::Mutex;
use primacy_base::{Epoch, Moment};
use primacy_kafka::link::TopicSelection;
use primacy_kafka::{Cluster, ClusterAccess, LinkError};
use primacy_relay::Counters;
use primacy_runtime::{now, sleep_until, spawn, timeout};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;
use tokio::sync::{OnceCell, watch};

/// How long a client waits while the gate asks the cluster for its brokers or topics.
const LOOK_UP_WITHIN: Duration = Duration::from_secs(1);

/// The gate asks for all topics no more often.
const LOOK_UP_EVERY: Duration = Duration::from_millis(500);

/// Clients repeat a refused commit many times a second.
const LOG_REFUSALS_EVERY: Duration = Duration::from_secs(10);

/// A producer that has lost its connection repeats its write within this time. Clients wait a second at most.
const REPEATS_WITHIN: Duration = Duration::from_secs(2);

/// What passes in a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Requests and answers.
    Serving,
    /// Answers alone.
    Paused,
    /// Nothing.
    Ended,
}

pub(crate) struct Session {
    pub(crate) epoch: Epoch,
    pub(crate) gate: Arc<GateContext>,
    access: Mutex<(Arc<ClusterAccess>, GateTls)>,
    /// For the gate's own requests. A slow login goes on when the request that began it has timed out.
    cluster: Mutex<Option<Cluster>>,
    pub(crate) options: Arc<KafkaGateOptions>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) cluster_id: String,
    pub(crate) brokers: Mutex<Brokers>,
    pub(crate) topic_ids: Mutex<TopicIds>,
    pub(crate) room: Arc<FillerBudget>,
    /// Set if the gate has led to another cluster before.
    pub(crate) commits: Option<Arc<Commits>>,
    hold: Mutex<Option<Arc<GateHold>>>,
    pub(crate) transactions: Arc<SeenTransactions>,
    pub(crate) sequences: Arc<Sequences>,
    refusal_logged_at: Mutex<Option<Moment>>,
    until_us: AtomicU64,
    stage: watch::Sender<Stage>,
    /// The requests that a switchover waits for.
    awaited: AtomicUsize,
    /// When the last pause began.
    paused_at: Mutex<Moment>,
    /// When a client was last left without the outcome of an idempotent write.
    unknown_outcome_at: Mutex<Option<Moment>>,
    first_look: OnceCell<()>,
    /// When the gate last asked for all topics.
    looked_up: tokio::sync::Mutex<Option<Moment>>,
    lacks_ports: Once,
    early_look: Once,
}

/// Counts a request as in flight until this guard is dropped.
pub(crate) struct InFlightGuard {
    session: Arc<Session>,
    _of_connection: Arc<()>,
    /// Set from when the broker may have an idempotent write until its client has the answer.
    pub(crate) is_write_unanswered: bool,
    pub(crate) changes_settings: bool,
}

impl InFlightGuard {
    /// Ends the request, because its answer was written to the client.
    pub(crate) fn note_answered(mut self) {
        self.is_write_unanswered = false;
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        if self.is_write_unanswered {
            self.session.note_unknown_outcome();
        }
        if self.changes_settings {
            *self.session.gate.settings_changed_at.lock() = Some(now());
        }
        self.session.awaited.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Session {
    pub(crate) fn new(
        route: Route,
        gate: Arc<GateContext>,
        options: Arc<KafkaGateOptions>,
        counters: Arc<Counters>,
        room: Arc<FillerBudget>,
        commits: Option<Arc<Commits>>,
    ) -> Session {
        Session {
            sequences: Arc::new(Sequences::new(gate.producers.copied_batches(route.epoch))),
            gate,
            room,
            commits,
            hold: Mutex::new(route.hold),
            transactions: Arc::default(),
            refusal_logged_at: Mutex::default(),
            epoch: route.epoch,
            access: Mutex::new((Arc::new(route.cluster), route.tls)),
            cluster: Mutex::default(),
            cluster_id: ids::cluster_id(&options.group),
            brokers: Mutex::new(Brokers::new(options.ports.len())),
            options,
            counters,
            topic_ids: Mutex::default(),
            until_us: AtomicU64::new(route.until.0),
            stage: watch::Sender::new(Stage::Serving),
            awaited: AtomicUsize::new(0),
            paused_at: Mutex::default(),
            unknown_outcome_at: Mutex::default(),
            first_look: OnceCell::new(),
            looked_up: tokio::sync::Mutex::default(),
            lacks_ports: Once::new(),
            early_look: Once::new(),
        }
    }

    /// Whether bytes may pass now.
    pub(crate) fn is_open(&self) -> bool {
        now() < self.until()
    }

    /// Whether requests may pass now.
    pub(crate) fn serves(&self) -> bool {
        self.is_open() && self.stage() == Stage::Serving
    }

    /// Whether no request can change the cluster any more, until the session is renewed, and no producer is known to
    /// repeat a write that the cluster may have. Another cluster would take such a write for a new one.
    pub(crate) fn is_drained(&self) -> bool {
        let is_idle = || self.awaited.load(Ordering::SeqCst) == 0;
        match self.stage() {
            Stage::Serving => false,
            Stage::Paused => is_idle() && !self.awaits_repetition(),
            Stage::Ended => is_idle(),
        }
    }

    pub(crate) fn access(&self) -> Arc<ClusterAccess> {
        self.access.lock().0.clone()
    }

    pub(crate) fn hold(&self) -> Option<Arc<GateHold>> {
        self.hold.lock().clone()
    }

    pub(crate) fn may_log_refusal(&self, at: Moment) -> bool {
        let mut last = self.refusal_logged_at.lock();
        let is_due = last.is_none_or(|last| at.since(last) >= LOG_REFUSALS_EVERY);
        if is_due {
            *last = Some(at);
        }
        is_due
    }

    pub(crate) fn tls(&self) -> GateTls {
        self.access.lock().1.clone()
    }

    pub(crate) fn stage(&self) -> Stage {
        *self.stage.borrow()
    }

    /// Lets requests pass until the end of a new lease.
    pub(crate) fn renew(&self, route: &Route) {
        *self.access.lock() = (Arc::new(route.cluster.clone()), route.tls.clone());
        self.hold.lock().clone_from(&route.hold);
        self.until_us.store(route.until.0, Ordering::SeqCst);
        self.turn_to(Stage::Serving);
    }

    pub(crate) fn pause(&self) {
        if self.stage() != Stage::Paused {
            *self.paused_at.lock() = now();
        }
        self.turn_to(Stage::Paused);
    }

    /// When this returns, no byte passes any more and every connection is being closed.
    pub(crate) fn end(&self) {
        self.until_us.store(0, Ordering::SeqCst);
        self.turn_to(Stage::Ended);
    }

    /// Returns when the session is in that stage.
    pub(crate) async fn reaches(&self, wanted: impl Fn(Stage) -> bool) {
        // The session itself holds the sender.
        let _ = self.stage.subscribe().wait_for(|stage| wanted(*stage)).await;
    }

    /// Returns when the session or its lease has ended.
    pub(crate) async fn is_over(&self) {
        while self.is_open() {
            tokio::select! {
                () = self.reaches(|stage| stage == Stage::Ended) => return,
                () = sleep_until(self.until()) => {}
            }
        }
    }

    /// Begins a request, unless the session is paused. The request is counted before the stage is read, so no
    /// request begins once the session counts as drained.
    pub(crate) fn begin(self: &Arc<Self>, of_connection: &Arc<()>) -> Option<InFlightGuard> {
        self.awaited.fetch_add(1, Ordering::SeqCst);
        let awaited = InFlightGuard {
            session: self.clone(),
            _of_connection: of_connection.clone(),
            is_write_unanswered: false,
            changes_settings: false,
        };
        (self.stage() == Stage::Serving).then_some(awaited)
    }

    /// Notes that a client will repeat an idempotent write which the cluster may have.
    pub(crate) fn note_unknown_outcome(&self) {
        *self.unknown_outcome_at.lock() = Some(now());
    }

    /// The port that clients get for a broker.
    pub(crate) fn port_of(&self, broker: i32) -> u16 {
        let KafkaGateOptions { ports, group, .. } = &*self.options;
        let port = self.brokers.lock().port_of(broker).unwrap_or_else(|| {
            self.lacks_ports.call_once(|| {
                tracing::error!(group, broker, "clients cannot reach this broker, because the gate has fewer ports than the cluster has brokers: widen `ports` in node.toml and restart this node");
            });
            0
        });
        ports.clone().nth(port).unwrap_or(*ports.start())
    }

    /// Learns the brokers before the first client of the session is connected. Clients of the previous cluster
    /// come to the ports of brokers at once.
    pub(crate) async fn learn_brokers(&self) {
        self.first_look.get_or_init(|| self.look_up(TopicSelection::None)).await;
    }

    /// Learns the brokers in the background. A gate without clients must know which of its ports are spare.
    pub(crate) fn learn_brokers_early(self: &Arc<Self>) {
        self.early_look.call_once(|| {
            let session = self.clone();
            let looking = async move {
                tokio::select! {
                    () = session.is_over() => {}
                    () = session.learn(TopicSelection::None) => {}
                }
            };
            spawn(looking).detach();
        });
    }

    /// Learns the ids of all topics, because a client may have learnt an id from another gate or cluster.
    pub(crate) async fn learn_topics(&self) {
        let mut looked_up = self.looked_up.lock().await;
        if looked_up.is_none_or(|at| now().since(at) >= LOOK_UP_EVERY) {
            self.look_up(TopicSelection::All).await;
            *looked_up = Some(now());
        }
    }

    /// Asks the cluster as the node's own user.
    pub(crate) async fn ask<T, F: Future<Output = Result<T, LinkError>>>(
        &self,
        question: impl FnOnce(Cluster) -> F,
    ) -> Result<T, LinkError> {
        let cluster = match &mut *self.cluster.lock() {
            Some(cluster) => cluster.clone(),
            none => none.insert(Cluster::new(ClusterAccess::clone(&self.access()))?).clone(),
        };
        let answer = question(cluster.clone()).await;
        match &answer {
            // A reload may have brought another login.
            Err(LinkError::Authentication { .. } | LinkError::Tls { .. }) => *self.cluster.lock() = None,
            Err(_) => cluster.turn(),
            Ok(_) => {}
        }
        answer
    }

    /// If this fails, the gate learns the same later from the answers to clients.
    async fn look_up(&self, wanted: TopicSelection<'_>) {
        let _ = timeout(LOOK_UP_WITHIN, self.learn(wanted)).await;
    }

    async fn learn(&self, wanted: TopicSelection<'_>) {
        let Ok(topology) = self.ask(|cluster| async move { cluster.topology(wanted).await }).await else {
            return;
        };
        self.brokers.lock().replace(topology.brokers.into_iter().map(|(id, b)| (id, b.address)).collect());
        let mut ids = self.topic_ids.lock();
        for (name, topic) in topology.topics.iter() {
            ids.learn(name, topic.id);
        }
    }

    /// Whether the present pause may hold up the repetition of a write whose outcome is unknown.
    fn awaits_repetition(&self) -> bool {
        let (paused_at, unknown_at) = (*self.paused_at.lock(), *self.unknown_outcome_at.lock());
        unknown_at.is_some_and(|unknown_at| paused_at < unknown_at.after(REPEATS_WITHIN))
    }

    fn until(&self) -> Moment {
        Moment(self.until_us.load(Ordering::SeqCst))
    }

    fn turn_to(&self, next: Stage) {
        self.stage.send_if_modified(|stage| std::mem::replace(stage, next) != next);
    }
}
