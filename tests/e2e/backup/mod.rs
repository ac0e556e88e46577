//! The backup in whole deployments: through faults, beside the fence, and in the displays.

mod bad_day;
mod bucket;
mod catch_up;
mod fence;
mod missing_store;
mod moments;
mod upkeep;
mod writer;

use crate::harness::{self, GROUP, PATIENCE, eventually};
use anyhow::ensure;
use primacy_core::WallTime;
use primacy_testbed::{Deployment, DeploymentOptions, RedisAddress, Workdir};
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;

/// A deployment with a gate at each node, whose group is backed up into a directory.
pub struct BackedUp {
    pub deployment: Deployment,
    pub dir: Workdir,
}

impl BackedUp {
    pub async fn start() -> BackedUp {
        BackedUp::start_with(|_| {}).await
    }

    /// Returns when the first base is stored.
    pub async fn start_with(change: impl FnOnce(&mut DeploymentOptions)) -> BackedUp {
        let mut options = harness::options();
        let dir = options.back_up(&"a".repeat(64)).unwrap();
        options.cluster.gates = vec![GROUP.to_owned()];
        change(&mut options);
        let deployment = Deployment::start(options).await.unwrap();
        let applied = async || deployment.apply().await?.success();
        eventually("every node to have reported its version", applied).await;
        deployment.wait_settled(PATIENCE).await.unwrap();
        let backed_up = BackedUp { deployment, dir };
        backed_up.wait_stored().await;
        backed_up
    }

    pub fn store(&self) -> PathBuf {
        self.dir.path().join("store")
    }

    /// The flags with which a command needs no node.
    pub fn store_args(&self) -> String {
        format!("--store {0}/store --backup-key-file {0}/backup.key", self.dir.path().display())
    }

    /// Waits until the backup has all that the primary has now. Returns its status.
    pub async fn wait_stored(&self) -> Value {
        let d = &self.deployment;
        let primary = eventually("a primary", async || d.primary().await).await.member.unwrap();
        let wanted = d.group.member(&primary).unwrap().replication().await.unwrap().offset_bytes;
        eventually("the standbys to have it", async || {
            for server in d.group.servers() {
                let reach = server.replication().await.ok();
                ensure!(reach.is_none_or(|reach| reach.offset_bytes >= wanted), "{} lags", server.name());
            }
            Ok(())
        })
        .await;
        let at = wall();
        eventually("the backup to have it", async || {
            let age_ms = wall().since(at).as_secs_f64() * 1e3;
            let backup = self.wait("a recorder", |backup| backup["source"].is_string()).await;
            // The report of the node may have taken a while, and the lag does not count that.
            ensure!(backup["lag_ms"].as_f64().is_some_and(|lag_ms| lag_ms + 500.0 < age_ms), "{backup}");
            Ok(backup)
        })
        .await
    }

    /// Waits until the status of the backup is such, and returns it.
    pub async fn wait(&self, what: &str, is: impl Fn(&Value) -> bool) -> Value {
        eventually(what, async || {
            let status: Value = self.deployment.cli(["status", "-o", "json"]).await?.success()?.json()?;
            let group = &status["groups"][0];
            ensure!(is(&group["backup"]), "{} {}", group["backup"], group["assessment"]["findings"]);
            Ok(group["backup"].clone())
        })
        .await
    }

    /// Runs a command at the primary, until it is acknowledged.
    pub async fn write(&self, words: &str) {
        eventually(words, async || {
            let address = self.deployment.primary().await?.address.unwrap();
            RedisAddress::new(address).query_once::<()>(words).await
        })
        .await;
    }

    async fn edit_node(&self, id: u64, from: &str, to: &str) {
        let d = &self.deployment;
        let file = d.cluster.node(id).unwrap().dir().join("node.toml");
        fs::write(&file, fs::read_to_string(&file).unwrap().replace(from, to)).unwrap();
        harness::ok(d, &format!("reload -c {}", file.display())).await;
    }

    async fn wait_says(&self, words: &str, says: &str) {
        let d = &self.deployment;
        eventually(says, async || {
            let text = d.cli(words.split(' ')).await?.success()?.stdout;
            ensure!(text.split_whitespace().collect::<Vec<_>>().join(" ").contains(says), "{text}");
            Ok(())
        })
        .await;
    }

    /// A switchover may be rolled back while a process stalls.
    pub async fn switch_to(&self, member: &str) {
        let d = &self.deployment;
        let switched = async || d.cli(["switchover", GROUP, "--to", member]).await?.success();
        eventually("the switchover", switched).await;
        d.wait_settled(PATIENCE).await.unwrap();
    }
}

fn windows(backup: &Value) -> &[Value] {
    backup["windows"].as_array().map_or(&[], Vec::as_slice)
}

fn wall() -> WallTime {
    WallTime(UNIX_EPOCH.elapsed().unwrap().as_micros() as u64)
}

fn command(words: &str) -> redis::Cmd {
    let mut command = redis::Cmd::new();
    command.arg(words.split(' ').collect::<Vec<_>>());
    command
}
