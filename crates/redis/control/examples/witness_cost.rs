//! What a witness costs: the same redis-server without a witness, with one whose received bytes are not
//! waited for, and with one that is asked for each byte as it arrives.
//!
//! `cargo run --release -p primacy-redis --example witness_cost -- [rounds [requests]]` needs `redis-server`
//! and `redis-benchmark`. All of them share the machine's cores, so CPU time says more than rates.

#![allow(clippy::print_stdout)]

use anyhow::{Context, Result, ensure};
use primacy_core::{GroupName, Lineage, MemberName, Position};
use primacy_redis::{Access, Links, Witness, WitnessOptions};
use primacy_testbed::{RedisOptions, RedisServer, Workdir, wait_for};
use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::process::Command;

const DEADLINE: Duration = Duration::from_secs(30);
const WAYS: [&str; 3] = ["none", "at rest", "asked for each byte"];

/// The figures of one round. The table shows the median of each.
struct Round {
    per_second: f64,
    redis_us: f64,
    witness_us: f64,
    arrivals: f64,
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<()> {
    let argument = |at| std::env::args().nth(at).map(|text| text.parse::<u32>()).transpose();
    let (rounds, requests) = (argument(1)?.unwrap_or(5), argument(2)?.unwrap_or(100_000));
    let workdir = Workdir::create()?;
    let server = RedisServer::start(RedisOptions::new("witness-cost", workdir.subdir("redis")?)).await?;
    begin_backlog(&server).await?;
    println!(
        "{:22}{:>10}{:>10}{:>14}{:>16}{:>12}",
        "witness", "pipeline", "SET/s", "redis, us/SET", "witness, us/SET", "reads"
    );
    for (pipeline, requests) in [(1, requests), (16, 10 * requests)] {
        let mut figures: [Vec<Round>; 3] = Default::default();
        for _ in 0..rounds {
            for (way, rounds) in figures.iter_mut().enumerate() {
                rounds.push(measure(&server, way, pipeline, requests).await?);
            }
        }
        for (way, rounds) in WAYS.iter().zip(&figures) {
            let of = |value: fn(&Round) -> f64| median(rounds.iter().map(value).collect());
            println!(
                "{way:22}{pipeline:>10}{:>10.0}{:>14.2}{:>16.3}{:>12.0}",
                of(|r| r.per_second),
                of(|r| r.redis_us),
                of(|r| r.witness_us),
                of(|r| r.arrivals)
            );
        }
    }
    Ok(())
}

async fn measure(server: &RedisServer, way: usize, pipeline: u32, requests: u32) -> Result<Round> {
    let witness = if way == 0 { None } else { Some(attach(server).await?) };
    let tail = witness.as_ref().and_then(Witness::tail);
    let counting = tail.map(|tail| {
        tokio::spawn(async move {
            let (mut progress, mut arrivals) = (tail.progress(), 0);
            loop {
                if way == 2 {
                    tail.want(tail.end() + 1);
                }
                if tail.sealed() || progress.changed().await.is_err() {
                    return arrivals;
                }
                arrivals += 1;
            }
        })
    });
    let before = (server_cpu_us(server)?, own_cpu_us());
    let per_second = benchmark(server, pipeline, requests).await?;
    let spent = (server_cpu_us(server)? - before.0, own_cpu_us() - before.1);
    if let Some(witness) = witness {
        witness.seal();
    }
    let arrivals = match counting {
        Some(counting) => f64::from(counting.await?),
        None => 0.0,
    };
    let each = |us: f64| us / f64::from(requests);
    Ok(Round { per_second, redis_us: each(spent.0), witness_us: each(spent.1), arrivals })
}

/// Makes the server create its backlog, so that the witness can attach by a partial resync.
async fn begin_backlog(server: &RedisServer) -> Result<()> {
    let mut stream = TcpStream::connect(server.address()).await?;
    stream.write_all(b"PSYNC ? -1\r\n").await?;
    wait_for("a backlog", DEADLINE, async || {
        let info = server.info().await?;
        ensure!(info["repl_backlog_active"] == "1" && info["rdb_bgsave_in_progress"] == "0", "none yet");
        Ok(())
    })
    .await
}

async fn attach(server: &RedisServer) -> Result<Witness> {
    let info = server.info().await?;
    let start =
        Position { replid: info["master_replid"].clone(), offset_bytes: info["master_repl_offset"].parse()? };
    let options = WitnessOptions {
        group: GroupName::new("cost")?,
        member: MemberName::new("primary")?,
        address: server.address().parse()?,
        announce: ("127.0.0.1".to_owned(), 1),
        tail_max_bytes: 64 << 20,
        standbys: 0,
        lineage: Lineage { run_id: info["run_id"].clone(), start, previous: None },
        kept: None,
        until: primacy_runtime::now().after(Duration::from_hours(1)),
    };
    let witness = Witness::attach(&Links::new(|_| Access::default()), options);
    let mut changes = witness.changes();
    tokio::time::timeout(DEADLINE, changes.wait_for(|status| status.attached)).await??;
    Ok(witness)
}

async fn benchmark(server: &RedisServer, pipeline: u32, requests: u32) -> Result<f64> {
    let mut command = Command::new("redis-benchmark");
    command.args(["-p", &server.port().to_string(), "--csv", "-t", "set", "-c", "50", "-r", "100000"]);
    command.args(["-P", &pipeline.to_string(), "-n", &requests.to_string()]).kill_on_drop(true);
    let text = String::from_utf8(command.output().await?.stdout)?;
    let cell = text.lines().last().and_then(|row| row.split(',').nth(1));
    Ok(cell.context("redis-benchmark printed nothing")?.trim_matches('"').parse()?)
}

/// The CPU time of the server's threads, which the scheduler counts in nanoseconds.
fn server_cpu_us(server: &RedisServer) -> Result<f64> {
    let mut ns = 0.0;
    for thread in std::fs::read_dir(format!("/proc/{}/task", server.process().pid()))? {
        let text = std::fs::read_to_string(thread?.path().join("schedstat"))?;
        ns += text.split(' ').next().context("no time in schedstat")?.parse::<f64>()?;
    }
    Ok(ns / 1e3)
}

fn own_cpu_us() -> f64 {
    let used = clock_gettime(ClockId::ProcessCPUTime);
    used.tv_sec as f64 * 1e6 + used.tv_nsec as f64 / 1e3
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}
