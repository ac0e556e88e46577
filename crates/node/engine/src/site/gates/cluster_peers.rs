//! Tells the gates of this node to Redis Clusters about those of the other nodes, which they show to their clients.

use super::entrance::Entrance;
use crate::observe::Neighbours;
use crate::site::SiteServices;
use primacy_config::GateConfig;
use primacy_core::{Address, Moment, NodeId};
use primacy_redis_gate::{GateAddress, PeerGates};
use primacy_runtime::now;
use primacy_wire::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// A gate is lost when it stays closed for so long beside an open one. After a failover they do not open at once.
const CLOSED_MAX: Duration = Duration::from_secs(5);

/// What this node remembers of its gates, each by the address for applications.
#[derive(Default)]
pub(super) struct ClusterPeers {
    /// Since when the gate of another node is closed while this one is open.
    closed_since: BTreeMap<(SocketAddr, NodeId), Moment>,
    /// The gates whose lack of ports is in the log.
    crowded: BTreeSet<SocketAddr>,
}

impl ClusterPeers {
    /// Takes in what the nodes have last said about their gates.
    pub(super) fn follow(&mut self, services: &SiteServices, neighbours: &Neighbours) {
        let mut nodes: Vec<_> = services.consensus.membership().nodes.into_keys().collect();
        nodes.sort_by_key(|node| node.original());
        let Some(own) = nodes.iter().position(|node| *node == services.me) else { return };
        let mut told = Vec::new();
        for entrance in services.gates.all() {
            let (Some(shard), Some(config)) = (&entrance.shard, &entrance.config.cluster) else { continue };
            if told.contains(&Arc::as_ptr(&shard.cluster)) {
                continue;
            }
            told.push(Arc::as_ptr(&shard.cluster));
            let offer = offer_of(services, &entrance.config);
            let offered = |node| offer.as_ref().and_then(|offer| alike(&neighbours.gates.at(node), offer));
            let is_open_here = offered(services.me).is_some_and(|(_, is_open)| is_open);
            let mut living = |node: &NodeId| {
                let (key, found) = ((config.listen, *node), offered(*node));
                let since = self.closed_since.remove(&key).unwrap_or_else(now);
                let (offer, is_open) = found?;
                if is_open_here && !is_open {
                    self.closed_since.insert(key, since);
                }
                address(&offer)
                    .filter(|_| !self.closed_since.contains_key(&key) || now().since(since) < CLOSED_MAX)
            };
            let mut gates: Vec<_> = nodes.iter().map(&mut living).collect();
            gates[own] = offer.as_ref().and_then(address);
            shard.cluster.set_peers(PeerGates { gates, own });
            if !shard.cluster.has_room() && self.crowded.insert(config.listen) {
                tracing::warn!(
                    "the gate at {} has too few ports to show its clients replicas and other gates; \
                     give it {} `ports` in node.toml, and reload",
                    config.listen,
                    2 * (usize::from(shard.cluster.shards().last().copied().unwrap_or(0)) + nodes.len())
                );
            }
        }
    }
}

/// What the other nodes are told of a gate.
pub(super) fn offer(services: &SiteServices, entrance: &Entrance) -> Option<v1::ClusterGateOffer> {
    offer_of(services, &entrance.config).filter(|_| !entrance.is_draining())
}

/// None for a gate on loopback, unless the nodes share their host.
fn offer_of(services: &SiteServices, gate: &GateConfig) -> Option<v1::ClusterGateOffer> {
    let config = gate.cluster.as_ref().filter(|config| config.announce_peers)?;
    let (ip, of_node) = (config.listen.ip(), services.config.node.advertise.parse::<Address>().ok()?.host);
    let is_local = |host: &str| host.parse().map_or(host == "localhost", |ip: IpAddr| ip.is_loopback());
    let host = config
        .announce
        .clone()
        .unwrap_or_else(|| if ip.is_unspecified() { of_node.clone() } else { ip.to_string() });
    (!is_local(&host) || is_local(&of_node)).then(|| v1::ClusterGateOffer {
        cluster: config.name.to_string(),
        host,
        first_port: (*config.ports.start()).into(),
        last_port: (*config.ports.end()).into(),
        tls: gate.tls.is_some(),
        reads: gate.reads.word().to_owned(),
    })
}

/// The gate of a node that gives clients what `own` does, and whether it is open for any shard.
fn alike(gates: &[v1::GateStatus], own: &v1::ClusterGateOffer) -> Option<(v1::ClusterGateOffer, bool)> {
    let offers = || gates.iter().filter_map(|gate| Some((gate.offer.as_ref()?, gate.open)));
    let (found, _) =
        offers().find(|(it, _)| (&it.cluster, it.tls, &it.reads) == (&own.cluster, own.tls, &own.reads))?;
    Some((found.clone(), offers().any(|(offer, is_open)| offer == found && is_open)))
}

fn address(offer: &v1::ClusterGateOffer) -> Option<GateAddress> {
    let ports = offer.first_port.try_into().ok()?..=offer.last_port.try_into().ok()?;
    Some(GateAddress { host: offer.host.clone(), ports })
}
