//! `primacy-canary`: writes and reads back through the gates and the Sentinel port of a node, with the client libraries
//! that applications use.
//!
//! It is a program of its own, so that librdkafka and OpenSSL stay out of the node. The node starts it, and names its
//! targets ([`primacy_canary_protocol`]). It judges nothing: it says what its clients saw.

mod kafka;
mod redis;
mod tally;

use anyhow::{Context, Result, bail};
use parking_lot::Mutex;
use primacy_canary_protocol::{PROGRAM, PathId, Route, Service, Target};
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tally::{SharedTally, Tally};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

/// How often the readings of a drill are written. All others are written with every tenth line.
const READINGS_EVERY: Duration = Duration::from_millis(100);

const HELP: &str = "Writes and reads back through the gates and the Sentinel port of a Primacy node.

`primacy serve` starts this program for groups with the key `canary`. It reads its targets from stdin, and ends when
stdin does. See canary.md in the manual.

Usage: primacy-canary [--help | --version]";

/// The clients of one target. Dropping it ends them.
struct Clients {
    route: Route,
    tally: SharedTally,
    task: JoinHandle<()>,
}

type ClientsByPath = Mutex<BTreeMap<PathId, Clients>>;

fn main() -> Result<()> {
    match std::env::args_os().nth(1) {
        None => serve(),
        Some(word) if word == "--help" || word == "-h" => Ok(writeln!(io::stdout(), "{HELP}")?),
        Some(word) if word == "--version" || word == "-V" => {
            Ok(writeln!(io::stdout(), "{PROGRAM} {}", env!("CARGO_PKG_VERSION"))?)
        }
        Some(word) => bail!("there is no option {}; see {PROGRAM} --help", word.display()),
    }
}

fn serve() -> Result<()> {
    // A node that reads no readings must not delay the clients, so they have a thread of their own.
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let all = Arc::new(ClientsByPath::default());
    let reported = all.clone();
    std::thread::spawn(move || write_readings(&reported));
    let followed = io::stdin().lines().try_for_each(|line| {
        // The error of the parser could quote a password.
        let targets = serde_json::from_str(&line?).ok().context("stdin has no list of targets")?;
        follow(&runtime, &mut all.lock(), targets);
        Ok(())
    });
    runtime.shutdown_background();
    followed
}

/// Keeps the clients whose route is the same, and replaces the others.
fn follow(runtime: &Runtime, all: &mut BTreeMap<PathId, Clients>, targets: Vec<Target>) {
    let mut before = std::mem::take(all);
    for Target { id, route, mark } in targets {
        let kept = before.remove(&id).filter(|clients| clients.route == route);
        let clients = kept.unwrap_or_else(|| {
            let starts_within = match route.service {
                Service::KafkaGate { .. } => kafka::STARTS_WITHIN,
                Service::RedisGate | Service::ShardGate { .. } | Service::Sentinel { .. } => {
                    tally::WRITES_WITHIN
                }
            };
            let tally = Arc::new(Mutex::new(Tally::new(mark.clone(), starts_within)));
            Clients { task: runtime.spawn(run(route.clone(), tally.clone())), route, tally }
        });
        clients.tally.lock().follow(mark);
        all.insert(id, clients);
    }
}

async fn run(route: Route, tally: SharedTally) {
    match &route.service {
        Service::KafkaGate { topic, sasl } => kafka::run(&route, topic, sasl.as_deref(), &tally).await,
        Service::RedisGate | Service::ShardGate { .. } | Service::Sentinel { .. } => {
            redis::run(&route, &tally).await;
        }
    }
}

/// Each line is also a sign of life.
fn write_readings(all: &ClientsByPath) -> Result<()> {
    for tenth in (0..10).cycle() {
        let read = |(id, clients): (&PathId, &Clients)| {
            let tally = clients.tally.lock();
            (tenth == 0 || tally.is_drilled()).then(|| tally.reading(id, Instant::now()))
        };
        let readings: Vec<_> = all.lock().iter().filter_map(read).collect();
        if tenth == 0 || !readings.is_empty() {
            writeln!(io::stdout(), "{}", serde_json::to_string(&readings)?)?;
        }
        std::thread::sleep(READINGS_EVERY);
    }
    Ok(())
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.task.abort();
    }
}
