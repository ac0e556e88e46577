//! Clusters with thousands of partitions: what an idle mirror costs, and how long a switchover pauses a producer.
//!
//! Each topic has two partitions with a record each, and one of 100 consumer groups has offsets in it.

use anyhow::{Context, Result, ensure};
use primacy_kafka::batch::filler;
use primacy_kafka::calls::{CommittedOffset, append, commit};
use primacy_kafka::link::TopicSelection;
use primacy_testbed::kafka::{Client, Jvm, KafkaDeployment, KafkaDeploymentOptions};
use primacy_testbed::programs::now_ms;
use primacy_testbed::{KafkaVersion, wait_for};
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use super::{DEADLINE, ends, site_switchover};
use crate::figure::{Figure, Goal};
use crate::plan::Plan;
use crate::{progress, usage};

const GROUPS: usize = 100;
const BUSY: &str = "orders";
const BUSY_PARTITIONS: i32 = 50;

/// Covers each routine of the mirror once.
const IDLE_FOR: Duration = Duration::from_secs(25);

pub(crate) async fn figures(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    progress!("kafka-partitions: starting two clusters and three nodes");
    let mut options = KafkaDeploymentOptions::new(binary)?;
    for cluster in [&mut options.east, &mut options.west] {
        cluster.jvm = Jvm::fast(1_024);
        cluster.config.push("log.index.size.max.bytes=4096".to_owned());
    }
    let d = KafkaDeployment::start(options).await?;
    add_topics(&d, 0..1_000).await?;
    let mut idle = Vec::new();
    for _ in 0..plan.kafka.rounds {
        idle.push(busiest_node(&d).await?);
    }
    progress!("kafka-partitions: the idle mirror takes {idle:.1?} % of a core");

    ends::create(&d.east, BUSY, BUSY_PARTITIONS).await?;
    add_topics(&d, 1_000..2_475).await?;
    let mut spec = Client::producer(KafkaVersion::V4_4, d.dir.path(), &d.gates(&[1, 3])?, BUSY, 1, 200)?;
    spec.args.extend(["--repeating-keys".into(), "1000".into()]);
    let producer = Client::start(&spec)?;
    let outages = site_switchover::switch(&d, &producer, plan.kafka.rounds).await?;
    ensure!(producer.failures()?.is_empty(), "the producer has given up records");
    let rolled_back = d.history().await?.iter().filter(|t| t["outcome"] != "settled").count();
    let title = "longest wait of a producer in a switchover, 5,000 partitions of which 50 are busy";
    let wait =
        Figure::of("kafka.wide_switchover_wait", title, "ms", outages.waited, Goal::MedianAtMost(1e3))?;
    Ok(vec![
        Figure::of(
            "kafka.wide_idle",
            "% of a core for 2,000 idle partitions",
            "%",
            idle,
            Goal::MedianAtMost(5.0),
        )?,
        wait.with_note(format!("{rolled_back} switchovers were rolled back")),
        Figure::of(
            "kafka.wide_switchover_outage",
            "its outage in the history",
            "ms",
            outages.recorded,
            Goal::MedianAtMost(1e3),
        )?,
    ])
}

/// Returns when the standby has them.
async fn add_topics(d: &KafkaDeployment, numbers: Range<usize>) -> Result<()> {
    let (east, names) = (ends::link(&d.east)?, numbers.clone().map(|n| format!("t{n}")).collect::<Vec<_>>());
    for some in names.chunks(250) {
        ends::create_all(&d.east, some, 2, 1).await?;
    }
    let leader = *east.topology(TopicSelection::None).await?.brokers.keys().next().context("no broker")?;
    let record = filler(0, 1, None, now_ms().cast_signed()).freeze();
    for (number, name) in numbers.zip(&names) {
        for partition in [0, 1] {
            wait_for("a record to be appended", DEADLINE, async || {
                let produced =
                    append(&east, leader, &(name.as_str().into(), partition), record.clone()).await?;
                ensure!(produced.error == 0, "{produced:?}");
                Ok(())
            })
            .await?;
        }
        let offsets =
            [((name.as_str().into(), 0), CommittedOffset { offset: 1, metadata: String::new() })].into();
        let group = format!("g{}", number % GROUPS);
        wait_for("a commit", DEADLINE, async || Ok(commit(&east, &group, &offsets).await?)).await?;
    }
    wait_for("the standby to have all topics", DEADLINE, async || d.wait_checks("west").await).await
}

/// The share of a core that the busiest node takes, in percent.
async fn busiest_node(d: &KafkaDeployment) -> Result<f64> {
    let times = || {
        d.nodes.nodes().iter().map(|node| usage::cpu_time(node.process().pid())).collect::<Result<Vec<_>>>()
    };
    let (before, began) = (times()?, Instant::now());
    tokio::time::sleep(IDLE_FOR).await;
    let most = times()?.into_iter().zip(before).map(|(after, before)| after.saturating_sub(before)).max();
    Ok(100.0 * most.unwrap_or_default().as_secs_f64() / began.elapsed().as_secs_f64())
}
