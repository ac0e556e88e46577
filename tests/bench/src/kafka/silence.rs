//! How long the nodes get no answer from a cluster that only loses one of its three brokers. The default of `down_after`
//! must be well above that.

use anyhow::{Result, ensure};
use primacy_testbed::kafka::{KafkaDeployment, KafkaDeploymentOptions, member};
use std::path::Path;
use std::time::{Duration, Instant};

use super::ends;
use crate::figure::{Figure, Goal};
use crate::progress;

/// Kafka takes about 10 s to replace the leaders of a lost broker.
const WATCHED_FOR: Duration = Duration::from_secs(15);
/// A node asks every 200 ms, and reports a question without an answer after 300 ms.
const UNREPORTED_MS: f64 = 500.0;
/// Half of the default of a group with automatic failover.
const GOAL_MS: f64 = 2_500.0;

/// Each broker is frozen once and killed once, so the controller and the broker that a node asks are among them.
pub(crate) async fn figures(binary: &Path) -> Result<Vec<Figure>> {
    progress!("kafka-silence: starting two clusters and three nodes");
    let mut options = KafkaDeploymentOptions::new(binary)?;
    options.east.brokers = 3;
    options.group.push_str("\nfailover = \"automatic\"");
    let mut d = KafkaDeployment::start(options).await?;
    ends::create(&d.east, "orders", 12).await?;
    let (mut frozen, mut killed) = (Vec::new(), Vec::new());
    for id in 1..=3 {
        d.wait_checks("west").await?;
        d.east.broker(id)?.freeze()?;
        frozen.push(longest_silence_ms(&d).await?);
        d.east.broker(id)?.thaw()?;
        d.wait_checks("west").await?;
        d.east.broker(id)?.kill()?;
        killed.push(longest_silence_ms(&d).await?);
        let broker = d.east.broker_mut(id)?;
        broker.spawn()?;
        broker.wait_ready().await?;
    }
    ensure!(d.history().await?.len() == 1, "the cluster was replaced for the loss of one broker");
    let figure = |name, fault: &str, samples| {
        let title = format!("longest silence of a cluster with one of three brokers {fault}, at most");
        Figure::of(name, title, "ms", samples, Goal::MaxAtMost(GOAL_MS))
    };
    Ok(vec![
        figure("kafka.silence_frozen", "frozen", frozen)?,
        figure("kafka.silence_killed", "killed", killed)?,
    ])
}

/// An upper bound of the longest time in which most sites had no answer.
async fn longest_silence_ms(d: &KafkaDeployment) -> Result<f64> {
    let (started, mut answered, mut longest) = (Instant::now(), Instant::now(), Duration::ZERO);
    let mut pace = tokio::time::interval(Duration::from_millis(50));
    while started.elapsed() < WATCHED_FOR {
        pace.tick().await;
        let status = d.status().await?;
        longest = longest.max(answered.elapsed());
        if member(&status, "east")["reachable_from"].as_array().is_some_and(|sites| sites.len() >= 2) {
            answered = Instant::now();
        }
    }
    Ok(longest.as_secs_f64() * 1e3 + UNREPORTED_MS)
}
