//! `[[gate]]`: a port that leads to the primary of a group. With `ports` it is a gate for Kafka, or for a Redis Cluster.

use super::Problem;
use super::credentials::{file_of, read_certificate, tls};
use super::node::socket;
use super::section::{Findings, Section, ValueError, boolean, duration, integer, parsed, string, word};
use super::text;
use primacy_core::{Address, GroupKind, GroupName, GroupSpec};
use rustls::sign::CertifiedKey;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use toml::Value;

/// The most connections of a gate, unless `connections_max` is set.
const CONNECTIONS_MAX: u64 = 10_000;

/// How far behind a local read may be, unless `stale_max` is set.
const STALE_MAX: Duration = Duration::from_secs(1);
/// Below this, the gate would do little else than measure the standby.
const STALE_MAX_LEAST: Duration = Duration::from_millis(100);

/// The most ports of a gate.
const PORTS_MAX: usize = 1_024;

/// What a gate needs in front of Redis servers with TLS.
const ADD_TLS_LINES: &str = "add cert_file = \"gate.crt\" and key_file = \"gate.key\" to the gate for clients with TLS, or \
    plain_clients = true for those without; if the servers demand a certificate, add member_cert_file and member_key_file too";

/// Each key that needs another one.
const NEEDS: [(&str, &str); 12] = [
    ("cluster", "ports"),
    ("ports", "announce"),
    ("announce", "ports"),
    ("announce_peers", "ports"),
    ("cert_file", "key_file"),
    ("key_file", "cert_file"),
    ("client_ca_file", "cert_file"),
    ("broker_cert_file", "ports"),
    ("broker_cert_file", "broker_key_file"),
    ("broker_key_file", "broker_cert_file"),
    ("member_cert_file", "member_key_file"),
    ("member_key_file", "member_cert_file"),
];

/// The keys that only a gate to Redis has.
const REDIS_KEYS: [&str; 9] = [
    "relay",
    "sentinel_announce",
    "plain_clients",
    "reads",
    "stale_max",
    "standby_commands",
    "on_missed_messages",
    "share_connections",
    "member_cert_file",
];

/// A TCP port that leads to the primary of a group.
#[derive(Clone, Debug)]
pub struct GateConfig {
    /// The group, or the Redis Cluster.
    pub group: GroupName,
    /// The address at which clients connect.
    pub listen: SocketAddr,
    /// Whether the gate sends the client's address to the primary, by the PROXY protocol, version 2.
    pub proxy_protocol: bool,
    /// Whether its group may be missing without a warning.
    pub is_optional: bool,
    /// The most clients at a time. Further ones are refused.
    pub connections_max: usize,
    /// Which member answers the reads of a gate to Redis.
    pub reads: Reads,
    /// How far behind the primary a read of a standby may be.
    pub stale_max: Duration,
    /// Further commands that a standby may answer, in lower case. A subcommand is `command|subcommand`.
    pub standby_commands: Vec<String>,
    /// What happens to subscribers in a failover.
    pub on_missed_messages: OnMissedMessages,
    /// When the clients of a gate to Redis share connections to the servers.
    pub share_connections: ShareConnections,
    /// Where clients of Sentinel reach this gate, if not at the host of that listener.
    pub sentinel_announce: Option<Address>,
    /// TLS towards clients.
    pub tls: Option<Arc<rustls::ServerConfig>>,
    /// Whether clients must show a certificate.
    pub needs_client_certificate: bool,
    /// Whether clients may come without TLS, although the gate or the Redis servers speak it.
    pub has_plain_clients: bool,
    /// The certificate that brokers or Redis servers see on the connections of clients.
    pub upstream_certificate: Option<Arc<CertifiedKey>>,
    /// Set for a gate to a Kafka group.
    pub kafka: Option<KafkaGateConfig>,
    /// Set for a gate to a Redis Cluster, and for its part for one shard.
    pub cluster: Option<ClusterGateConfig>,
}

/// What a read through a gate to Redis sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reads {
    /// Every acknowledged write.
    Strong,
    /// Every write that this gate has acknowledged.
    Session,
    /// Data that is at most `stale_max` behind.
    Eventual,
}

impl Reads {
    /// The value of the key `reads`.
    pub fn word(self) -> &'static str {
        match self {
            Reads::Strong => "strong",
            Reads::Session => "session",
            Reads::Eventual => "eventual",
        }
    }
}

/// What a gate to Redis does with a subscriber that may have missed messages in a failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnMissedMessages {
    /// The gate moves the subscriber to the new primary.
    Ignore,
    /// The gate closes the subscriber's connection.
    Close,
}

/// When a gate to Redis sends the plain commands of several clients over one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareConnections {
    /// While several clients keep it busy.
    WhenBusy,
    /// Each client has only connections of its own.
    Never,
    /// At any load.
    Always,
}

/// What a gate to a Kafka group needs besides.
#[derive(Clone, Debug)]
pub struct KafkaGateConfig {
    /// One port for each broker, on the host of `listen`.
    pub ports: RangeInclusive<u16>,
    /// The host that clients are told to connect to.
    pub announce: String,
    /// Whether this gate and the gates of other nodes announce each other to their clients.
    pub announce_peers: bool,
}

/// What a gate to a Redis Cluster needs besides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterGateConfig {
    /// The cluster.
    pub name: GroupName,
    /// The address that applications are given.
    pub listen: SocketAddr,
    /// One port for each shard, from the number 1 on. The upper half is for replicas and the clients of other gates.
    pub ports: RangeInclusive<u16>,
    /// The host that clients are told to connect to, if not the one that they have reached.
    pub announce: Option<String>,
    /// Whether this gate and the gates of other nodes announce each other to their clients.
    pub announce_peers: bool,
}

impl GateConfig {
    /// The addresses at which it listens for the clients of single brokers or shards.
    pub fn further_addresses(&self) -> impl Iterator<Item = SocketAddr> {
        let ports =
            self.kafka.iter().map(|kafka| &kafka.ports).chain(self.cluster.iter().map(|it| &it.ports));
        ports.cloned().flatten().map(|port| SocketAddr::new(self.listen.ip(), port))
    }

    /// The key that has the name in `group`.
    pub fn name_key(&self) -> &'static str {
        if self.cluster.is_some() { "cluster" } else { "group" }
    }

    /// Whether the gate names this group, or its Redis Cluster.
    pub fn names(&self, spec: &GroupSpec) -> bool {
        self.group == spec.name || self.group == *spec.service_name()
    }

    /// The part of a gate to a Redis Cluster that serves one shard. None if it has no port for that number.
    pub fn for_shard(&self, number: u16) -> Option<GateConfig> {
        let ClusterGateConfig { name, ports, .. } = self.cluster.as_ref()?;
        let listen = SocketAddr::new(self.listen.ip(), ports.clone().nth(number.checked_sub(1)?.into())?);
        Some(GateConfig { group: format!("{name}-{number}").parse().ok()?, listen, ..self.clone() })
    }

    /// This gate or its part, if that leads to this group.
    pub fn for_group(&self, spec: &GroupSpec) -> Option<GateConfig> {
        let gate = spec.shard().map_or_else(|| Some(self.clone()), |shard| self.for_shard(shard.number));
        gate.filter(|gate| gate.group == spec.name)
    }

    /// Where those clients reach the gate that reach its node at `node`. None if it listens on loopback, and they are elsewhere.
    pub fn reached_at(&self, node: &Address) -> Option<Address> {
        self.sentinel_announce.clone().or_else(|| {
            let (ip, port) = (self.listen.ip(), self.listen.port());
            let of_kafka = self.kafka.as_ref().map(|kafka| kafka.announce.clone());
            let announced = of_kafka.or_else(|| self.cluster.as_ref()?.announce.clone());
            let are_local = node.ip().map_or(node.host == "localhost", |ip| ip.is_loopback());
            let bound = (!ip.is_loopback() || are_local)
                .then(|| if ip.is_unspecified() { node.host.clone() } else { ip.to_string() });
            Some(Address { host: announced.or(bound)?, port, tls: false })
        })
    }

    /// Whether the gate serves clients that speak TLS, or else those that speak none.
    pub fn admits(&self, speak_tls: bool) -> bool {
        if speak_tls { self.tls.is_some() } else { self.tls.is_none() || self.has_plain_clients }
    }

    /// Whether the servers get a certificate from the gate that its clients need not have.
    pub fn lends_certificate(&self) -> bool {
        self.upstream_certificate.is_some() && !self.needs_client_certificate
    }

    /// Whether both differ at most in their keys for TLS, which a running gate takes up. A part counts as the whole.
    pub fn is_same_gate(&self, other: &GateConfig) -> bool {
        let of = |gate: &GateConfig| {
            let kafka = gate
                .kafka
                .as_ref()
                .map(|kafka| (kafka.ports.clone(), kafka.announce.clone(), kafka.announce_peers));
            let redis = (gate.reads, gate.stale_max, gate.on_missed_messages, gate.share_connections);
            let place = gate.cluster.is_none().then(|| (gate.group.clone(), gate.listen));
            (place, gate.cluster.clone(), gate.proxy_protocol, gate.connections_max, redis, kafka)
        };
        of(self) == of(other) && self.standby_commands == other.standby_commands
    }

    /// The key for which clients of this group could not use this gate.
    pub fn unusable_for(&self, spec: &GroupSpec) -> Option<Problem> {
        self.misfit_of_cluster(spec)
            .or_else(|| self.misfit_of_kind(spec))
            .or_else(|| self.misfit_of_tls(spec))
    }

    /// Only a person may let clients reach servers with TLS through a port without it.
    fn misfit_of_tls(&self, spec: &GroupSpec) -> Option<Problem> {
        let has_tls_servers = spec.is_redis() && spec.members.iter().any(|member| member.address.tls);
        (has_tls_servers && self.tls.is_none() && !self.has_plain_clients).then(|| Problem {
            key: "cert_file".to_owned(),
            reason: format!(
                "it is missing, and the servers of {} speak TLS, which a gate ends itself",
                spec.name
            ),
            remedy: format!("in node.toml, {ADD_TLS_LINES}"),
        })
    }

    fn misfit_of_cluster(&self, spec: &GroupSpec) -> Option<Problem> {
        let group = &spec.name;
        let (key, reason, remedy) = match (&self.cluster, spec.shard()) {
            (None, Some(shard)) => (
                "group",
                format!("{group} is a shard of a Redis Cluster, whose clients need a port for each shard"),
                format!(
                    "write cluster = \"{}\" instead, and add ports = \"6401-6416\" in node.toml",
                    shard.cluster
                ),
            ),
            (Some(cluster), shard) if shard.is_none_or(|shard| shard.cluster != cluster.name) => (
                "cluster",
                format!("{group} is no shard of a Redis Cluster with the name {}", cluster.name),
                "correct the name in node.toml, or write group instead and remove ports".to_owned(),
            ),
            (Some(cluster), Some(shard)) if usize::from(shard.number) > cluster.ports.len() => (
                "ports",
                format!("it has no port for {group}, so clients cannot reach the slots of that shard"),
                format!("give the gate in node.toml {} ports or more", shard.number),
            ),
            (None, None) | (Some(_), _) => return None,
        };
        Some(Problem { key: key.to_owned(), reason, remedy })
    }

    fn misfit_of_kind(&self, spec: &GroupSpec) -> Option<Problem> {
        let (group, kind) = (&self.group, &spec.kind);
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
            (GroupKind::Endpoint, None) if self.reads != Reads::Strong || self.tls.is_some() => (
                if self.tls.is_some() { "cert_file" } else { "reads" },
                format!("it is set, and a gate to the endpoints of {group} passes bytes on as they are"),
                "remove the key from node.toml",
            ),
            (GroupKind::Endpoint, None) if self.share_connections == ShareConnections::Always => (
                "share_connections",
                format!(
                    "it is \"always\", and a gate to the endpoints of {group} passes bytes on as they are"
                ),
                "remove the key from node.toml",
            ),
            (GroupKind::Kafka(_), Some(_)) | (GroupKind::Redis(_) | GroupKind::Endpoint, None) => {
                return None;
            }
        };
        Some(Problem { key: key.to_owned(), reason, remedy: remedy.to_owned() })
    }
}

pub(super) fn read(section: Section<'_>, base: &Path, warned: &Findings) -> Option<GateConfig> {
    let name = |v: &Value| parsed::<GroupName>(v, "a group's name", "\"features\"");
    let cluster = section.optional("cluster", name);
    let group = if section.names().any(|key| key == "cluster") {
        section.optional("group", name).or(cluster.clone())
    } else {
        section.required("group", "group = \"features\"", name)
    };
    let listen = section.required("listen", "listen = \"0.0.0.0:6400\"", socket);
    let proxy_protocol = section.optional("proxy_protocol", boolean).unwrap_or(false);
    let is_optional = section.optional("optional", boolean).unwrap_or(false);
    let connections_max = section.optional("connections_max", |v| integer(v, 1, 1_000_000));
    section.optional("relay", relay);
    let levels = [Reads::Strong, Reads::Session, Reads::Eventual].map(|level| (level.word(), level));
    let reads = section.optional("reads", |v| word(v, &levels)).unwrap_or(Reads::Strong);
    let stale_max = section.optional("stale_max", stale_max).unwrap_or(STALE_MAX);
    let standby_commands = section.optional("standby_commands", |v| standby_commands(v, reads));
    let reactions = [("ignore", OnMissedMessages::Ignore), ("close", OnMissedMessages::Close)];
    let on_missed_messages = section.optional("on_missed_messages", |v| word(v, &reactions));
    let occasions = [
        ("busy", ShareConnections::WhenBusy),
        ("never", ShareConnections::Never),
        ("always", ShareConnections::Always),
    ];
    let share_connections = section.optional("share_connections", |v| word(v, &occasions));
    let (ports, announce) = (section.optional("ports", ports), section.optional("announce", host));
    let announce_peers = section.optional("announce_peers", boolean).unwrap_or(true);
    let sentinel_announce = section.optional("sentinel_announce", super::sentinel::announced);
    let (tls, upstream_certificate) = read_tls(&section, base, warned);
    let has_plain_clients = section.optional("plain_clients", boolean).unwrap_or(false);
    let needs_client_certificate = section.names().any(|key| key == "client_ca_file");
    if has_plain_clients && needs_client_certificate {
        let reason = "it is true, so clients need not show the certificate that client_ca_file demands";
        section.wrong("plain_clients", ValueError::new(reason, "remove one of them"));
    }
    check_keys(&section);
    section.finish();
    let listen = listen?;
    let (cluster, kafka) = match cluster {
        Some(name) => {
            (Some(ClusterGateConfig { name, listen, ports: ports?, announce, announce_peers }), None)
        }
        None => (
            None,
            ports.zip(announce).map(|(ports, announce)| KafkaGateConfig { ports, announce, announce_peers }),
        ),
    };
    Some(GateConfig {
        group: group?,
        listen,
        proxy_protocol,
        is_optional,
        connections_max: connections_max.unwrap_or(CONNECTIONS_MAX) as usize,
        reads,
        stale_max,
        standby_commands: standby_commands.unwrap_or_default(),
        on_missed_messages: on_missed_messages.unwrap_or(OnMissedMessages::Close),
        share_connections: share_connections.unwrap_or(ShareConnections::WhenBusy),
        sentinel_announce,
        tls,
        needs_client_certificate,
        has_plain_clients,
        upstream_certificate,
        kafka,
        cluster,
    })
}

/// Refuses keys that lack another one, or have no effect beside another one.
fn check_keys(section: &Section<'_>) {
    let given = |key: &str| section.names().any(|name| name == key);
    let needs = NEEDS.into_iter().filter(|(_, lacks)| *lacks != "announce" || !given("cluster"));
    // A client compares the certificate with the host that it is told.
    let needs = needs.chain(given("cluster").then_some(("cert_file", "announce")));
    for (has, lacks) in needs.filter(|(has, lacks)| given(has) && !given(lacks)) {
        let remedy = format!("add {lacks}, or remove {has}");
        section.wrong(lacks, ValueError::new(format!("it is missing, and {has} is set"), remedy));
    }
    if given("cluster") {
        for key in ["group", "broker_cert_file", "sentinel_announce"].into_iter().filter(|key| given(key)) {
            section.wrong(
                key,
                ValueError::new("a gate to a Redis Cluster cannot have it", format!("remove {key}")),
            );
        }
        return;
    }
    for key in REDIS_KEYS.into_iter().filter(|key| given(key) && given("ports")) {
        let reason = "it is for gates to Redis, and ports makes this a gate to Kafka";
        section.wrong(key, ValueError::new(reason, format!("remove {key}, or ports")));
    }
}

fn relay(value: &Value) -> Result<(), ValueError> {
    word(value, &[("commands", ())]).map_err(|_| {
        let remedy = format!("remove the key. If the servers speak TLS, {ADD_TLS_LINES}");
        ValueError::new(
            "a gate to Redis always reads commands, and one to an endpoint always passes bytes on",
            remedy,
        )
    })
}

/// TLS towards clients, and the certificate for the servers.
fn read_tls(
    section: &Section<'_>,
    base: &Path,
    warned: &Findings,
) -> (Option<Arc<rustls::ServerConfig>>, Option<Arc<CertifiedKey>>) {
    let pem = |v: &Value| text::read_pem(&file_of(v, base)?);
    let certificate = |chain, key| read_certificate(section, [chain, key], base, warned);
    let clients = section.optional("client_ca_file", |v| tls::roots(&pem(v)?));
    let tls = certificate("cert_file", "key_file").and_then(|shown| {
        let roots = clients.clone().unwrap_or_else(rustls::RootCertStore::empty);
        tls::server(&roots, &shown, clients.is_some()).map_err(|wrong| section.wrong("key_file", wrong)).ok()
    });
    let certified =
        |chain, key| tls::certified(certificate(chain, key)?).map_err(|wrong| section.wrong(key, wrong)).ok();
    let for_brokers = certified("broker_cert_file", "broker_key_file");
    let upstream = certified("member_cert_file", "member_key_file").or(for_brokers);
    (tls.map(Arc::new), upstream.map(Arc::new))
}

fn stale_max(value: &Value) -> Result<Duration, ValueError> {
    let too_short = || ValueError::new("it is below 100ms", "write \"100ms\" or more, or reads = \"strong\"");
    Some(duration(value, "\"1s\"")?).filter(|max| *max >= STALE_MAX_LEAST).ok_or_else(too_short)
}

/// Sorts the names, so that a reload with another order keeps the gate.
fn standby_commands(value: &Value, reads: Reads) -> Result<Vec<String>, ValueError> {
    const EXAMPLE: &str = r#"["bf.card", "xinfo|stream"]"#;
    if reads == Reads::Strong {
        let remedy = "remove standby_commands, or set reads to \"session\" or \"eventual\"";
        return Err(ValueError::new("with reads = \"strong\" no standby answers a command", remedy));
    }
    let wrong =
        |reason: String| ValueError::new(reason, format!("write names of commands, such as {EXAMPLE}"));
    let is_word =
        |word: &str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_graphic() && !b"|*".contains(&b));
    let name = |item: &Value| {
        let text = string(item, "the name of a command", "\"bf.card\"")?;
        let name = text.splitn(2, '|').all(is_word).then(|| text.to_ascii_lowercase());
        name.ok_or_else(|| wrong(format!("{text:?} is neither COMMAND nor COMMAND|SUBCOMMAND")))
    };
    let items = value.as_array().ok_or_else(|| wrong("it is no list".to_owned()))?;
    items.iter().map(name).collect::<Result<BTreeSet<_>, _>>().map(Vec::from_iter)
}

/// Reads `"9200-9215"`, or a single port.
fn ports(value: &Value) -> Result<RangeInclusive<u16>, ValueError> {
    const EXAMPLE: &str = "\"9200-9215\"";
    let text = string(value, "a range of ports", EXAMPLE)?;
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let port = |text: &str| text.trim().parse::<u16>().ok().filter(|port| *port > 0);
    let remedy = format!(
        "write FIRST-LAST with a port for each broker or shard and {PORTS_MAX} at most, such as {EXAMPLE}"
    );
    let ports = port(first).zip(port(last)).map(|(first, last)| first..=last);
    let ports = ports.filter(|ports| (1..=PORTS_MAX).contains(&ports.len()));
    ports.ok_or_else(|| ValueError::new(format!("{text:?} is no such range of ports"), remedy))
}

/// Reads a host name or an IP address that clients can connect to.
pub(super) fn host(value: &Value) -> Result<String, ValueError> {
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
