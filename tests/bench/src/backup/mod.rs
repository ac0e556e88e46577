//! The backup of a group in a directory: its lag, its cost and its gaps. `restore` measures the way back.

pub(crate) mod bad_day;
mod bucket;
pub(crate) mod build;
pub(crate) mod restore;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result, ensure};
use primacy_testbed::{Deployment, RedisAddress, Workdir, wait_for};
use serde_json::Value;

use crate::fault::{FailoverSystem, PrimacyDeployment, options};
use crate::figure::{Figure, Goal};
use crate::plan::Plan;
use crate::progress;
use crate::redis_benchmark::{BenchmarkLoad, set};
use crate::usage::{cpu_time, resident_bytes};

const DEADLINE: Duration = Duration::from_secs(90);
const SAMPLE_EVERY: Duration = Duration::from_millis(10);
const MIB: f64 = (1 << 20) as f64;

struct BackedUp {
    system: PrimacyDeployment,
    dir: Workdir,
}

impl BackedUp {
    async fn start(binary: &Path) -> Result<BackedUp> {
        let mut options = options(binary, &["backup_test = 'off'"]);
        let dir = options.back_up(&"a".repeat(64))?;
        let ours = BackedUp { system: PrimacyDeployment::start_with(options).await?, dir };
        ours.wait_stored().await?;
        Ok(ours)
    }

    fn deployment(&self) -> &Deployment {
        &self.system.deployment
    }

    fn folder(&self) -> PathBuf {
        self.dir.path().join("store").join(self.deployment().group.name())
    }

    /// Runs a command that reads the store itself.
    async fn run(&self, words: &[&str]) -> Result<String> {
        let [store, key] =
            ["store", "backup.key"].map(|name| self.dir.path().join(name).display().to_string());
        let rest =
            [self.deployment().group.name(), "--store", &store, "--backup-key-file", &key, "-o", "json"];
        Ok(self.deployment().cli([words, &rest].concat()).await?.success()?.stdout)
    }

    /// Waits until all that the primary has can be restored, and returns the catalogue.
    async fn wait_stored(&self) -> Result<Value> {
        let primary = self.deployment().primary_server().await?;
        let end = primary.replication().await?.offset_bytes;
        wait_for("the backup to catch up", DEADLINE, async || {
            RedisAddress::new(primary.address()).query_once::<()>("INCR bench:mark").await?;
            ensure!(
                segments(&self.folder().join("stream"))?.iter().any(|(stored, _)| *stored > end),
                "it lags"
            );
            let catalogue: Value = serde_json::from_str(&self.run(&["backup", "list"]).await?)?;
            let until = |list: &str| catalogue[list].as_array()?.last()?.get("until");
            ensure!(until("windows") == until("branches"), "its end has no base");
            Ok(catalogue)
        })
        .await
    }
}

/// The last offset of each segment, and when its file was written.
fn segments(folder: &Path) -> Result<Vec<(u64, SystemTime)>> {
    let mut all = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            all.extend(segments(&entry.path())?);
        } else if let Some(end) = entry.file_name().to_string_lossy().split('-').nth(2) {
            all.push((end.parse()?, entry.metadata()?.modified()?));
        }
    }
    Ok(all)
}

/// Takes samples until the work ends.
async fn sampling<T>(
    work: impl Future<Output = Result<()>>,
    mut sample: impl AsyncFnMut() -> Result<T>,
) -> Result<Vec<T>> {
    let (is_done, mut samples) = (std::cell::Cell::new(false), Vec::new());
    let work = async { tokio::time::timeout(5 * DEADLINE, work).await?.map(|()| is_done.set(true)) };
    tokio::try_join!(work, async {
        while !is_done.get() {
            samples.push(sample().await?);
            tokio::time::sleep(SAMPLE_EVERY).await;
        }
        Ok(())
    })?;
    Ok(samples)
}

/// The resident memory of each node.
fn memory(deployment: &Deployment) -> Result<Vec<u64>> {
    deployment.cluster.nodes().iter().map(|node| resident_bytes(node.process().pid())).collect()
}

/// What one primary and one node do under load.
#[derive(Default)]
struct Usage {
    cpu_us: Vec<f64>,
    offsets: Vec<(u64, SystemTime)>,
    memory_mib: Vec<f64>,
}

impl Usage {
    async fn measure(&mut self, deployment: &Deployment, node: u64, sets: BenchmarkLoad) -> Result<()> {
        let primary = deployment.primary_server().await?;
        let (mut connection, before) =
            (RedisAddress::new(primary.address()).connect().await?, cpu_time(primary.process().pid())?);
        let sizes = sampling(async { set(None, primary.address(), sets).await.map(drop) }, async || {
            let asked = SystemTime::now();
            let (_, offset, _): (String, u64, redis::Value) =
                redis::cmd("ROLE").query_async(&mut connection).await?;
            self.offsets.push((offset, asked));
            resident_bytes(deployment.cluster.node(node)?.process().pid())
        })
        .await?;
        let spent = cpu_time(primary.process().pid())?.saturating_sub(before);
        self.cpu_us.push(spent.as_secs_f64() * 1e6 / f64::from(sets.requests));
        self.memory_mib.extend(sizes.iter().max().map(|bytes| *bytes as f64 / MIB));
        Ok(())
    }
}

pub(crate) async fn cost(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    let ours = BackedUp::start(binary).await?;
    let peer = PrimacyDeployment::start(binary, &[]).await?;
    // The memory of the node with the witness varies by more than the backup takes.
    let status: Value = ours.deployment().cli(["status", "-o", "json"]).await?.success()?.json()?;
    let node = status["groups"][0]["backup"]["node"].as_u64().context("no node records")?;
    let sets = BenchmarkLoad { clients: 50, pipeline: 16, requests: plan.benchmark.pipelined };
    let (mut with, mut without) = (Usage::default(), Usage::default());
    // A difference of 3 % shows only in many rounds.
    for _ in 0..plan.benchmark.rounds.pow(2) {
        with.measure(ours.deployment(), node, sets).await?;
        ours.wait_stored().await?;
        without.measure(&peer.deployment, node, sets).await?;
    }
    // Under a light load a segment takes longest to close.
    let (mut light, requests) = (Usage::default(), 3 * plan.benchmark.single);
    light.measure(ours.deployment(), node, BenchmarkLoad { clients: 1, pipeline: 1, requests }).await?;
    ours.wait_stored().await?;
    let stored = segments(&ours.folder().join("stream"))?;
    let lag = |(offset, at): &(u64, SystemTime)| {
        let written = stored.iter().filter(|(end, _)| end >= offset).map(|(_, written)| written).min()?;
        Some(written.duration_since(*at).unwrap_or_default())
    };
    let p99 = |usage: &Usage| {
        let mut lags = usage.offsets.iter().map(lag).collect::<Option<Vec<_>>>()?;
        lags.sort();
        lags.get(lags.len() * 99 / 100).map(Duration::as_secs_f64)
    };
    let p99 =
        [&with, &light].into_iter().map(p99).collect::<Option<_>>().context("a write is in no segment")?;
    let added =
        with.memory_mib.iter().zip(&without.memory_mib).map(|(with, without)| with - without).collect();
    Ok(vec![
        Figure::of(
            "backup.lag_p99",
            "backup behind the primary, 99th percentile",
            "s",
            p99,
            Goal::MaxAtMost(2.0),
        )?,
        Figure::of(
            "backup.cpu",
            "CPU of the primary for a SET, with a backup",
            "us",
            with.cpu_us,
            Goal::RatioAtMost(1.03),
        )?
        .beside("without", without.cpu_us),
        Figure::of(
            "backup.memory",
            "memory that the backup adds to its node",
            "MiB",
            added,
            Goal::MaxAtMost(32.0),
        )?,
    ])
}

/// Switchovers and killed primaries in turn, while a client writes.
pub(crate) async fn gaps(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    let ours = &mut BackedUp::start(binary).await?;
    let (gate, changes) = (restore::gate(ours)?, plan.backup.changes);
    for change in 0..changes {
        let (system, began) = (&mut ours.system, Instant::now());
        let work = async {
            let old = system.ready().await?;
            if change % 2 == 0 {
                system.deployment.cli(["switchover", system.group().name()]).await?.success()?;
            } else {
                system.group().member(&old)?.kill()?;
                wait_for("another primary", DEADLINE, async || {
                    let primary = system.deployment.primary().await?;
                    ensure!(
                        primary.state == "serving" && primary.member.is_some_and(|new| new != old),
                        "not yet"
                    );
                    Ok(())
                })
                .await?;
                system.group_mut().member_mut(&old)?.restart().await?;
            }
            system.settled(&old).await.map(drop)
        };
        let write = || gate.query_once::<()>("INCR bench:n");
        ensure!(
            Box::pin(sampling(work, async || Ok(write().await.is_ok()))).await?.contains(&true),
            "no write passed"
        );
        progress!("backup: change {} of {changes} took {:.1?}", change + 1, began.elapsed());
    }
    let gaps =
        ours.wait_stored().await?["gaps"].as_array().context("the catalogue has no list of gaps")?.len();
    let title = format!("gaps in {changes} switchovers and failovers");
    Ok(vec![Figure::of("backup.gaps", title, "gaps", vec![gaps as f64], Goal::MaxAtMost(0.0))?])
}
