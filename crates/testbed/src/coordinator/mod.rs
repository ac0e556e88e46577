//! A cluster of coordinator nodes: real `primacy serve` processes, one at each site.

mod certificates;
mod node;
mod node_toml;

use std::ffi::OsString;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use futures::future::try_join_all;
use serde::Deserialize;

use node::Ports;

pub use certificates::Certificates;
pub use node::Node;

use crate::cli::Cli;
use crate::distance::Distance;
use crate::host::Host;
use crate::redis_address::Credentials;
use crate::wait::wait_for;
use crate::{ports, workdir::Workdir};
use node_toml::{NodeText, Peer, SHARD_PORTS};

/// The founding nodes must elect a leader before they are ready.
const START_DEADLINE: Duration = Duration::from_secs(30);
const ADMIN_FILES: &str = "client-admin";

/// How a cluster is set up.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// Path of the `primacy` binary.
    pub binary: PathBuf,
    /// The cluster's name.
    pub name: String,
    /// One node at each of these sites, with the ids 1, 2, 3, ...
    pub sites: Vec<String>,
    /// The site whose node is an arbiter, and so has no gate.
    pub arbiter: Option<String>,
    /// `lan` or `wan`.
    pub profile: String,
    /// Timings that differ from the profile: `("heartbeat", "100ms")`.
    pub timings: Vec<(String, String)>,
    /// Whether the leader moves away from the site of a primary by itself, as it does by default. Only a test
    /// whose subject is a leader at a particular place turns this off.
    pub leader_moves: bool,
    /// Whether the nodes require TLS, with certificates of their own authority.
    pub tls: bool,
    /// The user as which the nodes connect to Redis.
    pub redis: Option<Credentials>,
    /// Lines at the end of each node's configuration file. They must begin with a table.
    pub node_toml: String,
    /// Whether each node listens for clients of Sentinel.
    pub sentinel: bool,
    /// The groups that have a gate at each node.
    pub gates: Vec<String>,
    /// Further lines for the `[[gate]]` of each entry of `gates`, in the same order. A group that `gates` names
    /// twice has two gates at each node.
    pub gate_lines: Vec<String>,
    /// The Kafka groups that have a gate at each node, each with further lines for its `[[gate]]`.
    pub kafka_gates: Vec<(String, String)>,
    /// The Redis Clusters that have a gate at each node, each with further lines for its `[[gate]]`. The ports of the
    /// shards follow that of the gate.
    pub sharded_gates: Vec<(String, String)>,
    /// Environment variables for all nodes.
    pub env: Vec<(String, String)>,
    /// Environment variables for single nodes, by id, in addition to those for all.
    pub node_env: Vec<(u64, Vec<(String, String)>)>,
    /// (id, directory) of nodes whose data is not in their own directory, for instance because it is on a
    /// disk of its own.
    pub data_dirs: Vec<(u64, PathBuf)>,
    /// The hosts of a WAN. Each site has one of its name. All nodes run on 127.0.0.1 when empty.
    pub hosts: Vec<Host>,
    /// Instead of `hosts`: the relay through which the nodes reach each other.
    pub distance: Option<Distance>,
}

impl ClusterOptions {
    /// Three nodes at east, north and west with the timings of a LAN.
    pub fn new(binary: impl Into<PathBuf>) -> Self {
        Self {
            binary: binary.into(),
            name: "testbed".to_owned(),
            sites: ["east", "north", "west"].map(str::to_owned).to_vec(),
            profile: "lan".to_owned(),
            timings: Vec::new(),
            leader_moves: true,
            tls: false,
            redis: None,
            node_toml: String::new(),
            sentinel: false,
            gates: Vec::new(),
            gate_lines: Vec::new(),
            kafka_gates: Vec::new(),
            sharded_gates: Vec::new(),
            env: Vec::new(),
            node_env: Vec::new(),
            arbiter: None,
            data_dirs: Vec::new(),
            hosts: Vec::new(),
            distance: None,
        }
    }

    /// The host of a site, if there is a WAN.
    pub(crate) fn host(&self, site: &str) -> Result<Option<Host>> {
        Host::among(&self.hosts, site)
    }

    fn free_address(&self, site: &str) -> Result<String> {
        self.address_at(site, ports::free()?)
    }

    fn address_at(&self, site: &str, port: u16) -> Result<String> {
        let ip = self.host(site)?.map_or(Ipv4Addr::LOCALHOST, |host| host.address());
        Ok(format!("{ip}:{port}"))
    }
}

/// Running nodes. Dropping it kills them and removes their data.
#[derive(Debug)]
pub struct Cluster {
    options: ClusterOptions,
    founding: Vec<Peer>,
    nodes: Vec<Node>,
    certificates: Option<Certificates>,
    // Last, so that the processes end before their data is removed.
    workdir: Workdir,
}

#[derive(Deserialize)]
struct StatusAnswer {
    leader: Option<LeaderAnswer>,
}

#[derive(Deserialize)]
struct LeaderAnswer {
    id: u64,
}

impl Cluster {
    /// Starts all nodes and waits until each is ready.
    ///
    /// # Errors
    /// When a node ends or is not ready within 30 s; the message has the end of its log.
    pub async fn start(options: ClusterOptions) -> Result<Self> {
        let workdir = Workdir::create()?;
        let mut founding = Vec::new();
        for (id, site) in (1..).zip(&options.sites) {
            founding.push(Peer { id, site: site.clone(), address: options.free_address(site)? });
        }
        let certificates = options
            .tls
            .then(|| Certificates::create(&options.binary, workdir.path().join("certs")))
            .transpose()?;
        let mut cluster = Self { options, founding, nodes: Vec::new(), certificates, workdir };
        for peer in cluster.founding.clone() {
            cluster.spawn(peer)?;
        }
        try_join_all(cluster.nodes.iter().map(|node| node.wait_ready(START_DEADLINE))).await?;
        if let Some(node) = cluster.nodes.first().filter(|_| cluster.options.tls) {
            let cli =
                Cli { login: vec!["--as-node".into(), node.dir().join("node.toml").into()], ..cluster.cli() };
            let grant = async || cli.run(["access", "grant", Certificates::ADMIN, "admin"]).await?.success();
            wait_for("the first admin", START_DEADLINE, grant).await?;
        }
        Ok(cluster)
    }

    /// Starts another node under a new id, and returns before it is ready. It becomes ready only after
    /// `cluster add`.
    pub fn add(&mut self, id: u64, site: &str) -> Result<&Node> {
        let address = self.options.free_address(site)?;
        self.spawn(Peer { id, site: site.to_owned(), address })?;
        self.node(id)
    }

    /// Sets the program of the command line and of the nodes that are added from now on. The present nodes keep theirs.
    pub fn set_binary(&mut self, binary: &Path) {
        binary.clone_into(&mut self.options.binary);
        if let Some(certificates) = &mut self.certificates {
            binary.clone_into(&mut certificates.binary);
        }
    }

    /// Kills a node and removes its data, as if its machine were lost.
    pub fn discard(&mut self, id: u64) -> Result<()> {
        self.node(id)?.kill()?;
        let index = self.index(id)?;
        let node = self.nodes.remove(index);
        std::fs::remove_dir_all(node.dir()).with_context(|| format!("cannot remove the data of node {id}"))
    }

    /// A node by its id.
    pub fn node(&self, id: u64) -> Result<&Node> {
        Ok(&self.nodes[self.index(id)?])
    }

    /// A node by its id, to restart it.
    pub fn node_mut(&mut self, id: u64) -> Result<&mut Node> {
        let index = self.index(id)?;
        Ok(&mut self.nodes[index])
    }

    /// The first node at a site.
    pub fn node_at(&self, site: &str) -> Result<&Node> {
        self.nodes.iter().find(|node| node.site() == site).with_context(|| format!("{site} has no node"))
    }

    /// All nodes, running or not.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// `host:port` of all nodes, for `--endpoints`.
    pub fn endpoints(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.address().to_owned()).collect()
    }

    /// `host:port` of all listeners for clients of Sentinel.
    pub fn sentinels(&self) -> Vec<String> {
        self.nodes.iter().filter_map(Node::sentinel).map(str::to_owned).collect()
    }

    /// The certificates, if the nodes require TLS.
    pub fn certificates(&self) -> Option<&Certificates> {
        self.certificates.as_ref()
    }

    /// The authority, the certificate and the key of the admin, if the nodes require TLS.
    pub fn admin_pems(&self) -> Result<Option<[String; 3]>> {
        self.certificates().map(|certificates| certificates.pems(ADMIN_FILES)).transpose()
    }

    /// The command line of the admin, connected to all nodes.
    pub fn cli(&self) -> Cli {
        let login = self.certificates().map_or_else(Vec::new, |certificates| certificates.login(ADMIN_FILES));
        Cli { binary: self.options.binary.clone(), endpoints: self.endpoints(), login }
    }

    /// The id of the node that leads now.
    ///
    /// # Errors
    /// When there is no leader, or no node answers.
    pub async fn leader(&self) -> Result<u64> {
        let status: StatusAnswer =
            self.cli().run(["cluster", "status", "-o", "json"]).await?.success()?.json()?;
        status.leader.map(|leader| leader.id).ok_or_else(|| anyhow!("no node leads at the moment"))
    }

    /// Makes a node the leader.
    pub async fn let_lead(&self, id: u64, deadline: Duration) -> Result<()> {
        wait_for(&format!("n{id} to lead"), deadline, async || {
            if self.leader().await? != id {
                let output =
                    self.cli().run(["cluster", "transfer", "--to", &id.to_string()]).await?.success()?;
                ensure!(output.stdout.contains(&format!("leader n{id}")), "{}", output.stdout);
            }
            Ok(())
        })
        .await
    }

    /// The directory with the nodes' files.
    pub fn dir(&self) -> &Path {
        self.workdir.path()
    }

    /// The arguments that tell `redis-conf` the user of the nodes: the configuration file of one node, if it
    /// names a user.
    pub(crate) fn user_args(&self) -> Vec<OsString> {
        let file = self
            .nodes
            .first()
            .filter(|_| self.options.redis.is_some() || self.options.node_toml.contains("[redis."))
            .map(|node| node.dir().join("node.toml"));
        file.map_or_else(Vec::new, |file| vec!["-c".into(), file.into()])
    }

    fn spawn(&mut self, peer: Peer) -> Result<()> {
        let dir = self.workdir.subdir(&format!("node-{}", peer.id))?;
        let http = self.options.free_address(&peer.site)?;
        let tails = self.options.free_address(&peer.site)?;
        let sentinel = self.options.sentinel.then(|| self.options.free_address(&peer.site)).transpose()?;
        let host = self.options.host(&peer.site)?;
        let of_node = self.options.node_env.iter().filter(|(id, _)| *id == peer.id).flat_map(|(_, env)| env);
        let env = self.options.env.iter().chain(of_node).cloned().collect();
        let gate = |group: &String| Ok((group.clone(), self.options.free_address(&peer.site)?));
        let groups = self.options.gates.iter().chain(self.options.kafka_gates.iter().map(|(group, _)| group));
        let mut gates: Vec<(String, String)> = groups.map(gate).collect::<Result<_>>()?;
        for (name, _) in &self.options.sharded_gates {
            let listen = *ports::free_range(1 + SHARD_PORTS)?.start();
            gates.push((name.clone(), self.options.address_at(&peer.site, listen)?));
        }
        let (founding, options) = (&self.founding, &self.options);
        let text = NodeText {
            peer: &peer,
            http: &http,
            tails: &tails,
            sentinel: sentinel.as_deref(),
            gates: &gates,
            founding,
            options,
        };
        let tls = self.certificates().map(|certificates| certificates.section(peer.id, "require"));
        node_toml::write(&dir, &text, &tls.unwrap_or_default())?;
        self.certificates().map(|certificates| certificates.create_node(&dir)).transpose()?;
        let spec = Node::spec(&options.binary, peer.id, dir, env);
        let node = Node::spawn(peer, Ports { http, tails, sentinel, gates }, spec, host)?;
        if let Some(distance) = &options.distance {
            distance.place(node.site(), node.process(), node.address())?;
        }
        self.nodes.push(node);
        Ok(())
    }

    fn index(&self, id: u64) -> Result<usize> {
        self.nodes
            .iter()
            .position(|node| node.id() == id)
            .ok_or_else(|| anyhow!("there is no node {id} here"))
    }
}
