//! The Kafka mirror, compared with MirrorMaker 2 on the same brokers and the same topics, in turns.
//!
//! Our mirror runs in its own process, so that its memory and CPU time can be measured. The
//! benchmark measures the time between the first and the last record on the target, so the start of
//! a mirror does not count.

mod child;
mod ends;
mod far;
pub(crate) mod fillers;
mod gate;
mod mirrors;
mod opposite;
pub(crate) mod partitions;
mod readers;
mod redirect;
mod silence;
pub(crate) mod site;
pub(crate) mod site_loss;
pub(crate) mod site_switchover;

pub(crate) use child::run as run_child;
pub(crate) use far::figures as far_figures;
pub(crate) use gate::figures as gate_figures;
pub(crate) use opposite::figures as opposite_figures;
pub(crate) use readers::figures as readers_figures;
pub(crate) use redirect::figures as redirect_figures;
pub(crate) use silence::figures as silence_figures;

use anyhow::Result;
use ends::TopicHandle;
use mirrors::MirrorProcess;
use primacy_testbed::kafka::{Jvm, java};
use primacy_testbed::{Host, KafkaCluster, KafkaOptions, KafkaVersion, Process, Workdir};
use std::time::{Duration, Instant};

use crate::figure::{Figure, Goal};
use crate::plan::Plan;
use crate::progress;

/// The time limit of a copy.
const DEADLINE: Duration = Duration::from_mins(4);

/// Two clusters of one broker each.
pub(crate) struct Clusters {
    pub(crate) a: KafkaCluster,
    pub(crate) b: KafkaCluster,
    /// The hosts of the mirrors and the writers. `None` is the network of this process.
    pub(crate) mirrors_at: Option<Host>,
    writers_at: Option<Host>,
    pub(crate) dir: Workdir,
}

/// The hosts of all processes in a run with distant sites.
pub(crate) struct Hosts<'a> {
    pub(crate) a: &'a Host,
    pub(crate) b: &'a Host,
    pub(crate) mirrors: &'a Host,
    pub(crate) writers: &'a Host,
}

impl Clusters {
    async fn start(places: Option<Hosts<'_>>) -> Result<Clusters> {
        let dir = Workdir::create()?;
        let options = |name: &str, host: Option<&Host>| {
            let mut options = KafkaOptions::new(name, dir.path().join(name));
            options.jvm = Jvm::fast(768);
            options.hosts = host.into_iter().cloned().collect();
            if host.is_some() {
                // By default a broker uses socket buffers of 100 KiB, which limit every
                // mirror over a long distance.
                options.config.extend([
                    "socket.send.buffer.bytes=-1".to_owned(),
                    "socket.receive.buffer.bytes=-1".to_owned(),
                ]);
            }
            options
        };
        let (at_a, at_b) = (places.as_ref().map(|p| p.a), places.as_ref().map(|p| p.b));
        let (a, b) = tokio::try_join!(
            KafkaCluster::start(options("a", at_a)),
            KafkaCluster::start(options("b", at_b))
        )?;
        let (mirrors_at, writers_at) = places.map(|p| (p.mirrors.clone(), p.writers.clone())).unzip();
        Ok(Clusters { a, b, mirrors_at, writers_at, dir })
    }
}

/// The cost of one copy.
struct CopyCost {
    records_per_second: f64,
    cpu_seconds_per_million: f64,
    resident_mib: f64,
}

/// One quantile of the lag for each round, in milliseconds.
#[derive(Default)]
struct LagSamples {
    ours: Vec<f64>,
    peer: Vec<f64>,
}

/// Measures throughput, CPU time, memory and lag.
pub(crate) async fn figures(plan: &Plan) -> Result<Vec<Figure>> {
    progress!("kafka: starting two clusters");
    let clusters = Clusters::start(None).await?;
    let mut figures = Vec::new();
    for (name, cpu, size, partitions, records) in [
        ("kafka.rate_100_1", "kafka.cpu_100_1", 100, 1, plan.kafka.records),
        ("kafka.rate_100_6", "kafka.cpu_100_6", 100, 6, plan.kafka.records),
        ("kafka.rate_1k_1", "kafka.cpu_1k_1", 1024, 1, plan.kafka.records / 5),
        ("kafka.rate_1k_6", "kafka.cpu_1k_6", 1024, 6, plan.kafka.records / 5),
    ] {
        let topic = format!("t{size}-{partitions}");
        ends::create(&clusters.a, &topic, partitions).await?;
        fill(&clusters, &topic, records, size, -1).await?;
        let (mut ours, mut peer) = (Vec::new(), Vec::new());
        for round in 0..plan.kafka.rounds {
            ours.push(copy(&clusters, &topic, records, &MirrorProcess::primacy(&clusters, &topic)?).await?);
            ends::delete(&clusters.b, &[&topic]).await?;
            let maker = MirrorProcess::mirror_maker(&clusters, &topic, round)?;
            peer.push(copy(&clusters, &topic, records, &maker).await?);
            ends::delete(&clusters.b, &[&maker.topic]).await?;
        }
        let figure = |name, what: &str, unit, goal, value: fn(&CopyCost) -> f64| {
            let title = format!("{what}, {size} B, {partitions} partitions");
            Figure::of(name, title, unit, ours.iter().map(value).collect(), goal)?
                .compared_with("MirrorMaker 2", peer.iter().map(value).collect())
        };
        figures.extend([
            figure(name, "records/s", "1/s", Goal::RatioAtLeast(5.0), |c| c.records_per_second)?,
            figure(cpu, "CPU s a million records", "s", Goal::RatioAtMost(0.1), |c| {
                c.cpu_seconds_per_million
            })?,
        ]);
    }
    figures.push(memory(&clusters, plan).await?);
    let [p50, p99] = lag(&clusters, plan).await?;
    let third = Goal::RatioAtMost(1.0 / 3.0);
    figures.push(behind("kafka.lag_p50", "ms behind at 2,000 records/s, p50", p50, third)?);
    figures.push(behind("kafka.lag_p99", "ms behind at 2,000 records/s, p99", p99, third)?);
    Ok(figures)
}

/// Lets Kafka's performance tool write `records` records at `rate` a second, or as fast as possible for -1.
/// Returns when they are written.
async fn fill(clusters: &Clusters, topic: &str, records: u64, size: usize, rate: i64) -> Result<()> {
    let writer = writer(clusters, topic, records, size, rate)?;
    let until = Instant::now() + DEADLINE;
    while writer.is_running() {
        anyhow::ensure!(Instant::now() < until, "the writer does not end: {}", writer.log_tail(5));
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

fn writer(clusters: &Clusters, topic: &str, records: u64, size: usize, rate: i64) -> Result<Process> {
    let bootstrap = clusters.a.bootstrap().join(",");
    let words = format!(
        "--topic {topic} --num-records {records} --record-size {size} --throughput {rate} \
         --command-property bootstrap.servers={bootstrap} acks=all"
    );
    let args = words.split(' ').map(Into::into).collect();
    let dir = clusters.dir.path();
    let log = dir.join(format!("writer-{topic}.log"));
    let tool = "org.apache.kafka.tools.ProducerPerformance";
    let spec = java(KafkaVersion::V4_4, &Jvm::fast(256), tool, args, dir, &log)?;
    Process::start_at(clusters.writers_at.as_ref(), &spec)
}

/// Waits until a mirror has copied a topic, and returns the cost. Then kills the mirror.
async fn copy(clusters: &Clusters, topic: &str, records: u64, mirror: &MirrorProcess) -> Result<CopyCost> {
    let mut target = TopicHandle::new(&clusters.b, &mirror.topic);
    let until = Instant::now() + DEADLINE;
    let mut first = None;
    loop {
        anyhow::ensure!(Instant::now() < until, "{topic} is not copied: {}", mirror.process.log_tail(5));
        let held = target.records().await;
        let now = Instant::now();
        let cpu = crate::usage::cpu_time(mirror.process.pid())?;
        if held > 0 && first.is_none() {
            first = Some((now, held, cpu));
        }
        if let Some((since, from, before)) = first.filter(|_| held >= records) {
            let resident = crate::usage::resident_bytes(mirror.process.pid())?;
            // If the first check finds all records, the interval between two checks limits the measurement.
            let seconds = now.duration_since(since).as_secs_f64().max(0.01);
            let copied = if held > from { held - from } else { held };
            mirror.process.kill()?;
            return Ok(CopyCost {
                records_per_second: copied as f64 / seconds,
                cpu_seconds_per_million: cpu.saturating_sub(before).as_secs_f64() / (copied as f64 / 1e6),
                resident_mib: resident as f64 / f64::from(1 << 20),
            });
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Measures the memory for 200 partitions full of records.
async fn memory(clusters: &Clusters, plan: &Plan) -> Result<Figure> {
    let topic = "wide";
    ends::create(&clusters.a, topic, 200).await?;
    fill(clusters, topic, plan.kafka.records, 1024, -1).await?;
    let mut ours = Vec::new();
    for _ in 0..plan.kafka.rounds {
        ours.push(
            copy(clusters, topic, plan.kafka.records, &MirrorProcess::primacy(clusters, topic)?)
                .await?
                .resident_mib,
        );
        ends::delete(&clusters.b, &[topic]).await?;
    }
    progress!("kafka.memory_200: {ours:.1?} MiB");
    let title = "resident MiB after copying 200 partitions";
    Figure::of("kafka.memory_200", title, "MiB", ours, Goal::MaxAtMost(64.0))
}

/// The delay of records at the target at 2,000 records a second. Returns the median and the 99th percentile
/// of each round, for our mirror and for MirrorMaker 2.
async fn lag(clusters: &Clusters, plan: &Plan) -> Result<[LagSamples; 2]> {
    let mut samples = [LagSamples::default(), LagSamples::default()];
    for round in 0..plan.kafka.rounds {
        for side in [0, 1] {
            let topic = format!("lag{side}-{round}");
            ends::create(&clusters.a, &topic, 1).await?;
            fill(clusters, &topic, 10, 100, -1).await?;
            let mirror = if side == 0 {
                MirrorProcess::primacy(clusters, &topic)?
            } else {
                MirrorProcess::mirror_maker(clusters, &topic, 1000 + round)?
            };
            let lags = ends::lags(clusters, &topic, &mirror, plan.kafka.lag_seconds).await?;
            for (share, LagSamples { ours, peer }) in [0.5, 0.99].into_iter().zip(&mut samples) {
                let of_side = if side == 0 { ours } else { peer };
                of_side.push(ends::quantile(&lags, share));
            }
        }
    }
    Ok(samples)
}

fn behind(name: &'static str, title: &str, lag: LagSamples, goal: Goal) -> Result<Figure> {
    let note = "measured by reading the end offsets of both topics in turns".to_owned();
    Figure::of(name, title, "ms", lag.ours, goal)?.with_note(note).compared_with("MirrorMaker 2", lag.peer)
}

/// Starts the writer of the lag measurement.
fn steady(clusters: &Clusters, topic: &str, seconds: u64) -> Result<Process> {
    writer(clusters, topic, 2_000 * (seconds + 3), 100, 2_000)
}
