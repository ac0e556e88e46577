//! Each shard has a backup of its own, and gets its keys back from it.

use super::adoption::{FIRST_KEY, move_slot, says, write};
use super::{CLUSTER, ok, primary, refused, status_when, when_possible};
use crate::harness::{self, PATIENCE, eventually};
use anyhow::ensure;
use primacy_testbed::{RedisOptions, RedisServer, ShardedDeployment, ShardedOptions, key_slot, ports};
use serde_json::Value;
use std::collections::BTreeSet;

/// The number of members of a set that is large enough to be restored in pieces.
const LARGE: u64 = 30_000;

pub async fn keys_come_back_into_their_shards_or_into_files_also_after_a_resharding(
    mut options: ShardedOptions,
) {
    let mut plain = harness::options();
    plain.member_program.clone_from(&options.redis.program);
    let dir = plain.back_up(&"a".repeat(64)).unwrap();
    (options.cluster.node_toml, options.settings) = (plain.cluster.node_toml, plain.group_settings);
    options.settings.push("failover = \"manual\"".to_owned());
    options.redis.homes = vec![0, 1];
    let d = ShardedDeployment::start_serving(options).await.unwrap();
    for key in (0..20).map(|n| format!("user:{n}")).chain([FIRST_KEY.to_owned()]) {
        write(&d, usize::from(key_slot(&key) >= 8_192), &format!("SET {key} old")).await;
    }
    let members: Vec<_> = (0..LARGE).map(|n| format!("member-{n:040}")).collect();
    write(&d, 0, &format!("SADD big {}", members.join(" "))).await;
    let before = keys(&d).await;
    for shard in [0, 1] {
        status_when(&d, shard, "a base", |status| status["backup"]["windows"][0].is_object()).await;
        write(&d, shard, "FLUSHALL").await;
    }
    write(&d, 1, "SET a newer").await;

    let restore = |name: &str, way: &str| format!("restore {CLUSTER}{name} --before FLUSHALL {way}");
    says(&refused(&d, &restore("", "--in-place"), 3).await, "add --keys '*' --prune");
    let done = when_possible(&d, &restore("", "--in-place --keys * --prune -o json")).await;
    assert!(!done.contains("\"dry_run\":true"), "{done}");
    has_keys(&d, &before).await;
    assert_eq!(primary(&d, 0).await.query::<u64>("SCARD big").await.unwrap(), LARGE);
    let [first, last] = &reports(&done)[..] else { panic!("{done}") };
    assert_eq!(last["set_aside"]["writes"], 2, "{last}");
    ok(&d, &format!("restore {CLUSTER}-2 --undo {}", last["id"])).await;
    has_keys(&d, &[before[0].clone(), vec!["a".to_owned()]]).await;

    ok(&d, &restore("", &format!("--files {}", dir.path().display()))).await;
    let mut started = RedisOptions::new("restored", dir.path().join("sessions-1"));
    started
        .config
        .push(format!("appendonly yes\ncluster-enabled yes\ncluster-port {}", ports::free().unwrap()));
    // An adopted server loads these files again at each start, and is fenced then.
    started.config.push("min-replicas-to-write 1000000".to_owned());
    started.program = plain.member_program;
    let server = RedisServer::start(started).await.unwrap();
    assert_eq!(keys_of(&server).await, before[0]);
    says(&server.query::<String>("CLUSTER NODES").await.unwrap(), " connected 0-8191\n");
    server.query::<()>("CONFIG SET min-replicas-to-write 0").await.unwrap();
    says(&refused(&d, &restore("-1", &format!("--into {}", server.address())), 3).await, "cluster mode");

    keys_follow_a_slot_that_has_moved(&d, &before, &first["id"]).await;
    one_failover_replaces_all_lost_primaries(&d).await;
}

/// The first shard has its keys of `before`, by the restore `first`. The second one has only the key `a`.
async fn keys_follow_a_slot_that_has_moved(d: &ShardedDeployment, before: &[Vec<String>; 2], first: &Value) {
    move_slot(d, 0, 1).await;
    for (shard, slots) in [(0, "1-8191"), (1, "0,8192-16383")] {
        status_when(d, shard, "the slot to move", |status| status["shard"]["slots"] == slots).await;
    }
    let newer = format!("{FIRST_KEY}-newer");
    write(d, 1, &format!("MSET {FIRST_KEY} changed {newer} 1")).await;
    let value = async || primary(d, 1).await.query::<String>(&format!("GET {FIRST_KEY}")).await.unwrap();
    let stayed: Vec<_> = before[0].iter().filter(|key| *key != FIRST_KEY).cloned().collect();
    let sorted = |keys: &[&str]| {
        keys.iter().map(|key| (*key).to_owned()).collect::<BTreeSet<_>>().into_iter().collect()
    };
    let restore = |name: &str| {
        format!("restore {CLUSTER}{name} --before FLUSHALL --in-place --keys * --prune --again -o json")
    };

    // The keys of the other slots of the receiver stay as they are.
    let parts = reports(&when_possible(d, &restore("-1")).await);
    has_keys(d, &[stayed.clone(), sorted(&["a", FIRST_KEY])]).await;
    assert_eq!(value().await, "old");
    assert_eq!(parts[1]["source"], format!("{CLUSTER}-1"));
    assert_eq!(parts[1]["slots"], "0");
    write(d, 1, "DEL a").await;
    ok(d, &format!("restore {CLUSTER}-2 --undo {}", parts[1]["id"])).await;
    has_keys(d, &[stayed.clone(), sorted(&[FIRST_KEY, &newer])]).await;
    assert_eq!(value().await, "changed");

    ok(d, &format!("restore {CLUSTER}-1 --undo {first}")).await;
    has_keys(d, &[Vec::new(), Vec::new()]).await;

    ok(d, &restore("")).await;
    let received: Vec<_> = before[1].iter().map(String::as_str).chain([FIRST_KEY]).collect();
    has_keys(d, &[stayed, sorted(&received)]).await;
}

fn reports(output: &str) -> Vec<Value> {
    output.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

async fn one_failover_replaces_all_lost_primaries(d: &ShardedDeployment) {
    d.wait_settled(PATIENCE).await.unwrap();
    d.redis.wait_whole(PATIENCE).await.unwrap();
    let before = keys(d).await;
    for server in [primary(d, 0).await, primary(d, 1).await] {
        server.kill().unwrap();
    }
    for shard in [0, 1] {
        status_when(d, shard, "the shard to wait for an operator", |status| {
            status["blocked"].is_object() && status["assessment"]["writes"] == "fail"
        })
        .await;
    }
    when_possible(d, &format!("failover {CLUSTER}")).await;
    has_keys(d, &before).await;
}

/// A restore removes its marks after its end.
async fn has_keys(d: &ShardedDeployment, wanted: &[Vec<String>; 2]) {
    eventually("these keys and no others", async || {
        let found = keys(d).await;
        ensure!(found == *wanted, "{found:?}");
        Ok(())
    })
    .await;
}

async fn keys(d: &ShardedDeployment) -> [Vec<String>; 2] {
    [keys_of(primary(d, 0).await).await, keys_of(primary(d, 1).await).await]
}

async fn keys_of(server: &RedisServer) -> Vec<String> {
    let mut keys: Vec<String> = eventually("the keys", || server.query("KEYS *")).await;
    keys.sort();
    keys
}
