//! Restores to random moments of a random load, which runs through switchovers, failovers and lost nodes.

use super::writer::{Standbys, Writer, count_at, data_at, random};
use super::{BackedUp, command, fence, wall, windows};
use crate::harness::{self, GROUP, PATIENCE, eventually};
use anyhow::ensure;
use primacy_core::WallTime;
use primacy_testbed::{RedisAddress, RedisOptions, RedisServer, Tool};
use serde_json::Value;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

/// A write has its time in the backup within so long after the standby has passed it on.
const PRECISION: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug)]
enum Fault {
    SourcePromoted,
    PrimaryKilled,
    SourceKilled,
    RecorderKilled,
    RecorderFrozen,
    MajorityLost,
}

const FAULTS: [Fault; 6] = [
    Fault::SourcePromoted,
    Fault::PrimaryKilled,
    Fault::SourceKilled,
    Fault::RecorderKilled,
    Fault::RecorderFrozen,
    Fault::MajorityLost,
];

struct Trial {
    b: BackedUp,
    writer: Writer,
    standbys: Standbys,
    /// A time without a fault after each fault.
    calm: Vec<Range<WallTime>>,
}

impl Trial {
    /// Returns when all is well again.
    async fn suffer(&mut self, fault: Fault) {
        harness::at_rest(&self.b.deployment).await;
        let before = self.b.wait_stored().await;
        let (node, source) = (before["node"].as_u64().unwrap(), before["source"].as_str().unwrap());
        eprintln!("{}: {fault:?}, while n{node} reads {source}", wall());
        let has_moved = |backup: &Value| backup["node"] != node && backup["source"].is_string();
        let d = &self.b.deployment;
        match fault {
            Fault::SourcePromoted => fence::promote_the_source(&self.b).await,
            Fault::PrimaryKilled => {
                harness::loss_is_known(d).await;
                let primary = d.wait_settled(PATIENCE).await.unwrap().member.unwrap();
                d.group.member(&primary).unwrap().kill().unwrap();
                harness::wait_other(d, &primary).await;
                self.restart_member(&primary).await;
            }
            Fault::SourceKilled => {
                d.group.member(source).unwrap().kill().unwrap();
                self.restart_member(source).await;
            }
            Fault::RecorderKilled => {
                d.cluster.node(node).unwrap().kill().unwrap();
                self.b.wait("another node to record", has_moved).await;
                self.b.deployment.cluster.node_mut(node).unwrap().restart(PATIENCE).await.unwrap();
            }
            Fault::RecorderFrozen => {
                d.cluster.node(node).unwrap().freeze().unwrap();
                self.b.wait("another node to record", has_moved).await;
                d.cluster.node(node).unwrap().thaw().unwrap();
            }
            Fault::MajorityLost => self.lose_majority(node).await,
        }
        harness::at_rest(&self.b.deployment).await;
        self.stay_calm().await;
    }

    async fn restart_member(&mut self, member: &str) {
        self.b.wait_stored().await;
        self.b.deployment.group.member_mut(member).unwrap().restart().await.unwrap();
    }

    /// The backup goes on after every lease has ended. Then all nodes restart.
    async fn lose_majority(&mut self, recorder: u64) {
        let d = &self.b.deployment;
        let address = d.wait_settled(PATIENCE).await.unwrap().address.unwrap();
        for node in d.cluster.nodes().iter().filter(|node| node.id() != recorder) {
            node.kill().unwrap();
        }
        let (list, after) = (
            format!("backup list {GROUP} {} -o json", self.b.store_args()),
            wall().after(Duration::from_secs(5)).to_string(),
        );
        eventually("the backup to go on", async || {
            RedisAddress::new(&address).query_once::<()>("INCR direct").await?;
            let listed: Value = d.cli(list.split(' ')).await?.success()?.json()?;
            ensure!(windows(&listed).iter().any(|one| one["until"].as_str() > Some(&after)), "{listed}");
            Ok(())
        })
        .await;
        d.cluster.node(recorder).unwrap().kill().unwrap();
        for id in 1..=3 {
            self.b.deployment.cluster.node_mut(id).unwrap().respawn().unwrap();
        }
    }

    /// Notes a time in which the backup keeps up, and the standbys pass on many writes.
    async fn stay_calm(&mut self) {
        self.b.wait_stored().await;
        let (began, before) = (wall(), self.writer.sent_by(wall()));
        eventually("more writes at every standby", async || {
            let count = self.standbys.passed_on_by(wall());
            ensure!(count > before + 100, "{count} writes");
            Ok(())
        })
        .await;
        self.calm.push(began..wall());
    }

    /// Returns whether the backup has exact times there.
    async fn check(&self, target: &RedisServer, at: WallTime) -> bool {
        let words =
            format!("restore {GROUP} --at {at} --into {} {} -o json", target.address(), self.b.store_args());
        let restored: Value = serde_json::from_str(&harness::ok(&self.b.deployment, &words).await).unwrap();
        let mut connection = target.connection().await.unwrap();
        let count = count_at(&mut connection).await.unwrap();
        assert_eq!(data_at(&mut connection).await.unwrap(), self.writer.data_after(count), "at {at}");
        command("FLUSHALL").exec_async(&mut connection).await.unwrap();
        // Times are whole milliseconds.
        assert!(count <= self.writer.sent_by(at.after(Duration::from_millis(1))), "{at} has later writes");
        let untimed_from = restored.get("untimed_from").unwrap().as_str().map(|text| {
            WallTime(humantime::parse_rfc3339(text).unwrap().duration_since(UNIX_EPOCH).unwrap().as_micros()
                as u64)
        });
        let least = self.standbys.passed_on_by(untimed_from.unwrap_or(at).min(at).before(PRECISION));
        assert!(count >= least, "{at} has {count} of {least} writes: {restored}");
        untimed_from.is_none()
    }
}

async fn run(program: Option<PathBuf>, rounds: u64) {
    let seed = std::env::var("PRIMACY_TEST_SEED").map_or(wall().0, |seed| seed.parse().unwrap());
    eprintln!("PRIMACY_TEST_SEED={seed}");
    let b = BackedUp::start_with(|options| {
        options.member_program.clone_from(&program);
        options
            .cluster
            .node_toml
            .extend(program.iter().map(|file| format!("[backup.scratch]\nprogram = '{}'\n", file.display())));
    })
    .await;
    b.wait("the first restore test", |backup| backup["proven"] == true).await;
    let gates =
        b.deployment.cluster.nodes().iter().map(|node| node.gate(GROUP).unwrap().to_owned()).collect();
    let standbys =
        Standbys::watch(b.deployment.group.servers().map(|server| server.address().to_owned()).collect());
    let mut trial = Trial { b, writer: Writer::start(seed, gates), standbys, calm: Vec::new() };
    trial.stay_calm().await;
    for round in 0..rounds {
        let mut faults = FAULTS;
        // First, because later the backup may move by itself, away from the node that is spared.
        faults.sort_by_key(|fault| {
            (!matches!(fault, Fault::MajorityLost), random((seed, round, *fault as u8)))
        });
        for fault in faults.into_iter().skip(usize::from(round > 0)) {
            trial.suffer(fault).await;
        }
    }
    trial.b.write("SET last 1").await;
    let last = trial.b.wait_stored().await;
    assert_eq!(windows(&last).len(), 1, "{last}");

    for node in trial.b.deployment.cluster.nodes() {
        node.kill().unwrap();
    }
    let options = RedisOptions { program, ..RedisOptions::new("target", trial.b.dir.path().join("target")) };
    let (target, mut timed) = (RedisServer::start(options).await.unwrap(), 0);
    let draw = |time: Range<WallTime>, n: u8| {
        WallTime((time.start.0 + random((seed, time.start, n)) % (time.end.0 - time.start.0)) / 1_000 * 1_000)
    };
    for pair in trial.calm.windows(2) {
        for n in 0..3 {
            trial.check(&target, draw(pair[0].end..pair[1].start, n)).await;
        }
        // A node that stalls on a busy machine rightly calls its times inexact.
        for n in 0..20 {
            if trial.check(&target, draw(pair[1].clone(), n)).await {
                timed += 1;
                break;
            }
        }
    }
    assert!(2 * timed >= trial.calm.len(), "only {timed} calm stretches have exact times");
}

mod heavy_each_moment_has_the_writes_before_it_and_no_fault_leaves_a_gap {
    use super::{Tool, run};

    #[tokio::test(flavor = "multi_thread")]
    async fn installed() {
        run(None, 1).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn redis_8() {
        run(Some(Tool::Redis8.require()), 2).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn valkey() {
        run(Some(Tool::Valkey.require()), 2).await;
    }
}
