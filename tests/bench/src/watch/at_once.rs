//! Kills one primary among many, and then all the others at once. A client watches for each new primary, and
//! writes to it until a write is acknowledged.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use futures::TryFutureExt;
use futures::stream::{FuturesUnordered, StreamExt};
use primacy_testbed::{Process, Signal};
use primacy_wire::v1;
use primacy_wire::v1::directory_client::DirectoryClient;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::figure::{Figure, Goal};
use crate::fleet::{Fleet, is_urgent};
use crate::locate::leader_url;

const DEADLINE: Duration = Duration::from_mins(1);
const AGAIN_AFTER: Duration = Duration::from_millis(10);
const GOAL: Goal = Goal::MaxAtMost(3_000.0);

pub(super) async fn figure(fleet: &Fleet) -> Result<Figure> {
    let address = leader_url(&fleet.cluster).await?;
    let mut directory = DirectoryClient::connect(address).await?;
    let mut events = directory.watch(v1::WatchRequest::default()).await?.into_inner();
    let [one, site, ..] = &fleet.light[..] else { bail!("the fleet has no light servers") };
    // The light servers share a thread. If the setup has kept the CPU from it, some groups have failed over already.
    let groups = directory.list_groups(v1::ListGroupsRequest::default()).await?.into_inner().groups;
    let first_site = fleet.cluster.node(1)?.site();
    let has_stayed =
        |group: &&v1::GroupSummary| group.primary.as_ref().is_some_and(|p| p.site() == first_site);
    ensure!(groups.first().as_ref().is_some_and(has_stayed), "the first group failed over during the setup");
    let others = groups.iter().skip(1).filter(has_stayed).count();
    let moved = fleet.groups().len() - 1 - others;
    let single = timeout(DEADLINE, fail_over(one, 1, &mut events)).await.context("one failover")??;
    let all = timeout(DEADLINE, fail_over(site, others, &mut events)).await.context("all failovers")??;
    ensure!(all.elections == 0, "{} elections during the failovers", all.elections);
    let title = format!("{others} primaries killed at once: time to the last first write");

    let note = format!(
        "one alone: {:.0} ms; the tenth with a higher priority: {:.0} ms; half of all: {:.0} ms; no election; \
         {moved} groups had failed over during the setup",
        single.last_ms, all.urgent_ms, all.half_ms
    );
    Ok(Figure::of("many.last_first_write", title, "ms", vec![all.last_ms], GOAL)?.with_note(note))
}

/// Times count from the kill.
#[derive(Default)]
struct Outcome {
    /// The time until the last group with a higher priority accepts a write.
    urgent_ms: f64,
    half_ms: f64,
    last_ms: f64,
    elections: usize,
}

async fn fail_over(
    process: &Process,
    primaries: usize,
    events: &mut tonic::Streaming<v1::WatchResponse>,
) -> Result<Outcome> {
    let began = Instant::now();
    let ms = || began.elapsed().as_secs_f64() * 1e3;
    process.signal(Signal::SIGKILL)?;
    let (mut outcome, mut writes, mut left) = (Outcome::default(), FuturesUnordered::new(), primaries);
    while left > 0 {
        tokio::select! {
            biased;
            Some(written) = writes.next() => {
                if written? {
                    outcome.urgent_ms = ms();
                }
                left -= 1;
                if left == primaries / 2 {
                    outcome.half_ms = ms();
                }
            }
            message = events.message() => {
                for event in message?.context("the watch has ended")?.events {
                    if let Some(v1::event::Kind::PrimaryChanged(changed)) = &event.kind {
                        let is_urgent = is_urgent(&changed.group);
                        writes.push(first_write(changed.address.clone()).map_ok(move |()| is_urgent));
                    }
                    outcome.elections += usize::from(matches!(event.kind, Some(v1::event::Kind::LeadershipAssumed(_))));
                }
            }
        }
    }
    Ok(Outcome { last_ms: ms(), ..outcome })
}

/// Returns when the server has acknowledged a write. The caller limits the time.
async fn first_write(address: String) -> Result<()> {
    let mut connection = BufReader::new(TcpStream::connect(address).await?);
    let set = redis::cmd("SET").arg("first").arg(1).get_packed_command();
    loop {
        let mut answer = String::new();
        connection.write_all(&set).await?;
        ensure!(connection.read_line(&mut answer).await? > 0, "a new primary closed the connection");
        if answer.starts_with("+OK") {
            return Ok(());
        }
        sleep(AGAIN_AFTER).await;
    }
}
