//! The host of the primary dies under load: its server and its node fall silent together. The group has the default
//! settings, unless the budget is the subject.

use super::{fence_is_whole, node_beside};
use crate::harness::{
    self, GROUP, PATIENCE, at_rest, eventually, ok, start_at_rest, transitions, wait_other, wait_state,
    with_gates,
};
use anyhow::{Result, ensure};
use primacy_testbed::{Deployment, DeploymentOptions, Load, LoadOptions, RedisAddress, load::StaticLocate};
use serde_json::Value;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const WRITES_PER_SECOND: u32 = 100;

async fn start(members: usize, settings: &[&str]) -> Deployment {
    start_with(with_gates(), members, settings).await
}

async fn start_with(mut options: DeploymentOptions, members: usize, settings: &[&str]) -> Deployment {
    options.member_sites = options.cluster.sites[..members].to_vec();
    options.group_settings = settings.iter().map(|&line| line.to_owned()).collect();
    let d = start_at_rest(options).await;
    fence_is_whole(&d, members as u64 - 1).await;
    d
}

async fn set(address: &str, bytes: usize) -> Result<()> {
    let mut connection = RedisAddress::new(address).connect().await?;
    Ok(redis::cmd("SET").arg("bulk").arg(vec![b'x'; bytes]).exec_async(&mut connection).await?)
}

/// Overwrites one key at a member at that rate, until a write fails or the set is dropped. Returns when the nodes see
/// the rate, and after two seconds of writes: the loss of a group's first primary is unknown in its first second.
async fn bulk(d: &Deployment, member: &str, bytes_per_second: u64) -> JoinSet<()> {
    let address = RedisAddress::new(d.group.member(member).unwrap().address());
    let (mut connection, mut writer) = (address.connect().await.unwrap(), JoinSet::new());
    let mut write = redis::cmd("SET");
    write.arg("bulk").arg(vec![b'x'; (bytes_per_second / u64::from(WRITES_PER_SECOND)) as usize]);
    let (count, mut counted) = tokio::sync::watch::channel(0);
    writer.spawn(async move {
        let mut ticks = tokio::time::interval(Duration::from_secs(1) / WRITES_PER_SECOND);
        for written in 1..=PATIENCE.as_secs() * u64::from(WRITES_PER_SECOND) {
            ticks.tick().await;
            drop(write.exec_async(&mut connection).await);
            count.send_replace(written);
        }
    });
    counted.wait_for(|written| *written > 2 * u64::from(WRITES_PER_SECOND)).await.unwrap();
    outlook_is(d, "the rate", |outlook| {
        outlook["links"][0]["bytes_per_second"].as_u64() >= Some(bytes_per_second)
    })
    .await;
    writer
}

async fn outlook_is(d: &Deployment, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let look = async || {
        let outlook = &d.status().await?["outlook"];
        ensure!(!outlook.is_null() && holds(outlook), "{outlook}");
        Ok(outlook.clone())
    };
    eventually(what, look).await
}

fn freeze_host(d: &Deployment, member: &str) {
    d.group.member(member).unwrap().freeze().unwrap();
    d.cluster.node(node_beside(d, member)).unwrap().freeze().unwrap();
}

fn thaw_host(d: &Deployment, member: &str) {
    d.group.member(member).unwrap().thaw().unwrap();
    d.cluster.node(node_beside(d, member)).unwrap().thaw().unwrap();
}

async fn is_replaced_at_each_rate(members: usize) {
    let d = start_with(harness::manual_placement(with_gates()), members, &[]).await;
    let load = harness::load(&d);
    let mut reported_bytes = 0;
    for (round, rate) in [100_000, 3_000_000, 30_000_000].into_iter().enumerate() {
        let old = d.wait_settled(PATIENCE).await.unwrap().member.unwrap();
        // In every second round the leader dies too.
        let beside = node_beside(&d, &old);
        harness::let_lead(&d, if round % 2 == 0 { beside } else { beside % 3 + 1 }).await;
        let writer = bulk(&d, &old, rate).await;
        outlook_is(&d, "no warning", |outlook| outlook["would_block"].is_null()).await;
        let before = transitions(&d, 1).await.len();
        freeze_host(&d, &old);
        wait_other(&d, &old).await;
        harness::writes_go_on(&load, 100).await;
        drop(writer);
        let history = ok(&d, &format!("history {GROUP} -o json")).await;
        let t: Value = serde_json::from_str(history.lines().last().unwrap()).unwrap();
        assert_eq!((&t["from"], &t["cause"]), (&old.as_str().into(), &"silence".into()), "{t}");
        assert!(t["window_ms"].as_u64().unwrap() >= 3_200 && t["lag_ms"].is_u64(), "{t}");

        thaw_host(&d, &old);
        at_rest(&d).await;
        fence_is_whole(&d, members as u64 - 1).await;
        // The count of what only the old primary had would raise a figure that was too low.
        let counted = harness::last_transition(&d, before + 1).await;
        assert!(harness::lost_bytes(&counted) <= harness::lost_bytes(&t), "{counted} after {t}");
        reported_bytes += harness::lost_bytes(&counted);
    }
    harness::reckon(&d, load, reported_bytes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn heavy_a_dead_host_is_replaced_at_any_rate_with_two_standbys() {
    is_replaced_at_each_rate(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn heavy_a_dead_host_is_replaced_at_any_rate_with_one_standby() {
    is_replaced_at_each_rate(2).await;
}

async fn restart_and_let_lead(d: &mut Deployment, node: u64) {
    d.cluster.node_mut(node).unwrap().restart(PATIENCE).await.unwrap();
    harness::let_lead(d, node).await;
}

async fn lag_is_named(d: &Deployment) {
    eventually("the lag to be named", async || {
        let status = d.cli(["status", GROUP, "-o", "json"]).await?.stdout;
        ensure!(
            status.contains("loss_over_budget") && status.contains(" s behind (max_loss auto)"),
            "{status}"
        );
        Ok(())
    })
    .await;
}

/// Returns when the group is blocked, with the node that has died beside the primary.
async fn lose_primary_with_standby_behind(d: &mut Deployment) -> u64 {
    let load = harness::load(d);
    // The nodes know the time only of offsets after their first probe of the primary.
    eventually("north-a to follow the load", async || {
        let status: Value = serde_json::from_str(&ok(d, &format!("status {GROUP} -o json")).await)?;
        ensure!(status["groups"][0]["members"][1]["offset_bytes"].as_u64() > Some(100_000), "{status}");
        Ok(())
    })
    .await;
    d.group.member("north-a").unwrap().freeze().unwrap();
    outlook_is(d, "a warning", |outlook| outlook["would_block"].is_string()).await;
    // The primary refuses a standby that has been away for ten seconds, and then needs no replica.
    eventually("north-a to be refused", async || {
        let fence = d.fence().await?;
        ensure!(fence["min_replicas"] == 0, "{fence}");
        Ok(())
    })
    .await;
    // The lag is older than the process of this leader.
    restart_and_let_lead(d, 3).await;
    drop(load);
    set(d.group.member("east-a").unwrap().address(), 1).await.unwrap();
    let beside = node_beside(d, "east-a");
    d.cluster.node(beside).unwrap().kill().unwrap();
    d.group.member("east-a").unwrap().kill().unwrap();
    d.group.member("north-a").unwrap().thaw().unwrap();
    lag_is_named(d).await;
    beside
}

#[tokio::test(flavor = "multi_thread")]
async fn a_primary_that_returns_after_its_node_goes_on_with_its_disk() {
    let mut options = with_gates();
    options.member_sites = options.cluster.sites[..2].to_vec();
    options.member_lines.push("appendonly yes".to_owned());
    let mut d = start_at_rest(options).await;
    let beside = lose_primary_with_standby_behind(&mut d).await;
    d.cluster.node_mut(beside).unwrap().restart(PATIENCE).await.unwrap();
    lag_is_named(&d).await;
    d.group.member_mut("east-a").unwrap().restart().await.unwrap();
    wait_state(&d, "serving").await;
    assert_eq!(d.primary().await.unwrap().member.unwrap(), "east-a");
    let mut east = RedisAddress::new(d.group.member("east-a").unwrap().address()).connect().await.unwrap();
    assert_eq!(redis::cmd("GET").arg("bulk").query_async::<String>(&mut east).await.unwrap(), "x");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_that_is_far_behind_waits_for_an_operator() {
    let mut d = start(2, &[]).await;
    let beside = lose_primary_with_standby_behind(&mut d).await;
    // The death is older than the process of this leader.
    restart_and_let_lead(&mut d, beside).await;
    lag_is_named(&d).await;
    ok(&d, &format!("failover {GROUP} --allow-data-loss")).await;
    let t = harness::last_transition(&d, 2).await;
    assert!(t["to"] == "north-a" && t["lag_ms"].as_u64().unwrap() > 5_000, "{t}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_size_that_would_block_is_named_beforehand_and_the_remedy_works() {
    let d = start(3, &["max_loss = \"1 MiB\""]).await;
    harness::place_leader(&d).await;
    let notes = d.apply().await.unwrap().stdout;
    assert!(notes.contains("a lost host") || notes.contains("were lost now, writes would stop"), "{notes}");
    let _writer = bulk(&d, "east-a", 300_000).await;
    let outlook =
        outlook_is(&d, "a warning", |o| o["would_block"].to_string().contains("an estimated")).await;
    assert!(outlook["forecasts"][2]["ms"].is_null(), "{outlook}");
    let outlook = outlook_is(&d, "no time for a frozen process", |o| o["forecasts"][1]["ms"].is_null()).await;
    assert!(outlook["forecasts"][0]["ms"].is_number(), "{outlook}");
    assert!(d.apply().await.unwrap().stdout.contains("max_loss is 1 MiB. Set max_loss = \"auto\""));
    eventually("the metric", async || {
        let leader = d.cluster.node(d.cluster.leader().await?)?;
        let metrics = primacy_testbed::http::get(leader.http(), "/metrics", PATIENCE).await?.body;
        ensure!(metrics.contains(&format!("primacy_failover_would_block{{group=\"{GROUP}\"}} 1")), "not yet");
        Ok(())
    })
    .await;

    freeze_host(&d, "east-a");
    assert!(wait_state(&d, "blocked").await.to_string().contains("budget 1 MiB"));
    outlook_is(&d, "no time while it is blocked", |o| o["forecasts"][0]["ms"].is_null()).await;
    let file = d.groups_toml().unwrap();
    std::fs::write(&file, d.group.toml(&[])).unwrap();
    assert!(ok(&d, &format!("apply -f {}", file.display())).await.contains("max_loss: 1 MiB -> auto"));
    wait_other(&d, "east-a").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_before_a_freeze_is_not_reported_as_a_rate() {
    const BURST_BYTES: usize = 2_000_000;
    let d = start(3, &[]).await;
    harness::place_leader(&d).await;
    outlook_is(&d, "the fence and the rate", |outlook| outlook["would_block"].is_null()).await;
    // Both pauses are part of the fault: a quiet group, a burst, and quiet again.
    tokio::time::sleep(Duration::from_secs(3)).await;
    set(d.group.member("east-a").unwrap().address(), BURST_BYTES).await.unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    freeze_host(&d, "east-a");
    wait_other(&d, "east-a").await;
    let t = harness::last_transition(&d, 2).await;
    assert!(harness::lost_bytes(&t) < 5 * BURST_BYTES as u64, "{t}");
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_standbys_do_not_keep_the_primary_refusing_writes_for_down_after() {
    let d = start(3, &["down_after = \"8s\""]).await;
    let options = LoadOptions { pace: Some(Duration::from_millis(5)), ..LoadOptions::default() };
    let load = Load::start(options, StaticLocate::new(d.targets().into_iter().take(1))).unwrap();
    harness::writes_go_on(&load, 100).await;
    let fault = Instant::now();
    for standby in ["north-a", "west-a"] {
        d.group.member(standby).unwrap().kill().unwrap();
    }
    harness::writes_go_on(&load, 200).await;
    let gap = load.ledger().longest_gap(fault..Instant::now()).length();
    assert!(gap < Duration::from_secs(4), "{gap:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_failovers_pause_and_go_on() {
    let mut d = start(3, &[]).await;
    let mut pauses = 0;
    // The pause doubles with each failover, so it soon outlasts a round on any machine.
    for _ in 0..8 {
        let old = d.primary().await.unwrap().member.unwrap();
        let pause_ms = outlook_is(&d, "an outlook", |_| true).await["failover_pause_ms"].as_u64();
        let killed_at = Instant::now();
        d.group.member_mut(&old).unwrap().restart().await.unwrap();
        if let Some(pause_ms) = pause_ms.filter(|ms| *ms > 6_000) {
            eventually("status to name the pause", async || {
                let group = d.status().await?;
                ensure!(
                    group["state"] == "switching" && group["reason"].to_string().contains("pauses"),
                    "{group}"
                );
                Ok(())
            })
            .await;
            wait_other(&d, &old).await;
            assert!(killed_at.elapsed() >= Duration::from_millis(pause_ms / 2), "{pause_ms}");
            at_rest(&d).await;
            let outage_ms = harness::last_transition(&d, 2).await["outage_ms"].as_f64().unwrap();
            assert!(outage_ms >= pause_ms as f64 / 3.0, "{outage_ms} of {pause_ms}");
            pauses += 1;
            break;
        }
        wait_other(&d, &old).await;
        at_rest(&d).await;
    }
    assert_eq!(pauses, 1);
}
