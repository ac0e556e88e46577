//! Shared requests are held, moved and given up as any other.

use super::{Counters, always};
use crate::client::{CLOSED, eventually};
use crate::scene::{ASYNC, FAR, NEAR, SESSION, Scene, Setup, ask};
use std::sync::atomic::Ordering::SeqCst;

#[tokio::test(flavor = "multi_thread")]
async fn long_shared_replies_wait_for_the_witness_and_for_the_lease() {
    for (setup, user) in [(NEAR, "app"), (NEAR, "limited"), (FAR, "app")] {
        let (scene, login) = (Scene::start(always(setup)).await, format!("AUTH {user} secret"));
        eventually("held replies of shared requests", async || {
            let (mut reader, mut writer) = (scene.sharer(&login).await, scene.sharer(&login).await);
            ask(&scene.primary, "DEL a").await;
            scene.tracker.covers.store(false, SeqCst);
            let before = scene.shared();
            writer.send("SET a 1").await;
            eventually("the write", async || ask(&scene.primary, "GET a").await == "1").await;
            reader.send("GET a").await;
            let end = scene.primary.replication().await.unwrap().offset_bytes;
            scene.tracker.covered.send(end - 1);
            assert!(writer.is_silent().await && reader.is_silent().await);
            scene.tracker.covers.store(true, SeqCst);
            scene.tracker.covered.send(end);
            assert_eq!([writer.reply().await, reader.reply().await], ["OK", "1"]);
            scene.shared() == before + 2
        })
        .await;
        eventually("a shared read without a lease", async || {
            let mut reader = scene.sharer(&login).await;
            scene.tracker.confirms.store(false, SeqCst);
            scene.tracker.is_leased.store(false, SeqCst);
            let was_shared = scene.send_unanswered(&mut reader, "GET a").await;
            scene.tracker.confirms.store(true, SeqCst);
            assert_eq!(reader.reply().await, "1");
            scene.tracker.is_leased.store(true, SeqCst);
            was_shared
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn long_each_shared_write_runs_once_through_refusals_and_switchovers() {
    for setup in [NEAR, FAR, ASYNC, SESSION, Setup { threads: 4, ..NEAR }, Setup { threads: 3, ..SESSION }] {
        let mut scene = Scene::start(always(setup)).await;
        let mut counters = Counters::connect(&scene, 20).await;
        eventually("shared connections for the reads and the writes of each thread", async || {
            counters.until_shared(&scene).await;
            scene.gate.shared_connections() >= 2 * setup.threads
        })
        .await;
        ask(&scene.primary, "CONFIG SET min-replicas-to-write 9").await;
        counters.write().await;
        eventually("a refusal", async || ask(&scene.primary, "INFO errorstats").await.contains("NOREPLICAS"))
            .await;
        scene.lift().await;
        counters.check().await;
        for _ in 0..3 {
            scene.drain().await;
            counters.until_shared(&scene).await;
            counters.write().await;
            scene.stop().await;
            scene.fence().await;
            scene.finish_switchover().await;
            counters.check().await;
        }
        counters.until_shared(&scene).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn long_a_shared_write_behind_the_fork_is_sent_again() {
    for is_killed in [true, false] {
        eventually("a shared write at a lost primary", async || {
            let mut scene = Scene::start(always(FAR)).await;
            let mut writer = scene.sharer("PING").await;
            scene.drain().await;
            scene.primary.freeze().unwrap();
            let was_shared = scene.send_unanswered(&mut writer, "INCR a").await;
            if is_killed {
                scene.primary.kill().unwrap();
                assert!(writer.is_silent().await);
            }
            scene.fail_over().await;
            assert_eq!([writer.reply().await, writer.ask("GET a").await], ["1", "1"]);
            was_shared
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn long_a_failover_repeats_a_shared_read_and_no_shared_write_that_the_next_primary_may_have() {
    for is_killed in [true, false] {
        eventually("shared requests at a lost primary", async || {
            let mut scene = Scene::start(always(FAR)).await;
            let mut idle = scene.sharer("PING").await;
            scene.drain().await;
            let (mut reader, mut writer) = (scene.sharer("PING").await, scene.sharer("PING").await);
            scene.write_unseen().await;
            scene.primary.freeze().unwrap();
            let were_shared = [
                scene.send_unanswered(&mut writer, "INCR a").await,
                scene.send_unanswered(&mut reader, "GET warm").await,
            ];
            if were_shared != [true; 2] {
                return false;
            }
            if is_killed {
                scene.primary.kill().unwrap();
            }
            scene.fail_over().await;
            assert_eq!([writer.reply().await, reader.reply().await], [CLOSED, "1"]);
            scene.share(&mut idle, "GET a", "nil").await;
            scene.share(&mut reader, "SET a 1", "OK").await;
            true
        })
        .await;
    }
}
