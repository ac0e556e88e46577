//! `primacy reshard` repairs and moves slots, while writers use other slots and a counter follows the moving ones.

use super::adoption::says;
use super::{CLUSTER, id, load_with, primary, reckon, refused, site_of, status_when};
use crate::harness::{PATIENCE, eventually};
use crate::remedy;
use anyhow::ensure;
use primacy_testbed::{
    LoadOptions, RedisAddress, RedisCluster, RedisServer, ShardedDeployment, ShardedLoad, ShardedOptions,
    key_slot, wait_for,
};
use serde_json::Value;
use std::time::{Duration, Instant};

const KEYS: usize = 600;
/// More members than a server keeps in the order of their arrival.
const MEMBERS: usize = 600;

pub async fn slots_move_and_are_repaired_under_load(mut options: ShardedOptions) {
    options.redis.homes = vec![0, 1];
    let is_valkey = options.redis.program.as_ref().is_some_and(|it| it.to_string_lossy().contains("valkey"));
    options.redis.lines.extend(is_valkey.then(|| "cluster-databases 2".to_owned()));
    let mut d = ShardedDeployment::start(options).await.unwrap();
    d.redis.add_shard(2).await.unwrap();
    d.adopt().await.unwrap();
    d.wait_settled(PATIENCE).await.unwrap();
    says(&when_serving(&d, "").await, "nothing to do");
    let new = d.redis.shards.pop().unwrap();
    let options = LoadOptions { pace: Some(Duration::from_millis(100)), ..ShardedLoad::light("load") };
    let load = load_with(&d, options).await;
    d.redis.shards.push(new);

    a_half_moved_slot_arrives_while_a_standby_is_down(&mut d).await;
    stranded_keys_return_unless_their_values_differ(&d).await;
    a_slot_without_an_owner_goes_to_its_keys(&d).await;
    named_slots_move_with_all_databases(&d, u8::from(is_valkey)).await;
    reckon(&d, load).await;
    a_shard_is_filled_and_drained(&d).await;
}

/// Only the giver still knows of the move, and the receiver has another value for one key.
async fn a_half_moved_slot_arrives_while_a_standby_is_down(d: &mut ShardedDeployment) {
    let (giver, receiver) = (primary(d, 0).await, primary(d, 1).await);
    let keys = fill(giver, 1).await;
    send(receiver, &format!("CLUSTER SETSLOT 1 IMPORTING {}", id(giver).await)).await;
    send(giver, &format!("CLUSTER SETSLOT 1 MIGRATING {}", id(receiver).await)).await;
    let half = keys[..KEYS / 2].join(" ");
    send(giver, &format!("MIGRATE 127.0.0.1 {}  0 5000 REPLACE KEYS {half}", receiver.port())).await;
    send_all(receiver, &["ASKING", &format!("SET {} stale", keys[KEYS - 1])]).await;
    send(receiver, "CLUSTER SETSLOT 1 STABLE").await;
    assert_ne!(site_of(d, 1).await, "west");
    d.redis.shards[1].at("west").unwrap().kill().unwrap();

    let planned = format!("would move slot 1 from {CLUSTER}-1 to {CLUSTER}-2, through the gate");
    says(&when_serving(d, "--dry-run").await, &planned);
    when_serving(d, "").await;
    has_all(receiver, &keys).await;
    let files = std::fs::read_dir(d.cluster.dir()).unwrap().map(|entry| entry.unwrap().path());
    let saved = files.filter(|file| file.extension().is_some_and(|it| it == "resp"));
    let saved: Vec<u8> = saved.flat_map(|file| std::fs::read(file).unwrap()).collect();
    for word in ["RESTORE", &keys[KEYS - 1], "stale"] {
        says(&String::from_utf8_lossy(&saved), word);
    }
    d.redis.shards[1].at_mut("west").unwrap().restart().await.unwrap();
    d.wait_settled(PATIENCE).await.unwrap();
}

async fn stranded_keys_return_unless_their_values_differ(d: &ShardedDeployment) {
    let (owner, holder, tag) = (primary(d, 0).await, primary(d, 1).await, tag(2));
    let members: Vec<String> = (0..MEMBERS).map(|n| format!("m{n}")).collect();
    let set = format!("SADD {tag}set {}", members.join(" "));
    for words in [&set, &format!("SET {tag}both visible")] {
        send(owner, words).await;
    }
    strand(holder, owner, 2, &[&set, &format!("SET {tag}lone value")]).await;
    when_serving(d, "").await;
    assert_eq!(owner.query::<String>(&format!("GET {tag}lone")).await.unwrap(), "value");

    strand(holder, owner, 2, &[&format!("SET {tag}both stale")]).await;
    says(&conflict(d).await, &format!("{tag}both"));
    when_serving(d, "--replace").await;
    assert_eq!(owner.query::<String>(&format!("GET {tag}both")).await.unwrap(), "visible");
    assert_eq!(owner.query::<usize>(&format!("SCARD {tag}set")).await.unwrap(), MEMBERS);
    says(&when_serving(d, "").await, "nothing to do");
}

async fn a_slot_without_an_owner_goes_to_its_keys(d: &ShardedDeployment) {
    let (owner, holder, key) = (primary(d, 0).await, primary(d, 1).await, tag(3));
    strand(holder, owner, 3, &[&format!("SET {key} {key}")]).await;
    for server in d.redis.servers().filter(|server| server.port() != owner.port()).chain([owner]) {
        server.query::<()>("CLUSTER DELSLOTS 3").await.unwrap();
    }
    when_serving(d, "").await;
    has_all(holder, &[key]).await;
}

async fn named_slots_move_with_all_databases(d: &ShardedDeployment, database: u8) {
    let (giver, receiver, key) = (primary(d, 0).await, primary(d, 1).await, tag(11));
    let keys = fill(giver, 10).await;
    let in_database = |words: &str| pipeline(&[&format!("SELECT {database}"), words]);
    let write = in_database(&format!("SET {key} value"));
    eventually("a write", async || Ok(write.exec_async(&mut giver.connection().await?).await?)).await;
    let options = format!("--slots 10-12,20 --to {CLUSTER}-2 --direct -o json");
    let plan = when_serving(d, &format!("{options} --dry-run")).await;
    says(&plan, &format!("would move slots 10-12,20 from {CLUSTER}-1 to {CLUSTER}-2, directly"));
    assert!(serde_json::from_str::<Value>(&when_serving(d, &options).await).unwrap()["changes"].is_array());
    has_all(receiver, &keys).await;
    let (read, mut connection) = (in_database(&format!("GET {key}")), receiver.connection().await.unwrap());
    assert_eq!(read.query_async::<Vec<String>>(&mut connection).await.unwrap(), ["OK", "value"]);
    says(&refused(d, &reshard(d, &format!("--slots 1 --to {CLUSTER}-9")), 2).await, "has no shard");
}

/// The last slot of the second shard moves in both steps.
async fn a_shard_is_filled_and_drained(d: &ShardedDeployment) {
    let (slot, new) = (16_383, format!("{CLUSTER}-3"));
    let (keys, counter) = (fill(primary(d, 1).await, slot).await, tag(slot));
    let mut counted = 0;
    for (goal, shares) in [("--balance", [5461, 5462, 5461]), (&format!("--drain {new}"), [8192, 8192, 0])] {
        let (moving, mut is_done) = (when_serving(d, goal), false);
        let mut moving = std::pin::pin!(moving);
        while !is_done {
            let mut counting = std::pin::pin!(increase(d, &counter));
            let value = tokio::select! {
                value = &mut counting => value,
                _ = &mut moving => {
                    is_done = true;
                    counting.await
                }
            };
            counted += 1;
            assert_eq!(value, counted);
        }
        for (shard, share) in shares.into_iter().enumerate() {
            status_when(d, shard, "the share", |status| status["shard"]["slot_count"] == share).await;
        }
        says(&when_serving(d, goal).await, "nothing to do");
    }
    has_all(primary(d, 1).await, &keys).await;
}

/// Increases a counter through a gate, and follows redirects as a cluster client does.
async fn increase(d: &ShardedDeployment, key: &str) -> u64 {
    let (began, mut address, mut first) = (Instant::now(), d.gate("west").unwrap().to_owned(), "PING");
    loop {
        let gate =
            RedisAddress { credentials: Some(RedisCluster::operator()), ..RedisAddress::new(&address) };
        let mut connection = gate.connect().await.unwrap();
        connection.set_response_timeout(PATIENCE);
        redis::cmd(first).exec_async(&mut connection).await.unwrap();
        let error = match redis::cmd("INCR").arg(key).query_async(&mut connection).await {
            Ok(value) => return value,
            Err(error) => error,
        };
        assert!(began.elapsed() < PATIENCE, "{error}");
        error.redirect_node().unwrap_or_else(|| panic!("{error}")).0.clone_into(&mut address);
        first = if error.code() == Some("ASK") { "ASKING" } else { "PING" };
    }
}

fn reshard(d: &ShardedDeployment, options: &str) -> String {
    let login = format!("--user operator --password-file {}", d.password_file().display());
    format!("reshard {CLUSTER} {login} {options}").trim_end().to_owned()
}

/// The command stops when a gate closes or a primary refuses writes for a moment, and its next run goes on.
async fn when_serving(d: &ShardedDeployment, options: &str) -> String {
    let words = reshard(d, options);
    let run = async || {
        let output = remedy::run_with(&d.cluster.cli(), d.cluster.dir(), &format!("primacy {words}")).await;
        Ok(output.success()?.stdout)
    };
    wait_for(&words, 3 * PATIENCE, run).await.unwrap()
}

/// The message of a run that stops at different values.
async fn conflict(d: &ShardedDeployment) -> String {
    eventually("a conflict", async || {
        let output = d.cli(reshard(d, "").split(' ')).await?;
        ensure!(output.status == Some(1) && output.stderr.contains("--replace"), "{}", output.stderr);
        Ok(output.stderr)
    })
    .await
}

fn tag(slot: u16) -> String {
    (0..u32::MAX).map(|n| format!("{{{n}}}")).find(|tag| key_slot(tag) == slot).unwrap()
}

/// Writes keys whose values are their names.
async fn fill(owner: &RedisServer, slot: u16) -> Vec<String> {
    let tag = tag(slot);
    let keys: Vec<String> = (0..KEYS).map(|n| format!("{tag}{n}")).collect();
    let pairs: Vec<String> = keys.iter().map(|key| format!("{key} {key}")).collect();
    send(owner, &format!("MSET {}", pairs.join(" "))).await;
    keys
}

async fn has_all(owner: &RedisServer, keys: &[String]) {
    assert_eq!(owner.query::<Vec<String>>(&format!("MGET {}", keys.join(" "))).await.unwrap(), keys);
}

/// Writes to a slot of another shard, within an import that is too short for the leader to open its other end.
async fn strand(holder: &RedisServer, owner: &RedisServer, slot: u16, writes: &[&str]) {
    let [open, close] = [format!("IMPORTING {}", id(owner).await), "STABLE".to_owned()]
        .map(|state| format!("CLUSTER SETSLOT {slot} {state}"));
    let writes = writes.iter().flat_map(|write| ["ASKING", write]);
    send_all(holder, &[open.as_str()].into_iter().chain(writes).chain([close.as_str()]).collect::<Vec<_>>())
        .await;
}

async fn send(server: &RedisServer, words: &str) {
    send_all(server, &[words]).await;
}

/// Valkey waits for its standbys, and may give up.
async fn send_all(server: &RedisServer, commands: &[&str]) {
    eventually("the server to accept the commands", async || {
        Ok(pipeline(commands).exec_async(&mut server.connection().await?).await?)
    })
    .await;
}

fn pipeline(commands: &[&str]) -> redis::Pipeline {
    let mut pipeline = redis::pipe();
    for command in commands {
        pipeline.add_command(redis::Cmd::new()).arg(command.split(' ').collect::<Vec<_>>());
    }
    pipeline
}
