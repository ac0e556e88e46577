//! The site of the active cluster is lost under load, again and again: its line, its broker and its node at once.
//!
//! Each library writes a topic of its own through the gate at north, which survives. Kafka Streams counts what a Java
//! producer writes. Beside them, MirrorMaker 2 copies a topic that a producer writes to the broker directly.

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use primacy_testbed::kafka::{Application, Client, KafkaDeployment, KafkaDeploymentOptions, LIBRARIES};
use primacy_testbed::programs::{self, now_ms};
use primacy_testbed::{KafkaVersion, Process, wait_for};
use primacy_wan::Wan;
use std::collections::BTreeMap;
use std::path::Path;

use super::ends::{self, TopicHandle};
use super::mirrors::MirrorProcess;
use super::{DEADLINE, far};
use crate::figure::{Figure, Goal};
use crate::plan::Plan;
use crate::progress;

/// The libraries that run in every deployment. The others take turns, because two cores have no room for all.
const ALWAYS: [&str; 3] = ["java-4.4", "librdkafka", "franz-go"];
const PER_SECOND: u32 = 50;

/// The losses of one deployment. Its applications end after ten minutes.
const LOSSES_MAX: usize = 5;

const GROUP_LINES: &str = "topics = [\"app-.*\", \"names\", \"visits\", \"counts\", \"counter-.*\"]\n\
                           durability = \"site\"\non_no_site = \"degrade\"";

#[derive(Default)]
struct Results {
    acknowledged: usize,
    /// For each deployment.
    lost: Vec<f64>,
    /// For the first loss of each deployment.
    lost_by_mirror_maker: Vec<f64>,
    first_ack_ms: BTreeMap<&'static str, Vec<f64>>,
}

pub(crate) fn figures(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    let (mut results, total) = (Results::default(), plan.kafka.site_losses);
    let mut others = LIBRARIES.into_iter().filter(|library| !ALWAYS.contains(library)).rev();
    for done in (0..total).step_by(LOSSES_MAX) {
        let libraries: Vec<_> = ALWAYS.into_iter().chain(others.by_ref().take(2)).collect();
        let run = async |wan| {
            deployment(binary, &wan, &libraries, LOSSES_MAX.min(total - done), &mut results).await
        };
        tokio::task::block_in_place(|| Wan::run(&far::distant_sites(), run))??;
    }
    let title = format!("acknowledged records lost with {total} sites, of {}", results.acknowledged);
    let lost = Figure::of("kafka.site_lost", title, "records", results.lost, Goal::MaxAtMost(0.0))?;
    let mut figures = vec![lost.beside("MirrorMaker 2, with each site", results.lost_by_mirror_maker)];
    for (library, times) in results.first_ack_ms {
        let title = format!("{library}: from the loss of the site to the first ack");
        figures.push(Figure::of("kafka.site_lost_ack", title, "ms", times, Goal::MaxAtMost(7e3))?);
    }
    Ok(figures)
}

async fn deployment(
    binary: &Path,
    wan: &Wan,
    libraries: &[&'static str],
    losses: usize,
    results: &mut Results,
) -> Result<()> {
    let mut options = KafkaDeploymentOptions::new(binary)?;
    options.place_at(wan.hosts());
    GROUP_LINES.clone_into(&mut options.group);
    let mut d = KafkaDeployment::start(options).await?;
    let (gate, dir) = (d.gates(&[2])?, d.dir.path().to_owned());
    for topic in libraries
        .iter()
        .map(|library| topic_of(library))
        .chain(["names", "counts", "direct"].map(str::to_owned))
    {
        ends::create(&d.east, &topic, 1).await?;
    }
    let mut peer = Some(Peer::start(&d, wan, PER_SECOND * libraries.len() as u32).await?);
    let start =
        |library: &&'static str| Application::start(library, &dir, &gate, &topic_of(library), PER_SECOND);
    let applications = libraries.iter().map(start).collect::<Result<Vec<_>>>()?;
    let _streams = Process::start(&programs::spec("kafka-streams", &[&gate, "state"], &dir)?)?;
    let properties = dir.join("committed.properties");
    std::fs::write(&properties, "isolation.level=read_committed")?;
    let committed = format!("--command-config {}", properties.display());
    let counts =
        Client::start(&Client::consumer(KafkaVersion::V4_4, &dir, &gate, "counts", "counts", &committed)?)?;
    let go_on = async || {
        try_join_all(applications.iter().map(|application| application.goes_on(DEADLINE))).await?;
        counted(&counts, applications[0].written()?.len()).await
    };
    for _ in 0..losses {
        go_on().await?;
        let lost_ms = lose_active_site(&mut d, wan, async |d| {
            go_on().await?;
            if let Some(peer) = peer.take() {
                results.lost_by_mirror_maker.push(peer.lost(d).await? as f64);
            }
            Ok(())
        })
        .await?;
        for application in &applications {
            // An acknowledgement of the old cluster may still be on its way at first.
            let first = application
                .written()?
                .iter()
                .map(|seen| seen.at_ms.saturating_sub(lost_ms))
                .find(|ms| *ms > 2_000);
            results.first_ack_ms.entry(application.library).or_default().extend(first.map(|ms| ms as f64));
        }
        progress!("kafka-site-loss: first acks so far, in ms: {:?}", results.first_ack_ms);
    }
    let mut lost = d.missing("counts", counts.seen()?).await?.len();
    for application in &applications {
        application.stop()?;
        results.acknowledged += application.written()?.len();
        lost += d.missing(&topic_of(application.library), application.written()?).await?.len();
    }
    results.lost.push(lost as f64);
    Ok(())
}

fn topic_of(library: &str) -> String {
    if library == ALWAYS[0] { "visits".to_owned() } else { format!("app-{library}") }
}

/// Waits until Kafka Streams has counted that many records.
async fn counted(counts: &Client, wanted: usize) -> Result<()> {
    wait_for("Kafka Streams to count", DEADLINE, async || {
        let last = counts.seen()?.pop().context("it has no count")?.value;
        ensure!(last.trim_start_matches("unknown=").parse::<usize>()? >= wanted, "{last} of {wanted}");
        Ok(())
    })
    .await
}

/// Calls `meanwhile` after the failover, and brings the site back. Returns when it was lost.
async fn lose_active_site(
    d: &mut KafkaDeployment,
    wan: &Wan,
    meanwhile: impl AsyncFnOnce(&KafkaDeployment) -> Result<()>,
) -> Result<u64> {
    let [active, standby] = d.wait_sync_standby().await?;
    let node = if active == "east" { 1 } else { 3 };
    let lost_ms = now_ms();
    // A broker that outlived its line would acknowledge more records that MirrorMaker 2 cannot get.
    let cluster = if node == 1 { &d.east } else { &d.west };
    cluster.freeze()?;
    wan.isolate(&active)?;
    d.nodes.node(node)?.kill()?;
    cluster.kill()?;
    d.wait_active(&standby).await?;
    meanwhile(d).await?;
    wan.heal_all();
    d.nodes.node_mut(node)?.respawn()?;
    if node == 1 { &mut d.east } else { &mut d.west }.restart().await?;
    d.wait_active(&standby).await?;
    Ok(lost_ms)
}

/// MirrorMaker 2 from east to west, and its producer.
struct Peer {
    maker: MirrorProcess,
    producer: Client,
}

impl Peer {
    async fn start(d: &KafkaDeployment, wan: &Wan, per_second: u32) -> Result<Peer> {
        let (dir, east) = (d.dir.path(), d.east.bootstrap().join(","));
        let producer =
            Client::start(&Client::producer(KafkaVersion::V4_4, dir, &east, "direct", 1, per_second)?)?;
        let west = Some(wan.host("west")?);
        let maker = MirrorProcess::mirror_maker_between([&d.east, &d.west], west, dir, "direct", 0)?;
        let peer = Peer { maker, producer };
        wait_for("MirrorMaker 2 to follow", DEADLINE, async || {
            ensure!(
                TopicHandle::new(&d.west, &peer.maker.topic).records().await > 0,
                "it has copied nothing"
            );
            ensure!(peer.lost(d).await? < per_second.into(), "it is behind");
            Ok(())
        })
        .await?;
        Ok(peer)
    }

    async fn lost(&self, d: &KafkaDeployment) -> Result<u64> {
        let acknowledged = self.producer.seen()?.len() as u64;
        Ok(acknowledged.saturating_sub(TopicHandle::new(&d.west, &self.maker.topic).records().await))
    }
}
