//! What a server decides for each connection still holds for each client.

use super::always;
use crate::client::{CLOSED, Client, eventually};
use crate::scene::{NEAR, Scene, ask};
use primacy_testbed::Tool;
use tokio::io::AsyncWriteExt;

#[tokio::test(flavor = "multi_thread")]
async fn long_wait_counts_shared_writes_and_no_touch_holds_on_the_newest_servers() {
    for program in [Tool::Redis8, Tool::Valkey].map(Tool::require) {
        let scene = Scene::start_with(always(NEAR), Some(program)).await;
        wait_counts_a_shared_write(&scene, "+@all", "PING").await;
        wait_counts_a_shared_write(&scene, "resetchannels", "PING").await;
        wait_counts_a_shared_write(&scene, "+@all", "AUTH reader secret").await;
        assert_eq!(ask(&scene.primary, "ACL LOG RESET").await, "OK");
        wait_in_a_transaction_or_script_misses_no_shared_write(&scene).await;
        a_malformed_write_is_not_shared(&scene).await;
        writes_that_wait_could_not_count_are_not_shared(&scene).await;
        no_touch_holds(&scene).await;
    }
}

/// Logs in as a new user, so that the gate knows nothing of its rights. Returns the name.
async fn new_user(scene: &Scene) -> (String, Client) {
    let user = ask(&scene.primary, "ACL GENPASS 64").await;
    ask(&scene.primary, &format!("ACL SETUSER {user} on >secret allkeys allchannels +@all")).await;
    let client = scene.sharer(&format!("AUTH {user} secret")).await;
    (user, client)
}

/// Between the write and `WAIT`, the user gets `rule` and the client sends `command`.
async fn wait_counts_a_shared_write(scene: &Scene, rule: &str, command: &str) {
    assert_eq!(ask(&scene.primary, "ACL SETUSER reader on >secret +wait").await, "OK");
    eventually("a shared write before WAIT", async || {
        let (user, mut client) = new_user(scene).await;
        // The standby has all that the client's own connection wrote.
        assert_eq!(ask(&scene.primary, "SET a 0; WAIT 1 0").await, "OK; 1");
        scene.standby.freeze().unwrap();
        let before = scene.shared();
        assert_eq!(client.ask("SET a 1").await, "OK");
        let was_shared = scene.shared() > before;
        assert_eq!(ask(&scene.primary, &format!("ACL SETUSER {user} {rule}")).await, "OK");
        assert!(!client.ask(command).await.starts_with('-'), "{command}");
        assert_eq!(client.ask("WAIT 1 20").await, "0", "{rule}, {command}");
        scene.standby.thaw().unwrap();
        assert_eq!(client.ask("WAIT 1 0").await, "1");
        was_shared
    })
    .await;
}

async fn wait_in_a_transaction_or_script_misses_no_shared_write(scene: &Scene) {
    const SCRIPT: &str = "EVAL return~redis.call('WAIT',1,0) 0";
    for steps in [
        &["MULTI; WAIT 1 0; EXEC"][..],
        &["MULTI", "WAIT 1 0", "EXEC"],
        &[SCRIPT],
        &["MULTI", SCRIPT, "EXEC"],
    ] {
        eventually("a write that was only shared", async || {
            let (mut client, mut direct) =
                (scene.sharer("PING").await, Client::connect(scene.primary.address()).await);
            assert_eq!(direct.ask("SET a 1; WAIT 1 0").await, "OK; 1");
            scene.standby.freeze().unwrap();
            let before = scene.shared();
            for step in ["SET a 1"].iter().chain(steps) {
                assert_eq!(client.ask(step).await, direct.ask(step).await, "{steps:?}");
            }
            scene.standby.thaw().unwrap();
            scene.shared() > before
        })
        .await;
    }
}

async fn a_malformed_write_is_not_shared(scene: &Scene) {
    for request in ["*2\r\n$3\r\nDEL\r\n$1\r\nb..", "*2\r\n$3\r\nDEL\r\n$01\r\nb\r\n", "DEL \"b\r\n"] {
        let mut client = scene.sharer("PING").await;
        let before = scene.shared();
        client.stream.write_all(request.as_bytes()).await.unwrap();
        client.reply().await;
        assert_eq!(scene.shared(), before, "{request:?}");
    }
}

async fn writes_that_wait_could_not_count_are_not_shared(scene: &Scene) {
    for (user, lack) in [("mute", "-spublish"), ("deaf", "resetchannels")] {
        let rules = format!("ACL SETUSER {user} on >secret allkeys allchannels +@all {lack}");
        assert_eq!(ask(&scene.primary, &rules).await, "OK");
        let mut client = scene.client().await;
        client.ask(&format!("AUTH {user} secret")).await;
        for _ in 0..50 {
            scene.share(&mut client, "GET a", "1").await;
            let before = scene.shared();
            assert_eq!(client.ask("SET a 1").await, "OK");
            assert_eq!(scene.shared(), before, "{user}");
        }
    }
    assert_eq!(ask(&scene.primary, "ACL LOG").await, "[]");
}

async fn no_touch_holds(scene: &Scene) {
    let count_each_read = "CONFIG SET maxmemory-policy allkeys-lfu lfu-log-factor 0 lfu-decay-time 0";
    assert_eq!(ask(&scene.primary, &format!("{count_each_read}; SET cold 1")).await, "OK; OK");
    let reads = async || ask(&scene.primary, "OBJECT FREQ cold").await;
    let (mut plain, mut careful) = (scene.sharer("PING").await, scene.sharer("CLIENT NO-TOUCH ON").await);
    let before = reads().await;
    scene.share(&mut careful, "GET cold", "1").await;
    assert_eq!(reads().await, before);
    scene.share(&mut plain, "GET cold", "1").await;
    assert_ne!(reads().await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_that_loses_the_rights_of_the_gate_still_runs_scripts_and_transactions() {
    let scene = Scene::start(always(NEAR)).await;
    for (rules, wait) in [("resetchannels", "1"), ("resetchannels -function", CLOSED)] {
        let (user, mut client) = new_user(&scene).await;
        assert_eq!(ask(&scene.primary, &format!("ACL SETUSER {user} {rules}")).await, "OK");
        for (command, reply) in [("EVAL return~1 0", "1"), ("MULTI", "OK"), ("GET warm; EXEC", "QUEUED; [1]")]
        {
            assert_eq!(client.ask(command).await, reply, "{rules}");
        }
        // A count that misses the shared write would be wrong.
        assert_eq!(client.ask("WAIT 1 0").await, wait, "{rules}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_long_script_of_another_client_closes_no_connection() {
    let scene = Scene::start(always(NEAR)).await;
    let (mut client, mut looping) = (scene.sharer("PING").await, scene.client().await);
    ask(&scene.primary, "CONFIG SET lua-time-limit 1").await;
    looping.send("EVAL while~true~do~end 0").await;
    eventually("BUSY", async || ask(&scene.primary, "PING").await == "-BUSY").await;
    assert_eq!(client.ask("MULTI").await, "OK");
    assert_eq!(ask(&scene.primary, "SCRIPT KILL").await, "OK");
    assert_eq!(client.ask("DISCARD; WAIT 1 0").await, "OK; 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_writes_stop_no_read() {
    let scene = Scene::start(always(NEAR)).await;
    eventually("a shared write that waits", async || {
        let (mut reader, mut writer) = (scene.sharer("PING").await, scene.sharer("PING").await);
        ask(&scene.primary, "SET a 1; CLIENT PAUSE 60000 WRITE").await;
        let was_shared = scene.send_unanswered(&mut writer, "INCR a").await;
        scene.share(&mut reader, "GET a", "1").await;
        // The server pauses this read too, because it may write.
        let mut counting = scene.client().await;
        scene.share(&mut counting, "GET a", "1").await;
        counting.send("PFCOUNT visitors").await;
        assert_eq!(reader.ask("GET a").await, "1");
        scene.share(&mut reader, "GET a", "1").await;
        scene.lift().await;
        assert_eq!([writer.reply().await, counting.reply().await], ["2", "0"]);
        was_shared
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_timeout_and_kill_end_a_client_and_a_busy_one_stays() {
    let scene = Scene::start(always(NEAR)).await;
    let mut busy = scene.sharer("PING").await;
    let id = busy.ask("CLIENT ID").await;
    let mut paused = scene.sharer("PING").await;
    ask(&scene.primary, "CLIENT PAUSE 60000 WRITE").await;
    paused.send("SET b 1").await;
    let mut idle = scene.client().await;
    scene.share(&mut idle, "GET a", "nil").await;
    ask(&scene.primary, "CONFIG SET timeout 4").await;
    eventually("the timeout", async || {
        scene.share(&mut busy, "GET a", "nil").await;
        !idle.is_silent().await
    })
    .await;
    assert_eq!(idle.reply().await, CLOSED);
    ask(&scene.primary, "CONFIG SET timeout 0; CLIENT UNPAUSE").await;
    assert_eq!(paused.reply().await, "OK");
    let mut other = scene.sharer("PING").await;
    assert_eq!(other.ask(&format!("CLIENT KILL ID {id}")).await, "1");
    eventually("the end of the killed client", async || busy.ask("GET a").await == CLOSED).await;
    scene.share(&mut other, "GET a", "nil").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawn_right_password_or_user_acts_as_on_a_connection_of_its_own() {
    let scene = Scene::start(always(NEAR)).await;
    let mut deleted = scene.sharer("AUTH limited secret").await;
    ask(&scene.primary, "ACL SETUSER limited -get").await;
    scene.share(&mut deleted, "GET warm", "-NOPERM").await;
    ask(&scene.primary, "ACL DELUSER limited").await;
    assert_eq!(deleted.ask("SET a 1").await, CLOSED);
    assert_eq!(ask(&scene.primary, "GET a").await, "nil");

    // A login outlives its password, although no new connection can have it.
    let mut logged_in = scene.sharer("AUTH app secret").await;
    ask(&scene.primary, "ACL SETUSER app resetpass >other").await;
    scene.kill_shared().await;
    for _ in 0..50 {
        assert_eq!(logged_in.ask("GET warm").await, "1");
    }

    let mut operator = scene.sharer("PING").await;
    eventually("a stranger beside a shared connection", async || {
        operator.ask("ACL SETUSER default nopass").await;
        scene.share(&mut operator, "GET warm", "1").await;
        operator.ask("ACL SETUSER default >secret").await;
        let mut stranger = scene.client().await;
        for (command, reply) in
            [("GET warm", "-NOAUTH"), ("AUTH app secret", "-WRONGPASS"), ("GET warm", "-NOAUTH")]
        {
            assert_eq!(stranger.ask(command).await, reply);
        }
        let before = scene.shared();
        assert_eq!(operator.ask("GET warm").await, "1");
        scene.shared() > before
    })
    .await;
}
