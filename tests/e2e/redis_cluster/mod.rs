//! A stock Redis Cluster of three shards at three sites, which the nodes have adopted. East has two of the primaries.

mod adoption;
mod changes;
mod differences;
mod gossip;
mod libraries;
mod page;
mod reshard;
mod restore;
mod slots;
mod tables;
mod versions;

use crate::harness::{BINARY, PATIENCE, eventually};
use anyhow::ensure;
use primacy_testbed::{LoadOptions, RedisServer, ShardedDeployment, ShardedLoad, ShardedOptions, wait_for};
use serde_json::Value;

const CLUSTER: &str = "sessions";
const SITES: [&str; 3] = ["east", "north", "west"];

fn options() -> ShardedOptions {
    ShardedOptions::new(BINARY)
}

async fn ok(d: &ShardedDeployment, words: &str) -> String {
    let output = d.cli(words.split(' ')).await.unwrap().success().unwrap();
    eprintln!("$ {}\n{}{}", output.command, output.stdout, output.stderr);
    output.stdout
}

/// Runs a command that must fail with that exit code, and returns its output.
async fn refused(d: &ShardedDeployment, words: &str, code: i32) -> String {
    let output = d.cli(words.split(' ')).await.unwrap();
    let text = output.stdout + &output.stderr;
    assert_eq!(output.status, Some(code), "{words}: {text}");
    text
}

/// Runs a command when its dry run passes.
async fn when_possible(d: &ShardedDeployment, words: &str) -> String {
    eventually(words, async || d.cli(words.split(' ').chain(["--dry-run"])).await?.success()).await;
    ok(d, words).await
}

/// Writers behind each gate, and a direct writer at each server.
async fn load(d: &ShardedDeployment) -> ShardedLoad {
    load_with(d, ShardedLoad::light("load")).await
}

async fn load_with(d: &ShardedDeployment, options: LoadOptions) -> ShardedLoad {
    let load = ShardedLoad::through_gates(d, &SITES, options).unwrap().with_strays(&d.redis).unwrap();
    goes_on(d, &load, &SITES).await;
    load
}

async fn goes_on(d: &ShardedDeployment, load: &ShardedLoad, sites: &[&str]) {
    if let Err(error) = load.goes_on(sites, 10, PATIENCE).await {
        panic!("{error:#}\n{}", ok(d, "status").await);
    }
}

async fn at_rest(d: &ShardedDeployment, load: &ShardedLoad) {
    d.wait_settled(PATIENCE).await.unwrap();
    goes_on(d, load, &SITES).await;
}

/// All servers agree, no write that a gate acknowledged is missing, and no shard ever had two writers.
async fn reckon(d: &ShardedDeployment, load: ShardedLoad) {
    at_rest(d, &load).await;
    let ledgers = load.stop().await;
    d.redis.wait_whole(PATIENCE).await.unwrap();
    for (shard, ledger) in ledgers.iter().enumerate() {
        ok(d, &format!("history {}", d.redis.shards[shard].group.name())).await;
        assert_eq!(ledger.lost(primary(d, shard).await).await.unwrap().records, []);
        assert_eq!(ledger.joined().unwrap().overlaps(), []);
    }
}

/// The site at which a shard serves.
async fn site_of(d: &ShardedDeployment, shard: usize) -> String {
    eventually("the shard to serve", async || {
        let primary = d.primary(shard).await?;
        ensure!(primary.state == "serving", "{primary:?}");
        Ok(primary.site.unwrap())
    })
    .await
}

async fn primary(d: &ShardedDeployment, shard: usize) -> &RedisServer {
    d.redis.shards[shard].at(&site_of(d, shard).await).unwrap()
}

/// The id of a server in its Redis Cluster.
async fn id(server: &RedisServer) -> String {
    server.query("CLUSTER MYID").await.unwrap()
}

/// Waits until the status of a shard is as wanted, and returns it.
async fn status_when(
    d: &ShardedDeployment,
    shard: usize,
    what: &str,
    holds: impl Fn(&Value) -> bool,
) -> Value {
    wait_for(what, 2 * PATIENCE, async || {
        let status = d.status(shard).await?;
        ensure!(holds(&status), "{status}");
        Ok(status)
    })
    .await
    .unwrap()
}
