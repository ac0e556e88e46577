//! The gates of this node to Kafka groups.
//!
//! A gate opens as soon as the promotion is committed and it has a lease. In a switchover it pauses, so that
//! clients get the answers to their writes, and keep their connections if the switchover is rolled back.

use super::tls::for_clients;
use crate::site::{Intent, SiteServices, intent};
use parking_lot::Mutex;
use primacy_config::{GateConfig, NodeConfig};
use primacy_core::{Epoch, Group, GroupName, GroupSpec, KafkaSpec, Moment};
use primacy_kafka::{Cluster, ClusterAccess};
use primacy_kafka_gate::{
    GateHold, GateTls, KafkaGate, KafkaGateOptions, REPEATED_WITHIN, Route, Switchover,
};
use primacy_runtime::wall;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What the gates of each group wait for. It has connections, and outlasts the renewals of a lease.
pub(super) type Holds = Mutex<BTreeMap<GroupName, (HoldKey, Arc<GateHold>)>>;

/// The epoch, the keys of the group, and the digest of the credentials.
type HoldKey = (Epoch, GroupSpec, u64);

/// The options of a gate, if it is one for Kafka.
pub(super) fn options(config: &GateConfig) -> Option<KafkaGateOptions> {
    let kafka = config.kafka.as_ref()?;
    Some(KafkaGateOptions {
        group: config.group.to_string(),
        announce: kafka.announce.clone(),
        ports: kafka.ports.clone(),
        connections_max: config.connections_max,
    })
}

fn tls(node: &NodeConfig, config: &GateConfig) -> GateTls {
    GateTls {
        clients: config.tls.clone(),
        brokers: node.kafka.of(&config.group).tls.as_ref().map(|own| for_clients(own, config)),
    }
}

/// Makes a gate match the state of its group. Returns whether it leads to the active cluster.
pub(super) fn follow(
    gate: &KafkaGate,
    config: &GateConfig,
    services: &Arc<SiteServices>,
    group: &Group,
    at: Moment,
) -> bool {
    let route = match intent(group) {
        Intent::None => route(config, services, group, at),
        Intent::Unplanned => None,
        Intent::Planned => {
            match switchover(services, group) {
                Some(switchover) => gate.pause_for(switchover),
                None => gate.pause(),
            }
            return false;
        }
    };
    let leads = route.is_some();
    // The group still has its gates, so that a failover can start.
    gate.lead(route.filter(|_| group.reset_since().is_none()));
    leads
}

fn switchover(services: &SiteServices, group: &Group) -> Option<Switchover> {
    let t = group.transition.as_ref()?;
    let to = services.access_with_spares(&t.group, group.spec.member(&t.to)?.addresses());
    Some(Switchover { from: group.primary.as_ref()?.epoch, epoch: t.epoch, to })
}

fn route(config: &GateConfig, services: &Arc<SiteServices>, group: &Group, at: Moment) -> Option<Route> {
    let (name, primary) = (&group.spec.name, group.primary.as_ref()?);
    let until = services.leases.until(name, primary.epoch, at)?;
    let node = services.latest();
    let mut cluster = services.access_with_spares(name, group.spec.member(&primary.member)?.addresses());
    let shared = &services.cluster_view.kafka;
    cluster.continuity = Some(shared.follow(group, &primary.member));
    let hold = if group.spec.has_sync_standby() { Some(hold(services, group, &cluster)?) } else { None };
    let holds_transactions = services.leases.holds_transactions(name, primary.epoch);
    Some(Route {
        hold,
        transaction_hold: group.spec.kafka().filter(|_| holds_transactions).map(KafkaSpec::transaction_hold),
        epoch: primary.epoch,
        switched_from: group.switched_from().filter(|_| wall().since(primary.since) < REPEATED_WITHIN),
        cluster,
        tls: tls(&node, config),
        until,
    })
}

fn hold(services: &Arc<SiteServices>, group: &Group, active: &ClusterAccess) -> Option<Arc<GateHold>> {
    let (name, epoch) = (&group.spec.name, group.primary.as_ref()?.epoch);
    let key = (epoch, group.spec.clone(), *services.latest().kafka_digests.of(name));
    let mut holds = services.gates.kafka_holds.lock();
    if holds.get(name).is_none_or(|(known, _)| *known != key) {
        let hold = services.hold(name, epoch, group.spec.kafka()?, None)?;
        holds.insert(name.clone(), (key, Arc::new(GateHold::new(hold, Cluster::new(active.clone()).ok()?))));
    }
    holds.get(name).map(|(_, hold)| hold.clone())
}
