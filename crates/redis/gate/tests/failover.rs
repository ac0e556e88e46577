//! A failover closes only connections with a write that the next primary may have.

use crate::client::CLOSED;
use crate::scene::{ASYNC, FAR, NEAR, Scene, Setup, ask};
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread")]
async fn long_readers_subscribers_and_blocked_clients_live_on_and_an_unknown_write_is_not_sent_again() {
    for (setup, is_killed) in [(NEAR, true), (FAR, true), (FAR, false)] {
        let mut scene = Scene::start(setup).await;
        let mut clients = Vec::new();
        for first in ["SET a 1", "PING", "SUBSCRIBE news", "PING", "MULTI", "PING"] {
            clients.push(scene.client().await);
            clients.last_mut().unwrap().ask(first).await;
        }
        let [idle, reader, subscriber, blocked, queueing, writer] = &mut clients[..] else { panic!() };
        blocked.send("BLPOP list 0").await;
        assert!(blocked.is_silent().await);
        scene.write_unseen().await;
        scene.primary.freeze().unwrap();
        reader.send("GET a").await;
        queueing.send("INCR b").await;
        writer.send("INCR c").await;
        assert!(writer.is_silent().await);
        if is_killed {
            scene.primary.kill().unwrap();
        }
        scene.fail_over().await;
        assert_eq!(writer.reply().await, CLOSED);
        assert_eq!(reader.reply().await, "1");
        assert_eq!((queueing.reply().await, queueing.ask("EXEC").await), ("QUEUED".into(), "[1]".into()));
        assert_eq!(subscriber.ask("PING").await, "[pong ]");
        assert_eq!(idle.ask("GET c; RPUSH list x; PUBLISH news 1").await, "nil; 1; 1");
        assert_eq!(
            (blocked.reply().await, subscriber.reply().await),
            ("[list x]".into(), "[message news 1]".into())
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn long_a_held_reply_passes_only_if_the_next_primary_has_its_write() {
    for setup in [NEAR, FAR] {
        let mut scene = Scene::start(setup).await;
        let (mut saved, mut lost, mut reader) =
            (scene.client().await, scene.client().await, scene.client().await);
        scene.tracker.covers.store(false, SeqCst);
        saved.send("SET a 1").await;
        assert!(saved.is_silent().await);
        scene.wait_held(5).await;
        scene.write_unseen().await;
        ask(&scene.standby, "REPLICAOF 127.0.0.1 1").await;
        lost.send("SET a 2").await;
        scene.wait_held(10).await;
        reader.send("GET a").await;
        scene.wait_held(17).await;
        scene.primary.kill().unwrap();
        scene.fail_over().await;
        assert_eq!([saved.reply().await, lost.reply().await, reader.reply().await], ["OK", CLOSED, "1"]);
        assert_eq!(saved.ask("GET a").await, "1");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn another_process_at_the_primarys_address_acknowledges_nothing() {
    let mut scene = Scene::start(FAR).await;
    scene.client().await.ask("SET a 1").await;
    scene.primary.kill().unwrap();
    scene.primary.restart().await.unwrap();
    let mut client = scene.client().await;
    client.send("SET a 2").await;
    scene.wait_held(5).await;
    assert!(client.is_silent().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn long_a_write_waits_for_the_successor_of_a_primary_that_has_become_a_replica() {
    for setup in [NEAR, ASYNC] {
        // Longer than the gate hides the refusals of a primary.
        let scene = Scene::start(Setup { wait_max: Duration::from_secs(4), ..setup }).await;
        ask(&scene.primary, "REPLICAOF 127.0.0.1 1").await;
        assert_eq!(scene.client().await.ask("INCR a").await, CLOSED);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_primary_without_a_successor_closes_the_gate_until_the_next_one() {
    let mut scene = Scene::start(Setup { wait_max: Duration::from_millis(500), ..NEAR }).await;
    let mut subscriber = scene.client().await;
    subscriber.ask("SUBSCRIBE news").await;
    scene.primary.kill().unwrap();
    assert_eq!(subscriber.reply().await, CLOSED);
    assert_eq!(scene.client().await.reply().await, CLOSED);
    assert_eq!(scene.gate.stats().refused_total, 1);
    scene.fail_over().await;
    assert_eq!(scene.client().await.ask("INCR a").await, "1");
}
