//! Nodes are lost while all servers are healthy. The standbys stand in for the witness and for the lease, at a gate
//! and at the Sentinel port.

use super::{Entry, ask, deployment};
use crate::harness::{self, GROUP, PATIENCE};
use anyhow::ensure;
use futures::{FutureExt, StreamExt};
use primacy_testbed::load::StaticLocate;
use primacy_testbed::{Load, LoadOptions, Target, wait_for};
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// A change of the witness takes a lease, which is longer.
const GAP_MAX: Duration = Duration::from_secs(2);
/// By then every lease is over, and the last node is out of touch.
const LEASES_OVER: Duration = Duration::from_secs(5);

async fn writes_go_on_for(load: &Load, time: Duration) {
    let (start, failures) = (Instant::now(), load.progress().failures);
    while start.elapsed() < time {
        harness::writes_go_on(load, 100).await;
    }
    let gap = load.ledger().longest_gap(start..Instant::now()).length();
    eprintln!("FIGURE no reply through the gate for {gap:?} after a node was killed");
    assert!(gap < GAP_MAX, "{gap:?}");
    assert_eq!(load.progress().failures, failures, "{:?}", load.progress());
}

#[tokio::test(flavor = "multi_thread")]
async fn alone_the_last_node_serves_while_all_standbys_confirm() {
    let mut d = deployment(|options| options.cluster.gates = vec![GROUP.to_owned()]).await;
    let (gate, port) =
        (d.cluster.node(2).unwrap().gate(GROUP).unwrap().to_owned(), d.cluster.sentinels()[1].clone());
    let options = LoadOptions {
        writers: 4,
        pace: Some(Duration::from_millis(2)),
        response_timeout: PATIENCE,
        duration_max: Duration::from_mins(3),
        retry_pause: Duration::from_millis(20),
        ..LoadOptions::default()
    };
    let load = Load::start(options, StaticLocate::new([Target::new("gate", &gate)])).unwrap();
    let subscribe = async || {
        let mut subscriber = redis::Client::open(primacy_testbed::on_loopback(format!("redis://{port}")))?
            .get_async_pubsub()
            .await?;
        subscriber.subscribe("+switch-master").await?;
        anyhow::Ok(subscriber.into_on_message())
    };
    let mut subscriber = subscribe().await.unwrap();
    let primary =
        async || ask::<Vec<String>>(&port, &format!("SENTINEL GET-MASTER-ADDR-BY-NAME {GROUP}")).await;
    harness::writes_go_on(&load, 100).await;

    // First the node beside the primary, then the majority.
    d.cluster.node(1).unwrap().kill().unwrap();
    writes_go_on_for(&load, GAP_MAX).await;
    d.cluster.node(3).unwrap().kill().unwrap();
    writes_go_on_for(&load, LEASES_OVER).await;
    let quorum = ask::<String>(&port, &format!("SENTINEL CKQUORUM {GROUP}")).await.unwrap_err();
    assert!(quorum.to_string().contains("out of touch with the leader"), "{quorum}");
    assert_eq!(primary().await.unwrap().join(":"), gate);
    assert_eq!(ask::<Vec<Entry>>(&port, "SENTINEL MASTERS").await.unwrap().len(), 1);
    // The gate that the port named first has ended with its node.
    let switch: String = subscriber.next().await.expect("the subscriber is cut off").get_payload().unwrap();
    assert!(switch.ends_with(&gate.replace(':', " ")), "{switch}");
    assert!(subscriber.next().now_or_never().is_none(), "the subscriber is cut off");
    drop(subscribe().await.unwrap());

    // One standby is not enough: the other one may be promoted behind a cut.
    d.group.member("west-a").unwrap().freeze().unwrap();
    let silence = Duration::from_millis(200);
    wait_for("the standby to stop", PATIENCE, async || {
        let answer = timeout(silence, d.group.member("west-a")?.info()).await;
        ensure!(!matches!(answer, Ok(Ok(_))), "it answers");
        Ok(())
    })
    .await
    .unwrap();
    let frozen = Instant::now();
    let read = async { timeout(PATIENCE, ask::<Option<String>>(&gate, "GET key")).await };
    let (read, cut) = tokio::join!(read, timeout(PATIENCE, subscriber.count()));
    assert!(!matches!(read, Ok(Ok(_))), "a read passed: {read:?}");
    cut.expect("the subscriber is cut off");
    assert!(primary().await.unwrap_err().to_string().contains("out of touch with the leader"));
    assert_eq!(load.ledger().acks().filter(|ack| ack.sent > frozen).count(), 0);

    d.group.member("west-a").unwrap().thaw().unwrap();
    harness::writes_go_on(&load, 100).await;
    wait_for("the port to answer again", PATIENCE, async || primary().await).await.unwrap();
    d.cluster.node_mut(1).unwrap().respawn().unwrap();
    d.cluster.node_mut(3).unwrap().restart(PATIENCE).await.unwrap();
    harness::reckon(&d, load, 0).await;
}
