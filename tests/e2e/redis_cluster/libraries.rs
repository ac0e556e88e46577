//! The cluster clients of six libraries, with their defaults, at the gates of a Redis Cluster.

use super::{CLUSTER, options};
use crate::harness::{PATIENCE, eventually};
use anyhow::{Context, Result, ensure};
use primacy_testbed::{Process, ShardedDeployment, Tool, key_slot, on_loopback, programs, wait_for};
use redis::TypedCommands;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant, UNIX_EPOCH};

const PROGRAMS: [&str; 5] =
    ["cluster-redis-py", "cluster-ioredis", "cluster-go-redis", "cluster-jedis", "cluster-lettuce"];
/// The number of keys in a row that is enough to reach each shard.
const ROUND: usize = 15;
const PAUSE: Duration = Duration::from_millis(5);
const WRITES_MAX: u64 = 100_000;
/// A client that keeps the address of a lost server stalls for 40 s or more.
const STALL_MS: u64 = 30_000;

#[tokio::test(flavor = "multi_thread")]
async fn heavy_six_libraries_notice_no_switchover_and_outlive_a_site() {
    Tool::Clients.require();
    let d = ShardedDeployment::start_serving(options()).await.unwrap();
    gates_show_replicas_and_each_other(&d).await;
    let mut all = vec![Application::redis_rs(&d)];
    // redis-py forgets its seeds, and loses its gate with the site.
    for (name, site) in PROGRAMS.into_iter().zip(["east", "west", "north", "west", "north"]) {
        all.push(Application::program(&d, name, site));
    }
    // Loading the libraries takes seconds of CPU time, in which their first attempts may time out.
    go_on(&all, 3 * PATIENCE).await;
    let errors = || all.iter().map(|one| (one.name, one.output().1)).collect::<Vec<_>>();
    let at_start = errors();
    // Each shard switches seven times or more, and all end at east.
    for site in ["west", "east", "north"].into_iter().cycle().take(8) {
        d.wait_settled(PATIENCE).await.unwrap();
        eventually("the switchovers", async || d.cli(["switchover", CLUSTER, "--to", site]).await?.success())
            .await;
        go_on(&all, PATIENCE).await;
        assert_eq!(errors(), at_start);
    }
    d.wait_settled(PATIENCE).await.unwrap();
    let lost_at_ms = programs::now_ms();
    d.kill_site("east").unwrap();
    go_on(&all, PATIENCE).await;
    let serving_at_ms = eventually("the failovers", async || all_serving_at_ms(&d, lost_at_ms).await).await;
    eprintln!("all new primaries serve {} ms after the loss of the site", serving_at_ms - lost_at_ms);
    // This round begins after that moment for certain.
    go_on(&all, PATIENCE).await;

    let (written, mut keys) = (all.iter().map(Application::output).collect::<Vec<_>>(), BTreeSet::new());
    for (index, shard) in d.redis.shards.iter().enumerate() {
        let found = wait_for("the keys of a new primary", PATIENCE, async || {
            shard.at(&d.primary(index).await?.site.unwrap_or_default())?.query::<Vec<String>>("KEYS *").await
        });
        keys.extend(found.await.unwrap());
    }
    for (Application { name, .. }, (acks, errors)) in all.iter().zip(written) {
        let lost: Vec<_> =
            acks.iter().map(|ack| format!("{name}:{}", ack.n)).filter(|key| !keys.contains(key)).collect();
        assert!(lost.is_empty(), "{lost:?}");
        let pauses = acks
            .windows(2)
            .filter(|pair| pair[1].at_ms > lost_at_ms)
            .map(|pair| pair[1].at_ms.saturating_sub(pair[0].at_ms));
        eprintln!("{name}: {} writes, none for {:?} ms; {errors:?}", acks.len(), pauses.max());
        let delays_ms = first_acks_ms(&d, name, &acks, serving_at_ms);
        let (next_ms, all_ms) = (delays_ms.iter().min().unwrap(), delays_ms.iter().max().unwrap());
        eprintln!("{name}: back {next_ms} ms after the new primaries, at every shard after {all_ms} ms");
        assert!(*all_ms < STALL_MS, "{name} stalled: {delays_ms:?} ms");
    }
}

/// Each server that a client of east is shown leads it back to east.
async fn gates_show_replicas_and_each_other(d: &ShardedDeployment) {
    let connect =
        |address: &str| redis::Client::open(on_loopback(format!("redis://{address}")))?.get_connection();
    let servers = |address: &str| -> Result<Vec<String>> {
        let nodes: String = redis::cmd("CLUSTER").arg("NODES").query(&mut connect(address)?)?;
        Ok(nodes.lines().filter_map(|line| Some(line.split([' ', '@']).nth(1)?.to_owned())).collect())
    };
    let shown = eventually("the gates to know each other", async || {
        let shown = servers(d.gate("east")?)?;
        ensure!(shown.len() == 8, "{shown:?}");
        for address in &shown {
            ensure!(servers(address)? == shown, "{address}");
        }
        Ok(shown)
    })
    .await;
    assert_eq!(shown[0], d.shard_gate("east", 0).unwrap());
    let mut subscriber = connect(&shown[1]).unwrap();
    let mut subscriber = subscriber.as_pubsub();
    subscriber.subscribe("news").unwrap();
    let mut subscribers = 0;
    for (index, address) in shown.iter().enumerate() {
        let mut server = connect(address).unwrap();
        subscribers +=
            redis::cmd("PUBSUB").arg(&["NUMSUB", "news"]).query::<(String, u64)>(&mut server).unwrap().1;
        // The key is one of the last shard.
        let redirect = server.get("a").err().map(|error| error.redirect_node().unwrap().0.to_owned());
        assert_eq!(redirect.as_ref(), (index / 2 != 2).then_some(&shown[4]), "{address}");
    }
    assert_eq!(subscribers, 1);
}

/// When the last shard opened its new primary. An application sends one write at a time, so any shard holds it up.
async fn all_serving_at_ms(d: &ShardedDeployment, lost_at_ms: u64) -> Result<u64> {
    let mut last_ms = lost_at_ms;
    for shard in &d.redis.shards {
        let history = d.cli(["history", shard.group.name(), "-o", "json"]).await?.success()?.stdout;
        let since_loss = history.lines().filter_map(opened_at_ms).filter(|at_ms| *at_ms >= lost_at_ms).min();
        last_ms = last_ms.max(since_loss.context(history)?);
    }
    Ok(last_ms)
}

/// When the transition in a line of `history` opened a new primary, if it did.
fn opened_at_ms(line: &str) -> Option<u64> {
    let transition: Value = serde_json::from_str(line).unwrap();
    let at = humantime::parse_rfc3339(transition["opened_at"].as_str()?).unwrap();
    let at_ms = at.duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
    (transition["outcome"] != "rolled_back").then_some(at_ms)
}

/// For each shard, the time from `since_ms` until it next acknowledged a write of that application.
fn first_acks_ms(d: &ShardedDeployment, name: &str, acks: &[Ack], since_ms: u64) -> Vec<u64> {
    let delays = d.redis.shards.iter().map(|shard| {
        let is_here = |ack: &&Ack| shard.slots.contains(&key_slot(&format!("{name}:{}", ack.n)));
        acks.iter().filter(is_here).find_map(|ack| ack.at_ms.checked_sub(since_ms)).unwrap()
    });
    delays.collect()
}

/// Waits until each application has written a round without a failure, which began after this call.
async fn go_on(all: &[Application], patience: Duration) {
    let before: Vec<_> = all.iter().map(|one| one.output().0.len()).collect();
    for (one, before) in all.iter().zip(before) {
        wait_for(&format!("{} to write", one.name), patience, async || {
            let (acks, errors) = one.output();
            let is_whole = |round: &[Ack]| round[ROUND].n - round[0].n == ROUND as u64;
            ensure!(acks[before..].windows(ROUND + 1).any(is_whole), "{errors:?}");
            Ok(())
        })
        .await
        .unwrap();
    }
}

#[derive(Deserialize)]
struct Ack {
    n: u64,
    at_ms: u64,
}

/// tests/support/clients/README.md says what it sends and prints. Dropping it ends it.
struct Application {
    name: &'static str,
    log: PathBuf,
    _process: Option<Process>,
    _thread: Option<Sender<()>>,
}

impl Application {
    fn program(d: &ShardedDeployment, name: &'static str, site: &str) -> Application {
        let spec = programs::spec(name, &[d.gate(site).unwrap(), CLUSTER, name], d.cluster.dir()).unwrap();
        Application { name, _process: Some(Process::start(&spec).unwrap()), log: spec.log, _thread: None }
    }

    fn redis_rs(d: &ShardedDeployment) -> Application {
        let (name, url) = ("cluster-redis-rs", on_loopback(format!("redis://{}", d.gate("west").unwrap())));
        let (log, (thread, end)) = (d.cluster.dir().join(format!("{name}.log")), channel());
        let (mut file, deadline) = (File::create(&log).unwrap(), Instant::now() + 10 * PATIENCE);
        std::thread::spawn(move || {
            let client = redis::cluster::ClusterClient::new([url]).unwrap();
            let goes_on = |_: &u64| {
                end.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) && Instant::now() < deadline
            };
            let mut turns = (0..WRITES_MAX).take_while(goes_on);
            let mut connection = turns.find_map(|_| client.get_connection().ok()).unwrap();
            for n in turns {
                let line = match connection.set(format!("{name}:{n}"), 1) {
                    Ok(()) => json!({"n": n, "at_ms": programs::now_ms()}).to_string(),
                    Err(error) => error.to_string(),
                };
                writeln!(file, "{line}").unwrap();
            }
        });
        Application { name, log, _process: None, _thread: Some(thread) }
    }

    /// The application's acknowledged writes, and all other lines of its output.
    fn output(&self) -> (Vec<Ack>, Vec<String>) {
        let (text, mut errors) = (std::fs::read_to_string(&self.log).unwrap(), Vec::new());
        let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let acks = lines
            .filter_map(|line| serde_json::from_str(line).map_err(|_| errors.push(line.to_owned())).ok());
        (acks.collect(), errors)
    }
}
