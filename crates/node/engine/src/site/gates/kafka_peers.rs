//! Tells the Kafka gates of this node about those of the other nodes, which they announce to their clients.

use super::entrance::Relay;
use crate::site::SiteServices;
use primacy_core::{GroupName, NodeId};
use primacy_kafka_gate::{GateAddresses, KafkaGate, KnownProducer, PEER_LOST_AFTER};
use primacy_runtime::{Task, interval, spawn, timeout};
use primacy_wire::v1;
use primacy_wire::v1::kafka_producer::Identity;
use primacy_wire::v1::site_client::SiteClient;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Until the next question, the clients of a gate that was killed are sent back to it. Some retry only for 300 ms.
const EVERY: Duration = Duration::from_millis(250);

impl SiteServices {
    /// Runs until it is dropped. A silent node delays no question to another one.
    pub(crate) async fn follow_kafka_peers(self: Arc<Self>) {
        let (mut ticks, mut asking) = (interval(EVERY), BTreeMap::<NodeId, Task<()>>::new());
        loop {
            ticks.tick().await;
            asking.retain(|_, question| !question.is_finished());
            if !self.latest().gates.iter().flat_map(|gate| &gate.kafka).any(|kafka| kafka.announce_peers) {
                continue;
            }
            for (id, node) in self.consensus.membership().nodes.into_iter().filter(|(id, _)| *id != self.me) {
                asking.entry(id).or_insert_with(|| spawn(self.clone().ask_for_gates(id, node.address)));
            }
        }
    }

    /// The answer to another node.
    pub fn kafka_gates(&self) -> v1::KafkaGates {
        let mut gates = Vec::new();
        self.for_each_announced(|gate, group, tls| {
            gates
                .extend(gate.addresses().map(|own| to_wire(&own, gate.producer_news(), group.as_str(), tls)));
        });
        v1::KafkaGates { gates }
    }

    /// A node that does not answer has no gates.
    async fn ask_for_gates(self: Arc<Self>, node: NodeId, address: String) {
        let Some(channel) = self.peers.channel(&address) else { return };
        let answer =
            timeout(PEER_LOST_AFTER, SiteClient::new(channel).list_kafka_gates(v1::Nothing {})).await;
        let told = answer.ok().and_then(Result::ok).map_or_default(|answer| answer.into_inner().gates);
        self.for_each_announced(|gate, group, tls| {
            // A client speaks TLS to all its brokers, or to none.
            let alike = told.iter().filter(|other| other.group == group.as_str() && other.tls == tls);
            for producer in alike.clone().flat_map(|other| &other.producers) {
                gate.learn_producer(producer_from_wire(producer));
            }
            let gates = alike.filter_map(|other| from_wire(other, node)).collect();
            gate.note_peers(self.me, self.reaches_active_cluster(group), node, gates);
        });
    }

    fn reaches_active_cluster(&self, group: &GroupName) -> bool {
        let active =
            self.consensus.read(|state| Some(state.groups.get(group)?.primary.as_ref()?.member.clone()));
        active.is_some_and(|member| !self.cluster_view.misses(group, &member))
    }

    /// Visits each gate that takes part, with its group and whether its clients speak TLS.
    fn for_each_announced(&self, mut visit: impl FnMut(&KafkaGate, &GroupName, bool)) {
        let node = self.latest();
        for config in
            node.gates.iter().filter(|gate| gate.kafka.as_ref().is_some_and(|kafka| kafka.announce_peers))
        {
            let mut open = self.gates.of(&config.group).into_iter();
            if let Some(entrance) = open.find(|open| config.is_same_gate(&open.config) && !open.is_draining())
                && let Relay::Kafka(gate) = &*entrance.relay()
            {
                visit(gate, &config.group, config.tls.is_some());
            }
        }
    }
}

fn to_wire(gate: &GateAddresses, producers: Vec<KnownProducer>, group: &str, tls: bool) -> v1::KafkaGate {
    let identity = |(id, epoch): (i64, i16)| Identity { id, epoch: epoch.into() };
    let producer = |KnownProducer { id, alias }: KnownProducer| {
        let (named, alias) = alias.map(|(named, alias)| (identity(named), identity(alias))).unzip();
        v1::KafkaProducer { id, named, alias }
    };
    v1::KafkaGate {
        producers: producers.into_iter().map(producer).collect(),
        group: group.to_owned(),
        host: gate.host.clone(),
        first_port: (*gate.ports.start()).into(),
        last_port: (*gate.ports.end()).into(),
        tls,
        open: gate.is_open,
        broker_ports: gate.broker_ports.iter().map(|(id, port)| (*id, (*port).into())).collect(),
        peer_ports: gate.peer_ports.iter().map(|(name, port)| (name.clone(), (*port).into())).collect(),
    }
}

fn from_wire(gate: &v1::KafkaGate, node: NodeId) -> Option<GateAddresses> {
    let port = |number: &u32| u16::try_from(*number).ok();
    Some(GateAddresses {
        node,
        host: gate.host.clone(),
        ports: port(&gate.first_port)?..=port(&gate.last_port)?,
        is_open: gate.open,
        broker_ports: gate.broker_ports.iter().filter_map(|(id, at)| Some((*id, port(at)?))).collect(),
        peer_ports: gate.peer_ports.iter().filter_map(|(name, at)| Some((name.clone(), port(at)?))).collect(),
    })
}

fn producer_from_wire(producer: &v1::KafkaProducer) -> KnownProducer {
    let identity = |told: Option<Identity>| Some((told?.id, i16::try_from(told?.epoch).ok()?));
    KnownProducer { id: producer.id.clone(), alias: identity(producer.named).zip(identity(producer.alias)) }
}
