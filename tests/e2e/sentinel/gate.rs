//! The nodes name a gate as the primary.

use super::clients::{go_on, nothing_is_lost};
use super::{Entry, ask, deployment};
use crate::harness::{self, GROUP, PATIENCE};
use anyhow::ensure;
use primacy_testbed::{Deployment, RedisApplication, Tool, programs, wait_for};

async fn with_gates() -> Deployment {
    deployment(|options| {
        options.cluster.gates = vec![GROUP.to_owned()];
        options.cluster.node_toml.push_str("\n[sentinel]\n");
    })
    .await
}

/// Waits until each of these nodes names the gate of the first.
async fn name_the_first(d: &Deployment, nodes: &[u64]) {
    let gate = d.cluster.node(nodes[0]).unwrap().gate(GROUP).unwrap();
    wait_for("the nodes to name one gate", PATIENCE, async || {
        for id in nodes {
            let node = d.cluster.node(*id)?.sentinel().unwrap();
            let address: Vec<String> = ask(node, "SENTINEL GET-MASTER-ADDR-BY-NAME features").await?;
            let primary: Entry = ask(node, "SENTINEL MASTER features").await?;
            let replicas: Vec<Entry> = ask(node, "SENTINEL REPLICAS features").await?;
            ensure!(address.join(":") == gate && primary["port"] == address[1], "n{id}: {primary:?}");
            ensure!(replicas.iter().all(|replica| replica["master-port"] == address[1]), "{replicas:?}");
        }
        Ok(())
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn all_nodes_name_one_gate_until_a_reload_or_until_its_node_is_frozen_or_stops() {
    let d = with_gates().await;
    name_the_first(&d, &[1, 2, 3]).await;
    let gates: Vec<_> =
        d.cluster.nodes().iter().map(|node| (node.site(), node.gate(GROUP).unwrap())).collect();
    harness::eventually("the directory to name each gate", async || {
        let named = harness::client(&d).primary(GROUP).await?.gates;
        ensure!(named.iter().all(|gate| gate.admits_plain && !gate.admits_tls), "{named:?}");
        ensure!(named.iter().map(|gate| (&*gate.site, &*gate.address)).eq(gates.clone()), "{named:?}");
        Ok(())
    })
    .await;
    harness::can_go_to(&d, "west-a").await;
    harness::ok(&d, "switchover features --to west-a").await;
    name_the_first(&d, &[1, 2, 3]).await;

    let first = d.cluster.node(1).unwrap();
    let (gate, server) = ("[sentinel]\n", "[sentinel]\nprimary = \"server\"\n");
    let (plain, announced) = ("[[gate]]", "[[gate]]\nsentinel_announce = \"gates.test:7000\"");
    name_after_reload(&d, plain, announced, "gates.test:7000").await;
    name_after_reload(&d, gate, server, d.group.member("west-a").unwrap().address()).await;
    name_after_reload(&d, server, gate, "gates.test:7000").await;
    name_after_reload(&d, announced, plain, first.gate(GROUP).unwrap()).await;

    first.freeze().unwrap();
    name_the_first(&d, &[2, 3]).await;
    first.thaw().unwrap();
    name_the_first(&d, &[1, 2, 3]).await;
    first.process().terminate(PATIENCE).await.unwrap();
    name_the_first(&d, &[2, 3]).await;
    // The standbys confirm the primary to the last node.
    d.cluster.node(2).unwrap().kill().unwrap();
    name_the_first(&d, &[3]).await;
}

/// Edits and reloads the file of each node, and waits until all name this address.
async fn name_after_reload(d: &Deployment, from: &str, to: &str, expected: &str) {
    for node in d.cluster.nodes() {
        let file = node.dir().join("node.toml");
        std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace(from, to)).unwrap();
        harness::ok(d, &format!("reload -c {} --timeout 1m", file.display())).await;
    }
    for node in d.cluster.nodes() {
        wait_for("the new address", PATIENCE, async || {
            let address: Vec<String> =
                ask(node.sentinel().unwrap(), "SENTINEL GET-MASTER-ADDR-BY-NAME features").await?;
            ensure!(address.join(":") == expected, "{address:?}");
            Ok(())
        })
        .await
        .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn heavy_clients_of_sentinel_lose_nothing_with_a_primary_nor_with_the_site_of_their_gate() {
    Tool::Clients.require();
    let mut d = with_gates().await;
    let start =
        |library| RedisApplication::start(library, &d.cluster.sentinels(), GROUP, d.cluster.dir()).unwrap();
    let applications =
        ["redis-py", "redis-ioredis", "redis-jedis", "redis-lettuce", "redis-rs", "redis-go-failover"]
            .map(start);
    go_on(&applications).await;

    for fault in ["killed primary", "switchover", "lost site"] {
        harness::at_rest(&d).await;
        harness::loss_is_known(&d).await;
        name_the_first(&d, &[1, 2, 3]).await;
        let (since_ms, old) = (programs::now_ms(), d.primary().await.unwrap().member.unwrap());
        match fault {
            "switchover" => drop(harness::ok(&d, "switchover features --to east-a").await),
            "killed primary" => d.group.member(&old).unwrap().kill().unwrap(),
            _ => d.cluster.node(1).unwrap().kill().and_then(|()| d.group.member(&old)?.kill()).unwrap(),
        }
        harness::wait_other(&d, &old).await;
        nothing_is_lost(&d, &applications).await;
        for application in &applications {
            eprintln!(
                "{fault}: {} waited {} ms",
                application.library,
                application.longest_gap_ms(since_ms).unwrap()
            );
        }
        if fault == "killed primary" {
            d.group.member_mut(&old).unwrap().restart().await.unwrap();
            harness::can_go_to(&d, &old).await;
        }
    }
}
