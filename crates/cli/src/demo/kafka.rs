//! The Kafka demo: two real clusters, clients behind gates, and changes of the active cluster.
//!
//! The problem: "nothing acknowledged is lost" is a claim until it is checked. The idea: applications in Java
//! and Python write and read, and print each record. At the end, the demo reads both clusters completely, and looks for each
//! acknowledged record at its offset. A drill shows what the canary sees meanwhile.

mod report;

pub(super) use report::KafkaDemoReport;

use super::page::{Remains, announce};
use super::timeline::Timeline;
use crate::screen::units::{count, millis};
use anyhow::{Context, Result, anyhow, ensure};
use futures::future::try_join_all;
use primacy_core::CollectOrdered;
use primacy_core::view::MirrorMode;
use primacy_testbed::kafka::{Application, Jvm, KafkaDeployment, KafkaDeploymentOptions, java, member};
use primacy_testbed::programs::now_ms;
use primacy_testbed::{KafkaCluster, KafkaVersion, Process, wait_for};
use report::{Act, ApplicationRecords, Records};
use std::ffi::OsString;
use std::time::{Duration, Instant};

const TOPIC: &str = "orders";
const LIBRARIES: [&str; 2] = ["java-4.4", "librdkafka"];
const RECORDS_PER_SECOND: u32 = 500;
const SETTINGS: &str = "topics = [\"orders\", \"primacy-canary-events\"]\ndurability = \"site\"\non_no_site = \"degrade\"\ncanary = \"drills\"";
/// The topics of [`SETTINGS`], as one pattern.
const MIRRORED: &str = "orders|primacy-canary-events";
const CALM: Duration = Duration::from_secs(4);
/// JVMs start slowly on a busy machine.
const PATIENCE: Duration = Duration::from_mins(1);

/// The deployment and its clients. Dropping it stops everything.
struct Demo {
    timeline: Timeline,
    applications: Vec<Application>,
    deployment: KafkaDeployment,
    acts: Vec<Act>,
}

/// Runs the whole demo.
pub(super) async fn run(timeline: &Timeline) -> Result<(KafkaDemoReport, Remains)> {
    let mut demo = Demo::start(timeline).await?;
    let page = announce(&demo.deployment.nodes, timeline)?;
    demo.kill_mirror().await?;
    demo.switch("switchover to west", "west").await?;
    demo.switch("failback", "east").await?;
    demo.drill().await?;
    demo.lose_site().await?;
    demo.switch("failback", "east").await?;
    demo.finish(page).await
}

impl Demo {
    async fn start(timeline: &Timeline) -> Result<Demo> {
        primacy_node::find_canary().map_err(|missing| anyhow!(missing))?;
        timeline.say("starting two Kafka clusters, east and west, and three nodes with a gate each");
        let binary = std::env::current_exe().context("cannot find out where this program is")?;
        let mut options = KafkaDeploymentOptions::new(binary)?;
        "demo".clone_into(&mut options.nodes.name);
        SETTINGS.clone_into(&mut options.group);
        let deployment = KafkaDeployment::start(options).await?;
        let (gates, dir) = (deployment.gates(&[1, 2])?, deployment.dir.path());
        // By default they commit every 5 s. Switches that follow each other faster would leave no time for any commit.
        let start =
            |library| Application::start_committing(library, dir, &gates, TOPIC, RECORDS_PER_SECOND / 2);
        let applications = LIBRARIES.into_iter().map(start).collect::<Result<_>>()?;
        let demo = Demo { timeline: timeline.clone(), applications, deployment, acts: Vec::new() };
        demo.clients_go_on().await?;
        demo.deployment.wait_sync_standby().await?;
        demo.timeline.say(&format!(
            "east is active, and acknowledgements wait for west; through the gates a Java and a Python application write {} \
             records a second, and each reads and commits them all",
            count(RECORDS_PER_SECOND.into())
        ));
        Ok(demo)
    }

    async fn kill_mirror(&mut self) -> Result<()> {
        let (old, _) = self.live("west", |_| true).await?;
        let (act, began) = self.begin("kill -9 of the node that mirrors").await;
        self.deployment.nodes.node(old)?.kill()?;
        let new = self.end(act, began, "west", |node| node != old).await?;
        self.timeline.effect(&format!("n{new} goes on where the standby ends"));
        self.deployment.nodes.node_mut(old)?.restart(PATIENCE).await
    }

    async fn switch(&mut self, event: &str, to: &str) -> Result<()> {
        self.deployment.wait_checks(to).await?;
        let (mut act, began) = self.begin(event).await;
        act.reported = self.deployment.switch_to(to).await?["lost"]["records"].as_u64();
        self.end(act, began, if to == "east" { "west" } else { "east" }, |_| true).await?;
        self.timeline
            .effect(&format!("{to} is active, the clients are there, and the mirror has turned round"));
        Ok(())
    }

    async fn drill(&mut self) -> Result<()> {
        self.deployment.wait_checks("west").await?;
        let (mut act, began) = self.begin("drill with the canary, to west and back").await;
        let drill = self.deployment.drill().await?;
        act.reported = drill["lost"]["records"].as_u64();
        for step in drill["steps"].as_array().into_iter().flatten() {
            let (to, canary) = (step["to"].as_str().unwrap_or_default(), &step["canary"]);
            self.timeline.effect(&format!(
                "to {to}: at {} gates the canary waited at most {} to write, and lost {} writes",
                canary["paths"],
                millis(canary["outage_ms"].as_f64().unwrap_or_default()),
                canary["lost_writes"]
            ));
        }
        self.end(act, began, "west", |_| true).await.map(drop)
    }

    async fn lose_site(&mut self) -> Result<()> {
        self.deployment.wait_sync_standby().await?;
        let (mut act, began) = self.begin("kill -9 of the whole site east, and its return").await;
        self.deployment.nodes.node(1)?.kill()?;
        self.deployment.east.kill()?;
        self.deployment.wait_active("west").await?;
        self.clients_go_on().await?;
        self.timeline.effect("the leader has made west active, and the clients are there");
        self.deployment.nodes.node_mut(1)?.restart(PATIENCE).await?;
        self.deployment.east.restart().await?;
        self.deployment.wait_checks("east").await?;
        let failover = self.deployment.history().await?.pop().unwrap_or_default();
        act.reported = failover["lost"]["records"].as_u64();
        let opened = humantime::parse_rfc3339(failover["opened_at"].as_str().unwrap_or_default())?;
        act.opened_ms = Some(opened.duration_since(std::time::UNIX_EPOCH)?.as_millis() as u64);
        self.end(act, began, "east", |_| true).await?;
        self.timeline.effect("east is back as the standby; what only it had, no gate had acknowledged");
        Ok(())
    }

    /// Lets the clients work for a few seconds, and announces the event.
    async fn begin(&self, event: &str) -> (Act, Instant) {
        tokio::time::sleep(CALM).await;
        self.timeline.fault(event);
        (Act { event: event.to_owned(), at_ms: now_ms(), ..Act::default() }, Instant::now())
    }

    /// Waits for the mirror and the clients. Returns the node of the mirror.
    async fn end(
        &mut self,
        act: Act,
        began: Instant,
        standby: &str,
        wanted: impl Fn(u64) -> bool,
    ) -> Result<u64> {
        let (node, lag_records_max) = self.live(standby, wanted).await?;
        self.acts.push(Act { live_after: began.elapsed(), lag_records_max, ..act });
        self.clients_go_on().await?;
        Ok(node)
    }

    /// Waits until each application has read a record that it wrote after this call.
    async fn clients_go_on(&self) -> Result<()> {
        try_join_all(self.applications.iter().map(|application| application.goes_on(PATIENCE)))
            .await
            .map(drop)
    }

    /// Waits until the mirror into `standby` is live on a node that `wanted` accepts. Returns the node, and the
    /// largest lag seen meanwhile.
    async fn live(&self, standby: &str, wanted: impl Fn(u64) -> bool) -> Result<(u64, u64)> {
        let largest = std::cell::Cell::new(0);
        let node = wait_for("a live mirror", PATIENCE, async || {
            let group = self.deployment.status().await?;
            let mirror = &member(&group, standby)["mirror"];
            let lag = mirror["lag"]["records"].as_u64().unwrap_or_default();
            largest.set(largest.get().max(lag));
            let node = mirror["node"].as_u64().filter(|node| wanted(*node));
            let live = mirror["running"] == true
                && mirror["mode"] == MirrorMode::Live.word()
                && mirror["trouble"].is_null();
            // With a lag below one second of writes, the mirror has recovered.
            ensure!(live && lag < RECORDS_PER_SECOND.into(), "{mirror}");
            node.ok_or_else(|| anyhow!("{mirror}"))
        })
        .await?;
        Ok((node, largest.get()))
    }

    /// Stops the applications, and compares both clusters.
    async fn finish(self, page: String) -> Result<(KafkaDemoReport, Remains)> {
        self.timeline.say("stopping the applications, and reading both clusters from end to end");
        let (mut seen, deployment) = (Vec::new(), &self.deployment);
        let mut after_commit = Vec::new();
        for application in &self.applications {
            application.stop()?;
            after_commit.extend(application.read_after_commit()?);
            seen.push(ApplicationRecords { written: application.written()?, read: application.read()? });
        }
        let acknowledged = || seen.iter().flat_map(|one| &one.written);
        let end = |partition| {
            acknowledged().filter(|seen| seen.partition == partition).map(|seen| seen.offset).max()
        };
        let written: u64 = (0..3).filter_map(end).map(|offset| offset.unsigned_abs() + 1).sum();
        let records = wait_for("the standby to have everything", PATIENCE, async || {
            let group = deployment.status().await?;
            let [east, west] =
                ["east", "west"].map(|name| member(&group, name)["cluster"]["end_records"].as_u64());
            ensure!(east >= Some(written) && east == west, "{east:?} and {west:?} of {written}");
            east.ok_or_else(|| anyhow!("no end is known"))
        })
        .await?;
        let (east, west) =
            tokio::try_join!(self.read(&deployment.east, records), self.read(&deployment.west, records))?;
        Ok((
            KafkaDemoReport::new(&self.acts, &seen, &after_commit, &east, &west),
            Remains::new(page, self.deployment),
        ))
    }

    /// Reads all records of a cluster with Kafka's own consumer, and returns those of the applications.
    async fn read(&self, cluster: &KafkaCluster, records: u64) -> Result<Records> {
        let dir = self.deployment.dir.path();
        let log = dir.join(format!("{}.records", cluster.name()));
        let args = [
            ("--bootstrap-server", cluster.bootstrap().join(",")),
            ("--include", MIRRORED.to_owned()),
            ("--max-messages", records.to_string()),
            ("--timeout-ms", PATIENCE.as_millis().to_string()),
            ("--formatter-property", "print.timestamp=true".to_owned()),
            ("--formatter-property", "print.partition=true".to_owned()),
            ("--formatter-property", "print.offset=true".to_owned()),
        ];
        let args = args.into_iter().flat_map(|(key, value)| [OsString::from(key), value.into()]);
        let args = args.chain(["--from-beginning".into()]).collect();
        let tool = "org.apache.kafka.tools.consumer.ConsoleConsumer";
        let reader = Process::start(&java(KafkaVersion::V4_4, &Jvm::small(), tool, args, dir, &log)?)?;
        reader.wait_exit(2 * PATIENCE).await?;
        let record = |line: &str| {
            let [timestamp, partition, offset, value] =
                line.split('\t').collect::<Vec<_>>().try_into().ok()?;
            let partition = partition.strip_prefix("Partition:")?.parse().ok()?;
            let offset = offset.strip_prefix("Offset:")?.parse().ok()?;
            (!value.starts_with("canary "))
                .then(|| ((partition, offset), (value.to_owned(), timestamp.to_owned())))
        };
        Ok(std::fs::read_to_string(&log)?.lines().filter_map(record).collect_ordered())
    }
}
