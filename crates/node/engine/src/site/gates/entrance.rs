//! One gate of this node: its ports, and its relay.

use super::cluster::ShardPort;
use super::{kafka, redis};
use crate::StartError;
use crate::site::SiteServices;
use crate::telemetry::Totals;
use metrics::gauge;
use parking_lot::{Mutex, MutexGuard};
use primacy_config::{GateConfig, NodeConfig};
use primacy_core::{CollectOrdered, Group, GroupName, Moment};
use primacy_kafka_gate::KafkaGate;
use primacy_redis_gate::{ReadReason, RedisGate, SharedCount};
use primacy_relay::{Gate, GateOptions, GateStats, Upstream};
use primacy_runtime::{Listener, now, watch};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;
use tracing::error;

/// How long connecting to the primary may take: two lost packets, which TCP sends again after one second and
/// three.
const CONNECT_WITHIN: Duration = Duration::from_secs(4);
/// How long a client keeps its connection after the endpoint has closed it, while the client sends nothing.
const LEFT_OPEN_MAX: Duration = Duration::from_secs(30);
/// A gate that drains waits so long, and a round trip, for further replies. An endpoint may stream its reply.
const QUIET_ENDPOINT: Duration = Duration::from_secs(1);

/// One `[[gate]]`, or its part for one shard.
pub(crate) struct Entrance {
    pub(super) config: GateConfig,
    pub(super) shard: Option<ShardPort>,
    reported: Once,
    relay: Mutex<Relay>,
    /// Copies of its listeners, for a gate that replaces it at the same address. Empty once it drains.
    listeners: Mutex<Listeners>,
    is_ended: AtomicBool,
    pub(super) opened_at: Moment,
    totals: Totals,
}

pub(super) type Listeners = BTreeMap<SocketAddr, Arc<Listener>>;

pub(super) enum Relay {
    /// The node does not know the group yet, or has no upstream for its endpoints. New connections wait in the queue
    /// of the listener.
    Unknown,
    Tcp(TcpGate),
    Redis(RedisGate),
    Kafka(KafkaGate),
}

/// A gate that passes bytes on to an endpoint. Without an upstream it closes each connection.
pub(super) struct TcpGate {
    upstream: watch::Sender<Option<Upstream>>,
    gate: Gate,
}

impl Entrance {
    /// Opens a gate without an upstream. `listeners` has its addresses.
    pub(super) fn open(
        config: &GateConfig,
        listeners: &Listeners,
        shard: Option<ShardPort>,
    ) -> Result<Entrance, StartError> {
        let addresses: Vec<_> = match &config.cluster {
            Some(cluster) => vec![cluster.listen, config.listen],
            None => config.further_addresses().chain([config.listen]).collect(),
        };
        let own: Listeners =
            addresses.into_iter().filter_map(|at| Some((at, listeners.get(&at)?.clone()))).collect_ordered();
        let take = |address| take_listener(&own, address);
        let relay = match kafka::options(config) {
            None => Relay::Unknown,
            Some(options) => {
                let brokers = config.further_addresses().map(take).collect::<Result<_, _>>()?;
                Relay::Kafka(KafkaGate::spawn(take(config.listen)?, brokers, options))
            }
        };
        let (config, relay, listeners) = (config.clone(), Mutex::new(relay), Mutex::new(own));
        let (is_ended, totals) = (AtomicBool::new(false), Totals::default());
        Ok(Entrance {
            config,
            shard,
            reported: Once::new(),
            relay,
            listeners,
            is_ended,
            opened_at: now(),
            totals,
        })
    }

    pub(crate) fn group(&self) -> &GroupName {
        &self.config.group
    }

    /// Its keys with the TLS of the last node.toml.
    pub(super) fn latest(&self, node: &NodeConfig) -> GateConfig {
        let latest = node.gates.iter().find(|gate| gate.is_same_gate(&self.config)).unwrap_or(&self.config);
        GateConfig { group: self.config.group.clone(), listen: self.config.listen, ..latest.clone() }
    }

    pub(super) fn relay(&self) -> MutexGuard<'_, Relay> {
        self.relay.lock()
    }

    /// Until when the entrance's first clients wait for an upstream, if they still do.
    pub(super) fn waits_until(&self, at: Moment) -> Option<Moment> {
        let until = self.opened_at.after(redis::WAIT_MAX);
        (at < until && matches!(*self.relay(), Relay::Unknown)).then_some(until)
    }

    /// Takes the relay that the group needs. Only the group says whether its members are Redis servers.
    pub(super) fn fit(
        &self,
        group: &Group,
        services: &Arc<SiteServices>,
        upstream: Option<&Upstream>,
        at: Moment,
    ) {
        let node = &services.latest();
        let is_redis = group.spec.is_redis();
        if !is_redis && upstream.is_none() && self.waits_until(at).is_some() {
            return;
        }
        let mut relay = self.relay();
        match (&*relay, is_redis) {
            (Relay::Redis(gate), true) => gate.renew_tls(redis::tls(node, &self.latest(node))),
            (Relay::Kafka(_), _) | (Relay::Tcp(_), false) => {}
            (Relay::Unknown | Relay::Redis(_), false) => self.relay_bytes(&mut relay, upstream),
            (Relay::Unknown | Relay::Tcp(_), true) => self.replace(&mut relay, |listener| {
                let (options, tls) = (redis::options(&self.config), redis::tls(node, &self.latest(node)));
                let gate = match &self.shard {
                    Some(shard) => shard.cluster.spawn_shard(shard.number, options, tls),
                    None => RedisGate::spawn(listener, options, tls),
                };
                gate.on_change(services.waker(self.group()));
                Relay::Redis(gate)
            }),
        }
    }

    fn relay_bytes(&self, relay: &mut Relay, upstream: Option<&Upstream>) {
        if let Some(shard) = &self.shard {
            return shard.cluster.accept(shard.number);
        }
        self.replace(relay, |listener| Relay::Tcp(TcpGate::open(&self.config, listener, upstream)));
    }

    fn replace(&self, relay: &mut Relay, open: impl FnOnce(Listener) -> Relay) {
        let Some(listener) = self.listeners.lock().get(&self.config.listen).cloned() else { return };
        match listener.try_clone() {
            Ok(listener) => *relay = open(listener),
            Err(error) => {
                error!(group = %self.group(), %error, "the gate cannot use its port; raise the limit of open files");
            }
        }
    }

    pub(super) fn listeners(&self) -> Listeners {
        self.listeners.lock().clone()
    }

    /// Closes its ports, and takes no further request on a connection whose last one has its reply.
    pub(crate) fn drain(&self, rtt: Duration) {
        self.listeners.lock().clear();
        self.shard.iter().for_each(|shard| shard.cluster.drain());
        match &*self.relay() {
            Relay::Unknown => {}
            Relay::Tcp(tcp) => tcp.gate.drain(rtt + QUIET_ENDPOINT),
            Relay::Redis(gate) => gate.drain(),
            Relay::Kafka(gate) => gate.drain(),
        }
    }

    pub(super) fn is_draining(&self) -> bool {
        self.listeners.lock().is_empty()
    }

    pub(crate) fn is_drained(&self) -> bool {
        match &*self.relay() {
            Relay::Unknown => true,
            Relay::Tcp(tcp) => tcp.gate.connections() == 0,
            Relay::Redis(gate) => gate.stats().open == 0,
            Relay::Kafka(gate) => gate.is_closed(),
        }
    }

    /// Closes it for good.
    pub(crate) fn end(&self) {
        self.is_ended.store(true, Ordering::SeqCst);
        self.close();
    }

    pub(super) fn is_ended(&self) -> bool {
        self.is_ended.load(Ordering::SeqCst)
    }

    /// Whether the clients of the group could not use this gate.
    pub(super) fn is_unusable(&self, group: &Group, node: &NodeConfig) -> bool {
        let Some(primacy_config::Problem { key, reason, remedy }) =
            self.latest(node).unusable_for(&group.spec)
        else {
            return false;
        };
        self.reported.call_once(|| {
            let listen = self.config.listen;
            error!(group = %group.spec.name, %listen, "the gate stays closed: {key}: {reason}; {remedy}, and reload this node");
        });
        true
    }

    pub(super) fn close(&self) {
        let mut relay = self.relay();
        match &*relay {
            // Without an upstream, that relay ends each connection.
            Relay::Unknown => self.relay_bytes(&mut relay, None),
            Relay::Tcp(gate) => gate.lead(None),
            Relay::Redis(gate) => gate.close(),
            Relay::Kafka(gate) => gate.lead(None),
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        match &*self.relay() {
            Relay::Unknown => true,
            Relay::Tcp(tcp) => tcp.gate.is_closed(),
            Relay::Redis(gate) => gate.is_closed(),
            Relay::Kafka(gate) => gate.is_closed(),
        }
    }

    pub(super) fn is_lost(&self) -> bool {
        matches!(&*self.relay(), Relay::Kafka(gate) if gate.is_lost())
    }

    pub(super) fn settings_changed_at(&self) -> Option<Moment> {
        match &*self.relay() {
            Relay::Kafka(gate) => gate.settings_changed_at(),
            Relay::Unknown | Relay::Tcp(_) | Relay::Redis(_) => None,
        }
    }

    pub(super) fn labels(&self) -> [(&'static str, String); 2] {
        [("group", self.group().to_string()), ("listen", self.config.listen.to_string())]
    }

    /// Records its metrics.
    pub(super) fn record(&self) {
        let (stats, labels) = (self.stats(), self.labels());
        gauge!("primacy_gate_connections", &labels).set(stats.open as f64);
        gauge!("primacy_gate_held_bytes", &labels).set(stats.held_bytes as f64);
        gauge!("primacy_gate_lost", &labels).set(u8::from(self.is_lost()));
        self.totals.record("primacy_gate_accepted_total", &labels, stats.accepted_total);
        self.totals.record("primacy_gate_refused_total", &labels, stats.refused_total);
        self.totals.record("primacy_gate_unreachable_total", &labels, stats.unreachable_total);
        self.totals.record("primacy_gate_cut_total", &labels, stats.cut_total);
        self.totals.record("primacy_gate_sent_bytes_total", &labels, stats.sent_bytes_total);
        self.totals.record("primacy_gate_received_bytes_total", &labels, stats.received_bytes_total);
        self.totals.record("primacy_gate_barriers_total", &labels, stats.barriers_total);
        self.totals.record("primacy_gate_barriers_failed_total", &labels, stats.barriers_failed_total);
        if let Relay::Kafka(gate) = &*self.relay() {
            self.totals.record("primacy_gate_refused_commits_total", &labels, gate.refused_commits().0);
        }
        if let Relay::Redis(gate) = &*self.relay() {
            self.totals.record("primacy_gate_moved_total", &labels, gate.moved_total());
            gauge!("primacy_gate_shared_connections", &labels).set(gate.shared_connections() as f64);
            for (name, count) in [
                ("primacy_gate_shared_requests_total", SharedCount::Requests),
                ("primacy_gate_shared_batches_total", SharedCount::Batches),
                ("primacy_gate_shared_connections_lost_total", SharedCount::Lost),
            ] {
                self.totals.record(name, &labels, gate.shared_total(count));
            }
            for (reason, to, word) in ReadReason::ALL {
                let labels = [&labels[..], &[("to", to.to_owned()), ("reason", word.to_owned())]].concat();
                self.totals.record("primacy_gate_reads_total", &labels, gate.reads_total(reason));
            }
        }
    }

    pub(super) fn stats(&self) -> GateStats {
        match &*self.relay() {
            Relay::Unknown => GateStats::default(),
            Relay::Tcp(tcp) => tcp.gate.stats(),
            Relay::Redis(gate) => gate.stats(),
            Relay::Kafka(gate) => gate.stats(),
        }
    }
}

impl TcpGate {
    fn open(config: &GateConfig, listener: Listener, upstream: Option<&Upstream>) -> TcpGate {
        let (upstream, led) = watch::channel(upstream.cloned());
        let options = GateOptions {
            name: format!("{}@{}", config.group, config.listen),
            proxy_protocol: config.proxy_protocol,
            connections_max: config.connections_max,
            connect_within: CONNECT_WITHIN,
            left_open_max: LEFT_OPEN_MAX,
        };
        TcpGate { upstream, gate: Gate::spawn(listener, led, options) }
    }

    pub(super) fn lead(&self, upstream: Option<&Upstream>) {
        self.upstream.send_if_modified(|led| {
            let news = led.as_ref() != upstream;
            if news {
                *led = upstream.cloned();
            }
            news
        });
    }
}

pub(super) fn take_listener(listeners: &Listeners, address: SocketAddr) -> Result<Listener, StartError> {
    let listener = listeners.get(&address).ok_or_else(|| io::ErrorKind::NotFound.into());
    let copy = listener.and_then(|listener| listener.try_clone());
    copy.map_err(|error| StartError::Listen { key: "gate.listen", address, error })
}
