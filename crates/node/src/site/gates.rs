//! The gates of this node: where each leads, and what its replies wait for.
//!
//! A gate is open only while the group serves: it is closed from the start of a transition until the new
//! primary accepts writes. A gate needs a lease if it holds replies, or if it is the only fence, as for
//! endpoints and Kafka. A Redis gate that passes replies at once needs none: the fence quorum protects it, and a
//! failure of the coordinator nodes must not stop clients.
//!
//! When a transition begins, a held reply may be the only copy of an element that a client popped from the
//! old primary. So the gate passes on a held reply once the new primary is known to have its writes. After a
//! switchover the new primary has everything that the old one answered. After a failover it has what lies
//! before the offset at which its new history begins.

mod copy;
mod kafka;
mod replies;

use super::covered::DurableOffset;
use super::{Intent, SiteServices, intent};
use copy::Source;
use futures::future::{BoxFuture, try_join_all};
use metrics::{counter, gauge};
use parking_lot::{Mutex, MutexGuard};
use primacy_config::{GateConfig, NodeConfig};
use primacy_core::{Epoch, Group, GroupName, Moment, Phase, Proof, RepliesOn, Transition};
use primacy_gate::{
    DurabilityTracker, EVERYTHING, Gate, GateOptions, GateStats, NewScanner, RelayMode, StreamEnd, Upstream,
};
use primacy_kafka_gate::KafkaGate;
use primacy_redis::StreamOffset;
use primacy_runtime::{Task, spawn, watch};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Once};
use std::time::Duration;
use tokio::net::TcpListener;
use tracing::error;

/// How long connecting to the primary may take: two lost packets, which TCP sends again after one second and
/// three.
const CONNECT_WITHIN: Duration = Duration::from_secs(4);
/// How long a client keeps its connection after Redis has closed it, while the client sends nothing.
const LEFT_OPEN_MAX: Duration = Duration::from_secs(30);
/// Held replies time out after 15 s. This bounds the wait for the primary's answer about its stream, and the
/// wait until the stream is durable up to there: several times what a change of witness takes.
const HELD_MAX: Duration = Duration::from_secs(15);
/// How long connections stay open during a transition. A switchover that takes longer is rolled back.
const SWITCH_MAX: Duration = Duration::from_secs(3);

/// The gates of a node.
#[derive(Default)]
pub(crate) struct Gates {
    entrances: BTreeMap<GroupName, Vec<Entrance>>,
    followed: Mutex<BTreeMap<GroupName, ReplyWait>>,
}

struct Entrance {
    config: GateConfig,
    reported: Once,
    relay: Relay,
}

enum Relay {
    Tcp(TcpGate),
    Kafka(KafkaGate),
}

/// A gate to Redis or an endpoint.
struct TcpGate {
    upstream: watch::Sender<Option<Upstream>>,
    gate: Gate,
}

impl Entrance {
    /// Whether the clients of the group could not use this gate.
    fn is_unusable(&self, group: &Group) -> bool {
        let Some(primacy_config::Problem { key, reason, remedy }) =
            self.config.unusable_for(&group.spec.kind)
        else {
            return false;
        };
        self.reported.call_once(|| {
            let listen = self.config.listen;
            error!(group = %group.spec.name, %listen, "the gate stays closed: {key}: {reason}; {remedy}, and restart this node");
        });
        true
    }

    fn close(&self) {
        match &self.relay {
            Relay::Tcp(gate) => gate.lead(None),
            Relay::Kafka(gate) => gate.lead(None),
        }
    }

    fn is_closed(&self) -> bool {
        match &self.relay {
            Relay::Tcp(tcp) => tcp.gate.is_closed(),
            Relay::Kafka(gate) => gate.is_closed(),
        }
    }

    fn stats(&self) -> GateStats {
        match &self.relay {
            Relay::Tcp(tcp) => tcp.gate.stats(),
            Relay::Kafka(gate) => gate.stats(),
        }
    }
}

impl TcpGate {
    fn open(config: &GateConfig, listener: TcpListener) -> TcpGate {
        let (upstream, led) = watch::channel(None);
        let options = GateOptions {
            name: format!("{}@{}", config.group, config.listen),
            proxy_protocol: config.proxy_protocol,
            connections_max: config.connections_max,
            connect_within: CONNECT_WITHIN,
            left_open_max: LEFT_OPEN_MAX,
        };
        TcpGate { upstream, gate: Gate::spawn(listener, led, options) }
    }

    fn lead(&self, upstream: Option<&Upstream>) {
        self.upstream.send_if_modified(|led| {
            let news = !same(led.as_ref(), upstream);
            if news {
                *led = upstream.cloned();
            }
            news
        });
    }

    /// Lets nothing but held replies pass where the gate holds replies, and cuts the other connections.
    fn lead_away(&self, passing: RelayMode, at: Moment) {
        let led = self.upstream.borrow().clone().filter(|upstream| upstream.hold.is_some());
        let leaving = led.map(|upstream| {
            let latest = at.after(SWITCH_MAX);
            let until = if upstream.passing == RelayMode::All {
                upstream.until.min(Some(latest))
            } else {
                upstream.until
            };
            Upstream { passing, until, ..upstream }
        });
        self.lead(leaving.as_ref());
    }
}

/// Where the gates of a group lead.
enum Destination {
    To(Upstream),
    /// Away from the old primary, which another member replaces. Held replies may still pass.
    Away(RelayMode),
    Nowhere,
}

/// What the replies of a group wait for. When it changes, the new tracker takes over the held replies.
struct ReplyWait {
    epoch: Epoch,
    on: RepliesOn,
    since: Moment,
    tracker: Arc<dyn DurabilityTracker>,
    covered: Arc<DurableOffset>,
    /// The replication id of the history that the offsets belong to.
    replid: String,
    /// `None` once the primary is lost. From then on the next primary's history decides which replies are
    /// durable.
    following: Option<Task<()>>,
}

impl ReplyWait {
    /// Marks as durable what the next primary has, if it continues the same history.
    fn hand_over(&self, group: &Group) {
        let Some(primary) = group.primary.as_ref().filter(|p| p.epoch != self.epoch) else { return };
        if primary.lineage.previous.as_ref() != Some(&self.replid) {
            return;
        }
        // In a switchover the old primary is fenced, and the new one is promoted only after it has read the
        // last byte.
        let is_complete = |t: &Transition| t.planned && matches!(t.proof, Some(Proof::Acknowledged { .. }));
        let has_all = group.promotion().is_some_and(is_complete);
        self.covered.raise(if has_all { EVERYTHING } else { primary.lineage.start.offset_bytes });
    }
}

impl Gates {
    /// Opens the ports. No gate has an upstream yet.
    ///
    /// # Errors
    /// The address that cannot be bound, and why.
    pub(crate) async fn open(node: &NodeConfig) -> Result<Gates, (SocketAddr, io::Error)> {
        let bind = async |address| TcpListener::bind(address).await.map_err(|e| (address, e));
        let mut entrances: BTreeMap<GroupName, Vec<Entrance>> = BTreeMap::new();
        for config in &node.gates {
            let listener = bind(config.listen).await?;
            let relay = match kafka::options(config, &node.kafka) {
                None => Relay::Tcp(TcpGate::open(config, listener)),
                Some(options) => {
                    let brokers = try_join_all(config.broker_addresses().map(&bind)).await?;
                    Relay::Kafka(KafkaGate::spawn(listener, brokers, options))
                }
            };
            let entrance = Entrance { config: config.clone(), reported: Once::new(), relay };
            entrances.entry(config.group.clone()).or_default().push(entrance);
        }
        Ok(Gates { entrances, followed: Mutex::default() })
    }

    /// Whether this node has a gate of that group.
    pub(crate) fn has(&self, group: &GroupName) -> bool {
        self.entrances.contains_key(group)
    }

    /// Records the metrics of the gates.
    pub(crate) fn record(&self) {
        for (group, entrances) in &self.entrances {
            for entrance in entrances {
                let stats = entrance.stats();
                let labels = [("group", group.to_string()), ("listen", entrance.config.listen.to_string())];
                gauge!("primacy_gate_connections", &labels).set(stats.open as f64);
                gauge!("primacy_gate_held_bytes", &labels).set(stats.held_bytes as f64);
                counter!("primacy_gate_accepted_total", &labels).absolute(stats.accepted_total);
                counter!("primacy_gate_refused_total", &labels).absolute(stats.refused_total);
                counter!("primacy_gate_unreachable_total", &labels).absolute(stats.unreachable_total);
                counter!("primacy_gate_cut_total", &labels).absolute(stats.cut_total);
                counter!("primacy_gate_sent_bytes_total", &labels).absolute(stats.sent_bytes_total);
                counter!("primacy_gate_received_bytes_total", &labels).absolute(stats.received_bytes_total);
                counter!("primacy_gate_barriers_total", &labels).absolute(stats.barriers_total);
                counter!("primacy_gate_barriers_failed_total", &labels).absolute(stats.barriers_failed_total);
            }
        }
    }

    /// Closes the gates of a removed group.
    pub(super) fn close(&self, group: &GroupName) {
        self.entrances.get(group).into_iter().flatten().for_each(Entrance::close);
        self.followed().remove(group);
    }

    /// Whether anything may still pass through the group's gates on this node.
    pub(super) fn are_open(&self, group: &GroupName) -> bool {
        self.entrances.get(group).is_some_and(|entrances| !entrances.iter().all(Entrance::is_closed))
    }

    /// Makes the gates of a group match its state. Returns whether they lead to a primary.
    pub(super) fn follow(
        &self,
        services: &Arc<SiteServices>,
        name: &GroupName,
        group: &Group,
        at: Moment,
    ) -> bool {
        let Some(entrances) = self.entrances.get(name) else { return false };
        self.hand_over(name, group);
        let way = self.way(services, name, group, at);
        let mut leads = false;
        for entrance in entrances {
            match (&entrance.relay, &way) {
                _ if entrance.is_unusable(group) => entrance.close(),
                (Relay::Kafka(gate), _) => leads |= kafka::follow(gate, services, group, at),
                (Relay::Tcp(gate), Destination::To(upstream)) => {
                    gate.lead(Some(upstream));
                    leads = true;
                }
                (Relay::Tcp(gate), Destination::Away(passing)) => gate.lead_away(*passing, at),
                (Relay::Tcp(gate), Destination::Nowhere) => gate.lead(None),
            }
        }
        leads
    }

    /// Where the gates to Redis or an endpoint lead.
    fn way(&self, services: &Arc<SiteServices>, name: &GroupName, group: &Group, at: Moment) -> Destination {
        let held = group.spec.holds_replies();
        match intent(group) {
            Intent::None => {}
            Intent::Planned if held => return Destination::Away(RelayMode::Replies),
            Intent::Unplanned if held => {
                self.stop_following(name);
                return Destination::Away(RelayMode::HeldReplies);
            }
            Intent::Planned | Intent::Unplanned => return Destination::Nowhere,
        }
        if let Some(t) = group.transition.as_ref().filter(|t| t.phase == Phase::Redirect) {
            // Not open yet. The copy of the new stream is followed from now on, so that its offset is known
            // when the gate opens.
            if held && group.replies_on() != RepliesOn::NoNode {
                self.tracker(services, name, group, at);
            }
            return Destination::Away(if t.planned { RelayMode::Replies } else { RelayMode::HeldReplies });
        }
        self.upstream(services, name, group, held, at).map_or(Destination::Nowhere, Destination::To)
    }

    fn upstream(
        &self,
        services: &Arc<SiteServices>,
        name: &GroupName,
        group: &Group,
        held: bool,
        at: Moment,
    ) -> Option<Upstream> {
        let primary = group.primary.as_ref()?;
        let target = group.spec.member(&primary.member)?;
        let (until, hold) = if group.spec.gates_need_lease() {
            let until = services.leases.until(name, primary.epoch, at)?;
            (Some(until), if held { Some(self.tracker(services, name, group, at)?) } else { None })
        } else {
            (None, None)
        };
        let (epoch, target) = (primary.epoch, target.address.clone());
        let is_readable = group.spec.is_redis() && !target.tls;
        let scanner = is_readable.then_some(replies::scanner as NewScanner);
        Some(Upstream { epoch, target, until, hold, passing: RelayMode::All, scanner })
    }

    /// Once another primary has taken over, decides which replies of the old one are durable.
    fn hand_over(&self, name: &GroupName, group: &Group) {
        if let Some(followed) = self.followed().get(name) {
            followed.hand_over(group);
        }
    }

    /// From now on only the next primary's history makes replies durable.
    fn stop_following(&self, name: &GroupName) {
        if let Some(followed) = self.followed().get_mut(name) {
            followed.following = None;
        }
    }

    fn followed(&self) -> MutexGuard<'_, BTreeMap<GroupName, ReplyWait>> {
        self.followed.lock()
    }

    /// What replies wait for under the current epoch. `None` when there has been no copy of the stream
    /// for too long.
    fn tracker(
        &self,
        services: &Arc<SiteServices>,
        name: &GroupName,
        group: &Group,
        at: Moment,
    ) -> Option<Arc<dyn DurabilityTracker>> {
        let primary = group.primary.as_ref()?;
        let member = group.spec.member(&primary.member)?;
        let (epoch, on) = (primary.epoch, group.replies_on());
        let mut followed = self.followed();
        let is_same = |f: &&ReplyWait| (f.epoch, f.on) == (epoch, on) && f.following.is_some();
        if let Some(known) = followed.get(name).filter(is_same) {
            let waiting = known.on == RepliesOn::NoNode && at.since(known.since) >= RepliesOn::NO_NODE_MAX;
            return (!waiting).then(|| known.tracker.clone());
        }
        let covered = Arc::new(DurableOffset::new());
        let tracker = ReplyTracker {
            offset: StreamOffset::new(
                &services.links,
                name,
                &member.name,
                &member.address,
                &primary.lineage.run_id,
                HELD_MAX,
            ),
            covered: covered.clone(),
        };
        let source = Source { services: Arc::downgrade(services), group: name.clone(), epoch, on };
        let following = Some(spawn(source.follow(covered.clone())));
        let tracker: Arc<dyn DurabilityTracker> = Arc::new(tracker);
        let replid = primary.lineage.start.replid.clone();
        let known = ReplyWait { epoch, on, since: at, tracker: tracker.clone(), covered, replid, following };
        followed.insert(name.clone(), known);
        Some(tracker)
    }
}

fn same(a: Option<&Upstream>, b: Option<&Upstream>) -> bool {
    match (a, b) {
        (None, None) => true,
        (Some(a), Some(b)) => {
            let hold = match (&a.hold, &b.hold) {
                (None, None) => true,
                (Some(a), Some(b)) => Arc::ptr_eq(a, b),
                (None, Some(_)) | (Some(_), None) => false,
            };
            hold && (a.epoch, &a.target, a.until, a.passing) == (b.epoch, &b.target, b.until, b.passing)
        }
        (None, Some(_)) | (Some(_), None) => false,
    }
}

/// Holds replies until another node has the stream that carries their writes.
struct ReplyTracker {
    offset: StreamOffset,
    /// Api with the task that follows the copy: it outlives that task for as long as a gate uses it.
    covered: Arc<DurableOffset>,
}

impl DurabilityTracker for ReplyTracker {
    fn barrier(&self) -> BoxFuture<'static, io::Result<StreamEnd>> {
        let offset = self.offset.clone();
        Box::pin(async move {
            match offset.ask().await {
                Ok(offset) => Ok(StreamEnd::At(offset)),
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy => Ok(StreamEnd::Busy),
                Err(error) => Err(error),
            }
        })
    }

    fn covered(&self) -> watch::Receiver<u64> {
        self.covered.subscribe()
    }

    fn needs_none(&self, said: &[u8]) -> bool {
        replies::says_nothing_of_data(said)
    }

    fn want(&self, offset: u64) {
        self.covered.want(offset);
    }

    fn patience(&self) -> Duration {
        HELD_MAX
    }
}
