//! The cost of the Kafka gate: Kafka's own benchmarks through a gate and directly, in turns. Only the last topic is
//! mirrored.

use anyhow::{Context, Result, ensure};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{MetadataRequest, ProduceRequest};
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};
use primacy_kafka::{Cluster, ClusterAccess};
use primacy_testbed::kafka::{Jvm, KafkaDeployment, KafkaDeploymentOptions, java};
use primacy_testbed::programs::now_ms;
use primacy_testbed::{KafkaVersion, Process};
use std::fmt::Display;
use std::path::Path;
use std::time::Instant;

use super::DEADLINE;
use super::ends::{self, WITHIN, name};
use crate::figure::{Figure, Goal};
use crate::plan::Plan;
use crate::progress;

const DIRECT: &str = "a direct connection";
/// Single records in each round of the latency, for each side.
const REQUESTS: usize = 2_000;

pub(crate) async fn figures(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    progress!("kafka-gate: starting two clusters and three nodes");
    let mut options = KafkaDeploymentOptions::new(binary)?;
    "topics = [\"filled\"]\ngroups = [\"none\"]".clone_into(&mut options.group);
    (options.east.jvm, options.west.jvm) = (Jvm::fast(768), Jvm::fast(768));
    let d = KafkaDeployment::start(options).await?;
    let sides = [d.gates(&[1])?, d.east.bootstrap().join(",")];
    let mut figures = Vec::new();
    for (names, size, records) in [
        (["kafka.gate_write_100", "kafka.gate_read_100"], 100, plan.kafka.records),
        (["kafka.gate_write_1k", "kafka.gate_read_1k"], 1024, plan.kafka.records / 4),
    ] {
        let (mut written, mut read) = ([vec![], vec![]], [vec![], vec![]]);
        // The first round warms the broker up, and does not count.
        for round in 0..=plan.kafka.rounds {
            for (side, bootstrap) in sides.iter().enumerate() {
                let topic = format!("t{size}-{round}-{side}");
                ends::create(&d.east, &topic, 3).await?;
                let write_rate = write_rate(d.dir.path(), bootstrap, &topic, records, size).await?;
                let read_rate = read_rate(d.dir.path(), bootstrap, &topic, records).await?;
                ends::delete(&d.east, &[&topic]).await?;
                written[side].extend((round > 0).then_some(write_rate));
                read[side].extend((round > 0).then_some(read_rate));
            }
        }
        for ((name, what), [ours, direct]) in names.into_iter().zip(["written", "read"]).zip([written, read])
        {
            let title = format!("records {what} a second through a gate, {size} B");
            figures
                .push(Figure::of(name, title, "1/s", ours, Goal::RatioAtLeast(0.8))?.beside(DIRECT, direct));
        }
    }
    ends::create(&d.east, "single", 1).await?;
    let (mut p50, mut p99) = (Vec::new(), Vec::new());
    for _ in 0..plan.kafka.rounds {
        let [ours, direct] = latencies_ms(&sides).await?;
        p50.push(ours[REQUESTS / 2] - direct[REQUESTS / 2]);
        p99.push(ours[REQUESTS * 99 / 100] - direct[REQUESTS * 99 / 100]);
    }
    figures.push(Figure::of(
        "kafka.gate_p50",
        "latency that a gate adds, p50",
        "ms",
        p50,
        Goal::MedianAtMost(0.2),
    )?);
    figures.push(Figure::of(
        "kafka.gate_p99",
        "latency that a gate adds, p99",
        "ms",
        p99,
        Goal::MedianAtMost(1.0),
    )?);
    figures.push(with_fillers(&d, plan).await?);
    Ok(figures)
}

/// A topic with a transaction every 10 ms is read from the cluster that has got fillers for their markers.
async fn with_fillers(d: &KafkaDeployment, plan: &Plan) -> Result<Figure> {
    let (dir, records) = (d.dir.path(), plan.kafka.records);
    let sides = [d.gates(&[1])?, d.west.bootstrap().join(",")];
    ends::create(&d.east, "filled", 3).await?;
    write_rate(
        dir,
        &sides[0],
        "filled",
        records,
        "100 --transactional-id bench --transaction-duration-ms 10",
    )
    .await?;
    d.switch_to("west").await?;
    let mut read = [vec![], vec![]];
    for round in 0..=plan.kafka.rounds {
        for (rates, bootstrap) in read.iter_mut().zip(&sides) {
            let rate = read_rate(dir, bootstrap, "filled", records).await?;
            rates.extend((round > 0).then_some(rate));
        }
    }
    let ([ours, direct], title) = (read, "records read a second through a gate that hides fillers, 100 B");
    Ok(Figure::of("kafka.gate_read_fillers", title, "1/s", ours, Goal::RatioAtLeast(0.7))?
        .beside(DIRECT, direct))
}

/// The records a second that are written with `acks=all`. Further options may follow the size, and further
/// properties the bootstrap address.
pub(super) async fn write_rate(
    dir: &Path,
    bootstrap: &str,
    topic: &str,
    records: u64,
    size: impl Display,
) -> Result<f64> {
    let words = format!(
        "--topic {topic} --num-records {records} --record-size {size} --throughput -1 --command-property acks=all \
         bootstrap.servers={bootstrap}"
    );
    let told = tool(dir, "ProducerPerformance", &words, topic).await?;
    let sum = told
        .lines()
        .find(|line| line.starts_with(&format!("{records} records sent")) && line.contains("99th"));
    sum.and_then(|line| line.split(' ').nth(3)?.parse().ok())
        .with_context(|| format!("no rate is in:\n{told}"))
}

async fn read_rate(dir: &Path, bootstrap: &str, topic: &str, records: u64) -> Result<f64> {
    let words = format!("--topic {topic} --num-records {records} --bootstrap-server {bootstrap}");
    let told = tool(dir, "ConsumerPerformance", &words, topic).await?;
    let read = told.lines().rev().find_map(|line| line.rsplit_once(", ")?.1.parse().ok());
    read.with_context(|| format!("no rate is in:\n{told}"))
}

async fn tool(dir: &Path, class: &str, words: &str, topic: &str) -> Result<String> {
    let (log, args) = (dir.join(format!("{class}-{topic}.log")), words.split(' ').map(Into::into).collect());
    let class = format!("org.apache.kafka.tools.{class}");
    let process = Process::start(&java(KafkaVersion::V4_4, &Jvm::fast(512), &class, args, dir, &log)?)?;
    process.wait_exit(DEADLINE).await?;
    Ok(std::fs::read_to_string(log)?)
}

/// The sorted times to the acknowledgement of one record, for each side.
async fn latencies_ms(sides: &[String; 2]) -> Result<[Vec<f64>; 2]> {
    let (mut request, mut connections, mut times) = (one_record()?, Vec::new(), [vec![], vec![]]);
    for bootstrap in sides {
        let access = ClusterAccess { bootstrap: vec![bootstrap.clone()], ..ClusterAccess::default() };
        connections.push(Cluster::new(access)?.any().await?);
    }
    // Newer versions of the request name the topic by its id.
    let all = connections[1].call(&MetadataRequest::default().with_topics(None), WITHIN).await?.topics;
    let topic =
        all.iter().find(|topic| topic.name == Some(name("single"))).context("the topic is missing")?;
    request.topic_data[0].topic_id = topic.topic_id;
    for _ in 0..REQUESTS {
        for (connection, times) in connections.iter().zip(&mut times) {
            let started = Instant::now();
            let answer = connection.call(&request, WITHIN).await?;
            times.push(started.elapsed().as_secs_f64() * 1e3);
            let mut partitions = answer.responses.iter().flat_map(|topic| &topic.partition_responses);
            ensure!(partitions.all(|partition| partition.error_code == 0), "{answer:?}");
        }
    }
    Ok(times.map(|mut times| {
        times.sort_by(f64::total_cmp);
        times
    }))
}

pub(super) fn one_record() -> Result<ProduceRequest> {
    let record = Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: -1,
        producer_epoch: -1,
        timestamp_type: TimestampType::Creation,
        offset: 0,
        sequence: -1,
        timestamp: now_ms().cast_signed(),
        key: None,
        value: Some(vec![0; 100].into()),
        headers: std::iter::empty::<(_, _)>().collect(),
    };
    let (mut batch, options) =
        (bytes::BytesMut::new(), RecordEncodeOptions { version: 2, compression: Compression::None });
    RecordBatchEncoder::encode(&mut batch, [&record], &options)?;
    let partition = PartitionProduceData::default().with_records(Some(batch.freeze()));
    let topic = TopicProduceData::default().with_name(name("single")).with_partition_data(vec![partition]);
    Ok(ProduceRequest::default().with_acks(-1).with_timeout_ms(10_000).with_topic_data(vec![topic]))
}
