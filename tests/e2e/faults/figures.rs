//! What the history and the report say after a fault is what clients have found, and lost writes can be got back.

use super::{far_apart, fence_is_whole, node_beside, over_a_wan};
use crate::harness::{
    self, BINARY, GROUP, PATIENCE, at_rest, eventually, start_with_placed_leader, transitions, with_gates,
};
use crate::recovery::report_when;
use crate::remedy;
use anyhow::ensure;
use primacy_testbed::{Cli, Deployment, RedisAddress};
use redis::aio::MultiplexedConnection;
use serde_json::Value;
use std::time::Duration;

fn cli_at(d: &Deployment, node: u64) -> Cli {
    let endpoints = vec![d.cluster.node(node).unwrap().address().to_owned()];
    Cli { binary: BINARY.into(), endpoints, login: vec![] }
}

async fn client(d: &Deployment, member: &str, database: u32) -> MultiplexedConnection {
    let mut client = RedisAddress::new(d.group.member(member).unwrap().address()).connect().await.unwrap();
    redis::cmd("SELECT").arg(database).exec_async(&mut client).await.unwrap();
    client
}

/// Adds to the key that both databases have, and returns its value.
async fn add(client: &mut MultiplexedConnection, amount: u64) -> u64 {
    redis::cmd("INCRBY").arg("balance").arg(amount).query_async(client).await.unwrap()
}

#[test]
fn a_burst_behind_a_cut_is_estimated_then_measured_and_replayed_after_two_changes() {
    const BURST_BYTES: u64 = 200_000;
    over_a_wan(&[], async |wan| {
        let mut options = far_apart(&wan);
        // With the default durability, the verdict is that for clients of gates.
        options.group_settings.push("rpo = \"100 KiB\"\ndurability = \"local\"".to_owned());
        let d = start_with_placed_leader(options).await;
        fence_is_whole(&d, 2).await;
        add(&mut client(&d, "east-a", 0).await, 7).await;
        let mut third = client(&d, "east-a", 3).await;
        add(&mut third, 100).await;
        assert_eq!(redis::cmd("WAIT").arg(2).arg(30_000).query_async::<u64>(&mut third).await.unwrap(), 2);

        wan.isolate("east").unwrap();
        let mut burst = redis::pipe();
        burst.atomic().incr("balance", 150).set("burst", vec![b'x'; BURST_BYTES as usize]);
        burst.exec_async(&mut third).await.unwrap();
        let north = cli_at(&d, 2);
        let report =
            report_when(&north, "the failover", |r| r["groups"][0]["incidents"][0].is_object()).await;
        let t = &report["groups"][0]["incidents"][0]["transition"];
        assert!(t["lost"]["bytes"].is_null() && report["verdicts"][0]["rpo"] == "not_proven", "{report}");
        eventually("a second change", async || north.run(["switchover", GROUP]).await?.success()).await;

        wan.heal_all();
        at_rest(&d).await;
        let lost = transitions(&d, 3).await[1]["lost"].clone();
        assert_eq!(lost["precision"], "bound", "{lost}");
        assert!((BURST_BYTES..BURST_BYTES + 1_000).contains(&lost["bytes"].as_u64().unwrap()), "{lost}");
        assert!(harness::ok(&d, &format!("history {GROUP}")).await.contains("measured when east-a returned"));

        remedy::follow(&d, "writes_saved").await;
        let primary = d.wait_settled(PATIENCE).await.unwrap().member.unwrap();
        for (database, balance) in [(0, 7), (3, 250)] {
            assert_eq!(add(&mut client(&d, &primary, database).await, 0).await, balance);
        }

        // A file of version 0.4.0 names no database, so no command replays it.
        let name = format!("data/orphaned/{GROUP}-east-a-before-epoch-{}.resp", t["epoch"]);
        let file = d.cluster.node(1).unwrap().dir().join(name);
        std::fs::remove_file(file.with_extension("replayed")).unwrap();
        std::fs::write(&file, redis::cmd("INCR").arg("balance").get_packed_command()).unwrap();
        assert!(remedy::command(&d, "writes_saved").await.starts_with("rm "));
        remedy::follow(&d, "writes_saved").await;
        remedy::finding(&d, "writes_not_saved").await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_without_a_majority_is_in_the_report() {
    const FAULT: Duration = Duration::from_secs(6);
    let mut options = with_gates();
    options.group_settings.push("rto = \"3s\"".to_owned());
    let d = Deployment::start_serving(options).await.unwrap();
    fence_is_whole(&d, 2).await;
    report_when(&d.cluster.cli(), "the record", |r| r["groups"][0]["availability"]["ratio"].is_number())
        .await;
    let hosts = ["north-a", "west-a"]
        .map(|member| (d.group.member(member).unwrap(), d.cluster.node(node_beside(&d, member)).unwrap()));
    for (server, node) in hosts {
        node.freeze().and_then(|()| server.freeze()).unwrap();
    }
    eventually("status to name the outage", async || {
        let status: Value = cli_at(&d, 1).run(["status", GROUP, "-o", "json"]).await?.json()?;
        ensure!(status["groups"][0]["assessment"]["writes"] == "fail", "{status}");
        Ok(())
    })
    .await;
    tokio::time::sleep(FAULT).await;
    for (server, node) in hosts {
        server.thaw().and_then(|()| node.thaw()).unwrap();
    }
    let report = report_when(&d.cluster.cli(), "the outage", |r| {
        let outages = r["groups"][0]["outages"].as_array().into_iter().flatten();
        let recorded_ms: f64 = outages.filter_map(|outage| outage["ms"].as_f64()).sum();
        // A node without a leader looks once a second.
        recorded_ms / 1_000.0 >= FAULT.as_secs_f64() - 1.0
    })
    .await;
    assert_eq!(report["verdicts"][0]["rto"], "missed", "{report}");

    // The leader regains its majority, and dies before its next round.
    harness::place_leader(&d).await;
    let leader = harness::wait_leader(&d, None).await;
    let followers = [leader % 3 + 1, (leader + 1) % 3 + 1];
    let not_up_ms = |report: &Value| -> f64 {
        ["unknown_ms", "down_ms"]
            .iter()
            .map(|key| report["groups"][0]["availability"][key].as_f64().unwrap())
            .sum()
    };
    let before_ms = not_up_ms(&report_when(&d.cluster.cli(), "the record", |_| true).await);
    for id in followers {
        d.cluster.node(id).unwrap().freeze().unwrap();
    }
    tokio::time::sleep(FAULT).await;
    for id in followers {
        d.cluster.node(id).unwrap().thaw().unwrap();
    }
    // This time with a majority is a part of the fault.
    tokio::time::sleep(Duration::from_millis(400)).await;
    d.cluster.node(leader).unwrap().kill().unwrap();
    report_when(&cli_at(&d, followers[0]), "the unwatched time", |report| {
        (not_up_ms(report) - before_ms) / 1_000.0 >= FAULT.as_secs_f64() - 1.0
    })
    .await;
}
