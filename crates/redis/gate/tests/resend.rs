//! A failover sends a write again only if the next primary cannot have it.

use crate::client::{CLOSED, Client, encode, eventually};
use crate::scene::{ASYNC, FAR, NEAR, Scene, ask};
use primacy_redis_gate::DurabilityTracker;
use primacy_redis_gate::Stage;
use std::sync::atomic::Ordering::SeqCst;

/// Freezes the primary once the standby and the gate know its whole stream. Then a client sends each pipeline.
async fn send_into_stall(scene: &Scene, pipelines: &[&str]) -> Vec<Client> {
    let mut clients = Vec::new();
    for _ in pipelines {
        let mut client = scene.client().await;
        assert_eq!(client.ask("SET warm 1").await, "OK");
        clients.push(client);
    }
    scene.drain().await;
    scene.primary.freeze().unwrap();
    for (client, pipeline) in clients.iter_mut().zip(pipelines) {
        send_to_primary(scene, client, pipeline).await;
    }
    clients
}

/// Returns when the gate has passed the whole pipeline on.
async fn send_to_primary(scene: &Scene, client: &mut Client, pipeline: &str) {
    let sent_bytes = scene.gate.stats().sent_bytes_total + encode(pipeline).len() as u64;
    client.send(pipeline).await;
    eventually("the gate to send", async || scene.gate.stats().sent_bytes_total >= sent_bytes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_only_what_stays_in_the_stream_is_sent_again_and_all_of_a_client_or_nothing() {
    let cases = [
        ("INCR a; GET a; INCR a", "1; 1; 2"),
        ("MULTI; INCR b; EXEC", "OK; QUEUED; [1]"),
        ("INCR c; PUBLISH news 1", CLOSED),
        ("MULTI; INCR c; PUBLISH news 1; EXEC", CLOSED),
        ("MULTI; INCR c; CONFIG RESETSTAT; EXEC", CLOSED),
        ("EVAL return~redis.call('INCR','c') 0", CLOSED),
        ("MIGRATE 127.0.0.1 1 missing 0 1", CLOSED),
        ("UNKNOWN.ADD c", CLOSED),
    ];
    for (setup, is_killed) in [(NEAR, false), (FAR, false), (FAR, true)] {
        let mut scene = Scene::start(setup).await;
        let mut clients = send_into_stall(&scene, &cases.map(|(pipeline, _)| pipeline)).await;
        if is_killed {
            scene.primary.kill().unwrap();
            assert!(clients[0].is_silent().await);
        }
        scene.fail_over().await;
        for (client, (pipeline, replies)) in clients.iter_mut().zip(cases) {
            assert_eq!(client.replies(replies.split("; ").count()).await, replies, "{pipeline}");
        }
        assert_eq!(ask(&scene.primary, "MGET a b c").await, "[2 1 nil]");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_only_the_old_primary_has_run_gets_the_reply_of_the_next_one() {
    let mut scene = Scene::start(FAR).await;
    let mut client = scene.client().await;
    assert_eq!(client.ask("INCR a").await, "1");
    scene.drain().await;
    ask(&scene.standby, "REPLICAOF 127.0.0.1 1").await;
    scene.tracker.covers.store(false, SeqCst);
    assert_eq!(ask(&scene.primary, "INCRBY a 10").await, "11");
    client.send("INCR a").await;
    scene.wait_held(":12\r\n".len() as u64).await;
    scene.fail_over().await;
    assert_eq!([client.reply().await, client.ask("GET a").await], ["2", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_counts_only_for_the_writes_that_were_sent_after_the_gate_knew_it() {
    for is_probed in [true, false] {
        let mut scene = Scene::start(FAR).await;
        let (mut early, mut late) = (scene.client().await, scene.client().await);
        assert_eq!([early.ask("GET a").await, late.ask("GET a").await], ["nil", "nil"]);
        scene.write_unseen().await;
        let end_bytes = scene.standby.replication().await.unwrap().offset_bytes;
        scene.primary.freeze().unwrap();
        send_to_primary(&scene, &mut early, "INCR a").await;
        if is_probed {
            scene.route.probed_bytes = end_bytes;
            scene.lead(Stage::Open(None));
        } else {
            scene.tracker.want(end_bytes);
        }
        send_to_primary(&scene, &mut late, "INCR a").await;
        scene.fail_over().await;
        assert_eq!([early.reply().await, late.reply().await], [CLOSED, "1"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_is_sent_again_only_to_the_direct_successor_at_another_server() {
    for flaw in ["another lineage", "the same address", "the same process", "no leases", "a second failover"]
    {
        let mut scene = Scene::start(if flaw == "no leases" { ASYNC } else { FAR }).await;
        let mut clients = send_into_stall(&scene, &["INCR a"]).await;
        let old = scene.route.clone();
        scene.promote(false).await;
        match flaw {
            "another lineage" => scene.route.lineage.previous = None,
            "the same address" => scene.route.primary = old.primary,
            "the same process" => scene.route.lineage.run_id = old.lineage.run_id,
            "a second failover" => {
                scene.lead(Stage::Opening);
                eventually("the move", async || scene.gate.moved_total() > 0).await;
                assert!(clients[0].is_silent().await);
                // A third member has read more of the first primary's stream.
                scene.route.epoch.0 += 1;
            }
            _ => {}
        }
        scene.open().await;
        assert_eq!(clients[0].reply().await, CLOSED, "{flaw}");
    }
}
