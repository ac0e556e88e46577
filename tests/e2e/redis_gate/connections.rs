//! Connections outlive a switchover and a failover.

use super::{Stop, connect, deployment, gate, switch_over};
use crate::harness::{self, PATIENCE, eventually};
use anyhow::ensure;
use futures::StreamExt;
use primacy_testbed::Deployment;
use redis::aio::MultiplexedConnection;
use redis::{AsyncTypedCommands, Client};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const GATES: usize = 3;
const WRITERS: usize = 6;
const PAUSE: Duration = Duration::from_millis(5);

#[tokio::test(flavor = "multi_thread")]
async fn journey_heavy_a_thousand_connections_go_through_a_switchover_without_an_error() {
    const CONNECTIONS: usize = 1_000;
    let d = deployment(|_| {}).await;
    let (stop, mut counters) = (Stop::default(), JoinSet::new());
    for index in 0..CONNECTIONS {
        let (mut connection, stop) = (connect(gate(&d, index)).await, stop.clone());
        let key = format!("count:{index}");
        assert_eq!(connection.incr(&key, 1).await.unwrap(), 1);
        // Every 3 ms one of them writes: unoptimised nodes on one core fall behind with more.
        counters.spawn(async move {
            let mut count = 1;
            for turn in stop.turns() {
                sleep(Duration::from_millis(3 * if turn == 0 { index } else { CONNECTIONS } as u64)).await;
                count += 1;
                assert_eq!(connection.incr(&key, 1).await.unwrap(), count, "{key}");
            }
            assert_eq!(connection.incr(&key, 1).await.unwrap(), count + 1, "{key}");
        });
    }
    switch_over(&d, 0).await;
    stop.set();
    counters.join_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn journey_a_failover_closes_only_connections_whose_write_has_an_unknown_outcome() {
    let d = deployment(|_| {}).await;
    let mut control = connect(gate(&d, 0)).await;
    control.set("constant", "1").await.unwrap();
    let (dead, stop) = (Stop::default(), Stop::default());
    let (mut idle, mut subscribers) = (Vec::new(), Vec::new());
    let mut readers = JoinSet::new();
    for turn in 0..GATES {
        let address = gate(&d, turn);
        let mut connection = connect(address).await;
        connection.client_setname("idle").await.unwrap();
        idle.push(connection);
        let mut subscriber = Client::open(primacy_testbed::on_loopback(format!("redis://{address}")))
            .unwrap()
            .get_async_pubsub()
            .await
            .unwrap();
        subscriber.subscribe("news").await.unwrap();
        subscribers.push(subscriber);
        readers.spawn(read(connect(address).await, stop.clone()));
    }
    let (blocked, blocked_from) = block_at_each_gate(&d).await;
    let writers: JoinSet<_> = (0..WRITERS)
        .map(|writer| write(gate(&d, writer).to_owned(), writer, dead.clone(), stop.clone()))
        .collect();
    eventually("the writers to be busy", async || {
        let length = control.clone().llen("written").await?;
        ensure!(length > 100 * WRITERS, "{length} writes");
        ensure!(Instant::now() >= blocked_from, "a gate may still expect the reply to a BLPOP");
        Ok(())
    })
    .await;
    harness::loss_is_known(&d).await;

    d.group.member("east-a").unwrap().kill().unwrap();
    dead.set();
    newcomers_are_served_during_the_failover(&d).await;

    for connection in &mut idle {
        assert_eq!(connection.client_getname().await.unwrap().as_deref(), Some("idle"));
    }
    control.rpush("jobs", &["a", "b", "c"]).await.unwrap();
    assert_eq!(BTreeSet::from_iter(blocked.join_all().await), ["a", "b", "c"].map(str::to_owned).into());
    // A failover may lose messages, so it closes the subscribers.
    for subscriber in &mut subscribers {
        assert!(timeout(PATIENCE, subscriber.on_message().next()).await.unwrap().is_none());
    }
    stop.set();
    readers.join_all().await;
    let acknowledged = writers.join_all().await.concat();
    let list = control.lrange("written", 0, -1).await.unwrap();
    let written: BTreeSet<_> = list.iter().collect();
    assert_eq!(written.len(), list.len(), "a write was applied twice");
    let lost: Vec<_> = acknowledged.iter().filter(|value| !written.contains(value)).collect();
    assert!(lost.is_empty(), "acknowledged and lost: {lost:?}");
}

async fn read(mut connection: MultiplexedConnection, stop: Stop) {
    for _ in stop.turns() {
        assert_eq!(connection.get_int("constant").await.unwrap(), Some(1));
    }
}

/// Sends each value once, and returns those that were acknowledged. A write may close a connection that began
/// before the primary was `dead`. That can happen twice, because a dying process closes its listener last.
async fn write(gate: String, writer: usize, dead: Stop, stop: Stop) -> Vec<String> {
    let (mut may_close, mut acknowledged) = (true, Vec::new());
    let mut connection = connect(&gate).await;
    for turn in stop.turns() {
        let value = format!("{writer}.{turn}");
        match connection.rpush("written", &value).await {
            Ok(_) => acknowledged.push(value),
            Err(error) => {
                assert!(error.is_connection_dropped(), "{value}: {error}");
                assert!(may_close, "{value} cannot have reached the dead primary: {error}");
                may_close = !dead.is_set();
                connection = connect(&gate).await;
            }
        }
    }
    connection.rpush("written", writer).await.unwrap();
    acknowledged
}

/// Opens connections from the death of the primary until another member serves. Each writes once.
async fn newcomers_are_served_during_the_failover(d: &Deployment) {
    let (served, mut newcomers) = (Stop::default(), JoinSet::new());
    let arrive = async {
        for turn in served.turns().take(500) {
            let mut connection = connect(gate(d, turn)).await;
            newcomers.spawn(async move { connection.incr("newcomers", 1).await.unwrap() });
            sleep(PAUSE).await;
        }
    };
    let fail_over = async {
        harness::wait_other(d, "east-a").await;
        served.set();
    };
    tokio::join!(biased; arrive, fail_over);
    let mut counts = newcomers.join_all().await;
    counts.sort_unstable();
    assert!(counts.iter().zip(1..).all(|(count, expected)| *count == expected), "{counts:?}");
}

/// Returns the clients, and from when their gates take them for blocked. Before that a `BLPOP` is a write with an unknown
/// outcome: for 20 ms and two round trips. A gate takes the time in which it has connected for a round trip.
async fn block_at_each_gate(d: &Deployment) -> (JoinSet<String>, Instant) {
    let (began, mut blocked) = (Instant::now(), JoinSet::new());
    for turn in 0..GATES {
        let mut connection = connect(gate(d, turn)).await;
        blocked.spawn(async move { connection.blpop("jobs", 0.0).await.unwrap().unwrap()[1].clone() });
    }
    eventually("a blocked client of each gate", async || {
        let mut primary = connect(d.group.member("east-a")?.address()).await;
        let list: String = redis::cmd("CLIENT").arg("LIST").query_async(&mut primary).await?;
        ensure!(list.matches("cmd=blpop").count() == GATES, "{list}");
        Ok(())
    })
    .await;
    (blocked, Instant::now() + Duration::from_millis(20) + 2 * began.elapsed())
}
