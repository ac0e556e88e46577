//! Two Kafka clusters, `east` and `west`, and three nodes with a gate each.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use serde_json::Value;

use super::{Client, KafkaCluster, KafkaOptions, KafkaVersion, NODE_USER, PASSWORD, Seen};
use crate::{Cluster, ClusterOptions, Host, Workdir, wait_for};

/// The name of the group.
pub const GROUP: &str = "events";

/// JVMs start slowly on a busy machine.
const PATIENCE: Duration = Duration::from_mins(1);

/// How a deployment is set up.
#[derive(Debug)]
pub struct KafkaDeploymentOptions {
    /// The nodes. By default they are at east, north and west.
    pub nodes: ClusterOptions,
    /// The preferred cluster. By default it has one broker, and topics have three partitions.
    pub east: KafkaOptions,
    /// The cluster that is not preferred.
    pub west: KafkaOptions,
    /// The lines of the group in groups.toml, without its name and its members.
    pub group: String,
    /// The directory of the clusters, and for the files of clients.
    pub dir: Workdir,
}

impl KafkaDeploymentOptions {
    /// All topics are mirrored.
    pub fn new(binary: impl Into<PathBuf>) -> Result<Self> {
        let dir = Workdir::create()?;
        let [east, west] = ["east", "west"].map(|name| {
            let mut options = KafkaOptions::new(name, dir.path().join(name));
            options.config.push("num.partitions=3".to_owned());
            options
        });
        let mut nodes = ClusterOptions::new(binary);
        nodes.kafka_gates.push((GROUP.to_owned(), String::new()));
        Ok(Self { nodes, east, west, group: "topics = [\".*\"]".to_owned(), dir })
    }

    /// [`KafkaOptions::set_brokers`] for both clusters.
    pub fn set_brokers(&mut self, count: u16) {
        self.east.set_brokers(count);
        self.west.set_brokers(count);
    }

    /// [`KafkaOptions::require_logins`] for both clusters, and the login for the nodes. Replaces the lines of the group
    /// by one that selects these topics.
    pub fn require_logins(&mut self, topics: &[&str]) -> Result<()> {
        self.east.require_logins(topics);
        self.west.require_logins(topics);
        self.group = format!("topics = {topics:?}");
        let file = self.dir.path().join("kafka.password").display().to_string();
        std::fs::write(&file, PASSWORD)?;
        std::fs::set_permissions(&file, Permissions::from_mode(0o600))?;
        Ok(writeln!(
            self.nodes.node_toml,
            "\n[kafka.default]\nsasl = \"scram-sha-512\"\nusername = {NODE_USER:?}\npassword_file = {file:?}"
        )?)
    }

    /// Puts the nodes and the clusters on the hosts of east, north and west. The brokers leave their socket buffers to
    /// the kernel, as the manual says for distant sites.
    pub fn place_at(&mut self, hosts: &[Host]) {
        self.nodes.hosts = hosts.to_vec();
        for (cluster, host) in [(&mut self.east, &hosts[0]), (&mut self.west, &hosts[2])] {
            cluster.hosts = vec![host.clone()];
            cluster.config.extend(["send", "receive"].map(|way| format!("socket.{way}.buffer.bytes=-1")));
        }
    }

    /// Starts a third cluster with the settings of west and a lower priority, and adds it to the lines of the group.
    pub async fn start_north(&mut self) -> Result<KafkaCluster> {
        let mut options = KafkaOptions::new("north", self.dir.path().join("north"));
        (options.config, options.hosts) =
            (self.west.config.clone(), Vec::from_iter(self.nodes.hosts.get(1).cloned()));
        let north = KafkaCluster::start(options).await?;
        self.group = format!("{}\n{}", self.group, member_lines(&north, 50));
        Ok(north)
    }
}

fn member_lines(cluster: &KafkaCluster, priority: u32) -> String {
    let (name, bootstrap) = (cluster.name(), cluster.bootstrap());
    format!(
        "[[kafka.member]]\nname = {name:?}\nsite = {name:?}\nbootstrap = {bootstrap:?}\npriority = {priority}\n"
    )
}

/// A running deployment. Dropping it stops everything.
#[derive(Debug)]
pub struct KafkaDeployment {
    /// The nodes.
    pub nodes: Cluster,
    /// The preferred cluster.
    pub east: KafkaCluster,
    /// The cluster that is not preferred.
    pub west: KafkaCluster,
    /// Last, so that the processes end before their data is removed.
    pub dir: Workdir,
}

impl KafkaDeployment {
    /// Starts everything, and waits until `east` is the active cluster.
    pub async fn start(options: KafkaDeploymentOptions) -> Result<Self> {
        let KafkaDeploymentOptions { nodes, east, west, group, dir } = options;
        let (east, west) = tokio::try_join!(KafkaCluster::start(east), KafkaCluster::start(west))?;
        let deployment = Self { nodes: Cluster::start(nodes).await?, east, west, dir };
        deployment.apply(&group).await?;
        deployment.wait_active("east").await?;
        Ok(deployment)
    }

    /// Applies the group with these lines.
    pub async fn apply(&self, lines: &str) -> Result<()> {
        let (east, west) = (member_lines(&self.east, 200), member_lines(&self.west, 100));
        let file = self.nodes.dir().join("groups.toml");
        std::fs::write(&file, format!("[[kafka]]\nname = {GROUP:?}\n{lines}\n{east}{west}"))?;
        // The leader refuses some settings until every node has reported its version.
        wait_for("the group to be applied", PATIENCE, async || {
            self.nodes.cli().run(["apply", "-f", &file.display().to_string()]).await?.success().map(drop)
        })
        .await
    }

    /// The bootstrap addresses of the gates of these nodes, as clients take them.
    pub fn gates(&self, nodes: &[u64]) -> Result<String> {
        let gate = |id: &u64| self.nodes.node(*id)?.gate(GROUP).ok_or_else(|| anyhow!("n{id} has no gate"));
        Ok(nodes.iter().map(gate).collect::<Result<Vec<_>>>()?.join(","))
    }

    /// The group in `status -o json`.
    pub async fn status(&self) -> Result<Value> {
        self.nodes.cli().group_status(GROUP).await
    }

    /// Waits until `check` accepts the group in `status -o json`, and returns that status.
    pub async fn wait_status(&self, what: &str, check: impl Fn(&Value) -> Result<()>) -> Result<Value> {
        wait_for(what, PATIENCE, async || {
            let group = self.status().await?;
            check(&group).map_err(|error| anyhow!("{error}: {group}"))?;
            Ok(group)
        })
        .await
    }

    /// Waits until that cluster is the active one. Its gates may still refuse producers for lack of a standby.
    pub async fn wait_active(&self, name: &str) -> Result<Value> {
        self.wait_status(&format!("{name} to be the active cluster"), |group| {
            let is_open = group["state"] == "serving" || group["assessment"]["writes"] == "direct_only";
            ensure!(is_open && group["primary"]["member"] == name, "not yet");
            Ok(())
        })
        .await
    }

    /// Waits until a failover is proven to lose nothing. Returns the active cluster and the synchronous standby.
    pub async fn wait_sync_standby(&self) -> Result<[String; 2]> {
        let is_complete = |group: &Value| {
            ensure!(group["state"] == "serving" && group["fence"]["sync_complete"] == true, "not yet");
            Ok(())
        };
        let group = self.wait_status("a complete synchronous standby", is_complete).await?;
        let name = |name: &Value| name.as_str().unwrap_or_default().to_owned();
        Ok([name(&group["primary"]["member"]), name(&group["fence"]["sync_standby"])])
    }

    /// The given records that a new consumer of the gates does not get at their offsets. Each of their partitions
    /// must have a record at their last offset, or behind it.
    pub async fn missing(&self, topic: &str, mut records: Vec<Seen>) -> Result<Vec<Seen>> {
        let (gates, group) = (self.gates(&[2])?, format!("judge-{topic}-{}", crate::programs::now_ms()));
        let reader = Client::start(&Client::consumer(
            KafkaVersion::V4_4,
            self.dir.path(),
            &gates,
            topic,
            &group,
            "",
        )?)?;
        let what = format!("{topic} to be read");
        let found = wait_for(&what, PATIENCE, async || {
            let found: BTreeMap<_, _> =
                reader.seen()?.into_iter().map(|r| ((r.partition, r.offset), r.value)).collect();
            let is_unread =
                |r: &&Seen| found.range((r.partition, r.offset)..(r.partition + 1, 0)).next().is_none();
            records
                .iter()
                .find(is_unread)
                .map_or(Ok(()), |record| Err(anyhow!("it ends before {record:?}")))?;
            Ok(found)
        });
        let found = found.await?;
        records.retain(|record| found.get(&(record.partition, record.offset)) != Some(&record.value));
        Ok(records)
    }

    /// Waits until a switchover to that cluster would start.
    pub async fn wait_checks(&self, to: &str) -> Result<()> {
        wait_for("the checks of a switchover to pass", PATIENCE, async || {
            self.nodes.cli().run(["switchover", GROUP, "--to", to, "--dry-run"]).await?.success().map(drop)
        })
        .await
    }

    /// Makes that cluster the active one by a switchover, and returns its entry in the history. A busy machine may
    /// miss the time limit of a switchover, so one that is refused or rolled back is repeated.
    pub async fn switch_to(&self, to: &str) -> Result<Value> {
        self.switch_with(to, &[]).await
    }

    /// [`KafkaDeployment::switch_to`] with these flags.
    pub async fn switch_with(&self, to: &str, flags: &[&str]) -> Result<Value> {
        wait_for(&format!("a switchover to {to}"), PATIENCE, async || {
            self.wait_checks(to).await?;
            self.nodes
                .cli()
                .run([&["switchover", GROUP, "--to", to], flags].concat())
                .await?
                .success()
                .map(drop)
        })
        .await?;
        self.history().await?.pop().ok_or_else(|| anyhow!("the history is empty"))
    }

    /// Runs a drill as soon as its checks pass, and returns it. A busy machine may miss the time limit of a switchover,
    /// so a drill whose first one is rolled back is repeated.
    pub async fn drill(&self) -> Result<Value> {
        let cli = self.nodes.cli();
        let ended = wait_for("a drill to move the group", 2 * PATIENCE, async || {
            cli.run(["drill", GROUP, "--rehearse"]).await?.success()?;
            let output = cli.run(["drill", GROUP, "-o", "json"]).await?;
            let drill: Value = serde_json::from_str(&output.stdout)?;
            ensure!(drill["steps"][0]["state"] == "done", "{drill}");
            Ok(output)
        });
        ended.await?.success()?.json()
    }

    /// The transitions in `history -o json`, the oldest first.
    pub async fn history(&self) -> Result<Vec<Value>> {
        let told = self.nodes.cli().run(["history", GROUP, "-o", "json"]).await?.success()?.stdout;
        let mut all = told.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
        all.sort_by_key(|transition| transition["epoch"].as_u64());
        Ok(all)
    }
}

/// A member of a group in `status -o json`; null if there is none of that name.
pub fn member<'a>(group: &'a Value, name: &str) -> &'a Value {
    let members = group["members"].as_array().map_or_default(Vec::as_slice);
    members.iter().find(|m| m["member"] == name).unwrap_or(&Value::Null)
}
