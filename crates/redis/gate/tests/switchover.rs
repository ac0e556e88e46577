//! A switchover shows in no reply.

use crate::client::{CLOSED, Client, encode, eventually};
use crate::scene::{ASYNC, FAR, NEAR, SESSION, Scene, ask};
use primacy_redis_gate::Stage;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};
use tokio::io::AsyncWriteExt;

const INCREMENT: &str = "return~redis.call('INCR',KEYS[1])";

#[tokio::test(flavor = "multi_thread")]
async fn a_session_keeps_its_login_settings_transaction_and_scripts() {
    for setup in [NEAR, FAR, ASYNC, SESSION] {
        let mut scene = Scene::start(setup).await;
        let (mut client, mut spoiled, mut watching) =
            (scene.client().await, scene.client().await, scene.client().await);
        let hash = scene.client().await.ask(&format!("SCRIPT LOAD {INCREMENT}")).await;
        assert_eq!(
            client.ask("HELLO 3 AUTH app secret SETNAME till; SELECT 3; MULTI; INCR a").await,
            "(map); OK; OK; QUEUED"
        );
        assert_eq!(spoiled.ask("WATCH b; MULTI; INCR b; NONSENSE").await, "OK; OK; QUEUED; -ERR");
        assert_eq!(watching.ask("WATCH c; GET c").await, "OK; nil");
        for _ in 0..2 {
            ask(&scene.standby, "SCRIPT FLUSH").await;
            scene.switch_over().await;
        }
        assert_eq!(
            client.ask(&format!("EVALSHA {hash} 1 a; EXEC; ACL WHOAMI; CLIENT GETNAME")).await,
            "QUEUED; [1 2]; app; till"
        );
        assert_eq!(client.ask("CONFIG GET port").await, "(map)");
        assert_eq!(ask(&scene.primary, "SELECT 3; GET a").await, "OK; 2");
        assert_eq!(spoiled.ask("EXEC; GET b").await, "-EXECABORT; nil");
        assert_eq!(
            watching.ask("MULTI; INCR c; EXEC; WATCH c; MULTI; INCR c; EXEC").await,
            "OK; QUEUED; nil; OK; OK; QUEUED; [1]"
        );
        assert_eq!(scene.gate.stats().cut_total, 0);
    }
}

/// Each with its replies.
fn pipelines() -> [(String, &'static str); 12] {
    let script = format!("EVAL {INCREMENT} 1");
    [
        ("INCR i; GET i; SELECT 1; INCR i".to_owned(), "1; 1; OK; 1"),
        ("EVAL redis.pcall('INCR','j')~return~7 0; GET j".to_owned(), "7; 1"),
        ("INCR a; GET a; NONSENSE; INCR a".to_owned(), "1; 1; -ERR; 2"),
        ("MULTI; INCR b; INCR b; EXEC; GET b".to_owned(), "OK; QUEUED; QUEUED; [1 2]; 2"),
        (format!("{script} c; GET c"), "1; 1"),
        ("INCR d; EVAL return~redis.call('GET',KEYS[1]) 1 d".to_owned(), "1; 1"),
        (format!("MULTI; {script} e; EXEC"), "OK; QUEUED; [1]"),
        (format!("{script} g; EVAL return~redis.call('GET',KEYS[1]) 1 g"), "1; 1"),
        ("EVAL #!lua\nreturn~redis.call('INCR',KEYS[1]) 1 h".to_owned(), "1"),
        ("PUBLISH news 1".to_owned(), "1"),
        ("AUTH limited secret; PUBLISH news 1".to_owned(), "OK; 1"),
        ("INCR f; SELECT 1; INCR f; PUBLISH other 1".to_owned(), "1; OK; 1; 0"),
    ]
}

async fn send_pipelines(scene: &Scene) -> Vec<Client> {
    let mut clients = Vec::new();
    for (commands, _) in pipelines() {
        clients.push(scene.client().await);
        clients.last_mut().unwrap().send(&commands).await;
    }
    clients
}

#[tokio::test(flavor = "multi_thread")]
async fn long_a_gate_stops_after_its_last_replies_so_that_requests_run_once_and_in_order() {
    for (setup, is_under_way) in [NEAR, FAR, ASYNC, SESSION].into_iter().flat_map(|s| [(s, true), (s, false)])
    {
        let mut scene = Scene::start(setup).await;
        let mut subscriber = scene.client().await;
        assert_eq!(subscriber.ask("SUBSCRIBE news").await, "[subscribe news 1]");
        if is_under_way {
            ask(&scene.primary, "CLIENT PAUSE 60000 WRITE").await;
        } else {
            scene.stop().await;
        }
        let clients = send_pipelines(&scene).await;
        if is_under_way {
            scene.wait_blocked(clients.len() as u64).await;
            scene.announce(true);
            assert!(subscriber.is_silent().await && !scene.gate.has_stopped());
            scene.lift().await;
        }
        scene.switch_over().await;
        for (mut client, (commands, replies)) in clients.into_iter().zip(pipelines()) {
            assert_eq!(client.replies(commands.split("; ").count()).await, replies, "{commands}");
        }
        assert_eq!(subscriber.replies(2).await, "[message news 1]; [message news 1]");
        assert!(subscriber.is_silent().await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_the_requests_that_meet_the_fence_only_plain_commands_are_sent_again() {
    for setup in [NEAR, FAR, ASYNC, SESSION] {
        let mut scene = Scene::start(setup).await;
        scene.fence().await;
        let clients = send_pipelines(&scene).await;
        let (mut unknown, others): (Vec<_>, Vec<_>) = clients
            .into_iter()
            .zip(pipelines())
            .partition(|(_, (commands, _))| commands.contains("NONSENSE"));
        // A command that the gate does not know may have run. So the refusals around it pass before any switch.
        assert_eq!(unknown[0].0.replies(4).await, "-NOREPLICAS; nil; -ERR; -NOREPLICAS");
        scene.wait_blocked(8).await;
        scene.finish_switchover().await;
        for (mut client, (commands, replies)) in others {
            let found = client.replies(commands.split("; ").count()).await;
            if ["EVAL", "PUBLISH"].iter().any(|word| commands.contains(word)) {
                assert!(found.ends_with(CLOSED) || found.ends_with("-NOREPLICAS"), "{commands}: {found}");
            } else {
                assert_eq!(found, replies, "{commands}");
            }
        }
        assert_eq!(ask(&scene.primary, "EXISTS a c d e f g h j").await, "0");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn long_a_gate_that_hears_of_the_switchover_last_shows_no_old_data_and_no_error() {
    for setup in [NEAR, FAR] {
        let mut scene = Scene::start(setup).await;
        scene.fence().await;
        scene.promote(true).await;
        scene.demote().await;
        scene.lift().await;
        ask(&scene.standby, "REPLICAOF 127.0.0.1 1").await;
        ask(&scene.primary, "SET a 1").await;
        let (mut reader, mut script, mut writer) =
            (scene.client().await, scene.client().await, scene.client().await);
        reader.send("GET a").await;
        eventually("a barrier to fail", async || scene.gate.stats().barriers_failed_total > 0).await;
        script.send("EVAL return~redis.call('GET','a') 0").await;
        writer.send("INCR b").await;
        assert!(reader.is_silent().await && script.is_silent().await && writer.is_silent().await);
        scene.lead(Stage::Open(None));
        assert_eq!([reader.reply().await, script.reply().await, writer.reply().await], ["1", "1", "1"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_without_a_lease_does_not_pass_because_the_next_primary_has_its_offset() {
    for setup in [NEAR, FAR] {
        let mut scene = Scene::start(setup).await;
        let mut reader = scene.client().await;
        scene.tracker.is_leased.store(false, SeqCst);
        scene.fence().await;
        scene.promote(true).await;
        scene.lift().await;
        ask(&scene.primary, "SET a 1").await;
        reader.send("GET a").await;
        assert!(reader.is_silent().await);
        scene.lead(Stage::Open(None));
        assert_eq!(reader.reply().await, "1");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn long_a_rollback_shows_in_no_reply_and_a_lasting_refusal_does() {
    let scene = Scene::start(FAR).await;
    let (mut client, mut watching) = (scene.client().await, scene.client().await);
    watching.ask("WATCH b").await;
    scene.fence().await;
    client.send("INCR a; GET a").await;
    assert!(client.is_silent().await);
    scene.announce(true);
    scene.open().await;
    assert_eq!(client.replies(2).await, "1; 1");
    assert_eq!(watching.ask("MULTI; INCR b; EXEC").await, "OK; QUEUED; [1]");
    scene.fence().await;
    assert_eq!(client.ask("INCR a; GET a").await, "-NOREPLICAS; 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn long_a_script_waits_longer_than_a_read_for_a_new_primary_that_lacks_replicas() {
    let mut scene = Scene::start(NEAR).await;
    let (mut reader, mut caller) = (scene.client().await, scene.client().await);
    scene.stop().await;
    scene.promote(true).await;
    caller.send("EVAL return~redis.call('INCR','a') 0").await;
    scene.lead(Stage::Open(None));
    assert_eq!(reader.ask("GET a").await, "nil");
    assert!(caller.is_silent().await);
    scene.lift().await;
    assert_eq!(caller.reply().await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reply_of_a_script_is_held_and_never_interpreted() {
    let scene = Scene::start(NEAR).await;
    let (mut client, mut subscriber) = (scene.client().await, scene.client().await);
    subscriber.ask("SUBSCRIBE news").await;
    for error in [
        "READONLY~You~can't~write~against~a~read~only~replica.",
        "NOREPLICAS~Not~enough~good~replicas~to~write.",
        "REDIRECT~127.0.0.1:1",
        "BUSY~Redis~is~busy",
    ] {
        let (code, lie) =
            (error.split('~').next().unwrap(), "redis.call('INCR',KEYS[1])~return~{err=ARGV[1]}");
        scene.tracker.covers.store(false, SeqCst);
        client.send(&format!("EVAL #!lua\n{lie} 1 {code} {error}; GET {code}")).await;
        eventually("the write", async || ask(&scene.primary, &format!("GET {code}")).await == "1").await;
        assert!(client.is_silent().await);
        scene.tracker.covers.store(true, SeqCst);
        scene.tracker.covered.send(scene.primary.replication().await.unwrap().offset_bytes);
        assert_eq!(client.replies(2).await, format!("-{code}; 1"));
    }
    ask(&scene.primary, "CONFIG SET min-replicas-to-write 9").await;
    for call in ["call", "pcall"] {
        let script = format!("redis.call('PUBLISH','news','{call}')~return~redis.{call}('INCR','a')");
        assert_eq!(client.ask(&format!("EVAL {script} 0")).await, "-NOREPLICAS");
        assert_eq!(subscriber.reply().await, format!("[message news {call}]"));
    }
    assert!(subscriber.is_silent().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn subscribers_get_each_message_once_and_caches_are_emptied() {
    let mut scene = Scene::start(NEAR).await;
    let (mut old, mut new, mut publisher) =
        (scene.client().await, scene.client().await, scene.client().await);
    old.ask("SUBSCRIBE gone news; PSUBSCRIBE n*; UNSUBSCRIBE gone").await;
    old.reply().await;
    new.ask("HELLO 3; SUBSCRIBE news; CLIENT TRACKING ON").await;
    for round in 0..3 {
        assert_eq!(publisher.ask(&format!("PUBLISH news {round}; PUBLISH gone 1")).await, "3; 0");
        scene.switch_over().await;
        assert_eq!(old.replies(2).await, format!("[message news {round}]; [pmessage n* news {round}]"));
        assert_eq!(new.replies(2).await, format!("[message news {round}]; [invalidate nil]"));
    }
    assert_eq!(new.ask("GET a").await, "nil");
    publisher.ask("SET a 1").await;
    assert_eq!(new.reply().await, "[invalidate [a]]");
}

#[tokio::test(flavor = "multi_thread")]
async fn long_a_blocked_command_goes_on_with_the_rest_of_its_timeout() {
    let mut scene = Scene::start(FAR).await;
    let (mut waiting, mut limited, mut reading) =
        (scene.client().await, scene.client().await, scene.client().await);
    waiting.send("BLPOP list 0; INCR a").await;
    reading.send("XREAD BLOCK 0 STREAMS log 0").await;
    let began = Instant::now();
    limited.send("BLPOP other 4").await;
    scene.wait_blocked(3).await;
    eventually("half of the timeout", async || began.elapsed() > Duration::from_secs(2)).await;
    scene.switch_over().await;
    ask(&scene.primary, "RPUSH list x; XADD log 1-1 a b").await;
    assert_eq!(waiting.replies(2).await, "[list x]; 1");
    assert_eq!(reading.reply().await, "[[log [[1-1 [a b]]]]]");
    assert_eq!(limited.reply().await, "nil");
    assert!(
        (Duration::from_secs(4)..Duration::from_secs(6)).contains(&began.elapsed()),
        "{:?}",
        began.elapsed()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_counts_the_writes_that_went_to_the_old_primary() {
    let mut scene = Scene::start(NEAR).await;
    let mut client = scene.client().await;
    let mut listener = scene.client().await;
    listener.ask("PSUBSCRIBE *").await;
    client.ask("SET a 1").await;
    scene.switch_over().await;
    scene.drain().await;
    scene.standby.freeze().unwrap();
    assert_eq!(client.ask("WAIT 1 50").await, "0");
    scene.standby.thaw().unwrap();
    assert_eq!(client.ask("WAIT 1 0").await, "1");
    assert!(listener.is_silent().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_that_cannot_move_is_closed() {
    let mut scene = Scene::start(NEAR).await;
    let mut clients = Vec::new();
    ask(&scene.standby, "ACL DELUSER limited").await;
    for commands in ["MONITOR", "CLIENT REPLY ON", "SUBSCRIBE __redis__:invalidate", "AUTH limited secret"] {
        clients.push(scene.client().await);
        assert!(!clients.last_mut().unwrap().ask(commands).await.starts_with('-'), "{commands}");
    }
    scene.switch_over().await;
    for mut client in clients {
        while client.reply().await != CLOSED {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_cannot_hide_that_the_fence_has_refused_its_write() {
    const SCRIPT: &str = "redis.pcall('INCR','a')~return~1";
    let scene = Scene::start(NEAR).await;
    // The gate does not know the body of this one.
    let hash = ask(&scene.primary, &format!("SCRIPT LOAD {SCRIPT}")).await;
    let calls = [
        (format!("EVALSHA {hash} 0"), "1"),
        (format!("EVAL {SCRIPT} 0; EVAL {SCRIPT} 0"), "1; 1"),
        (format!("WATCH b; EVAL {SCRIPT} 0"), "OK; 1"),
        (format!("MULTI; EVAL {SCRIPT} 0; EXEC"), "OK; QUEUED; [1]"),
    ];
    for (call, replies) in &calls {
        assert_eq!(scene.client().await.ask(call).await, *replies);
    }
    ask(&scene.primary, "CONFIG SET maxmemory 1").await;
    assert_eq!(scene.client().await.ask("EVAL redis.pcall('DEL','a')~return~2 0; EXISTS a").await, "2; 0");
    ask(&scene.primary, "CONFIG SET maxmemory 0 min-replicas-to-write 9").await;
    for (call, replies) in &calls {
        let mut client = scene.client().await;
        client.send(call).await;
        for _ in replies.split("; ").take_while(|reply| !reply.contains('1')) {
            client.reply().await;
        }
        assert_eq!(client.reply().await, CLOSED, "{call}");
    }
    assert_eq!(scene.client().await.ask("EVAL return~redis.call('EXISTS','a') 0").await, "0");
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_rollback_scripts_wait_until_the_primary_accepts_writes() {
    let scene = Scene::start(NEAR).await;
    let mut client = scene.client().await;
    scene.stop().await;
    ask(&scene.primary, "CONFIG SET min-replicas-to-write 9").await;
    client.send("EVAL redis.pcall('INCR','a')~return~1 0; GET a").await;
    scene.lead(Stage::Open(None));
    assert!(client.is_silent().await);
    scene.lift().await;
    assert_eq!(client.replies(2).await, "1; 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn long_a_long_request_that_does_not_end_prevents_no_switchover() {
    let scene = Scene::start(NEAR).await;
    let mut client = scene.client().await;
    let request = encode(&format!("SET a {}", "x".repeat(10 << 20)));
    client.stream.write_all(&request[..9 << 20]).await.unwrap();
    eventually("its beginning", async || scene.gate.stats().sent_bytes_total >= 9 << 20).await;
    scene.announce(true);
    eventually("the gate to stop", async || {
        client.stream.write_all(b"x").await.is_ok() && scene.gate.has_stopped()
    })
    .await;
}
