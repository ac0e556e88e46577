//! The demo: three sites on this machine, real servers, load, faults, and a report with counted results.
//!
//! The problem: "never two writers" and "nothing lost" are claims until a test kills a primary under load and
//! counts. The idea: use the processes and the ledger of the testbed, cause one fault after another, and
//! derive the verdict from the ledger alone. Each process ends when the value that owns it is dropped, on
//! every path.
//!
//! This module must not know how Primacy decides. It uses the SDK like any client.

mod active_active;
mod cluster;
mod kafka;
mod page;
mod redis;
mod timeline;
mod verdict;

use crate::exit::Failure;
use crate::screen::Screen;
use crate::show::transition::TransitionReport;
use anyhow::Context;
use page::Remains;
use primacy_client::Client;
use primacy_core::Transition;
use primacy_testbed::KafkaVersion;
use primacy_wire::v1;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use timeline::Timeline;
use tokio::signal::unix::{SignalKind, signal};

/// Runs the demo and prints its report. Fails when the report has a problem.
pub(crate) async fn run(screen: Screen) -> Result<Remains, Failure> {
    run_steps(screen, self::redis::run, |_| String::new()).await
}

/// Runs the demo with a Redis Cluster, and prints its report.
pub(crate) async fn run_cluster(screen: Screen) -> Result<Remains, Failure> {
    run_steps(screen, cluster::run, |rows| verdict::table(rows, screen)).await
}

/// `summary` makes the text above the verdict.
async fn run_steps(
    screen: Screen,
    demo: impl AsyncFnOnce(&Timeline) -> anyhow::Result<(Vec<verdict::DemoEvent>, Remains)>,
    summary: impl FnOnce(&[verdict::DemoEvent]) -> String,
) -> Result<Remains, Failure> {
    check_redis().await?;
    let (rows, remains) = perform(screen, demo).await?;
    let problems = verdict::problems(&rows);
    if screen.json() {
        screen.object(&verdict::DemoReport::new(&rows, &problems))?;
    } else {
        screen.line(&format!("{}\n{}", summary(&rows), verdict::sentence(&problems, screen)))?;
    }
    if problems.is_empty() { Ok(remains) } else { Err(Failure::failed(problems.join("\n  "))) }
}

/// Runs the demo of a Kafka group. Fails when more is lost than reported, or when the clusters differ at the
/// end.
pub(crate) async fn run_kafka(screen: Screen) -> Result<Remains, Failure> {
    if !KafkaVersion::V4_4.is_installed() {
        let message =
            format!("the demo needs a real Kafka, and {} is not there", KafkaVersion::V4_4.number());
        return Err(Failure::failed(message)
            .remedy("in a clone of the repository, run scripts/demo --kafka, which installs it"));
    }
    let (report, remains) = perform(screen, kafka::run).await?;
    if screen.json() {
        screen.object(&report)?;
    } else {
        screen.write(&report.text(screen))?;
    }
    report.problem().map_or(Ok(remains), |problem| Err(Failure::failed(problem)))
}

/// Runs the demo of three active sites. Fails when the report has a problem.
pub(crate) async fn run_active_active(screen: Screen) -> Result<Remains, Failure> {
    check_redis().await?;
    let (report, remains) = perform(screen, active_active::run).await?;
    if screen.json() {
        screen.object(&report)?;
    } else {
        screen.write(&report.text(screen))?;
    }
    if report.passed { Ok(remains) } else { Err(Failure::failed(report.problems.join("\n  "))) }
}

/// Lets the nodes and servers run until a signal.
pub(crate) async fn keep_running(remains: Remains, screen: Screen) -> Result<(), Failure> {
    let interrupted = interrupted()?;
    screen.line(&format!("\n{}\nthe nodes and servers run until Ctrl-C", remains.page))?;
    interrupted.await;
    Ok(())
}

/// Dropping a demo ends every process and removes every file that it started, even if it is interrupted.
async fn perform<T>(
    screen: Screen,
    demo: impl AsyncFnOnce(&Timeline) -> anyhow::Result<T>,
) -> Result<T, Failure> {
    let (interrupted, timeline) = (interrupted()?, Timeline::new(screen));
    let told = tokio::select! {
        told = Box::pin(demo(&timeline)) => told,
        () = interrupted => return Err(Failure::failed("interrupted: everything that was started has ended")),
    };
    told.map_err(|error| Failure::failed(format!("the demo cannot go on: {error:#}")))
}

/// Checks for redis-server first, so that the demo does not fail after it has started the nodes.
async fn check_redis() -> Result<(), Failure> {
    let program = std::env::var_os("PRIMACY_REDIS_SERVER").unwrap_or_else(|| "redis-server".into());
    let version = tokio::process::Command::new(&program).arg("--version").output().await;
    let problem = match version {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => format!("it ends with {}", output.status),
        Err(error) => error.to_string(),
    };
    let message =
        format!("the demo needs real servers, and {} does not run: {problem}", program.to_string_lossy());
    Err(Failure::failed(message).remedy(
        "install Redis, on Debian by `apt install redis-server`, or set PRIMACY_REDIS_SERVER to the path of redis-server",
    ))
}

/// Completes at the first SIGINT or SIGTERM.
fn interrupted() -> Result<impl Future<Output = ()>, Failure> {
    let listen =
        |kind| signal(kind).map_err(|error| Failure::failed(format!("cannot listen for signals: {error}")));
    let (mut interrupt, mut terminate) = (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => (),
            _ = terminate.recv() => (),
        }
    })
}

/// The last change of the group's primary, if it began at `since_us` or later.
async fn last_transition(
    client: &Client,
    group: &str,
    since_us: u64,
) -> anyhow::Result<Option<TransitionReport>> {
    let request = v1::HistoryRequest { group: group.to_owned(), last: 1 };
    let last = client.admin().history(request).await?.transitions.pop().context("the history is empty")?;
    Ok(Some(TransitionReport::from(&Transition::try_from(last)?))
        .filter(|last| last.started_at.0 >= since_us))
}

/// A random password for the Redis servers of a demo. They listen only on loopback.
fn password() -> String {
    use std::hash::{BuildHasher, RandomState};
    format!("{:016x}{:016x}", RandomState::new().hash_one(1), RandomState::new().hash_one(2))
}

fn in_ms(duration: Duration) -> f64 {
    crate::show::ms(duration.as_micros() as u64)
}

fn wall_us() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as u64)
}
