//! An installation of release 0.6.0 is upgraded node by node under load. It goes back once, which is possible
//! only while a node still runs 0.6.0. Afterwards the cluster version rises, and that release refuses the data directory.

use crate::backup::BackedUp;
use crate::harness::{self, BINARY, GROUP, PATIENCE, eventually, writes_go_on};
use anyhow::ensure;
use primacy_core::Version;
use primacy_testbed::load::StaticLocate;
use primacy_testbed::{Cli, Deployment, Load, LoadOptions, Signal, Target};
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn released_alone_nodes_are_upgraded_under_load_and_go_back_before_the_last_one() {
    let earlier = std::env::var("PRIMACY_RELEASED").expect("scripts/test --deploy released runs this test");
    let mut group = BackedUp::start_with(|options| {
        options.cluster.binary = (&earlier).into();
        options.cluster.leader_moves = false;
        options.group_settings.extend(["entrance = 'gate'", "durability = 'site'"].map(str::to_owned));
    })
    .await;
    let load = writers(&group.deployment);
    let mut primaries = ["north-a", "west-a", "east-a"].into_iter().cycle();
    for (program, ids) in [(BINARY, 1..=2), (earlier.as_str(), 1..=2), (BINARY, 1..=3)] {
        for id in ids {
            let d = &mut group.deployment;
            assert_eq!(cluster_version(d).await, "0.6.0");
            let before = records(d.cluster.cli()).await;
            replace(d, id, program, Signal::SIGTERM).await;
            // Each version gets leadership from the other one, by a transfer and by an election.
            for leader in [id, id % 3 + 1] {
                harness::let_lead(d, leader).await;
                let program = d.cluster.node(leader).unwrap().binary().to_str().unwrap().to_owned();
                replace(d, leader, &program, Signal::SIGKILL).await;
                writes_go_on(&load, 50).await;
            }
            harness::let_lead(d, id).await;
            let after = records(Cli { binary: program.into(), ..d.cluster.cli() }).await;
            assert!(after.starts_with(&before), "{before:?} has become {after:?}");
            group.switch_to(primaries.next().unwrap()).await;
            writes_go_on(&load, 50).await;
        }
        group.wait_stored().await;
        let cli = Cli { binary: program.into(), ..group.deployment.cluster.cli() };
        let verify = format!("backup verify {GROUP} {}", group.store_args());
        cli.run(verify.split(' ')).await.unwrap().success().unwrap();
        eventually("one audit trail", async || cli.run(["audit", "--verify"]).await?.success()).await;
    }
    harness::reckon(&group.deployment, load, 0).await;

    let d = &mut group.deployment;
    assert_eq!(cluster_version(d).await, Version::own().to_string());
    let node = d.cluster.node_mut(3).unwrap();
    node.set_binary(earlier.as_ref());
    let refusal = format!("{:#}", node.restart(PATIENCE).await.unwrap_err());
    assert!(refusal.contains("update this node first"), "{refusal}");
    node.set_binary(BINARY.as_ref());
    node.restart(PATIENCE).await.unwrap();
    d.wait_settled(PATIENCE).await.unwrap();
}

async fn cluster_version(d: &Deployment) -> String {
    let cli = Cli { binary: BINARY.into(), ..d.cluster.cli() };
    let status =
        eventually("the status", async || cli.run(["cluster", "status", "-o", "json"]).await?.success())
            .await;
    serde_json::from_str::<serde_json::Value>(&status.stdout).unwrap()["cluster_version"]
        .as_str()
        .unwrap()
        .to_owned()
}

/// Writers that go to the next gate when theirs fails.
fn writers(d: &Deployment) -> Load {
    let options = LoadOptions {
        pace: Some(Duration::from_millis(10)),
        duration_max: Duration::from_mins(10),
        through_gate: true,
        ..LoadOptions::default()
    };
    let gates = d.cluster.nodes().iter().map(|node| Target::new("gate", node.gate(GROUP).unwrap()));
    Load::start(options, StaticLocate::new(gates)).unwrap()
}

/// Ends a node by a signal, and starts `program` on its data directory.
async fn replace(d: &mut Deployment, id: u64, program: &str, signal: Signal) {
    let node = d.cluster.node_mut(id).unwrap();
    node.process().signal(signal).unwrap();
    eventually("the node to end", async || {
        ensure!(node.process().exit_status()?.is_some(), "it runs");
        Ok(())
    })
    .await;
    node.set_binary(program.as_ref());
    node.restart(PATIENCE).await.unwrap();
    d.wait_settled(PATIENCE).await.unwrap();
}

/// The hashes of the audit trail, which has every switchover.
async fn records(cli: Cli) -> Vec<String> {
    let listed =
        eventually("the audit trail", async || cli.run(["audit", "-o", "json"]).await?.success()).await;
    let hash =
        |line| serde_json::from_str::<serde_json::Value>(line).unwrap()["hash"].as_str().unwrap().to_owned();
    let hashes: Vec<String> = listed.stdout.lines().map(hash).collect();
    assert!(!hashes.is_empty(), "the group was applied");
    hashes
}
