//! The demo of a Redis Cluster: it is adopted, loses the site with most primaries, and is evacuated from another.

use super::page::{Remains, announce};
use super::timeline::Timeline;
use super::verdict::DemoEvent;
use super::{last_transition, password, wall_us};
use anyhow::{Context, Result};
use primacy_client::Client;
use primacy_testbed::{Credentials, ShardedDeployment, ShardedLoad, ShardedOptions};
use std::time::{Duration, Instant};

const SITES: [&str; 3] = ["east", "north", "west"];
const SURVIVORS: [&str; 2] = ["north", "west"];
/// Each writer makes this many writes before and after a step.
const WRITES: u64 = 50;
/// The time limit of each step.
const PATIENCE: Duration = Duration::from_mins(1);

/// A step with its own writers.
struct ClusterStep {
    name: &'static str,
    load: ShardedLoad,
    began: Instant,
    began_us: u64,
}

/// Runs the whole demo. Each step has a row for each shard.
pub(super) async fn run(timeline: &Timeline) -> Result<(Vec<DemoEvent>, Remains)> {
    let mut options =
        ShardedOptions::new(std::env::current_exe().context("cannot find out where this program is")?);
    "demo".clone_into(&mut options.cluster.name);
    options.cluster.redis = Some(Credentials { username: "primacy".to_owned(), password: password() });
    timeline
        .say("starting a stock Redis Cluster of three shards, and a node, at the sites east, north and west");
    let mut d = ShardedDeployment::start(options).await?;
    timeline.say("primacy adopt sessions");
    d.adopt().await?;
    d.wait_settled(PATIENCE).await?;
    let page = announce(&d.cluster, timeline)?;
    timeline.say("at each site, an application writes to every shard through the gate there");

    let step = ClusterStep::begin(&d, "east lost").await?;
    timeline.fault("east is lost, with its node and two of the three primaries: a stock cluster stays down");
    d.kill_site("east")?;
    step.load.goes_on(&SURVIVORS, WRITES, PATIENCE).await?;
    timeline.effect("north and west write to all shards again");
    timeline.fault("east returns, with servers that have lost their data");
    d.restart_site("east").await?;
    let mut rows = step.end(&d, timeline).await?;

    let step = ClusterStep::begin(&d, "north evacuated").await?;
    timeline.fault("primacy evacuate north");
    d.cli(["evacuate", "north"]).await?.success()?;
    rows.extend(step.end(&d, timeline).await?);
    Ok((rows, Remains::new(page, d)))
}

impl ClusterStep {
    async fn begin(d: &ShardedDeployment, name: &'static str) -> Result<Self> {
        let load = ShardedLoad::through_gates(d, &SITES, ShardedLoad::light(name))?.with_strays(&d.redis)?;
        load.goes_on(&SITES, WRITES, PATIENCE).await?;
        Ok(Self { name, load, began: Instant::now(), began_us: wall_us() })
    }

    /// Waits until all shards are at rest, and looks for every acknowledged write.
    async fn end(self, d: &ShardedDeployment, timeline: &Timeline) -> Result<Vec<DemoEvent>> {
        d.wait_settled(PATIENCE).await?;
        self.load.goes_on(&SITES, WRITES, PATIENCE).await?;
        let (ended, mut rows) = (Instant::now(), Vec::new());
        let client = Client::builder(d.cluster.endpoints()).deadline(PATIENCE).build()?;
        for (shard, ledger) in d.redis.shards.iter().zip(self.load.stop().await) {
            let change = last_transition(&client, shard.group.name(), self.began_us).await?;
            if let Some(change) = &change {
                timeline.effect(&change.conclusion(None));
            }
            let lost = ledger.lost(shard.primary().await?).await?;
            let name = format!("{}: {}", self.name, shard.group.name());
            rows.push(DemoEvent {
                outage_ms: ledger.outage(&SURVIVORS, self.began, ended).as_secs_f64() * 1e3,
                acknowledged: ledger.acked(),
                lost: lost.count(),
                lost_bytes: lost.bytes(),
                writers_at_once: ledger.joined().context("no direct writer ran")?.writers_at_once(),
                ..DemoEvent::new(&name, change.as_ref(), self.began_us)
            });
        }
        Ok(rows)
    }
}
