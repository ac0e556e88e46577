//! The deployment: three sites with a node and a Redis server each. Their network, clocks and disks can fail.

mod maintenance;

use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use primacy_testbed::redis_cluster::shard_gate;
use primacy_testbed::{
    Cli, Credentials, Deployment, DeploymentOptions, FaultPlan, Node, PrimaryAnswer, RedisCluster,
    RedisClusterOptions, RedisGroup, RedisServer, Shard, ShardedDeployment, ShardedOptions, Shim,
};
use primacy_wan::{Wan, WanLink};
use tempfile::TempDir;

use crate::act::ActOptions;
use crate::dialer::Dialer;
use crate::disk::Disk;
use crate::fault::SITES;
use crate::history::Level;
use crate::schedule::{Entrance, Setting, Topology};

/// The only group, or the first shard of [`CLUSTER`]. The keys of its clients have the hash tag `{b}`, which is of that shard.
pub(crate) const GROUP: &str = "features-1";
const CLUSTER: &str = "features";
/// The user and the password of the nodes at the Redis servers.
pub(crate) const REDIS_LOGIN: [&str; 2] = ["primacy", "secret"];
/// The processes of an act have this environment variable, so that remaining ones can be found.
pub(crate) const MARK: &str = "PRIMACY_CHAOS_ACT";

/// The addresses of a node, for clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeAddresses {
    /// The id of the node.
    pub(crate) id: u64,
    /// The process id of the node.
    pub(crate) pid: u32,
    /// `host:port` of gRPC.
    pub(crate) grpc: String,
    /// `host:port` of HTTP.
    pub(crate) http: String,
    /// `host:port` of its gates, in the order of [`Level::ALL`].
    gates: Vec<String>,
}

impl NodeAddresses {
    /// `host:port` of its gate of a level.
    pub(crate) fn gate(&self, level: Level) -> &str {
        &self.gates[level as usize]
    }
}

/// The present node of each site, for clients that do not know the deployment.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressBook(Arc<RwLock<Vec<NodeAddresses>>>);

impl AddressBook {
    /// The node at a site.
    pub(crate) fn at(&self, site: usize) -> Option<NodeAddresses> {
        self.all().get(site).cloned()
    }

    /// All nodes, in the order of the sites.
    pub(crate) fn all(&self) -> Vec<NodeAddresses> {
        self.0.read().clone()
    }

    fn set(&self, site: usize, entry: NodeAddresses) {
        let mut entries = self.0.write();
        match entries.get_mut(site) {
            Some(slot) => *slot = entry,
            None => entries.push(entry),
        }
    }
}

/// The deployment, with access to all parts that can fail.
#[derive(Debug)]
pub(crate) struct World {
    /// The nodes and the servers.
    pub(crate) d: Deployment,
    /// With [`Topology::Cluster`], all shards but the first.
    pub(crate) other_shards: Option<RedisCluster>,
    /// The network.
    pub(crate) wan: Wan,
    /// The addresses of the nodes, for clients.
    pub(crate) address_book: AddressBook,
    /// The clock and the syncs of the first node at each site.
    pub(crate) node_plans: Vec<FaultPlan>,
    /// The clock of each Redis server.
    pub(crate) redis_plans: Vec<FaultPlan>,
    /// The disk of the first node at each site.
    pub(crate) disks: Vec<Disk>,
    /// The setting that the seed has chosen.
    pub(crate) setting: Setting,
    /// Connects clients to the nodes.
    pub(crate) dialer: Dialer,
    /// The program under test.
    binary: PathBuf,
    /// How often each node was reloaded, by its id.
    reloads: BTreeMap<u64, usize>,
    link: WanLink,
    node_ids: [u64; SITES.len()],
    next_id: u64,
    // Last, so that the processes end before their files are removed.
    _dir: TempDir,
}

impl World {
    /// Starts everything, and returns when the group serves.
    pub(crate) async fn start(act: ActOptions<'_>, wan: Wan, setting: Setting, mark: String) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("primacy-chaos-").tempdir()?;
        let shim = Shim::create(dir.path())?;
        let plans = |kind: &str| -> Result<Vec<FaultPlan>> {
            SITES.iter().map(|site| shim.plan(&format!("{kind}-{site}"))).collect()
        };
        let (node_plans, redis_plans) = (plans("node")?, plans("redis")?);
        let disks: Vec<Disk> =
            SITES.iter().map(|site| Disk::mount(dir.path().join(site))).collect::<Result<_>>()?;

        let marked = (MARK.to_owned(), mark);
        let env = |plan: &FaultPlan| plan.env().into_iter().chain([marked.clone()]).collect::<Vec<_>>();
        let old_binary = setting.upgraded_first.and(act.old_binary);
        let mut options = DeploymentOptions::new(old_binary.unwrap_or(act.binary));
        GROUP.clone_into(&mut options.group);
        let cluster = &mut options.cluster;
        cluster.redis =
            Some(Credentials { username: REDIS_LOGIN[0].into(), password: REDIS_LOGIN[1].into() });
        cluster.gates = Level::ALL.map(|_| GROUP.to_owned()).into();
        cluster.gate_lines = maintenance::gate_lines(setting);
        setting.configure(cluster);
        cluster.hosts = wan.hosts().to_vec();
        cluster.env = vec![marked.clone()];
        cluster.node_env = (1..).zip(node_plans.iter().map(env)).collect();
        cluster.data_dirs = (1..).zip(disks.iter().map(Disk::data)).collect();
        options.member_env =
            SITES.iter().zip(&redis_plans).map(|(site, plan)| ((*site).to_owned(), env(plan))).collect();
        options.group_settings = vec![format!("durability = {:?}", setting.durability)];
        options
            .group_settings
            .extend((setting.entrance == Entrance::Gate).then(|| "entrance = \"gate\"".to_owned()));
        let (d, other_shards) = match setting.topology {
            Topology::Group => (Deployment::start_serving(options).await?, None),
            Topology::Cluster => {
                let (d, others) = ShardedDeployment::start_serving(sharded(options)).await?.split_first();
                (d, Some(others))
            }
        };
        let mut world = Self {
            dialer: Dialer::new(&d.cluster)?,
            binary: act.binary.to_owned(),
            reloads: BTreeMap::new(),
            d,
            other_shards,
            wan,
            address_book: AddressBook::default(),
            node_plans,
            redis_plans,
            disks,
            setting,
            link: WanLink::with_rtt(Duration::from_millis(setting.rtt_ms)),
            node_ids: [1, 2, 3],
            next_id: 4,
            _dir: dir,
        };
        for site in 0..SITES.len() {
            world.list(site)?;
        }
        if let Some(site) = setting.upgraded_first {
            world.begin_upgrade(site).await?;
        }
        Ok(world)
    }

    /// The link between sites without faults.
    pub(crate) fn link(&self) -> WanLink {
        self.link.clone()
    }

    /// The node at a site.
    pub(crate) fn node(&self, site: usize) -> Result<&Node> {
        self.d.cluster.node(self.node_ids[site])
    }

    /// The node at a site, to restart it.
    pub(crate) fn node_mut(&mut self, site: usize) -> Result<&mut Node> {
        self.d.cluster.node_mut(self.node_ids[site])
    }

    /// The id of the node at a site.
    pub(crate) fn node_id(&self, site: usize) -> u64 {
        self.node_ids[site]
    }

    /// Whether the node at a site is the first one there, which has a disk and a clock that can fail.
    pub(crate) fn is_first(&self, site: usize) -> bool {
        self.node_ids[site] as usize == site + 1
    }

    /// Starts the node at a site again. Returns before it is ready.
    pub(crate) fn respawn_node(&mut self, site: usize) -> Result<()> {
        self.node_mut(site)?.respawn()?;
        self.list(site)
    }

    /// Starts a node with a new id, which is not in the cluster yet.
    pub(crate) fn add_node(&mut self, site: usize) -> Result<Replacement> {
        let id = self.next_id;
        self.next_id += 1;
        let address = self.d.cluster.add(id, SITES[site])?.address().to_owned();
        Ok(Replacement { id, old: self.node_ids[site], site, address })
    }

    /// Makes the new node the node of its site, and removes the old node with its data.
    pub(crate) fn replaced(&mut self, addition: &Replacement) -> Result<()> {
        self.node_ids[addition.site] = addition.id;
        self.list(addition.site)?;
        self.d.cluster.discard(addition.old)
    }

    /// The shards beside the first.
    pub(crate) fn shards(&self) -> &[Shard] {
        self.other_shards.as_ref().map_or(&[], |cluster| &cluster.shards)
    }

    /// The group, and then the other shards.
    pub(crate) fn groups(&self) -> impl Iterator<Item = &RedisGroup> {
        std::iter::once(&self.d.group).chain(self.shards().iter().map(|shard| &shard.group))
    }

    /// The Redis servers at a site.
    pub(crate) fn servers(&self, site: usize) -> impl Iterator<Item = &RedisServer> {
        self.groups().filter_map(move |group| group.member(&Self::member(site)).ok())
    }

    /// Starts them again. Returns before they answer.
    pub(crate) fn respawn_servers(&mut self, site: usize) -> Result<()> {
        self.d.group.member_mut(&Self::member(site))?.respawn()?;
        let mut shards = self.other_shards.iter_mut().flat_map(|cluster| &mut cluster.shards);
        shards.try_for_each(|shard| shard.at_mut(SITES[site])?.respawn())
    }

    /// The name of the member at a site.
    pub(crate) fn member(site: usize) -> String {
        RedisGroup::member_name(SITES[site])
    }

    /// The primary according to a local read at the node.
    pub(crate) async fn local_primary(&self, site: usize) -> Result<PrimaryAnswer> {
        let cli = Cli { endpoints: vec![self.node(site)?.address().to_owned()], ..self.d.cluster.cli() };
        cli.run(["primary", GROUP, "--consistency", "local", "-o", "json"]).await?.success()?.json()
    }

    /// Copies the logs of all processes, for the analysis of a failed run.
    pub(crate) fn keep_logs(&self, into: &Path) -> Result<()> {
        std::fs::create_dir_all(into)?;
        for node in self.d.cluster.nodes() {
            copy(node.process().log(), &into.join(format!("node-{}.log", node.id())))?;
        }
        for group in self.groups() {
            for server in group.servers() {
                copy(server.log(), &into.join(format!("{}-{}.log", group.name(), server.name())))?;
            }
        }
        Ok(())
    }

    fn list(&self, site: usize) -> Result<()> {
        let node = self.node(site)?;
        let gates = match self.setting.topology {
            Topology::Group => node.gates().map(str::to_owned).collect(),
            Topology::Cluster => node.gates().map(|listen| shard_gate(listen, 1)).collect::<Result<_>>()?,
        };
        let (grpc, http) = (node.address().to_owned(), node.http().to_owned());
        self.address_book
            .set(site, NodeAddresses { id: node.id(), pid: node.process().pid(), grpc, http, gates });
        Ok(())
    }
}

/// A node that replaces another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Replacement {
    /// The new id.
    pub(crate) id: u64,
    /// The id of the old node.
    pub(crate) old: u64,
    /// The site of both.
    pub(crate) site: usize,
    /// `host:port` of the new node.
    pub(crate) address: String,
}

/// The options of a deployment with a Redis Cluster in place of the group.
fn sharded(options: DeploymentOptions) -> ShardedOptions {
    let DeploymentOptions { mut cluster, group_settings: settings, member_env: env, .. } = options;
    cluster.gates.clear();
    cluster.sharded_gates = cluster.gate_lines.drain(..).map(|lines| (CLUSTER.to_owned(), lines)).collect();
    let redis = RedisClusterOptions {
        name: CLUSTER.to_owned(),
        hosts: cluster.hosts.clone(),
        env,
        ..RedisClusterOptions::default()
    };
    ShardedOptions { cluster, redis, settings }
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    std::fs::copy(from, to)
        .map(drop)
        .with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))
}
