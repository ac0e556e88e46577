//! `durability = "site"`: writes that a gate acknowledged survive the loss of the primary's whole site.
//!
//! The sites are 50 ms apart. The standbys do not get the last writes before the site is lost. So only the
//! remote copy at another site has them.

use crate::harness::{self, GROUP, PATIENCE, eventually, nothing_lost, start_at_rest, transitions};
use anyhow::ensure;
use primacy_testbed::load::StaticLocate;
use primacy_testbed::{
    Deployment, DeploymentOptions, Host, Ledger, Load, LoadOptions, PrimaryAnswer, RedisAddress, Target,
};
use primacy_wan::{Verdict, Wan, WanOptions};
use serde_json::Value;
use std::time::{Duration, Instant};

const RTT: Duration = Duration::from_millis(50);
const WRITERS: u16 = 32;
/// How long the standbys miss the stream before the site is lost. This is too short for a node to react.
const BEHIND: Duration = Duration::from_millis(300);

async fn start(wan: &Wan, settings: &[&str]) -> Deployment {
    start_with(harness::options(), wan, settings).await
}

async fn start_with(mut options: DeploymentOptions, wan: &Wan, settings: &[&str]) -> Deployment {
    options.cluster.gates = vec![GROUP.to_owned()];
    "wan".clone_into(&mut options.cluster.profile);
    options.cluster.hosts = wan.hosts().to_vec();
    let settings = ["durability = \"site\""].iter().chain(settings);
    options.group_settings = settings.map(|&line| line.to_owned()).collect();
    start_at_rest(options).await
}

/// Runs a test at three sites. The clients are at the primary's site, on a host of their own.
fn at_three_sites(test: impl AsyncFnOnce(Wan, Host) + Send) {
    let mut options = WanOptions::with_rtt(RTT);
    options.hosts = vec!["east/clients".to_owned()];
    Wan::run(&options, async |wan| {
        let clients = wan.host("east/clients").unwrap().clone();
        test(wan, clients).await;
    })
    .unwrap();
}

/// Starts writers at the primary's site, which use the gate there.
fn write(d: &Deployment, clients: &Host, writers: u16) -> Load {
    let gate = Target::new("gate", d.cluster.node(1).unwrap().gate(GROUP).unwrap());
    let options = LoadOptions {
        writers,
        response_timeout: Duration::from_secs(10),
        retry_pause: Duration::from_millis(20),
        ..LoadOptions::default()
    };
    Load::start_at(clients, options, move || Ok(StaticLocate::new([gate]))).unwrap()
}

async fn wait_for_fence(d: &Deployment, what: &str, holds: impl Fn(&Value) -> bool) {
    eventually(what, async || {
        let fence = d.fence().await?;
        ensure!(holds(&fence), "{fence}");
        Ok(())
    })
    .await;
}

/// The latencies of all acknowledged writes, sorted.
fn times(ledger: &Ledger) -> Vec<Duration> {
    let mut times: Vec<Duration> = ledger.acks().map(|ack| ack.at - ack.sent).collect();
    times.sort();
    times
}

async fn primary_elsewhere(d: &Deployment, old: &str) -> PrimaryAnswer {
    eventually(&format!("another primary than {old}"), async || {
        let primary = d.primary().await?;
        ensure!(primary.member.as_deref().is_some_and(|member| member != old), "{primary:?}");
        ensure!(primary.state == "serving", "{primary:?}");
        Ok(primary)
    })
    .await
}

#[test]
fn the_loss_of_the_primarys_site_loses_no_acknowledged_write() {
    at_three_sites(async |wan, clients| {
        let d = start(&wan, &[]).await;
        wait_for_fence(&d, "a node for the remote copy", |fence| fence["holder_node"].is_u64()).await;
        let load = write(&d, &clients, WRITERS);
        harness::writes_go_on(&load, 3_000).await;
        let ledger = load.ledger();
        let times = times(&ledger);
        eprintln!(
            "FIGURE site at {RTT:?}: {WRITERS} clients, p50 {:?}, p99 {:?}, {} acknowledged",
            times[times.len() / 2],
            times[times.len() * 99 / 100],
            ledger.acked(),
        );
        assert!(times[0] >= RTT, "a reply came before another site could have said anything: {:?}", times[0]);

        let east = d.group.member("east-a").unwrap();
        let port = east.port();
        for other in ["north", "west"] {
            let keep_behind = move |h: &primacy_wan::Header| {
                if h.source.port() == port { Verdict::Drop } else { Verdict::Pass }
            };
            wan.filter("east", other, keep_behind).unwrap();
        }
        let behind = Instant::now();
        let before = load.progress().acked;
        harness::writes_go_on(&load, 100).await;
        tokio::time::sleep(BEHIND.saturating_sub(behind.elapsed())).await;
        wan.isolate("east").unwrap();
        east.kill().unwrap();
        d.cluster.node(1).unwrap().kill().unwrap();
        let fault = Instant::now();

        let primary = primary_elsewhere(&d, "east-a").await;
        eprintln!(
            "FIGURE site lost: {} is primary after {:?}",
            primary.member.as_deref().unwrap(),
            fault.elapsed()
        );
        let ledger = load.stop().await;
        let member = d.group.member(primary.member.as_deref().unwrap()).unwrap();
        let lost = ledger.lost(&RedisAddress::new(member.address())).await.unwrap();
        let all = transitions(&d, 2).await;
        let t = all.last().unwrap();
        eprintln!(
            "FIGURE site lost: {} acknowledged, {} of them while the standbys were behind, {} lost; {} {}, rescued {}, lost at most {}",
            ledger.acked(),
            ledger.acked() - before,
            lost.count(),
            t["cause"],
            t["proof"],
            t["rescued_bytes"],
            t["lost"],
        );
        assert_eq!(lost.count(), 0, "{:?}\n{t}", lost.records);
        assert!(
            t["rescued_bytes"].as_u64().unwrap() > 0,
            "the standbys were not behind, so nothing was shown: {t}"
        );
        assert!(ledger.acked() > before + 100, "nothing was written while they were");
    });
}

/// Kills both standbys: without them there is no candidate that could read a remote copy.
fn kill_standbys(d: &Deployment) {
    for standby in ["north-a", "west-a"] {
        d.group.member(standby).unwrap().kill().unwrap();
    }
}

async fn restart_standbys(d: &mut Deployment) {
    for standby in ["north-a", "west-a"] {
        d.group.member_mut(standby).unwrap().restart().await.unwrap();
    }
}

#[test]
fn without_a_node_for_the_remote_copy_the_gate_closes() {
    at_three_sites(async |wan, clients| {
        // The leader stays beside the primary, so it is never the node with the remote copy.
        let mut d = start_with(harness::manual_placement(harness::options()), &wan, &["rto = \"2s\""]).await;
        harness::let_lead(&d, 1).await;
        wait_for_fence(&d, "a node for the remote copy", |fence| fence["holder_node"].is_u64()).await;
        let load = write(&d, &clients, 8);
        harness::writes_go_on(&load, 300).await;

        let copy_node = d.fence().await.unwrap()["holder_node"].as_u64().unwrap();
        let fault = Instant::now();
        d.cluster.node(copy_node).unwrap().kill().unwrap();
        wait_for_fence(&d, "another node for the remote copy", |fence| {
            fence["holder_node"].as_u64().is_some_and(|node| node != copy_node)
        })
        .await;
        harness::writes_go_on(&load, 300).await;
        let gap = load.ledger().longest_gap(fault..Instant::now()).length();
        eprintln!("FIGURE site: no reply for {gap:?} after the node with the remote copy was killed");
        d.cluster.node_mut(copy_node).unwrap().restart(PATIENCE).await.unwrap();

        kill_standbys(&d);
        wait_for_fence(&d, "no node for the remote copy", |fence| fence["holder_node"].is_null()).await;
        eventually("the gate to close", async || {
            let progress = load.progress();
            let shut = progress.last_ack.as_ref().is_none_or(|(at, _)| at.elapsed() > Duration::from_secs(5));
            ensure!(shut && progress.failures > 0, "{progress:?}");
            Ok(())
        })
        .await;
        assert_eq!(d.fence().await.unwrap()["degraded"], false);
        let status = harness::ok(&d, "status").await;
        assert!(status.contains("blocked") && status.contains("outage: no writes"), "{status}");
        restart_standbys(&mut d).await;
        harness::writes_go_on(&load, 300).await;
        let report: Value = serde_json::from_str(&harness::ok(&d, "report -o json").await).unwrap();
        let group = &report["groups"][0];
        assert!(
            group["availability"]["down_ms"].as_f64() > Some(3_000.0) && group["rto_met"] == false,
            "{group}"
        );
        nothing_lost(&d, load).await;
    });
}

#[test]
fn a_group_with_on_no_site_degrade_continues_without_a_remote_copy() {
    at_three_sites(async |wan, clients| {
        let mut d = start(&wan, &["on_no_site = \"degrade\""]).await;
        wait_for_fence(&d, "a node for the remote copy", |fence| fence["holder_node"].is_u64()).await;
        let load = write(&d, &clients, 8);
        harness::writes_go_on(&load, 300).await;
        let fault = Instant::now();
        kill_standbys(&d);
        wait_for_fence(&d, "a degraded group", |fence| fence["degraded"] == true).await;
        harness::writes_go_on(&load, 300).await;
        let gap = load.ledger().longest_gap(fault..Instant::now()).length();
        eprintln!("FIGURE site: no reply for {gap:?} after both standbys were killed, then degraded");
        let history = harness::ok(&d, &format!("status {GROUP}")).await;
        assert!(history.contains("a copy at a second site, but none confirms one"), "{history}");
        restart_standbys(&mut d).await;
        wait_for_fence(&d, "a remote copy that is acknowledged", |fence| fence["degraded"] == false).await;
        harness::writes_go_on(&load, 300).await;
        nothing_lost(&d, load).await;
    });
}
