//! `[[gate]]`: a port that leads to the primary of a group. With `ports` it is a gate for Kafka.

use super::Problem;
use super::credentials::{file_of, tls, warn_if_open};
use super::node::socket;
use super::section::{Findings, Section, ValueError, boolean, integer, parsed, string};
use super::text;
use primacy_core::{Address, GroupKind, GroupName};
use rustls::sign::CertifiedKey;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use toml::Value;

/// The most connections of a gate, unless `connections_max` is set.
const CONNECTIONS_MAX: u64 = 10_000;

/// The most ports of a gate for Kafka.
const PORTS_MAX: usize = 1_024;

/// Each key that needs another one.
const NEEDS: [(&str, &str); 9] = [
    ("ports", "announce"),
    ("announce", "ports"),
    ("cert_file", "ports"),
    ("cert_file", "key_file"),
    ("key_file", "cert_file"),
    ("client_ca_file", "cert_file"),
    ("broker_cert_file", "ports"),
    ("broker_cert_file", "broker_key_file"),
    ("broker_key_file", "broker_cert_file"),
];

/// A TCP port that leads to the primary of a group.
#[derive(Clone, Debug)]
pub struct GateConfig {
    /// The group.
    pub group: GroupName,
    /// The address at which clients connect.
    pub listen: SocketAddr,
    /// Whether the gate sends the client's address to the primary, by the PROXY protocol, version 2.
    pub proxy_protocol: bool,
    /// The most clients at a time. Further ones are refused.
    pub connections_max: usize,
    /// Set for a gate to a Kafka group.
    pub kafka: Option<KafkaGateConfig>,
}

/// What a gate to a Kafka group needs besides.
#[derive(Clone, Debug)]
pub struct KafkaGateConfig {
    /// One port for each broker, on the host of `listen`.
    pub ports: RangeInclusive<u16>,
    /// The host that clients are told to connect to.
    pub announce: String,
    /// TLS towards clients.
    pub tls: Option<Arc<rustls::ServerConfig>>,
    /// The certificate that brokers see on the connections of clients.
    pub broker_certificate: Option<Arc<CertifiedKey>>,
}

impl GateConfig {
    /// The addresses at which a gate for Kafka listens for the clients of single brokers.
    pub fn broker_addresses(&self) -> impl Iterator<Item = SocketAddr> {
        let ports = self.kafka.iter().flat_map(|kafka| kafka.ports.clone());
        ports.map(|port| SocketAddr::new(self.listen.ip(), port))
    }

    /// Whether both differ at most in their certificates, which a running gate takes up.
    pub fn is_same_gate(&self, other: &GateConfig) -> bool {
        let of = |gate: &GateConfig| {
            let kafka = gate.kafka.as_ref().map(|kafka| (kafka.ports.clone(), kafka.announce.clone()));
            (gate.group.clone(), gate.listen, gate.proxy_protocol, gate.connections_max, kafka)
        };
        of(self) == of(other)
    }

    /// The key for which clients of such a group could not use this gate.
    pub fn unusable_for(&self, kind: &GroupKind) -> Option<Problem> {
        let group = &self.group;
        let (key, reason, remedy) = match (kind, &self.kafka) {
            (GroupKind::Redis(_) | GroupKind::Kafka(_), _) if self.proxy_protocol => (
                "proxy_protocol",
                format!(
                    "it is true, and the servers of {group} are {} servers, which do not speak the PROXY protocol: \
                     clients would wait for ever",
                    if matches!(kind, GroupKind::Redis(_)) { "Redis" } else { "Kafka" }
                ),
                "remove the key from node.toml; gates to endpoints may have it",
            ),
            (GroupKind::Kafka(_), None) => (
                "ports",
                format!(
                    "it is missing, and {group} is a Kafka group, whose clients need a port for each broker"
                ),
                "add ports = \"9200-9215\" and announce = \"HOST\" to the gate in node.toml",
            ),
            (GroupKind::Redis(_) | GroupKind::Endpoint, Some(_)) => (
                "ports",
                format!("it is set, and {group} is no Kafka group"),
                "remove ports and announce from the gate in node.toml",
            ),
            (GroupKind::Kafka(_), Some(_)) | (GroupKind::Redis(_) | GroupKind::Endpoint, None) => {
                return None;
            }
        };
        Some(Problem { key: key.to_owned(), reason, remedy: remedy.to_owned() })
    }
}

pub(super) fn read(section: Section<'_>, base: &Path, warned: &Findings) -> Option<GateConfig> {
    let group = section.required("group", "group = \"features\"", |v| {
        parsed::<GroupName>(v, "a group's name", "\"features\"")
    });
    let listen = section.required("listen", "listen = \"0.0.0.0:6400\"", socket);
    let proxy_protocol = section.optional("proxy_protocol", boolean).unwrap_or(false);
    let connections_max = section.optional("connections_max", |v| integer(v, 1, 1_000_000));
    let kafka = read_kafka(&section, base, warned);
    section.finish();
    let connections_max = connections_max.unwrap_or(CONNECTIONS_MAX) as usize;
    Some(GateConfig { group: group?, listen: listen?, proxy_protocol, connections_max, kafka })
}

fn read_kafka(section: &Section<'_>, base: &Path, warned: &Findings) -> Option<KafkaGateConfig> {
    let given = |key: &str| section.names().any(|name| name == key);
    for (has, lacks) in NEEDS.into_iter().filter(|(has, lacks)| given(has) && !given(lacks)) {
        let remedy = format!("add {lacks}, or remove {has}");
        section.wrong(lacks, ValueError::new(format!("it is missing, and {has} is set"), remedy));
    }
    let (ports, announce) = (section.optional("ports", ports), section.optional("announce", host));
    let pem = |v: &Value| text::read_pem(&file_of(v, base)?);
    let certificate = |chain: &'static str, key: &'static str| {
        let chain = section.optional(chain, |v| tls::chain(&pem(v)?));
        chain.zip(section.optional(key, |v| {
            warn_if_open(section, key, &file_of(v, base)?, warned);
            tls::key(&pem(v)?)
        }))
    };
    let clients = section.optional("client_ca_file", |v| tls::roots(&pem(v)?));
    let tls = certificate("cert_file", "key_file").and_then(|shown| {
        let roots = clients.clone().unwrap_or_else(rustls::RootCertStore::empty);
        tls::server(&roots, &shown, clients.is_some()).map_err(|wrong| section.wrong("key_file", wrong)).ok()
    });
    let broker_certificate = certificate("broker_cert_file", "broker_key_file").and_then(|shown| {
        tls::certified(shown).map_err(|wrong| section.wrong("broker_key_file", wrong)).ok()
    });
    let (tls, broker_certificate) = (tls.map(Arc::new), broker_certificate.map(Arc::new));
    Some(KafkaGateConfig { ports: ports?, announce: announce?, tls, broker_certificate })
}

/// Reads `"9200-9215"`, or a single port.
fn ports(value: &Value) -> Result<RangeInclusive<u16>, ValueError> {
    const EXAMPLE: &str = "\"9200-9215\"";
    let text = string(value, "a range of ports", EXAMPLE)?;
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let port = |text: &str| text.trim().parse::<u16>().ok().filter(|port| *port > 0);
    let remedy =
        format!("write FIRST-LAST with a port for each broker and {PORTS_MAX} at most, such as {EXAMPLE}");
    let ports = port(first).zip(port(last)).map(|(first, last)| first..=last);
    let ports = ports.filter(|ports| (1..=PORTS_MAX).contains(&ports.len()));
    ports.ok_or_else(|| ValueError::new(format!("{text:?} is no such range of ports"), remedy))
}

/// Reads a host name or an IP address that clients can connect to.
fn host(value: &Value) -> Result<String, ValueError> {
    const EXAMPLE: &str = "\"kafka.east.example\"";
    let text = string(value, "a host", EXAMPLE)?;
    let bare = text.trim_start_matches('[').trim_end_matches(']');
    let is_host = match bare.parse::<IpAddr>() {
        Ok(ip) => !ip.is_unspecified(),
        Err(_) => !text.contains(':') && format!("{text}:1").parse::<Address>().is_ok(),
    };
    let remedy = format!(
        "write the name or IP address by which clients reach this node, without a port, such as {EXAMPLE}"
    );
    is_host
        .then(|| bare.to_owned())
        .ok_or_else(|| ValueError::new(format!("clients cannot connect to {text:?}"), remedy))
}
