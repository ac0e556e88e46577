//! An operator adopts a running Redis Cluster from one address, changes its shards, and gives it back.

use super::{CLUSTER, SITES, differences, id, ok, primary, refused, status_when, when_possible};
use crate::adoption::{edit_as_printed, state_of};
use crate::harness::{PATIENCE, eventually};
use anyhow::ensure;
use futures::future::join_all;
use primacy_testbed::{
    Credentials, RedisAddress, RedisCluster, RedisServer, ShardedDeployment, ShardedOptions, http, wait_for,
};
use serde_json::{Value, json};

const PASSWORD: &str = "s3cret-app";
/// A key of slot 0, which is the first that a resharding moves.
pub const FIRST_KEY: &str = "{3560}first";

pub async fn a_cluster_is_adopted_from_one_address_named_as_a_whole_and_given_back_as_it_was(
    options: ShardedOptions,
) {
    let d = start(options, &[0, 1]).await;
    let login = RedisCluster::operator();
    let state = || join_all(d.redis.servers().map(|server| state_of(server.address(), &login)));
    let before = state().await;
    let without_sites = format!("{} --from {}", words(&d, "adopt", CLUSTER), any(&d).address());
    says(&refused(&d, &without_sites, 2).await, "--site 127.0.0.1=SITE");
    says(
        &refused(&d, &format!("{without_sites} --site 127.0.0.1=east"), 3).await,
        "a replica at another site",
    );
    says(&refused(&d, &format!("{} --dry-run", adopt_from(&d)), 3).await, "would write");
    assert!(!d.groups_toml().exists());
    adopt(&d).await;
    for (command, answer) in [("SLOTS", "OK"), ("FAILOVER", "no permissions")] {
        says(
            &any(&d).query::<String>(&format!("ACL DRYRUN default CLUSTER {command}")).await.unwrap(),
            answer,
        );
    }
    // Only Redis 8 knows this command.
    if let Ok(answer) = any(&d).query::<String>("ACL DRYRUN operator CLUSTER MIGRATION IMPORT 0 0").await {
        says(&answer, "no permissions");
    }
    is_shown_as_one(&d).await;
    // A second run finds nothing to do, and leaves the logins of the leader alone.
    let again: Value = serde_json::from_str(&ok(&d, &format!("{} -o json", adopt_from(&d))).await).unwrap();
    assert_eq!(again["steps"], json!([]));

    assert_eq!(ok(&d, &format!("pause {CLUSTER}")).await.matches("is paused").count(), 2);
    assert_eq!(ok(&d, &format!("resume {CLUSTER}")).await.matches("no longer paused").count(), 2);
    // A switchover may be rolled back while a process stalls, and the command skips the shards that have moved.
    let moved = async || d.cli(["switchover", CLUSTER, "--to", "west"]).await?.success();
    eventually("all shards to be at west", moved).await;
    d.wait_settled(PATIENCE).await.unwrap();
    says(&ok(&d, &format!("status {CLUSTER}")).await, "primaries: 2 at west");
    let skipped = wait_for("a failover that finds nothing to do", PATIENCE, async || {
        let text = d.cli(["failover", CLUSTER, "--dry-run"]).await?.success()?.stdout;
        ensure!(text.matches("nothing is moved").count() == 2, "{text}");
        Ok(())
    });
    skipped.await.unwrap();
    says(&refused(&d, "pause session", 2).await, "there is no group session");

    release(&d, CLUSTER).await;
    d.redis.wait_whole(PATIENCE).await.unwrap();
    for ((settings, users), (settings_before, users_before)) in state().await.into_iter().zip(before) {
        let changed: Vec<_> =
            settings.iter().filter(|(name, value)| settings_before[*name] != **value).collect();
        assert_eq!((changed, users), (vec![], users_before));
    }
    d.redis.shards[0].primary().await.unwrap().query::<()>(&format!("SET {FIRST_KEY} 1")).await.unwrap();
}

pub async fn a_shard_comes_and_goes_and_redis_fails_over_by_itself_after_a_release(options: ShardedOptions) {
    // The failover of Redis needs the votes of two other shards.
    let mut d = start(options, &[0, 1, 2]).await;
    adopt(&d).await;
    write(&d, 0, &format!("SET {FIRST_KEY} 1")).await;
    differences::all_shards_get_a_user_and_a_function(&d).await;
    d.redis.add_shard(2).await.unwrap();
    adopt(&d).await;
    differences::the_remedy_prepares_a_new_shard(&d, 3).await;
    move_slot(&d, 0, 3).await;
    status_when(&d, 3, "the slot to arrive", |status| status["shard"]["slots"] == "0").await;
    gate_leads(&d, &d.shard_gate("west", 0).unwrap(), 3).await;
    let port_of_last = d.shard_gate("west", 3).unwrap();
    let last = format!("{CLUSTER}-4");
    says(&refused(&d, &words(&d, "release", &last), 3).await, "still has slot 0");
    when_possible(&d, &format!("switchover {last}")).await;
    let last_primary = primary(&d, 3).await.port();
    move_slot(&d, 3, 1).await;
    status_when(&d, 3, "the shard to be empty", |status| {
        status["shard"]["slot_count"] == 0
            && status["shard"]["moves"] == json!([])
            && status["assessment"]["condition"] != "outage"
    })
    .await;
    release(&d, &last).await;
    gate_leads(&d, &port_of_last, 1).await;
    let gone = d.redis.shards.pop().unwrap();
    let mut servers: Vec<_> = gone.group.servers().collect();
    servers.sort_by_key(|server| server.port() == last_primary);
    for server in servers {
        d.redis.redis_cli(&["--cluster", "del-node", any(&d).address(), &id(server).await]).await.unwrap();
    }
    std::fs::write(d.groups_toml(), d.redis.toml(&[])).unwrap();
    eventually("no finding", async || d.cli(["status", CLUSTER, "--check"]).await?.success()).await;

    release(&d, CLUSTER).await;
    d.redis.wait_whole(PATIENCE).await.unwrap();
    let shard = &d.redis.shards[1];
    shard.primary().await.unwrap().kill().unwrap();
    wait_for("the failover of Redis", 3 * PATIENCE, async || {
        let read = format!("GET {FIRST_KEY}");
        let answers = join_all(shard.group.servers().map(|server| server.query::<u64>(&read))).await;
        ensure!(answers.iter().any(|answer| matches!(answer, Ok(1))), "{answers:?}");
        Ok(())
    })
    .await
    .unwrap();
}

/// Waits until the gate at west has the first key at the port of that shard, and `from` leads there.
async fn gate_leads(d: &ShardedDeployment, from: &str, shard: usize) {
    let (to, read) = (d.shard_gate("west", shard).unwrap(), format!("GET {FIRST_KEY}"));
    let login = Credentials { username: "default".to_owned(), password: PASSWORD.to_owned() };
    let [first, last] =
        [from, &to].map(|at| RedisAddress { credentials: Some(login.clone()), ..RedisAddress::new(at) });
    eventually("the gate to lead to the key", async || {
        ensure!(last.query::<u64>(&read).await? == 1);
        let answer = first.query::<u64>(&read).await.map_err(|error| format!("{error:#}"));
        ensure!(answer == Ok(1) || answer.as_ref().is_err_and(|moved| moved.contains(&to)), "{answer:?}");
        Ok(())
    })
    .await;
}

/// Moves the lowest slot of one shard to another.
pub async fn move_slot(d: &ShardedDeployment, from: usize, to: usize) {
    d.wait_settled(PATIENCE).await.unwrap();
    d.redis.wait_whole(PATIENCE).await.unwrap();
    let (from, to) = (id(primary(d, from).await).await, id(primary(d, to).await).await);
    let words = format!(
        "--cluster reshard {} --cluster-from {from} --cluster-to {to} --cluster-slots 1 --cluster-yes",
        any(d).address()
    );
    d.redis.redis_cli(&words.split(' ').collect::<Vec<_>>()).await.unwrap();
}

pub async fn write(d: &ShardedDeployment, shard: usize, words: &str) {
    eventually("a write", async || primary(d, shard).await.query::<()>(words).await).await;
}

#[track_caller]
pub fn says(text: &str, words: &str) {
    assert!(text.contains(words) && !text.contains("s3cret"), "{words:?} in\n{text}");
}

/// The servers have a password.
async fn start(mut options: ShardedOptions, homes: &[usize]) -> ShardedDeployment {
    options.redis.homes = homes.to_vec();
    options.redis.lines =
        vec![format!("requirepass {PASSWORD}\nmasterauth {PASSWORD}\ncluster-node-timeout 12000")];
    ShardedDeployment::start(options).await.unwrap()
}

/// The first run writes groups.toml, and names the lines that the servers need.
async fn adopt(d: &ShardedDeployment) {
    let output = d.cli(adopt_from(d).split(' ').chain(["-o", "json"])).await.unwrap();
    says(&output.stderr, "refused by rule files");
    edit_files(&output.stdout);
    says(&ok(d, &words(d, "adopt", CLUSTER)).await, "sessions is adopted\n");
    d.wait_settled(PATIENCE).await.unwrap();
}

async fn release(d: &ShardedDeployment, name: &str) {
    edit_files(&when_possible(d, &format!("{} -o json", words(d, "release", name))).await);
    says(&ok(d, &words(d, "release", name)).await, &format!("{name} is released\n"));
}

async fn is_shown_as_one(d: &ShardedDeployment) {
    eventually("all displays to show the slots", async || {
        let status: Value = d.cli(["status", CLUSTER, "-o", "json"]).await?.success()?.json()?;
        let (sum, shard) = (&status["redis_clusters"][0], &status["groups"][1]["shard"]);
        ensure!(sum["slots_served"] == 16_384 && shard["slots"] == "8192-16383", "{sum} {shard}");
        let leader = d.cluster.node(status["leader"]["id"].as_u64().unwrap_or_default())?;
        for (path, words) in [
            ("/", "Redis Clusters"),
            ("/group?name=sessions", "0-8191"),
            ("/metrics", "primacy_redis_cluster_slots_served{redis_cluster=\"sessions\"} 16384"),
        ] {
            let body = http::get(leader.http(), path, PATIENCE).await?.body;
            ensure!(body.contains(words), "{words} in {body}");
        }
        let text = d.cli(["status", CLUSTER]).await?.stdout;
        ensure!(
            text.contains("slowest shard would take: process killed") && text.contains("if west is lost"),
            "{text}"
        );
        let text = d.cli(["status"]).await?.stdout;
        ensure!(text.contains("if west is lost: the primary goes on (2 shards)"), "{text}");
        ensure!(
            text.contains("Redis Cluster sessions: 2 shards with 16,384 of 16,384 slots served"),
            "{text}"
        );
        Ok(())
    })
    .await;
}

fn edit_files(report: &str) {
    for file in serde_json::from_str::<Value>(report).unwrap()["files"].as_array().unwrap() {
        edit_as_printed(file, PASSWORD);
    }
}

fn adopt_from(d: &ShardedDeployment) -> String {
    let at = |site: &'static str| d.redis.at(site).map(move |server| format!("{}={site}", server.address()));
    let sites: Vec<String> = SITES.into_iter().flat_map(at).collect();
    format!("{} --from {} --site {}", words(d, "adopt", CLUSTER), any(d).address(), sites.join(","))
}

fn words(d: &ShardedDeployment, command: &str, name: &str) -> String {
    let files = [d.groups_toml(), d.cluster.nodes()[0].dir().join("node.toml"), d.password_file()];
    let [groups, node, password] = files.map(|file| file.display().to_string());
    format!("{command} {name} -f {groups} -c {node} --user operator --password-file {password}")
}

fn any(d: &ShardedDeployment) -> &RedisServer {
    d.redis.shards[0].at("north").unwrap()
}
