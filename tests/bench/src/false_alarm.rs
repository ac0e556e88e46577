//! The cost of a failover that was not needed: the primary's host stalls, or its site is cut off and returns.
//!
//! Primacy has the keys of a new installation. Both sides hold the same data and go through the same cuts at once, because a
//! cut affects everything at the site. The servers themselves tell when they are in sync again.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::{join_all, try_join};
use primacy_testbed::{Load, Process, RedisAddress, RedisGroup, RedisServer, Signal, wait_for};
use primacy_wan::Wan;

use crate::backup::restore::fill;
use crate::fault::{
    FailoverSystem, PrimacyDeployment, SETTLE_DEADLINE, SentinelDeployment, options_over, over_a_wan, site_of,
};
use crate::figure::{Figure, Goal};
use crate::lost_site::{SITES, gate_writers};
use crate::plan::Plan;
use crate::progress;

const SETTINGS: [&str; 1] = ["entrance = \"gate\""];
const STALL: Duration = Duration::from_millis(1_500);
/// The first of the counted writes is sent this long into the stall, and the others follow evenly.
const FIRST_WRITE: Duration = Duration::from_millis(300);
const CONNECTIONS: u32 = 60;
/// Sentinel may take this long to turn to a primary that has woken.
const CALM_FOR: Duration = Duration::from_secs(12);
const SYNC_DEADLINE: Duration = Duration::from_mins(10);
/// Ten such batches a second make 1 MB.
const BATCH: (u64, usize) = (100, 960);

/// What a cut has cost one side.
#[derive(Clone, Copy, Debug)]
struct CutCost {
    full_copies: f64,
    /// The bytes that the former primary has received, as a multiple of the stream that it has missed.
    traffic: f64,
}

pub(crate) fn figures(binary: &Path, plan: &Plan) -> Result<Vec<Figure>> {
    over_a_wan(async |wan| {
        let mut options = options_over(binary, &wan, &SETTINGS);
        let _store = options.back_up(&"a".repeat(64))?;
        let mut ours = PrimacyDeployment::start_with(options).await?;
        let mut peer = SentinelDeployment::start(Some(&wan)).await?;
        let megabytes = plan.backup.megabytes;
        try_join(
            fill(primary(ours.group()).await?, 0..megabytes),
            fill(primary(peer.group()).await?, 0..megabytes),
        )
        .await?;
        progress!("false alarm: both sides have {megabytes} MB");
        let mut figures = stalls(&mut ours, &mut peer, &wan, plan).await?;

        let [with_backup, of_peer] = cut(&mut ours, &mut peer, &wan, plan, plan.busy_for).await?;
        let title = format!("cut of {} s at 1 MB/s, with a backup: full copies", plan.busy_for.as_secs());
        let copies = Figure::of(
            "false_alarm.full_copies",
            title,
            "times",
            vec![with_backup.full_copies],
            Goal::MaxAtMost(0.0),
        )?;
        figures.push(copies.beside("Sentinel", vec![of_peer.full_copies]));

        let file = ours.deployment.groups_toml()?;
        std::fs::write(&file, std::fs::read_to_string(&file)?.replace("backup_store", "# backup_store"))?;
        ours.deployment.cli(["apply".into(), "-f".into(), file.into_os_string()]).await?.success()?;
        let short = plan.busy_for.min(Duration::from_secs(30));
        let [without, of_peer] = cut(&mut ours, &mut peer, &wan, plan, short).await?;
        let title = format!(
            "cut of {} s at 1 MB/s, without a backup: bytes to the former primary, per missed byte",
            short.as_secs()
        );
        let traffic =
            Figure::of("false_alarm.traffic", title, "times", vec![without.traffic], Goal::MaxAtMost(1.2))?;
        figures.push(traffic.beside("Sentinel", vec![of_peer.traffic]));
        Ok(figures)
    })
}

async fn stalls(
    ours: &mut PrimacyDeployment,
    peer: &mut SentinelDeployment,
    wan: &Wan,
    plan: &Plan,
) -> Result<Vec<Figure>> {
    let (mut own, mut theirs) = (Vec::new(), Vec::new());
    for round in 0..plan.cut_rounds {
        let old = ours.ready().await?;
        let loads = gate_writers(ours, Some(wan), &format!("stall-{round}"), plan).await?;
        ours.deployment.wait_fenced_by_gates(SETTLE_DEADLINE).await?;
        let gate = ours.gate_at(SITES.into_iter().find(|site| *site != site_of(&old)).unwrap_or_default())?;
        let host = [ours.group().member(&old)?.process(), ours.node_at(site_of(&old))?.process()];
        own.push(stall(ours.group(), &host, gate).await?);
        join_all(loads.into_iter().map(Load::stop)).await;
        let old = peer.ready().await?;
        let server = peer.group().member(&old)?;
        theirs.push(
            stall(peer.group(), &[server.process(), peer.sentinel_at(site_of(&old))?], server.address())
                .await?,
        );
        progress!("stall: failed writes and ms until in sync {:?}, peer {:?}", own.last(), theirs.last());
    }
    let ((failed, ms), (peer_failed, peer_ms)) = (own.into_iter().unzip(), theirs.into_iter().unzip());
    let title = |what| format!("the primary's host stalls for {STALL:?}: {what}");
    let closed =
        title(format!("of {CONNECTIONS} writes that are sent meanwhile, those that fail or are lost"));
    let ready = title("from waking until two standbys are in sync".to_owned());
    Ok(vec![
        Figure::of("false_alarm.failed", closed, "writes", failed, Goal::MaxAtMost(0.0))?
            .beside("Sentinel", peer_failed),
        Figure::of("false_alarm.in_sync", ready, "ms", ms, Goal::MedianAtMost(3_000.0))?
            .beside("Sentinel", peer_ms),
    ])
}

/// Returns how many writes did not count, and the milliseconds from waking until all servers stay in sync.
async fn stall(group: &RedisGroup, host: &[&Process], entrance: &str) -> Result<(f64, f64)> {
    let mut connections = Vec::new();
    for _ in 0..CONNECTIONS {
        let mut connection = RedisAddress::new(entrance).connect().await?;
        connection.set_response_timeout(SETTLE_DEADLINE);
        redis::cmd("DEL").arg("stalled").exec_async(&mut connection).await?;
        connections.push(connection);
    }
    let signal = |signal| host.iter().try_for_each(|process| process.signal(signal));
    signal(Signal::SIGSTOP)?;
    let writes = join_all((0..).zip(connections).map(async |(number, mut connection)| {
        tokio::time::sleep(FIRST_WRITE + STALL.saturating_sub(FIRST_WRITE) * number / CONNECTIONS).await;
        redis::cmd("INCR").arg("stalled").exec_async(&mut connection).await.is_ok()
    }));
    let (acknowledged, took) = tokio::join!(writes, async {
        tokio::time::sleep(STALL).await;
        signal(Signal::SIGCONT)?;
        until_in_sync(group).await
    });
    let kept: Option<u32> =
        RedisAddress::new(primary(group).await?.address()).query_once("GET stalled").await?;
    let acknowledged = acknowledged.into_iter().map(u32::from).sum::<u32>();
    ensure!(kept <= Some(CONNECTIONS), "a write was applied twice");
    Ok((f64::from(CONNECTIONS - acknowledged.min(kept.unwrap_or(0))), took?.as_secs_f64() * 1e3))
}

/// Cuts the site of both primaries off, and writes to their successors.
async fn cut(
    ours: &mut PrimacyDeployment,
    peer: &mut SentinelDeployment,
    wan: &Wan,
    plan: &Plan,
    lasts: Duration,
) -> Result<[CutCost; 2]> {
    let old = peer.ready().await?;
    if ours.ready().await? != old {
        ours.deployment.cli(["switchover", ours.group().name(), "--to", &old]).await?.success()?;
        ours.ready().await?;
    }
    let loads = gate_writers(ours, Some(wan), &format!("cut-{}", lasts.as_secs()), plan).await?;
    ours.deployment.wait_fenced_by_gates(SETTLE_DEADLINE).await?;
    wan.isolate(site_of(&old))?;
    crate::lost_site::outages(&loads, &old, Instant::now()).await?;
    join_all(loads.into_iter().map(Load::stop)).await;
    let (own, theirs) =
        try_join(write_during(ours.group(), &old, lasts), write_during(peer.group(), &old, lasts)).await?;
    let (own, theirs) = try_join(rejoin(ours.group(), own, &old), rejoin(peer.group(), theirs, &old)).await?;
    wan.heal_all();
    let costs = try_join(Box::pin(own), Box::pin(theirs)).await?;
    progress!("cut of {lasts:?}: {:?}, peer {:?}", costs.0, costs.1);
    Ok(costs.into())
}

/// Overwrites keys at 1 MB/s, once `old` is replaced. Returns its successor.
async fn write_during<'a>(group: &'a RedisGroup, old: &str, lasts: Duration) -> Result<&'a RedisServer> {
    let next = wait_for("a successor", SETTLE_DEADLINE, async || {
        for server in group.servers().filter(|server| server.name() != old) {
            if server.replication().await?.has_online_replica && server.info_field("role").await? == "master"
            {
                return Ok(server);
            }
        }
        anyhow::bail!("there is none")
    });
    let (next, mut ticks) = (next.await?, tokio::time::interval(Duration::from_millis(100)));
    let mut connection = RedisAddress::new(next.address()).connect().await?;
    connection.set_response_timeout(SETTLE_DEADLINE);
    for batch in 0..lasts.as_secs() * 10 {
        ticks.tick().await;
        let mut pipeline = redis::pipe();
        for key in 0..BATCH.0 {
            pipeline.set(
                format!("cut:{}", batch % 100 * BATCH.0 + key),
                format!("{batch:0width$}", width = BATCH.1),
            );
        }
        wait_for("a write", SETTLE_DEADLINE, async || {
            Ok(pipeline.exec_async(&mut connection.clone()).await?)
        })
        .await?;
    }
    Ok(next)
}

/// Reads the counters. The future waits until `old` has rejoined, and reads them again.
async fn rejoin<'a>(
    group: &'a RedisGroup,
    next: &'a RedisServer,
    old: &str,
) -> Result<impl Future<Output = Result<CutCost>> + use<'a>> {
    let old = group.member(old)?;
    let counts =
        async move || try_join(number(next, "sync_full"), number(old, "total_net_repl_input_bytes")).await;
    let (before, fork) = (counts().await?, number(next, "second_repl_offset").await?);
    Ok(async move {
        until_in_sync(group).await?;
        let (after, end) = (counts().await?, number(next, "master_repl_offset").await?);
        Ok(CutCost { full_copies: after.0 - before.0, traffic: (after.1 - before.1) / (end - fork) })
    })
}

async fn number(server: &RedisServer, field: &str) -> Result<f64> {
    wait_for(field, SETTLE_DEADLINE, async || Ok(server.info_field(field).await?.parse()?)).await
}

async fn primary(group: &RedisGroup) -> Result<&RedisServer> {
    group.primary().await.context("the servers have no single primary")
}

/// The time until both standbys follow one primary, and go on doing so.
async fn until_in_sync(group: &RedisGroup) -> Result<Duration> {
    let (began, mut ticks) = (Instant::now(), tokio::time::interval(Duration::from_millis(20)));
    let mut since = began;
    while since.elapsed() < CALM_FOR {
        ensure!(began.elapsed() < SYNC_DEADLINE, "the servers are not in sync after {SYNC_DEADLINE:?}");
        ticks.tick().await;
        if is_in_sync(group).await.is_err() {
            since = Instant::now();
        }
    }
    Ok(since - began)
}

async fn is_in_sync(group: &RedisGroup) -> Result<()> {
    let primary = primary(group).await?;
    let (replid, port) = (primary.info_field("master_replid").await?, primary.port().to_string());
    for standby in group.servers().filter(|server| server.name() != primary.name()) {
        let info = standby.info().await?;
        let found = ["master_replid", "master_port", "master_link_status"]
            .map(|field| info.get(field).map(String::as_str));
        ensure!(found == [Some(&*replid), Some(&*port), Some("up")], "{} does not follow", standby.name());
    }
    Ok(())
}
