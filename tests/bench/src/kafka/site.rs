//! What `durability = "site"` costs a producer. One group has topics that wait for the standby, and topics that do not.

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use primacy_kafka::{Cluster, ClusterAccess};
use primacy_testbed::kafka::{Jvm, KafkaDeployment, KafkaDeploymentOptions};
use primacy_wan::Wan;
use std::path::Path;
use std::time::{Duration, Instant};

use super::ends::{self, WITHIN, name, quantile};
use super::far::{LINE, distant_sites};
use super::gate::{one_record, write_rate};
use crate::fault::RTT;
use crate::figure::{Figure, Goal};
use crate::plan::Plan;

const PRODUCERS: u64 = 8;
const REQUESTS: u64 = 60;
const RECORD_BYTES: u64 = 1024;

pub(crate) fn figures(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    tokio::task::block_in_place(|| Wan::run(&distant_sites(), async |wan| measure(binary, plan, &wan).await))?
}

async fn measure(binary: &Path, plan: &Plan, wan: &Wan) -> Result<Vec<Figure>> {
    let mut options = KafkaDeploymentOptions::new(binary)?;
    options.place_at(wan.hosts());
    options.group.push_str("\ndurability = \"site\"\nsite_topics = [\"held.*\"]");
    (options.east.jvm, options.west.jvm) = (Jvm::fast(768), Jvm::fast(768));
    let d = KafkaDeployment::start(options).await?;
    for (topic, partitions) in [("held", 1), ("free", 1), ("held-bulk", 6), ("free-bulk", 6)] {
        ends::create(&d.east, topic, partitions).await?;
    }
    d.wait_sync_standby().await?;
    let mut figures = vec![rate(&d, plan).await?];
    for (node, place) in [(1, "the active cluster"), (3, "the standby")] {
        let (gate, mut added) = (d.gates(&[node])?, [vec![], vec![]]);
        for _ in 0..plan.kafka.rounds {
            let free = quantile(&latencies_ms(&gate, "free").await?, 0.5);
            let held = latencies_ms(&gate, "held").await?;
            added[0].push(quantile(&held, 0.5) - free);
            added[1].push(quantile(&held, 0.99) - free);
        }
        for ((name, share, more), added) in
            [("kafka.site_p50", "p50", 10.0), ("kafka.site_p99", "p99", 40.0)].into_iter().zip(added)
        {
            let title = format!("latency that the wait adds at a gate beside {place}, {share}");
            figures.push(Figure::of(
                name,
                title,
                "ms",
                added,
                Goal::MedianAtMost(RTT.as_secs_f64() * 1e3 + more),
            )?);
        }
    }
    Ok(figures)
}

async fn rate(d: &KafkaDeployment, plan: &Plan) -> Result<Figure> {
    let (gate, mut rates) = (d.gates(&[1])? + " batch.size=1000000 linger.ms=10", [vec![], vec![]]);
    for round in 0..=plan.kafka.rounds {
        for (topic, rates) in ["held-bulk", "free-bulk"].into_iter().zip(&mut rates) {
            let dir = d.dir.path().join(round.to_string());
            std::fs::create_dir_all(&dir)?;
            let rate = write_rate(&dir, &gate, topic, plan.kafka.records / 5, RECORD_BYTES).await?;
            // The first round warms the brokers up.
            rates.extend((round > 0).then_some(rate));
            d.wait_checks("west").await?;
        }
    }
    let [held, free] = rates;
    let limit = free.into_iter().map(|rate| rate.min((LINE / RECORD_BYTES) as f64)).collect();
    let figure = Figure::of(
        "kafka.site_rate",
        "records of 1 KiB a second that wait",
        "1/s",
        held,
        Goal::RatioAtLeast(0.8),
    )?;
    Ok(figure.beside("those that do not, or the line", limit))
}

/// Several producers write single records to one partition. Their pauses differ, so that they do not fall into step.
async fn latencies_ms(gate: &str, topic: &str) -> Result<Vec<f64>> {
    let mut request = one_record()?;
    request.topic_data[0].name = name(topic);
    let produce = async |producer: u64| {
        let cluster =
            Cluster::new(ClusterAccess { bootstrap: vec![gate.to_owned()], ..ClusterAccess::default() })?;
        let (connection, mut times) = (cluster.any().await?, Vec::new());
        for n in 0..REQUESTS {
            tokio::time::sleep(Duration::from_millis((producer * 7 + n * 13) % 31)).await;
            let started = Instant::now();
            let answer = connection.call(&request, WITHIN).await?;
            times.push(started.elapsed().as_secs_f64() * 1e3);
            ensure!(answer.responses[0].partition_responses[0].error_code == 0, "{answer:?}");
        }
        Ok(times)
    };
    Ok(try_join_all((0..PRODUCERS).map(produce)).await?.concat())
}
