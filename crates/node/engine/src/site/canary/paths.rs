//! The ways by which clients reach a group through this node.

use primacy_canary_protocol::{KEY, Login, Route, Service, TlsPaths};
use primacy_config::{CanaryLogin, GateConfig, NodeConfig, SentinelPrimary, SentinelSection};
use primacy_core::{Address, GroupKind, GroupSpec, Slots, canary_topic};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// Each path with its name. `slots` are those of a shard; one without any has no clients, and no path.
pub(super) fn of(config: &NodeConfig, spec: &GroupSpec, slots: &Slots) -> Vec<(String, Route)> {
    let gates = config.gates.iter().filter_map(|gate| gate_path(config, spec, slots, &gate.for_group(spec)?));
    let sentinel =
        config.sentinel.as_ref().zip(config.node.sentinel).filter(|_| spec.suits_sentinel_clients());
    // The canary must not be the one client that writes without a gate.
    let sentinel = sentinel
        .filter(|(section, _)| section.primary == SentinelPrimary::Gate || !spec.has_only_gate_clients());
    gates.chain(sentinel.map(|(section, listen)| sentinel_path(config, spec, section, listen))).collect()
}

fn gate_path(
    config: &NodeConfig,
    spec: &GroupSpec,
    slots: &Slots,
    gate: &GateConfig,
) -> Option<(String, Route)> {
    let own = config.canary.of(&spec.name);
    let (service, speaks_tls) = match spec.kind {
        GroupKind::Redis(_) if spec.shard().is_some() => {
            (Service::ShardGate { key: key_in(slots)? }, uses_tls(gate, own))
        }
        GroupKind::Redis(_) => (Service::RedisGate, uses_tls(gate, own)),
        GroupKind::Kafka(_) => {
            let sasl = own.sasl.map(|mechanism| mechanism.name().to_owned());
            (Service::KafkaGate { topic: canary_topic(&spec.name), sasl }, gate.tls.is_some())
        }
        GroupKind::Endpoint => return None,
    };
    let named = own.host.clone().or_else(|| Some(gate.kafka.as_ref()?.announce.clone()));
    let route = Route {
        writer: writer(config, gate.listen),
        host: named.unwrap_or_else(|| host(config, gate.listen, speaks_tls)),
        port: gate.listen.port(),
        login: login(own, speaks_tls),
        service,
    };
    Some((format!("gate {}", gate.listen), route))
}

/// The canary has the port's password. Without one, a port that needs a login gets the node's certificate.
fn sentinel_path(
    config: &NodeConfig,
    spec: &GroupSpec,
    section: &SentinelSection,
    listen: SocketAddr,
) -> (String, Route) {
    let password = section.password.as_ref().map(|password| password.expose().to_owned());
    let tls = config.tls.as_ref().filter(|_| section.needs_tls).map(|tls| TlsPaths {
        ca: Some(tls.files.ca.clone()),
        own: tls.files.own.clone().filter(|_| password.is_none()),
    });
    let of_port = || TlsPaths { ca: config.canary.of(&spec.name).ca_file.clone(), own: None };
    let tls = if section.own_tls.is_some() { section.needs_tls.then(of_port) } else { tls };
    // The port names a gate with the TLS of its client, if there is one.
    let gates = config
        .gates
        .iter()
        .filter(|gate| gate.group == spec.name && section.primary == SentinelPrimary::Gate);
    let of_gate = gates
        .map(|gate| uses_tls(gate, config.canary.of(&spec.name)))
        .max_by_key(|speaks_tls| *speaks_tls == tls.is_some());
    let speaks_tls = of_gate.unwrap_or_else(|| spec.members.iter().all(|member| member.address.tls));
    let username = password.as_ref().map(|_| section.username.clone());
    let route = Route {
        writer: writer(config, listen),
        host: host(config, listen, tls.is_some()),
        port: listen.port(),
        login: login(config.canary.of(&spec.name), speaks_tls),
        service: Service::Sentinel {
            name: spec.sentinel_name().to_owned(),
            login: Login { username, password, tls },
        },
    };
    (format!("sentinel {listen}"), route)
}

/// At a gate for both kinds of clients, the canary speaks TLS if it knows an authority.
fn uses_tls(gate: &GateConfig, own: &CanaryLogin) -> bool {
    !gate.admits(false) || (gate.admits(true) && own.ca_file.is_some())
}

/// The first numbered key in these slots.
fn key_in(slots: &Slots) -> Option<String> {
    let numbers = (0..u32::MAX).take_while(|_| !slots.is_empty());
    numbers
        .map(|number| format!("{KEY}:{number}"))
        .find(|key| slots.contains(primacy_resp::slot(key.as_bytes())))
}

fn writer(config: &NodeConfig, listen: SocketAddr) -> String {
    format!("n{}-{listen}", config.node.id)
}

fn login(own: &CanaryLogin, speaks_tls: bool) -> Login {
    Login {
        username: own.username.clone(),
        password: own.password.as_ref().map(|password| password.expose().to_owned()),
        tls: speaks_tls.then(|| TlsPaths { ca: own.ca_file.clone(), own: own.certificate.clone() }),
    }
}

/// A certificate has the name that the node advertises rather than an address that it listens on.
fn host(config: &NodeConfig, listen: SocketAddr, speaks_tls: bool) -> String {
    let is_advertised = listen.ip().is_unspecified() || listen.ip() == config.node.listen.ip();
    match (config.node.advertise.parse::<Address>(), listen.ip()) {
        (Ok(advertised), _) if speaks_tls && is_advertised => advertised.host,
        (_, IpAddr::V4(ip)) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.to_string(),
        (_, IpAddr::V6(ip)) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.to_string(),
        (_, ip) => ip.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_with_one_slot_has_a_key() {
        assert_eq!(primacy_resp::slot(b"123456789"), 0x31c3);
        assert_eq!(
            key_in(&std::iter::once(77..=77).collect()).map(|key| primacy_resp::slot(key.as_bytes())),
            Some(77)
        );
        assert_eq!(key_in(&Slots::default()), None);
    }
}
