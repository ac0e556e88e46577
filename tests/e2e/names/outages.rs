//! Pods whose name service is down, and whose addresses change.

use super::pods::{Layout, Outage, Pods, SPARES, name};
use crate::harness::{PATIENCE, eventually, writes_go_on};
use anyhow::ensure;
use primacy_testbed::load::StaticLocate;
use primacy_testbed::{Load, LoadOptions, Process, Target};
use redis::InfoDict;
use serde_json::Value;
use std::time::Duration;

/// Writers at the gate of west.
async fn load(pods: &Pods) -> Load {
    let (pace, duration_max) = (Some(Duration::from_millis(10)), Duration::from_mins(5));
    let gate = Target::new("gate", format!("{}:6400", pods.ip(2)));
    let load = Load::start(
        LoadOptions { writers: 2, response_timeout: PATIENCE, pace, duration_max, ..LoadOptions::default() },
        StaticLocate::new([gate]),
    )
    .unwrap();
    writes_go_on(&load, 50).await;
    load
}

async fn nothing_is_lost(pods: &Pods, load: Load) {
    writes_go_on(&load, 50).await;
    assert_eq!(load.stop().await.lost(&pods.server(pods.settled().await)).await.unwrap().count(), 0);
}

/// Waits until each node has saved the address of every server.
async fn addresses_are_saved(pods: &Pods) {
    for pod in &pods.all {
        eventually("the addresses on disk", async || {
            let saved: Value = serde_json::from_slice(&std::fs::read(pod.dir.join("data/addresses.json"))?)?;
            ensure!(saved["own"].as_object().is_some_and(|own| own.len() == 6), "{saved}");
            Ok(())
        })
        .await;
    }
}

#[test]
fn failovers_switchovers_restarts_and_new_addresses_need_no_name_service() {
    Pods::run(Layout::OneCluster, async |mut pods| {
        let load = load(&pods).await;
        addresses_are_saved(&pods).await;
        for outage in [Outage::NoSuchName, Outage::Refuses, Outage::Silent] {
            let old = pods.settled().await;
            pods.set_outage(Some(outage));
            pods.ok("failover features --dry-run").await;
            pods.all[old].server = None;
            pods.settled().await;
            writes_go_on(&load, 50).await;
            pods.start_server(old);
            pods.switch_to(0).await;
        }

        (0..3).for_each(|n| pods.start_node(n));
        pods.settled().await;
        writes_go_on(&load, 50).await;

        // Both standbys return at other addresses, and one becomes the primary there.
        pods.switch_to(2).await;
        pods.settled().await;
        for (pod, spare) in pods.all.iter_mut().zip(SPARES) {
            (pod.node, pod.server, pod.host) = (None, None, pods.wan.host(spare).unwrap().clone());
        }
        pods.set_outage(Some(Outage::Silent));
        for n in [0, 1] {
            pods.start_server(n);
            pods.start_node(n);
        }
        pods.settled().await;
        pods.switch_to(1).await;
        pods.settled().await;
        nothing_is_lost(&pods, load).await;
    });
}

#[test]
fn a_server_of_another_group_at_the_last_address_of_the_primary_is_left_alone() {
    Pods::run(Layout::OneCluster, async |mut pods| {
        let load = load(&pods).await;
        pods.switch_to(0).await;
        pods.settled().await;
        addresses_are_saved(&pods).await;
        pods.ok("failover features --dry-run").await;
        // The standbys keep trying the address.
        pods.ok("pause features --reason test").await;
        pods.set_outage(Some(Outage::NoSuchName));
        (pods.all[0].node, pods.all[0].server) = (None, None);
        pods.configure_server(0, "other").await;
        pods.start_server(0);
        let _stranger = pods.all[0].server.take();
        eventually("a standby to be refused", async || {
            pods.ask::<()>(0, "REPLICAOF NO ONE").await?;
            ensure!(!pods.ask::<Vec<redis::Value>>(0, "ACL LOG").await?.is_empty());
            Ok(())
        })
        .await;

        pods.ok("resume features").await;
        nothing_is_lost(&pods, load).await;
        let info: InfoDict = pods.ask(0, "INFO").await.unwrap();
        assert_eq!((info.get("role"), info.get("sync_full")), (Some("master".to_owned()), Some(0_u64)));
    });
}

#[test]
fn a_tail_is_rescued_over_tls_without_a_name_service_where_own_names_are_loopback() {
    Pods::run(Layout::ClusterPerSite, async |mut pods| {
        // As after an adoption: a standby follows the name.
        let old = pods.settled().await;
        let mut control = pods.server((old + 1) % 3).connect().await.unwrap();
        let mut follow = redis::pipe();
        follow.cmd("AUTH").arg(&["primacy", "secret"]).cmd("REPLICAOF").arg(name(old)).arg(6380);
        follow.exec_async(&mut control).await.unwrap();
        let old = pods.settled().await;
        addresses_are_saved(&pods).await;
        pods.set_outage(Some(Outage::Silent));

        // More than the sockets of the frozen standbys take.
        let standbys = |pods: &Pods, signal: fn(&Process) -> anyhow::Result<()>| {
            (0..3).filter(|n| *n != old).filter_map(|n| pods.all[n].server.as_ref()).try_for_each(signal)
        };
        witness_has_all(&pods, old).await;
        eventually("the write", async || {
            standbys(&pods, Process::cont)?;
            let mut client = pods.server(old).connect().await?;
            redis::cmd("MULTI").exec_async(&mut client).await?;
            for key in 0..120 {
                redis::cmd("SET").arg(key).arg(vec![b'x'; 100_000]).exec_async(&mut client).await?;
            }
            standbys(&pods, Process::stop)?;
            Ok(redis::cmd("EXEC").exec_async(&mut client).await?)
        })
        .await;
        witness_has_all(&pods, old).await;
        pods.all[old].server = None;
        standbys(&pods, Process::cont).unwrap();

        let next = pods.settled().await;
        assert_eq!(pods.ask::<u64>(next, "DBSIZE").await.unwrap(), 120);
        let history = pods.ok("history features -o json").await;
        let is_rescue =
            |line| serde_json::from_str::<Value>(line).unwrap()["rescued_bytes"].as_u64() > Some(0);
        assert!(history.lines().any(is_rescue), "{history}");
        pods.start_server(old);
        pods.switch_to(old).await;
        pods.settled().await;
    });
}

async fn witness_has_all(pods: &Pods, primary: usize) {
    let sent: u64 = pods.ask::<InfoDict>(primary, "INFO").await.unwrap().get("master_repl_offset").unwrap();
    eventually("the witness", async || {
        let status: Value = serde_json::from_str(&pods.cli("status -o json").await?)?;
        let witness = &status["groups"][0]["fence"]["witness"];
        ensure!(witness["attached"] == true && witness["end_bytes"].as_u64() >= Some(sent), "{witness}");
        Ok(())
    })
    .await;
}
