//! A server that has diverged is rewound, and then equals its primary. Any doubt or fault leaves it in need of a full copy.

mod load;
mod scene;

use crate::common::DEADLINE;
use crate::conf::PASSWORD;
use futures::StreamExt;
use primacy_core::{Rewind, RewindEnd};
use primacy_testbed::{RedisServer, Tool, wait_for};
use scene::{Scene, stream, tell};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

const MARK: &str = "FUNCTION LOAD REPLACE #!lua\tname=primacy\nredis.register_function('old',function()end)";

#[tokio::test(flavor = "multi_thread")]
async fn long_random_loads_on_redis_7() {
    random_loads(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_random_loads_on_redis_8() {
    random_loads(Some(Tool::Redis8.require())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_random_loads_on_valkey() {
    random_loads(Some(Tool::Valkey.require())).await;
}

/// Few keys meet in many commands. Many keys need several transactions at the primary.
async fn random_loads(program: Option<PathBuf>) {
    let mut scene = Scene::start(program, &[]).await;
    for (seed, (keys, dropped)) in (1..).zip([(8, 1), (8, 300), (60, 20), (60, 600), (900, 3_000)].repeat(3))
    {
        load::write(scene.primary(), 4 * seed, 3_000, keys).await;
        scene.fork().await;
        load::write(scene.member(), 4 * seed + 1, dropped, keys).await;
        load::write(scene.primary(), 4 * seed + 2, 2_000, keys).await;
        let (end, ()) =
            tokio::join!(scene.rewind(|| true), load::write(scene.primary(), 4 * seed + 3, 2_000, keys));
        assert!(matches!(end, RewindEnd::Done { .. }), "seed {seed}: {end:?}");
        assert!(!scene.follow().await, "seed {seed} took a full copy");
        scene.wait_equal().await;
        let info = scene.member().info().await.unwrap();
        let [first, last] = ["repl_backlog_first_byte_offset", "master_repl_offset"]
            .map(|name| info[name].parse::<u64>().unwrap());
        let is_real =
            backlog(scene.member(), first - 1, last).await == backlog(scene.primary(), first - 1, last).await;
        assert!(is_real, "seed {seed}: its backlog has bytes that the primary never sent");
        assert_eq!(info["repl_backlog_size"], (32 << 20).to_string());
    }
}

/// A replica of Redis 8 that runs `HPERSIST` late loses the field.
#[tokio::test(flavor = "multi_thread")]
async fn long_a_field_that_was_made_to_last_survives_its_former_time() {
    let mut scene = Scene::start(Some(Tool::Redis8.require()), &[]).await;
    scene.fork().await;
    tell(scene.member(), "SET k 1").await;
    let mut commands = redis::pipe();
    for words in ["HSETEX h PX 50 FIELDS 2 lasts 1 ends 1", "HPERSIST h FIELDS 1 lasts"] {
        commands.add_command(redis::Cmd::new().arg(words.split(' ').collect::<Vec<_>>()).clone());
    }
    commands.atomic().exec_async(&mut scene.primary().connection().await.unwrap()).await.unwrap();
    let has_passed = async || {
        anyhow::ensure!(!scene.primary().query::<bool>("HEXISTS h ends").await?, "the other field is there");
        Ok(())
    };
    wait_for("the time to pass", DEADLINE, has_passed).await.unwrap();
    assert!(matches!(scene.rewind(|| true).await, RewindEnd::Done { keys: 2, .. }));
    assert!(!scene.follow().await);
    scene.wait_equal().await;
}

async fn backlog(server: &RedisServer, from: u64, to: u64) -> Vec<u8> {
    let (mut chunks, mut bytes, length) = (stream(server, from).await, Vec::new(), (to - from) as usize);
    while bytes.len() < length {
        bytes.extend(chunks.next().await.unwrap().unwrap());
    }
    bytes.truncate(length);
    bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn long_each_doubt_ends_in_a_full_copy() {
    for (of_member, of_primary, reason) in [
        ("FLUSHDB", "PING", "the command FLUSHDB"),
        ("SET k 2", "SORT l BY k STORE k", "the command SORT"),
        ("SET k 2", "SWAPDB 0 1", "the command SWAPDB"),
        ("SET k 2", "SETRANGE k 17000000 x", "a key that differs is larger than 16 MiB"),
        (
            "CONFIG SET repl-backlog-size 1;EVAL for\ti=1,9999\tdo\tredis.call('incr','k')end 0",
            "PING",
            "its backlog no longer has",
        ),
        // These keys are in no stream.
        ("SET k 2;DEBUG POPULATE 3", "PING", "another number of keys"),
        ("SET k 2;DEBUG POPULATE 1", "RPUSH key:0 x", "it has refused a command"),
    ] {
        let mut scene = Scene::start(None, &[]).await;
        tell(scene.primary(), "RPUSH l 1").await;
        scene.fork().await;
        for command in of_member.split(';') {
            tell(scene.member(), command).await;
        }
        tell(scene.primary(), of_primary).await;
        let end = scene.rewind(|| true).await;
        assert!(matches!(&end, RewindEnd::GivenUp(why) if why.contains(reason)), "{reason}: {end:?}");
        let is_untouched =
            !scene.member().info_field("master_replid").await.unwrap().starts_with(Rewind::ID_PREFIX);
        assert_eq!(is_untouched, !of_member.contains("DEBUG"), "{reason}");
        assert!(scene.follow().await, "{reason}: it took no full copy");
        scene.wait_equal().await;
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Victim {
    Node,
    Member,
    Primary,
}

/// The member has its former data, or that of the primary, or shows that it is half rewound. That holds for its files too.
#[tokio::test(flavor = "multi_thread")]
async fn long_no_kill_at_any_step_leaves_a_mixture_that_passes_for_data() {
    for victim in [Victim::Node, Victim::Member, Victim::Primary] {
        let mut mixtures = 0;
        for step in 0.. {
            let mut scene = Scene::start(None, &["appendonly yes", "appendfsync always"]).await;
            let [former, wanted] = diverge(&mut scene).await;
            let (steps, pid) = (
                Arc::new(AtomicUsize::new(0)),
                scene.group.servers[usize::from(victim == Victim::Member)].process().pid(),
            );
            let taken = steps.clone();
            let end = scene
                .rewind(move || {
                    let present = taken.fetch_add(1, Ordering::Relaxed);
                    if present == step && victim != Victim::Node {
                        let pid = rustix::process::Pid::from_raw(pid.cast_signed()).unwrap();
                        rustix::process::kill_process(pid, rustix::process::Signal::KILL).unwrap();
                    }
                    present < step || victim != Victim::Node
                })
                .await;
            if victim == Victim::Member && steps.load(Ordering::Relaxed) > step {
                scene.group.servers[1].restart().await.unwrap();
                wait_for("its log", DEADLINE, async || scene.member().query::<u64>("DBSIZE").await)
                    .await
                    .unwrap();
            }
            // What the member has received is applied by now, and nothing more arrives.
            tell(scene.member(), "REPLICAOF 127.0.0.1 1").await;
            let (data, id) = (
                load::digest(scene.member()).await.unwrap(),
                scene.member().info_field("master_replid").await.unwrap(),
            );
            let is_marked = data.iter().any(|line| line.contains(Rewind::ID_PREFIX));
            let case = format!("{victim:?} at step {step}: {end:?}");
            assert!(data == former || data == wanted || is_marked, "{case}");
            assert!(data == wanted || matches!(end, RewindEnd::GivenUp(_)), "{case}");
            assert!(!is_marked || victim == Victim::Member || id.starts_with(Rewind::ID_PREFIX), "{case}");
            mixtures += usize::from(is_marked);
            if victim != Victim::Primary {
                assert!(scene.follow().await || data == wanted, "{case}: it took no full copy");
                scene.wait_equal().await;
            }
            if steps.load(Ordering::Relaxed) <= step {
                assert!(matches!(end, RewindEnd::Done { .. }) && mixtures > 1, "{case}: {mixtures} mixtures");
                break;
            }
        }
    }
}

/// A fence that was sent into a cut arrives when the cut ends, and closes the connections of the nodes. With one thread, the
/// node learns of that only from its next request.
#[tokio::test]
async fn long_a_late_fence_at_any_step_costs_no_full_copy() {
    let mut scene = Scene::start(None, &[]).await;
    let kill = format!("CLIENT KILL USER {} TYPE normal\r\n", scene.group.access.username.as_ref().unwrap());
    for step in 0.. {
        diverge(&mut scene).await;
        let steps = Arc::new(AtomicUsize::new(0));
        let (taken, kill, port) = (steps.clone(), kill.clone(), scene.member().port());
        let goes_on = move || {
            if taken.fetch_add(1, Ordering::Relaxed) == step {
                let (mut socket, mut reply) = (TcpStream::connect(("127.0.0.1", port)).unwrap(), [0; 2]);
                socket.write_all(kill.as_bytes()).and_then(|()| socket.read_exact(&mut reply)).unwrap();
                assert_eq!(&reply, b":1", "step {step}");
            }
            true
        };
        let end = scene.rewind(goes_on).await;
        assert!(matches!(end, RewindEnd::Done { .. }), "step {step}: {end:?}");
        assert!(!scene.follow().await, "step {step} took a full copy");
        if steps.load(Ordering::Relaxed) <= step {
            break;
        }
    }
    scene.wait_equal().await;
}

/// An order to follow that was sent into a cut arrives after it, over a connection that its node has given up.
#[tokio::test]
async fn long_a_late_order_to_follow_costs_no_full_copy() {
    let mut scene = Scene::start(None, &[]).await;
    diverge(&mut scene).await;
    let mut late = TcpStream::connect(("127.0.0.1", scene.member().port())).unwrap();
    let (user, mut reply) = (scene.group.access.username.as_ref().unwrap(), [0; 5]);
    late.write_all(format!("AUTH {user} {PASSWORD}\r\n").as_bytes()).unwrap();
    late.read_exact(&mut reply).unwrap();
    assert_eq!(&reply, b"+OK\r\n");
    let steps = AtomicUsize::new(0);
    let goes_on = move || {
        if steps.fetch_add(1, Ordering::Relaxed) > 2 {
            // Fails once the member has closed the connection.
            let _ = (&late).write_all(b"REPLICAOF 127.0.0.1 1\r\n");
        }
        true
    };
    let end = scene.rewind(goes_on).await;
    assert!(matches!(end, RewindEnd::Done { .. }) && !scene.follow().await, "{end:?}");
}

/// Returns the data of the member and of the primary. No key expires soon.
async fn diverge(scene: &mut Scene) -> [Vec<String>; 2] {
    for command in ["MSET a 1 b 1 c 1", "RPUSH l 1 2", MARK] {
        tell(scene.primary(), command).await;
    }
    scene.fork().await;
    for (server, commands) in [
        (scene.member(), "INCR a;DEL b;LPOP l;SET d 1"),
        (scene.primary(), "INCR c;RENAME a e;RPUSH l 3;FUNCTION FLUSH"),
    ] {
        for command in commands.split(';') {
            tell(server, command).await;
        }
    }
    [load::digest(scene.member()).await.unwrap(), load::digest(scene.primary()).await.unwrap()]
}
