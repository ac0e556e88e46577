//! A subscriber gets each message once, or loses its connection.

use crate::client::{CLOSED, eventually};
use crate::scene::{NEAR, Scene, Setup, ask};
use primacy_redis_gate::{MissedMessages, Stage};

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_subscriber_gets_all_that_the_old_primary_has_kept_for_it() {
    let mut scene = Scene::start(NEAR).await;
    let (mut subscriber, mut publisher) = (scene.client().await, scene.client().await);
    subscriber.ask("SUBSCRIBE news").await;
    let padding = "x".repeat(100_000);
    for count in 0..201 {
        if count == 200 {
            scene.switch_over().await;
        }
        assert_eq!(publisher.ask(&format!("PUBLISH news {count}{padding}")).await, "1");
    }
    for count in 0..201 {
        assert!(subscriber.reply().await == format!("[message news {count}{padding}]"), "{count}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscriber_that_reaches_the_new_primary_after_a_message_is_closed() {
    let mut scene = Scene::start(NEAR).await;
    let mut subscriber = scene.client().await;
    subscriber.ask("SUBSCRIBE news").await;
    scene.stop().await;
    scene.fence().await;
    scene.promote(true).await;
    scene.lift().await;
    ask(&scene.primary, "PUBLISH news missed").await;
    scene.lead(Stage::Opening);
    assert_eq!(subscriber.reply().await, CLOSED);
    eventually("the gate to report", async || scene.gate.is_closed()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failover_closes_subscribers_if_the_gate_says_so() {
    let mut scene = Scene::start(Setup { on_missed_messages: MissedMessages::Close, ..NEAR }).await;
    let (mut subscriber, mut other) = (scene.client().await, scene.client().await);
    subscriber.ask("SUBSCRIBE news").await;
    scene.switch_over().await;
    assert_eq!(other.ask("PUBLISH news 1").await, "1");
    assert_eq!(subscriber.reply().await, "[message news 1]");
    scene.drain().await;
    scene.primary.kill().unwrap();
    scene.fail_over().await;
    assert_eq!((subscriber.reply().await, other.ask("PING").await), (CLOSED.into(), "PONG".into()));
}
