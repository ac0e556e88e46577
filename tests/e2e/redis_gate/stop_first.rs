//! The gates stop before a switchover fences, and a subscriber misses nothing without noticing.

use super::{Stop, connect, deployment, gate, switch_over};
use crate::harness::{
    GROUP, PATIENCE, can_go_to, eventually, last_transition, let_lead, loss_is_known, ok, run,
};
use anyhow::ensure;
use futures::StreamExt;
use redis::aio::PubSub;
use redis::{AsyncTypedCommands, Client};
use std::time::Duration;
use tokio::time::{sleep, timeout};

#[tokio::test(flavor = "multi_thread")]
async fn alone_a_frozen_node_delays_a_switchover_only_shortly() {
    let d = deployment(|_| {}).await;
    let mut client = connect(gate(&d, 0)).await;
    assert_eq!(client.incr("count", 1).await.unwrap(), 1);
    let_lead(&d, 1).await;
    can_go_to(&d, "north-a").await;
    d.cluster.node(3).unwrap().freeze().unwrap();
    ok(&d, &format!("switchover {GROUP} --to north-a")).await;
    assert_eq!(client.incr("count", 1).await.unwrap(), 2);
    let transition = last_transition(&d, 2).await;
    let fence = &transition["phases"][0];
    assert!(fence["name"] == "fence" && fence["ms"].as_f64().unwrap() < 1_000.0, "{transition}");
}

#[tokio::test(flavor = "multi_thread")]
async fn alone_a_request_that_does_not_end_rolls_a_switchover_back_and_runs_once() {
    let d = deployment(|_| {}).await;
    let (primary, mut client) = (d.group.member("east-a").unwrap(), connect(gate(&d, 2)).await);
    client.set("count", 0).await.unwrap();
    can_go_to(&d, "north-a").await;
    primary.query::<()>("CLIENT PAUSE 60000 WRITE").await.unwrap();
    let script = redis::cmd("EVAL").arg(&["return redis.pcall('INCR', KEYS[1])", "1", "count"]).clone();
    let switchover = async {
        eventually("the script to wait", async || {
            let list: String = primary.query("CLIENT LIST").await?;
            ensure!(list.contains("cmd=eval"), "{list}");
            Ok(())
        })
        .await;
        let output = run(&d, &format!("switchover {GROUP} --to north-a")).await;
        let count = connect(gate(&d, 0)).await.get("count").await.unwrap();
        assert_eq!(count.as_deref(), Some("0"), "the pause is the operator's");
        primary.query::<()>("CLIENT UNPAUSE").await.unwrap();
        output
    };
    let (count, output) = tokio::join!(script.query_async::<u64>(&mut client), switchover);
    assert_ne!(output.status, Some(0));
    let transition = eventually("the outage to end", async || {
        let last = last_transition(&d, 2).await;
        ensure!(last["outage_ms"].is_number(), "{last}");
        Ok(last)
    })
    .await;
    assert!(transition["failure"].as_str().unwrap().contains("the gates of node 3"), "{transition}");
    // The gates have held all requests meanwhile, although the primary was never fenced. Writes pass later still.
    let phases = transition["phases"].as_array().unwrap();
    let held_ms: f64 = phases.iter().map(|phase| phase["ms"].as_f64().unwrap()).sum();
    assert!(transition["outage_ms"].as_f64() > Some(held_ms + 0.01), "{transition}");
    assert_eq!(count.unwrap(), 1);
    switch_over(&d, 0).await;
    assert_eq!(client.incr("count", 1).await.unwrap(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn alone_each_expired_event_arrives_once_across_switchovers() {
    const CHANNEL: &str = "__keyevent@0__:expired";
    let d = deployment(|_| {}).await;
    for server in d.group.servers() {
        // The server looks for expired keys every 2 ms, so also within each switchover.
        server.query::<()>("CONFIG SET notify-keyspace-events Ex hz 500").await.unwrap();
    }
    let (mut subscriber, mut client) = (subscribe(gate(&d, 2), CHANNEL).await, connect(gate(&d, 0)).await);
    let (stop, mut written) = (Stop::default(), Vec::new());
    let writes = async {
        for key in stop.turns() {
            client.pset_ex(key, 1, 50).await.unwrap();
            written.push(key);
            sleep(Duration::from_millis(1)).await;
        }
    };
    let switchovers = async {
        for turn in 0..3 {
            switch_over(&d, turn).await;
        }
        stop.set();
    };
    tokio::join!(writes, switchovers);
    eventually("all keys to expire", async || {
        ensure!(!client.clone().exists(&written).await?, "some live");
        Ok(())
    })
    .await;
    client.publish(CHANNEL, "end").await.unwrap();
    let mut expired: Vec<usize> = Vec::new();
    while let Ok(key) = next(&mut subscriber).await.expect("the subscriber stays connected").parse() {
        expired.push(key);
    }
    expired.sort_unstable();
    assert_eq!(expired, written);
}

#[tokio::test(flavor = "multi_thread")]
async fn alone_a_subscriber_moves_in_a_switchover_and_in_a_failover_only_if_it_may_miss_messages() {
    let ignoring = "on_missed_messages = 'ignore'";
    let d = deployment(|_| {}).await;
    let file = d.cluster.node(1).unwrap().dir().join("node.toml");
    let text = std::fs::read_to_string(&file).unwrap().replace("[[gate]]", &format!("[[gate]]\n{ignoring}"));
    std::fs::write(&file, text).unwrap();
    crate::harness::ok(&d, &format!("reload -c {}", file.display())).await;
    let (mut subscriber, mut client) = (subscribe(gate(&d, 2), "news").await, connect(gate(&d, 2)).await);
    switch_over(&d, 0).await;
    client.publish("news", "moved").await.unwrap();
    assert_eq!(next(&mut subscriber).await.as_deref(), Some("moved"));
    let mut staying = subscribe(gate(&d, 0), "news").await;
    loss_is_known(&d).await;
    d.group.member("north-a").unwrap().kill().unwrap();
    assert_eq!(next(&mut subscriber).await, None);
    assert_eq!(client.get("none").await.unwrap(), None, "other clients stay connected");
    crate::harness::eventually("the other subscriber to move", async || {
        anyhow::ensure!(client.clone().publish("news", "after").await? == 1, "it has not");
        Ok(())
    })
    .await;
    assert_eq!(next(&mut staying).await.as_deref(), Some("after"));
}

async fn subscribe(address: &str, channel: &str) -> PubSub {
    let mut subscriber = Client::open(primacy_testbed::on_loopback(format!("redis://{address}")))
        .unwrap()
        .get_async_pubsub()
        .await
        .unwrap();
    subscriber.subscribe(channel).await.unwrap();
    subscriber
}

/// None if the connection is closed.
async fn next(subscriber: &mut PubSub) -> Option<String> {
    let message = timeout(PATIENCE, subscriber.on_message().next()).await.unwrap();
    message.map(|message| message.get_payload().unwrap())
}
