//! A round with one fault at one site: reads the forecast, holds the fault, and measures the time without writes.
//! [`crate::check::liveness`] judges it.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use primacy_testbed::{Load, RedisGroup, wait_for};
use serde_json::Value;
use tokio::time::sleep;

use crate::check::converges::BOUND;
use crate::check::liveness::{Forecast, Outage, WriterLog};
use crate::clients::pulse::{self, Pulse};
use crate::clients::{Clients, direct_delay, gate_name};
use crate::fault::Fault;
use crate::history::Level;
use crate::nemesis::Nemesis;
use crate::record::Record;
use crate::schedule::Step;
use crate::stalls::StallMeter;
use crate::world::{GROUP, World};

/// The fault outlasts the forecast by this much, because writes may stop late, or stop again.
const OUTLASTS_BY: Duration = Duration::from_secs(2);
/// How long a fault without a forecast lasts: long enough for a failover.
const UNJUDGED_FOR: Duration = Duration::from_secs(8);
const LOOK_PAUSE: Duration = Duration::from_millis(50);

/// Causes the fault, and leaves it active. Returns the outage of each kind of client, or none without a forecast.
pub(crate) async fn measure(
    world: &mut World,
    nemesis: &mut Nemesis,
    clients: &Clients,
    record: &Record,
    step: &Step,
) -> Result<Vec<Outage>> {
    let nodes = world.address_book.all();
    let mut gates: Vec<_> = nodes
        .iter()
        .enumerate()
        .map(|(site, node)| (site, Pulse::start(node.gate(Level::Strong).to_owned())))
        .collect();
    sleep(Duration::from_millis(step.at_ms)).await;
    let servers = world.groups().flat_map(RedisGroup::servers).map(|server| server.process().pid());
    // This process has the clients and the router between the sites.
    let meter =
        StallMeter::start(nodes.iter().map(|node| node.pid).chain(servers).chain([std::process::id()]));
    let status = status(world).await?;
    let (site, _) = nemesis.sites(step.fault);
    nemesis.hold(world, step, site)?;
    let began = Instant::now();
    let forecast = match Forecast::read(&status, step.fault, site) {
        Ok(forecast) => forecast,
        Err(why) => {
            record.note("outage without a forecast", None, format!("not judged: {why}"));
            sleep(UNJUDGED_FOR).await;
            return Ok(Vec::new());
        }
    };
    record.note("forecast", None, format!("{forecast}; the leader is at {}", status["leader"]["site"]));
    let spares_node = matches!(step.fault, Fault::KillRedis(_) | Fault::FreezeRedis(_));
    gates.retain(|(of, _)| spares_node || *of != site);

    sleep(forecast.time + OUTLASTS_BY).await;
    let due = Instant::now();
    let all_write = || {
        clients.direct.iter().all(|direct| direct.progress().last_ack.is_some_and(|(at, _)| at > due))
            && gates.iter().all(|(_, pulse)| pulse.acks().last() > Some(&due))
    };
    while !all_write() && began.elapsed() < Duration::from_millis(step.for_ms) {
        sleep(LOOK_PAUSE).await;
    }
    let window = began..Instant::now();
    let stalls = meter.stop().await?;
    if !all_write() {
        // Later rounds may replace the leader, and its log with it.
        let said = world.d.cli(["--timeout", "5s", "status", GROUP]).await?;
        record.note("status without writes", None, said.stdout + &said.stderr);
    }
    let logs = gates.iter().map(|(site, pulse)| gate_log(world, *site, pulse));
    let logs = logs.chain(clients.direct.iter().map(|direct| direct_log(direct, step.fault)));
    Ok(logs.map(|log| Outage::longest(log, forecast, &window, &stalls)).collect())
}

async fn status(world: &World) -> Result<Value> {
    wait_for("a status with forecasts", BOUND, async || {
        let status: Value = world.d.cli(["status", GROUP, "-o", "json"]).await?.success()?.json()?;
        status["groups"][0]["outlook"]["forecasts"].as_array().with_context(|| status.to_string())?;
        Ok(status)
    })
    .await
}

fn gate_log(world: &World, site: usize, pulse: &Pulse) -> WriterLog {
    // Even at rest, a connection's first write takes a round trip to connect, one to write, and one for the copy.
    let round_trips = if world.setting.durability == "site" { 3 } else { 2 };
    let own_delay = pulse::PAUSE + Duration::from_millis(round_trips * world.setting.rtt_ms);
    WriterLog { name: gate_name(site), acks: pulse.acks(), own_delay }
}

fn direct_log(direct: &Load, fault: Fault) -> WriterLog {
    let is_silent = matches!(fault, Fault::FreezeRedis(_) | Fault::FreezeBoth(_));
    let acks = direct.ledger().acks().map(|ack| ack.at).collect();
    WriterLog { name: "direct".to_owned(), acks, own_delay: direct_delay(is_silent) }
}
