//! `entrance = "gate"`: the gates fence a silent primary, as long as no client goes around them.

use crate::harness::{
    self, GROUP, PATIENCE, eventually, ok, start_with_placed_leader, transitions, wait_other, with_gates,
    writes_go_on,
};
use crate::remedy::{finding, gone};
use anyhow::{Result, ensure};
use primacy_core::view::direct_clients::UNSEEN;
use primacy_testbed::load::StaticLocate;
use primacy_testbed::{Deployment, DeploymentOptions, Load, LoadOptions, RedisAddress, Signal, Target};
use primacy_wan::{Wan, WanOptions};
use redis::aio::MultiplexedConnection;
use serde_json::Value;
use std::time::{Duration, Instant};

/// Takes at least twice `down_after`.
const SLOW_SCRIPT: &str =
    "local ends = redis.call('TIME')[1] + 3 repeat until redis.call('TIME')[1] + 0 >= ends";

fn options() -> DeploymentOptions {
    let mut options = with_gates();
    options.group_settings = ["entrance = \"gate\"", "durability = \"site\""].map(str::to_owned).into();
    options
}

async fn start(options: DeploymentOptions) -> Deployment {
    let d = start_with_placed_leader(options).await;
    d.wait_fenced_by_gates(PATIENCE).await.unwrap();
    d
}

fn gate(d: &Deployment, node: u64) -> &str {
    d.cluster.node(node).unwrap().gate(GROUP).unwrap()
}

/// Writers that stay with the gate of one node.
async fn writers(d: &Deployment, node: u64) -> Load {
    let options = LoadOptions {
        pace: Some(Duration::from_millis(10)),
        duration_max: Duration::from_mins(5),
        connect_timeout: PATIENCE,
        response_timeout: PATIENCE,
        retry_pause: Duration::from_millis(20),
        key_prefix: format!("gate-{node}"),
        through_gate: true,
        ..LoadOptions::default()
    };
    let load = Load::start(options, StaticLocate::new([Target::new("gate", gate(d, node))])).unwrap();
    writes_go_on(&load, 100).await;
    load
}

async fn nothing_lost(d: &Deployment, load: Load) {
    writes_go_on(&load, 20).await;
    harness::nothing_lost(d, load).await;
}

async fn connect(address: &str) -> Result<MultiplexedConnection> {
    let mut connection = RedisAddress::new(address).connect().await?;
    connection.set_response_timeout(PATIENCE);
    Ok(connection)
}

async fn set(address: &str, value: u64) -> Result<()> {
    Ok(redis::cmd("SET").arg("version").arg(value).exec_async(&mut connect(address).await?).await?)
}

fn signal_host(d: &Deployment, node: u64, signal: Signal) {
    let node = d.cluster.node(node).unwrap();
    d.group.member(&format!("{}-a", node.site())).unwrap().process().signal(signal).unwrap();
    node.process().signal(signal).unwrap();
}

async fn failover(d: &Deployment) -> Value {
    let all = transitions(d, 2).await;
    all.into_iter().find(|t| t["from"] == "east-a" && t["outcome"] == "settled").unwrap()
}

async fn site_loss_ms(d: &Deployment) -> u64 {
    let forecast = async || {
        let status: Value = d.cli(["status", GROUP, "-o", "json"]).await?.success()?.json()?;
        let mut forecasts = status["groups"][0]["outlook"]["forecasts"].as_array().into_iter().flatten();
        let ms = forecasts.find(|one| one["fault"] == "site lost").and_then(|one| one["ms"].as_u64());
        ms.ok_or_else(|| anyhow::anyhow!("{status}"))
    };
    eventually("a forecast", forecast).await
}

async fn status_says(d: &Deployment, words: &str) -> Result<()> {
    let status = d.cli(["status", GROUP]).await?.success()?.stdout;
    ensure!(status.split_whitespace().collect::<Vec<_>>().join(" ").contains(words), "{status}");
    Ok(())
}

/// The node `leader` leads when the primary's site is cut off.
fn cut_off_with_clients(leader: u64) {
    Wan::run(&WanOptions::with_rtt(Duration::from_millis(50)), async |wan| {
        let mut options = harness::manual_placement(options());
        (options.cluster.profile, options.cluster.hosts) = ("wan".to_owned(), wan.hosts().to_vec());
        let d = start(options).await;
        harness::let_lead(&d, leader).await;
        let (beside, far) = tokio::join!(writers(&d, 1), writers(&d, 3));
        eventually("the first version", || set(gate(&d, 1), 1)).await;
        let mut reader = connect(gate(&d, 1)).await.unwrap();
        d.wait_fenced_by_gates(PATIENCE).await.unwrap();

        wan.isolate("east").unwrap();
        let fault = Instant::now();
        eventually("the next version", || set(gate(&d, 2), 2)).await;
        eprintln!("FIGURE gates only, site lost, n{leader} led: a write after {:?}", fault.elapsed());
        let read =
            tokio::spawn(
                async move { redis::cmd("GET").arg("version").query_async::<u64>(&mut reader).await },
            );
        writes_go_on(&far, 100).await;
        wan.heal_all();
        assert_ne!(
            read.await.unwrap().ok(),
            Some(1),
            "the gate beside the old primary has passed on a stale read"
        );
        nothing_lost(&d, beside).await;
        nothing_lost(&d, far).await;
        let t = failover(&d).await;
        assert_eq!(t["proof"], "sealed", "{t}");
        d.wait_fenced_by_gates(PATIENCE).await.unwrap();
    })
    .unwrap();
}

#[test]
fn alone_a_site_that_is_cut_off_is_not_waited_out_and_its_clients_get_nothing_stale() {
    cut_off_with_clients(2);
}

#[test]
fn alone_a_new_leader_knows_that_the_leases_are_short() {
    cut_off_with_clients(1);
}

#[tokio::test(flavor = "multi_thread")]
async fn journey_a_lost_site_takes_no_acknowledged_write_and_returns_as_a_standby() {
    let mut d = start(options()).await;
    let (north, west) = tokio::join!(writers(&d, 2), writers(&d, 3));
    d.wait_fenced_by_gates(PATIENCE).await.unwrap();

    // A lost site closes no connection. It only falls silent.
    signal_host(&d, 1, Signal::SIGSTOP);
    tokio::join!(writes_go_on(&north, 100), writes_go_on(&west, 100));
    let t = failover(&d).await;
    assert_eq!(t["proof"], "sealed", "{t}");

    signal_host(&d, 1, Signal::SIGKILL);
    d.group.member_mut("east-a").unwrap().restart().await.unwrap();
    d.cluster.node_mut(1).unwrap().restart(PATIENCE).await.unwrap();
    nothing_lost(&d, north).await;
    nothing_lost(&d, west).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn alone_late_leases_and_a_slow_script_cost_no_error_and_a_stall_loses_nothing() {
    let d = start(options()).await;
    let (beside, far) = tokio::join!(writers(&d, 1), writers(&d, 3));
    redis::cmd("EVAL")
        .arg(SLOW_SCRIPT)
        .arg(0)
        .exec_async(&mut connect(gate(&d, 1)).await.unwrap())
        .await
        .unwrap();
    // The standbys stand in for the leader. Then one of them falls silent together with it.
    for standby in [None, d.group.member("north-a").ok()] {
        harness::place_leader(&d).await;
        d.wait_fenced_by_gates(PATIENCE).await.unwrap();
        standby.inspect(|standby| standby.freeze().unwrap());
        d.cluster.node(2).unwrap().freeze().unwrap();
        tokio::join!(writes_go_on(&beside, 600), writes_go_on(&far, 600));
        signal_host(&d, 2, Signal::SIGCONT);
    }
    harness::place_leader(&d).await;
    assert_eq!([&beside, &far].map(|load| load.progress().first_failure), [None, None]);
    assert_eq!(transitions(&d, 1).await.len(), 1, "no failover was begun");

    d.wait_fenced_by_gates(PATIENCE).await.unwrap();
    signal_host(&d, 1, Signal::SIGSTOP);
    writes_go_on(&far, 100).await;
    signal_host(&d, 1, Signal::SIGCONT);
    nothing_lost(&d, beside).await;
    nothing_lost(&d, far).await;
    let t = failover(&d).await;
    assert_eq!(t["proof"], "sealed", "{t}");
}

/// A server that wakes up may ping its witness before it reads its fence, and then needs a full copy. So there are several
/// attempts.
#[tokio::test(flavor = "multi_thread")]
async fn alone_a_stalled_host_sends_its_requests_to_the_next_primary_and_needs_no_full_copy() {
    for _ in 0..5 {
        let d = start(options()).await;
        let mut client = connect(gate(&d, 1)).await.unwrap();
        redis::cmd("INCR").arg("count").exec_async(&mut client).await.unwrap();
        signal_host(&d, 1, Signal::SIGSTOP);
        // The gate runs on until a thread has taken the signal, and would send the request to the frozen server.
        d.cluster.node(1).unwrap().freeze().unwrap();
        let count =
            tokio::spawn(
                async move { redis::cmd("INCR").arg("count").query_async::<u64>(&mut client).await },
            );
        // No command line is asked, because it may wait for the frozen node.
        let promoted = async || {
            for standby in d.group.servers().filter(|server| server.name() != "east-a") {
                if standby.info_field("role").await? == "master" {
                    return Ok(standby.name().to_owned());
                }
            }
            anyhow::bail!("none yet")
        };
        let new = eventually("a promotion", promoted).await;
        signal_host(&d, 1, Signal::SIGCONT);
        assert_eq!(count.await.unwrap().unwrap(), 2);
        harness::at_rest(&d).await;
        if d.group.member(&new).unwrap().info_field("sync_full").await.unwrap() == "0" {
            return;
        }
    }
    panic!("the old primary took a full copy each time");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_kind_of_direct_client_is_named_and_has_the_primary_waited_out() {
    let mut options = options();
    options.cluster.sentinel = true;
    options.cluster.node_toml.push_str("\n[sentinel]\nprimary = \"server\"\n");
    let d = start(options).await;
    let server = d.group.member("east-a").unwrap().address();
    let short_connections = async || {
        set(server, 1).await?;
        status_says(&d, UNSEEN).await
    };
    eventually("a client that connects for each write", short_connections).await;

    let mut writer = connect(server).await.unwrap();
    let info: String = redis::cmd("CLIENT").arg("INFO").query_async(&mut writer).await.unwrap();
    let address = info.split(' ').find_map(|part| part.strip_prefix("addr=")).unwrap();
    let lasting = async || {
        redis::cmd("INCR").arg("version").exec_async(&mut writer.clone()).await?;
        status_says(&d, &format!("client at {address} ")).await
    };
    eventually("a client that keeps its connection", lasting).await;

    let of_sentinel = async || {
        let mut port = connect(&d.cluster.sentinels()[2]).await?;
        redis::cmd("SENTINEL").arg("get-master-addr-by-name").arg(GROUP).exec_async(&mut port).await?;
        status_says(&d, "the Sentinel port of n3 has told").await
    };
    eventually("a client of Sentinel", of_sentinel).await;

    finding(&d, "slow_failover").await;
    assert!(site_loss_ms(&d).await > 4_000);
    signal_host(&d, 1, Signal::SIGSTOP);
    wait_other(&d, "east-a").await;
    signal_host(&d, 1, Signal::SIGCONT);
    assert_eq!(failover(&d).await["proof"], "expired");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_writer_is_named_and_the_gates_are_the_fence_again_when_it_has_left() {
    let mut options = options();
    options.cluster.sentinel = true;
    options.group_settings.push("canary = \"always\"".to_owned());
    let d = start(options).await;
    let (load, server) = (writers(&d, 3).await, d.group.member("east-a").unwrap().address());
    let (mut reader, mut writer) = (connect(server).await.unwrap(), connect(server).await.unwrap());
    redis::cmd("GET").arg("version").exec_async(&mut reader).await.unwrap();
    redis::cmd("INCR").arg("version").exec_async(&mut writer).await.unwrap();
    finding(&d, "direct_client").await;
    drop(writer);
    gone(&d, "direct_client").await;
    d.wait_fenced_by_gates(PATIENCE).await.unwrap();
    assert!(site_loss_ms(&d).await < 4_000);
    assert!(ok(&d, &format!("status {GROUP}")).await.contains("gates only"));
    nothing_lost(&d, load).await;
}
