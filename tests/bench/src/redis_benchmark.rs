//! Runs `redis-benchmark`, the usual load generator for Redis.

use anyhow::{Context, Result, bail, ensure};
use primacy_testbed::{Host, Process, ProcessSpec, Workdir, on_path};
use std::time::Duration;

/// The number of different keys, which limits the size of the data.
const KEYS: u32 = 100_000;
/// Large values have fewer keys.
const DATA_BYTES_MAX: u32 = 8 << 20;
const DEADLINE: Duration = Duration::from_mins(2);

/// What each client sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Set {
        value_bytes: u32,
    },
    /// Reads the keys that SETs of this size have written.
    Get {
        value_bytes: u32,
    },
    Command(&'static str),
}

impl Request {
    pub(crate) const SET: Request = Request::Set { value_bytes: 3 };
    pub(crate) const GET: Request = Request::Get { value_bytes: 3 };

    fn arguments(self) -> String {
        let keys = |value_bytes: u32| KEYS.min(DATA_BYTES_MAX / value_bytes);
        match self {
            Request::Set { value_bytes } => format!("-t SET -r {} -d {value_bytes}", keys(value_bytes)),
            Request::Get { value_bytes } => format!("-t GET -r {}", keys(value_bytes)),
            Request::Command(words) => words.to_owned(),
        }
    }
}

/// The number of requests, and how they are sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BenchmarkLoad {
    pub(crate) clients: u32,
    pub(crate) pipeline: u32,
    pub(crate) requests: u32,
}

/// The result of a run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct BenchmarkResult {
    pub(crate) per_second: f64,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
}

/// Sends SETs, see [`run`].
pub(crate) async fn set(from: Option<&Host>, address: &str, sets: BenchmarkLoad) -> Result<BenchmarkResult> {
    run(from, address, Request::SET, sets).await
}

/// Sends `request` to `address`, from a host of a WAN or from this machine. It speaks TLS to `rediss://`, and trusts any certificate.
///
/// # Errors
/// If the program is not installed, does not end in two minutes, or prints no result.
pub(crate) async fn run(
    from: Option<&Host>,
    address: &str,
    request: Request,
    load: BenchmarkLoad,
) -> Result<BenchmarkResult> {
    let program =
        on_path("redis-benchmark").context("redis-benchmark is not installed (Debian: redis-tools)")?;
    let workdir = Workdir::create()?;
    let (tls, address) =
        address.strip_prefix("rediss://").map_or(("", address), |rest| ("--tls --insecure ", rest));
    let (host, port) = address.rsplit_once(':').context("an address is host:port")?;
    let text = format!(
        "{tls}-h {host} -p {port} -c {} -P {} -n {} --csv {}",
        load.clients,
        load.pipeline,
        load.requests,
        request.arguments()
    );
    let spec = ProcessSpec::new("redis-benchmark", program, text.split(' '), workdir.path());
    let process = Process::start_at(from, &spec)?;
    let status = process.wait_exit(DEADLINE).await?;
    let said = std::fs::read_to_string(process.log())?;
    ensure!(status.success(), "redis-benchmark {text} failed: {said}");
    read(&said).with_context(|| format!("cannot read the output of redis-benchmark {text}: {said}"))
}

/// The last line is `"SET","requests a second","average ms","min ms","p50 ms","p95 ms","p99 ms",...`.
fn read(said: &str) -> Result<BenchmarkResult> {
    let last = said.trim_end().lines().last().context("there is no output")?;
    let cells: Vec<&str> = last.split(',').map(|cell| cell.trim_matches('"')).collect();
    let [_, per_second, _, _, p50_ms, _, p99_ms, ..] = cells[..] else { bail!("there is no result") };
    let us = |ms: &str| ms.parse::<f64>().map(|ms| ms * 1_000.0);
    Ok(BenchmarkResult { per_second: per_second.parse()?, p50_us: us(p50_ms)?, p99_us: us(p99_ms)? })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;
    use primacy_testbed::{RedisOptions, RedisServer};

    #[test]
    fn the_result_is_read_from_the_last_line() {
        let said = "WARNING: Could not fetch server CONFIG\n\"test\",\"rps\",\"avg\"\n\
                    \"SET\",\"190114.06\",\"0.143\",\"0.048\",\"0.135\",\"0.207\",\"0.295\",\"0.431\"\n";
        assert_eq!(
            read(said).unwrap(),
            BenchmarkResult { per_second: 190_114.06, p50_us: 135.0, p99_us: 295.0 }
        );
        assert!(read("Could not connect to Redis at 127.0.0.1:1: Connection refused").is_err());
    }

    #[tokio::test]
    async fn the_benchmark_measures_a_real_server() {
        let workdir = Workdir::create().unwrap();
        let server = RedisServer::start(RedisOptions::new("alone", workdir.path().join("a"))).await.unwrap();
        let sets = BenchmarkLoad { clients: 2, pipeline: 1, requests: 1_000 };
        let served = set(None, server.address(), sets).await.unwrap();
        assert!(served.per_second > 10.0 && served.p50_us > 0.0, "{served:?}");
    }
}
