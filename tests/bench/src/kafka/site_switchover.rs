//! How long a producer waits in a switchover with `durability = "site"`, and what the history says of it.
//!
//! Each cluster has three brokers, SCRAM and ACLs. The peer is the same deployment with `"local"`.

use anyhow::{Context, Result, ensure};
use primacy_testbed::kafka::{
    APP_USER, Client, KafkaDeployment, KafkaDeploymentOptions, PASSWORD, Seen, longest_gap,
};
use primacy_testbed::programs::now_ms;
use primacy_testbed::{KafkaVersion, wait_for};
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use super::{DEADLINE, ends};
use crate::figure::{Figure, Goal};
use crate::plan::Plan;
use crate::progress;

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 6;
const PER_SECOND: u32 = 20;

/// How long the producer writes between two switchovers.
const APART: Duration = Duration::from_secs(5);

/// One sample for each switchover, in milliseconds.
#[derive(Default)]
pub(super) struct Outages {
    pub(super) waited: Vec<f64>,
    pub(super) recorded: Vec<f64>,
}

pub(crate) async fn figures(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    progress!("kafka-site-switchover: starting six brokers, three nodes and a producer");
    let mut options = KafkaDeploymentOptions::new(binary)?;
    options.set_brokers(3);
    options.require_logins(&[TOPIC])?;
    let local_lines = options.group.clone();
    options.group.push_str("\ndurability = \"site\"");
    let d = KafkaDeployment::start(options).await?;
    ends::create_all(&d.east, &[TOPIC], PARTITIONS, 3).await?;
    d.wait_sync_standby().await?;
    let producer = start_producer(&d)?;
    // No round is left out as a warm-up: a real switchover also meets brokers that have had no client.
    let site = switch(&d, &producer, plan.kafka.rounds + 1).await?;
    d.apply(&local_lines).await?;
    let local = switch(&d, &producer, plan.kafka.rounds).await?;
    ensure!(producer.failures()?.is_empty(), "the producer has given up records");
    let figure = |name, title: &str, site, local| -> Result<Figure> {
        Ok(Figure::of(name, title, "ms", site, Goal::MedianAtMost(1e3))?.beside("\"local\"", local))
    };
    Ok(vec![
        figure(
            "kafka.site_switchover_wait",
            "longest wait of a producer in a switchover",
            site.waited,
            local.waited,
        )?,
        figure("kafka.site_switchover_outage", "its outage in the history", site.recorded, local.recorded)?,
    ])
}

/// Kafka's own producer with its default settings. Its keys spread the records over all partitions.
fn start_producer(d: &KafkaDeployment) -> Result<Client> {
    let dir = d.dir.path();
    let mut spec = Client::producer(KafkaVersion::V4_4, dir, &d.gates(&[1, 3])?, TOPIC, 1, PER_SECOND)?;
    spec.args.extend(["--repeating-keys".into(), "1000".into()]);
    writeln!(
        std::fs::File::options().append(true).open(dir.join("producer.properties"))?,
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=\
         org.apache.kafka.common.security.scram.ScramLoginModule required username={APP_USER:?} password={PASSWORD:?};"
    )?;
    Client::start(&spec)
}

/// Each round is a switchover to west, and one back.
pub(super) async fn switch(d: &KafkaDeployment, producer: &Client, rounds: usize) -> Result<Outages> {
    let mut outages = Outages::default();
    write_on(producer).await?;
    for to in ["west", "east"].repeat(rounds) {
        d.wait_checks(to).await?;
        let since_ms = now_ms();
        d.switch_to(to).await?;
        let waited = longest_gap(&write_on(producer).await?, since_ms).as_secs_f64() * 1e3;
        let recorded = d
            .history()
            .await?
            .pop()
            .and_then(|t| t["outage_ms"].as_f64())
            .context("the outage has not ended")?;
        progress!("switchover to {to}: waited {waited:.0} ms, recorded {recorded:.0} ms");
        outages.waited.push(waited);
        outages.recorded.push(recorded);
    }
    Ok(outages)
}

/// Lets the producer write for a while, and returns [`in_order`] of its acknowledgements.
async fn write_on(producer: &Client) -> Result<Vec<Seen>> {
    tokio::time::sleep(APART).await;
    let since_ms = now_ms();
    wait_for("the producer to write", DEADLINE, async || {
        let seen = in_order(producer.seen()?);
        ensure!(seen.last().is_some_and(|last| last.at_ms > since_ms), "{}", producer.0.log_tail(5));
        Ok(seen)
    })
    .await
}

/// The records up to the first one without an acknowledgement, each with the time at which all before it had theirs
/// too. So the slowest partition counts.
fn in_order(mut seen: Vec<Seen>) -> Vec<Seen> {
    let number = |record: &Seen| record.value.split_once('.')?.1.parse::<usize>().ok();
    seen.sort_by_cached_key(number);
    let whole = seen.into_iter().enumerate().take_while(|(n, record)| number(record) == Some(*n));
    let timed = whole.scan(0, |latest_ms, (_, record)| {
        *latest_ms = record.at_ms.max(*latest_ms);
        Some(Seen { at_ms: *latest_ms, ..record })
    });
    timed.collect()
}
