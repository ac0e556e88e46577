//! `node.toml`: the identity of this node, its cluster, and settings that must not be replicated.

use super::credentials::{self, ByGroup, RedisAccess};
use super::gate::{self, GateConfig};
use super::identity::{self, OwnEntry};
use super::kafka::{self, KafkaAccess};
use super::listeners;
use super::section::{
    self, Findings, Section, ValueError, boolean, duration, integer, parsed, plain_address, string, word,
};
use super::sentinel::{self, SentinelSection};
use super::timings;
use super::tls::{self, TlsMode, TlsSection};
use super::{Problem, Problems};
use primacy_core::servers::address_book::ReplicateBy;
use primacy_core::{
    Address, CollectOrdered, GroupName, GroupSpec, MemberSpec, NodeId, Profile, SiteName, Timings,
};
use primacy_tls::NodeNames;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use toml::{Table, Value};

/// How old a local read may be, unless `[cluster] stale_max` is set.
const STALE_MAX: Duration = Duration::from_mins(1);

/// The checked configuration of a node.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The absolute path of the file, if it was read from one.
    pub file: Option<PathBuf>,
    /// `[node]`.
    pub node: NodeSection,
    /// `[cluster]`.
    pub cluster: ClusterSection,
    /// `[tls]`.
    pub tls: Option<TlsSection>,
    /// `[sentinel]`, if the node has that listener.
    pub sentinel: Option<SentinelSection>,
    /// `[web]`.
    pub web: super::WebSection,
    /// `[redis.*]`.
    pub redis: RedisAccess,
    /// `[passwords]`.
    pub passwords: super::PasswordsSection,
    /// `[kafka.*]`.
    pub kafka: KafkaAccess,
    /// Changes with each `[kafka.*]`, and with the files that it names.
    pub kafka_digests: ByGroup<u64>,
    /// `[[gate]]`.
    pub gates: Vec<GateConfig>,
    /// `[[webhook]]`.
    pub webhooks: Vec<super::Webhook>,
    /// `[[hook]]`.
    pub hooks: Vec<super::Hook>,
    /// `[backup.*]`.
    pub backup: super::BackupConfig,
    /// `[canary.*]`.
    pub canary: ByGroup<super::CanaryLogin>,
    /// Problems that do not stop the node but should be corrected.
    pub warnings: Vec<Problem>,
}

/// The identity and the ports of this node.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeSection {
    /// The id of the node, which no other node ever has.
    pub id: NodeId,
    /// The site, which can fail as a whole.
    pub site: SiteName,
    /// The directory for the log and the snapshots. A relative path is relative to the file.
    pub data_dir: PathBuf,
    /// The gRPC port for nodes and operators.
    pub listen: SocketAddr,
    /// The address by which others reach this node, `HOST:PORT`.
    pub advertise: String,
    /// The port at which replicas read tails. `None`: a free port on the host of `listen`.
    pub witness: Option<SocketAddr>,
    /// The HTTP port, if any.
    pub http: Option<SocketAddr>,
    /// The read-only gRPC port for clients, if any.
    pub directory: Option<SocketAddr>,
    /// The port for clients of Redis Sentinel, if any.
    pub sentinel: Option<SocketAddr>,
    /// The groups.toml that this node applies when it changes, if any.
    pub groups_file: Option<PathBuf>,
    /// What this node does when it has lost its data directory.
    pub rejoin: Rejoin,
    /// The list of nodes that this node adds to the cluster while it leads, if any.
    pub peers_file: Option<PathBuf>,
    /// Whether this node only votes and observes, and gets no data of any group.
    pub is_arbiter: bool,
    /// The file that has the last lines of the server on this host while its start fails, if any.
    pub server_error_file: Option<PathBuf>,
    /// What standbys are given for a source that has a name.
    pub replicate_by: ReplicateBy,
    /// Whether the node may listen beyond loopback without `[tls]`.
    pub is_open: bool,
}

/// When a node without its data directory joins again under a new id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejoin {
    /// After `primacy cluster rejoin`.
    Manual,
    /// At once.
    Automatic,
}

/// The cluster that this node belongs to.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterSection {
    /// Prevents two clusters from mixing if they reach each other by mistake.
    pub name: String,
    /// The profile that sets the default timings.
    pub profile: Profile,
    /// The timings in force.
    pub timings: Timings,
    /// The greatest age of the state in a local read.
    pub stale_max: Duration,
    /// How the leader is chosen while this node leads.
    pub leader_placement: LeaderPlacement,
    /// The founding nodes.
    pub peers: Vec<Peer>,
}

/// How the leader's site is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderPlacement {
    /// The leader transfers leadership away from the site of a primary, while no group is in trouble.
    Auto,
    /// Only by elections and by `primacy cluster transfer`.
    Manual,
}

/// A founding node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The id of the node.
    pub id: NodeId,
    /// The site of the node.
    pub site: SiteName,
    /// The address by which other nodes reach the node, `HOST:PORT`.
    pub address: String,
}

impl Peer {
    /// Reads a `peers_file`, which has only the `[[cluster.peer]]` of a node.toml.
    ///
    /// # Errors
    /// All problems of the file at once.
    pub fn load_all(path: &Path) -> Result<Vec<Peer>, Problems> {
        let (table, findings) = (section::read(path)?, Findings::default());
        let root = Section::new("", &table, &findings);
        let peers = table_of(&root, "cluster").and_then(|cluster| {
            let peers = read_peers(&cluster);
            cluster.finish();
            peers
        });
        root.finish();
        findings.conclude(peers)
    }
}

impl NodeSection {
    /// The members of a group on the host of this node. If none has that host in its address, those at its site.
    pub fn members_beside<'a>(&self, spec: &'a GroupSpec) -> Vec<&'a MemberSpec> {
        let host = self.advertise.parse::<Address>().map_or_default(|address| address.host);
        let at_site = spec.members.iter().filter(|member| member.site == self.site);
        let (on_host, others): (Vec<_>, _) =
            at_site.partition(|member| member.address.host.eq_ignore_ascii_case(&host));
        if on_host.is_empty() { others } else { on_host }
    }
}

impl NodeConfig {
    /// Reads and checks a `node.toml` and the files that it names.
    ///
    /// # Errors
    /// All problems of the file at once.
    pub fn load(path: &Path) -> Result<NodeConfig, Problems> {
        NodeConfig::load_as(path, OwnEntry::default())
    }

    /// Reads and checks a `node.toml` for the node that `own`, or else the environment, names.
    ///
    /// # Errors
    /// As [`NodeConfig::load`].
    pub fn load_as(path: &Path, own: OwnEntry) -> Result<NodeConfig, Problems> {
        let config = NodeConfig::from_table(&read_file(path, own)?, path.parent().unwrap_or(Path::new("")))?;
        Ok(NodeConfig { file: std::path::absolute(path).ok(), ..config })
    }

    /// Checks the text of a `node.toml`. Relative paths are relative to `base`.
    ///
    /// # Errors
    /// As [`NodeConfig::load`].
    pub fn parse(text: &str, base: &Path) -> Result<NodeConfig, Problems> {
        let mut table = section::parse(text).map_err(|wrong| wrong.of("node.toml"))?;
        identity::complete(&mut table, OwnEntry::default())?;
        NodeConfig::from_table(&table, base)
    }

    pub(super) fn from_table(table: &Table, base: &Path) -> Result<NodeConfig, Problems> {
        let (findings, warned) = (Findings::default(), Findings::default());
        let root = Section::new("", table, &findings);
        let node = table_of(&root, "node").and_then(|section| read_node(section, base));
        let cluster = table_of(&root, "cluster").and_then(read_cluster);
        let own = node
            .as_ref()
            .zip(cluster.as_ref())
            .map(|(node, cluster)| tls::OwnNode { id: node.id, cluster: cluster.name.as_str() });
        let tls = root.section("tls").and_then(|section| tls::read(section, base, own, &warned));
        let none = Table::new();
        let sentinel = root.section("sentinel").unwrap_or_else(|| Section::new("sentinel", &none, &findings));
        let sentinel = sentinel::read(sentinel, node.as_ref(), tls.as_ref(), base, &warned);
        let mut redis =
            root.section("redis").map_or_default(|section| credentials::read(&section, base, &warned));
        let passwords = super::passwords::read(&root, table, base, &mut redis, &warned);
        // Before the files are read: if one changes in between, the next digest differs.
        let kafka_digests = kafka::digests(table.get("kafka"), base);
        let kafka = root.section("kafka").map(|section| kafka::read(&section, base, &warned));
        let gates: Vec<Option<GateConfig>> =
            root.sections("gate").into_iter().map(|section| gate::read(section, base, &warned)).collect();
        let web =
            super::web::read(root.section("web").unwrap_or_else(|| Section::new("web", &none, &findings)));
        let webhooks = super::webhook::read_all(&root, base, &warned);
        let hooks = super::hook::read_all(&root, base, &warned);
        let canary = super::canary::read(&root, base, &warned);
        let data_dir = node.as_ref().map_or(base, |node| &node.data_dir);
        let backup = super::backup::read(&root, base, data_dir, &warned);
        root.finish();
        if let (Some(node), Some(cluster)) = (&node, &cluster) {
            check_self(&findings, node, cluster);
            // The list of a node that joins later only says whom it asks first.
            if cluster.peers.iter().any(|peer| peer.id == node.id) {
                check_spread(&warned, cluster);
            }
        }
        listeners::check_collisions(&findings, node.as_ref(), &gates);
        if let Some(node) = node.as_ref().filter(|_| !table.contains_key("tls")) {
            listeners::check_without_tls(&findings, node);
        }
        if node.as_ref().is_some_and(|node| node.is_arbiter)
            && !(gates.is_empty() && backup.stores.is_empty())
        {
            let reason = "it is true, but the data would pass through this node's gates or its backup";
            findings.add(
                "node.arbiter",
                reason,
                "remove [[gate]] and [backup] on an arbiter, or remove this key",
            );
        }
        let (node, cluster) = findings.conclude(node.zip(cluster))?;
        let gates = gates.into_iter().flatten().collect();
        let kafka = kafka.unwrap_or_default();
        Ok(NodeConfig {
            file: None,
            node,
            cluster,
            tls,
            sentinel,
            web,
            redis,
            passwords,
            kafka,
            kafka_digests,
            gates,
            webhooks,
            hooks,
            backup,
            canary,
            warnings: warned.into_vec(),
        })
    }

    /// Reads only what a certificate for the node needs. The files that `node.toml` names may not exist yet.
    ///
    /// # Errors
    /// The problems of `[node]` and `[cluster]`.
    pub fn load_names(path: &Path) -> Result<(NodeSection, NodeNames), Problems> {
        let (table, findings, none) =
            (read_file(path, OwnEntry::default())?, Findings::default(), Table::new());
        let root = Section::new("", &table, &findings);
        let node = table_of(&root, "node").and_then(|section| read_node(section, Path::new("")));
        let of_tls = root.section("tls").unwrap_or_else(|| Section::new("tls", &none, &findings));
        let names = table_of(&root, "cluster")
            .and_then(read_cluster)
            .and_then(|cluster| tls::names(&of_tls, &cluster.name));
        findings.conclude(node.zip(names))
    }

    /// Whether this node serves only callers with an identity.
    pub fn is_closed(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.mode == TlsMode::Require)
    }

    /// Says that this node serves every caller, and how to end that.
    pub fn openness(&self) -> Option<Problem> {
        tls::openness(self.tls.as_ref())
    }

    /// The gates that would not work for clients of these groups.
    pub fn unusable_gates(&self, groups: &[GroupSpec]) -> Vec<Problem> {
        let of_gate = |(n, gate): (usize, &GateConfig)| {
            let mut named = groups.iter().filter(|group| gate.names(group));
            let Problem { key, reason, remedy } = named.find_map(|group| gate.unusable_for(group))?;
            Some(Problem { key: format!("gate[{n}].{key}"), reason, remedy })
        };
        self.gates.iter().enumerate().filter_map(of_gate).collect()
    }

    /// The sections that differ in `next` in keys that a running node does not take up.
    pub fn needs_restart_for(&self, next: &NodeConfig) -> Vec<&'static str> {
        let tls =
            |of: &NodeConfig| of.tls.as_ref().map(|tls| (tls.mode, tls.files.clone(), tls.names.clone()));
        let sentinel = |of: &NodeConfig| {
            of.sentinel.as_ref().map(|s| (s.announce.clone(), s.needs_tls, s.own_tls.is_some(), s.stale_max))
        };
        let node =
            |of: &NodeConfig| NodeSection { id: of.node.id.original(), is_open: false, ..of.node.clone() };
        let differences = [
            ("[node]", node(self) != node(next)),
            ("[cluster]", self.cluster != next.cluster),
            ("[tls]", tls(self) != tls(next)),
            ("[sentinel]", sentinel(self) != sentinel(next)),
            ("[web]", self.web != next.web),
        ];
        differences.into_iter().filter_map(|(section, differs)| differs.then_some(section)).collect()
    }

    /// The site of each founding node.
    pub fn founding_sites(&self) -> BTreeMap<NodeId, SiteName> {
        self.cluster.peers.iter().map(|p| (p.id, p.site.clone())).collect_ordered()
    }
}

fn read_file(path: &Path, own: OwnEntry) -> Result<Table, Problems> {
    let mut table = section::read(path)?;
    identity::complete(&mut table, own.or_environment()).map(|()| table)
}

fn table_of<'a>(root: &Section<'a>, key: &'static str) -> Option<Section<'a>> {
    root.required(key, &format!("[{key}]"), |_| Ok(()))?;
    root.section(key)
}

fn read_node(section: Section<'_>, base: &Path) -> Option<NodeSection> {
    let id = section.required("id", "id = 1", |v| integer(v, 1, i64::MAX as u64));
    let site =
        section.required("site", "site = \"east\"", |v| parsed::<SiteName>(v, "a site's name", "\"east\""));
    let data_dir = section.required("data_dir", "data_dir = \"/var/lib/primacy\"", |v| path(v, base));
    let listen = section.required("listen", "listen = \"0.0.0.0:7101\"", socket);
    let advertise = section.optional("advertise", dialled);
    let http = section.optional("http", socket);
    let directory = section.optional("directory", socket);
    let witness = section.optional("witness", socket);
    let sentinel = section.optional("sentinel", socket);
    let groups_file = section.optional("groups_file", |v| path(v, base));
    let replicate_by = section
        .optional("replicate_by", |v| word(v, &[("ip", ReplicateBy::Ip), ("name", ReplicateBy::Name)]));
    let rejoin = section
        .optional("rejoin", |v| word(v, &[("manual", Rejoin::Manual), ("automatic", Rejoin::Automatic)]));
    let peers_file = section.optional("peers_file", |v| path(v, base));
    let is_arbiter = section.optional("arbiter", boolean);
    let is_open = section.optional("open", boolean);
    let server_error_file = section.optional("server_error_file", |v| path(v, base));
    if let (Some(listen), None) = (listen.filter(|l| l.ip().is_unspecified()), &advertise) {
        let reason = format!("it is missing, and others cannot connect to {listen}");
        section.wrong("advertise", ValueError::new(reason, "add the address that others reach this node by"));
        section.finish();
        return None;
    }
    section.finish();
    let listen = listen?;
    Some(NodeSection {
        id: NodeId(id?),
        site: site?,
        data_dir: data_dir?,
        listen,
        advertise: advertise.unwrap_or_else(|| listen.to_string()),
        witness,
        http,
        directory,
        sentinel,
        groups_file,
        rejoin: rejoin.unwrap_or(Rejoin::Manual),
        peers_file,
        is_arbiter: is_arbiter.unwrap_or(false),
        server_error_file,
        replicate_by: replicate_by.unwrap_or_default(),
        is_open: is_open.unwrap_or(false),
    })
}

fn read_cluster(section: Section<'_>) -> Option<ClusterSection> {
    let name = section.required("name", "name = \"prod\"", |v| parsed::<GroupName>(v, "a name", "\"prod\""));
    let (profile, timings) = timings::read(&section);
    let stale_max = section.optional("stale_max", |v| duration(v, "\"60s\"")).unwrap_or(STALE_MAX);
    let placements = [("auto", LeaderPlacement::Auto), ("manual", LeaderPlacement::Manual)];
    let leader_placement = section.optional("leader_placement", |v| word(v, &placements));
    let leader_placement = leader_placement.unwrap_or(LeaderPlacement::Auto);
    let peers = read_peers(&section);
    section.finish();
    Some(ClusterSection {
        name: name?.to_string(),
        profile,
        timings,
        stale_max,
        leader_placement,
        peers: peers?,
    })
}

fn read_peers(section: &Section<'_>) -> Option<Vec<Peer>> {
    let listed = section.sections("peer");
    if section.lists_none("peer") {
        let remedy = "list the founding nodes, the same on each: [[cluster.peer]] with id, site and address";
        section.wrong("peer", ValueError::new("no founding node is named", remedy));
    }
    let expected = listed.len();
    let read = listed.into_iter().enumerate().filter_map(|(n, peer)| Some((n, read_peer(peer)?)));
    let read: Vec<(usize, Peer)> = read.collect();
    check_peers(section.findings(), &read);
    (read.len() == expected && expected > 0).then(|| read.into_iter().map(|(_, peer)| peer).collect())
}

fn read_peer(section: Section<'_>) -> Option<Peer> {
    let id = section.required("id", "id = 1", |v| integer(v, 1, i64::MAX as u64));
    let site =
        section.required("site", "site = \"east\"", |v| parsed::<SiteName>(v, "a site's name", "\"east\""));
    let address = section.required("address", "address = \"10.0.0.1:7101\"", dialled);
    section.finish();
    Some(Peer { id: NodeId(id?), site: site?, address: address? })
}

fn check_peers(findings: &Findings, peers: &[(usize, Peer)]) {
    let (mut ids, mut addresses) = (BTreeSet::new(), BTreeSet::new());
    for (n, peer) in peers {
        if !ids.insert(peer.id) {
            let reason = format!("node {} is listed twice", peer.id);
            findings.add(format!("cluster.peer[{n}].id"), reason, "give each node its own id");
        }
        if !addresses.insert(&peer.address) {
            let reason = format!("{} is the address of another peer as well", peer.address);
            findings.add(format!("cluster.peer[{n}].address"), reason, "give each node its own address");
        }
    }
}

/// A founding node must match its entry in the list. A node without an entry joins later, by `cluster add`.
fn check_self(findings: &Findings, node: &NodeSection, cluster: &ClusterSection) {
    let Some((n, listed)) = cluster.peers.iter().enumerate().find(|(_, p)| p.id == node.id) else {
        if let Some(n) = cluster.peers.iter().position(|p| p.address == node.advertise) {
            let reason = format!(
                "node {} has that address in the list of peers, and this node has id {}",
                cluster.peers[n].id, node.id
            );
            let remedy = format!(
                "correct node.id or the address; where this node replaces node {}, take that one out of this list",
                cluster.peers[n].id
            );
            findings.add("node.advertise", reason, remedy);
        }
        return;
    };
    if listed.site != node.site {
        let reason = format!("it is {}, and node.site of this node is {}", listed.site, node.site);
        findings.add(format!("cluster.peer[{n}].site"), reason, "make the two equal");
    }
    if listed.address != node.advertise {
        let reason = format!("it is {}, and this node advertises {}", listed.address, node.advertise);
        findings.add(format!("cluster.peer[{n}].address"), reason, "make the two equal");
    }
}

fn check_spread(warned: &Findings, cluster: &ClusterSection) {
    let sites: BTreeSet<&SiteName> = cluster.peers.iter().map(|p| &p.site).collect_ordered();
    if sites.len() < 3 {
        let reason = format!("the founding nodes are at {} site(s)", sites.len());
        warned.add(
            "cluster.peer",
            reason,
            "use three sites or more, so that the loss of any one leaves a majority",
        );
    } else if cluster.peers.len().is_multiple_of(2) {
        let reason = format!("{} founding nodes are an even number", cluster.peers.len());
        warned.add(
            "cluster.peer",
            reason,
            "use an odd number: one node less tolerates the loss of as many nodes",
        );
    }
}

fn path(value: &Value, base: &Path) -> Result<PathBuf, ValueError> {
    let text = string(value, "a path", "\"/var/lib/primacy\"")?;
    if text.is_empty() {
        return Err(ValueError::new("it is empty", "write a path"));
    }
    Ok(base.join(text))
}

pub(super) fn socket(value: &Value) -> Result<SocketAddr, ValueError> {
    const EXAMPLE: &str = "\"0.0.0.0:7101\"";
    let text = string(value, "an address", EXAMPLE)?;
    let remedy = || format!("write IP:PORT, such as {EXAMPLE}");
    let address: SocketAddr = text
        .parse()
        .map_err(|_| ValueError::new(format!("{text:?} is not an IP address with a port"), remedy()))?;
    if address.port() == 0 {
        return Err(ValueError::new("port 0 is not a fixed port", remedy()));
    }
    Ok(address)
}

/// Reads a `HOST:PORT` to which other nodes can connect.
fn dialled(value: &Value) -> Result<String, ValueError> {
    const REMEDY: &str = "write HOST:PORT, such as \"10.0.0.1:7101\"";
    let text = string(value, "an address", "\"10.0.0.1:7101\"")?;
    if text.contains("://") {
        return Err(ValueError::new(format!("{text:?} has a scheme"), REMEDY));
    }
    let address = plain_address(text, REMEDY)?;
    let ip: Option<std::net::IpAddr> = address.host.parse().ok();
    if ip.is_some_and(|ip| ip.is_unspecified()) {
        return Err(ValueError::new(format!("other nodes cannot connect to {text}"), REMEDY));
    }
    Ok(address.authority())
}
