//! The operator: runs commands on the command line, and replaces nodes.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use futures::future::try_join_all;
use primacy_testbed::{Cli, CliOutput, wait_for};
use serde_json::Value;
use tokio::time::sleep;

use crate::check::converges::BOUND;
use crate::fault::{Command, SITES, SiteSelector};
use crate::record::Record;
use crate::world::{GROUP, Replacement, World};

/// The time limit of one command.
const PATIENCE: &str = "20s";
/// A group that can recover without an operator does so within this time.
const BLOCKED_FOR: Duration = Duration::from_secs(20);
const RETRY: Duration = Duration::from_millis(500);
/// How long the operator tries to replace a node. Faults may last for most of this time.
const REPLACE_WITHIN: Duration = Duration::from_secs(150);

/// The arguments of a command; `at` returns the site of a place.
pub(crate) fn arguments(command: Command, group: &str, at: impl Fn(SiteSelector) -> usize) -> Vec<String> {
    let text = match command {
        Command::Switchover => format!("switchover {group} --reason chaos"),
        Command::SwitchoverTo(place) => format!("switchover {group} --to {}", World::member(at(place))),
        Command::Failover => format!("failover {group} --reason chaos"),
        Command::FailoverAtAnyPrice => format!("failover {group} --allow-data-loss"),
        Command::Failback => format!("failback {group}"),
        Command::Pause => format!("pause {group}"),
        Command::Transfer => "cluster transfer".to_owned(),
        Command::Snapshot => "cluster snapshot".to_owned(),
    };
    text.split(' ').map(str::to_owned).collect()
}

/// Runs a command once, and returns its outcome in one line.
pub(crate) async fn run(cli: &Cli, words: Vec<String>) -> String {
    match cli.run(["--timeout".to_owned(), PATIENCE.to_owned()].into_iter().chain(words)).await {
        Ok(output) => outcome(&output),
        Err(error) => format!("{error:#}"),
    }
}

/// The exit code and the last line of the output.
fn outcome(output: &CliOutput) -> String {
    let code = output.status.map_or("a signal".to_owned(), |code| code.to_string());
    let said = if output.status == Some(0) { &output.stdout } else { &output.stderr };
    let last = said.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or_default();
    format!("exit {code}: {}", last.trim())
}

/// Resumes the group. Retries until this succeeds.
///
/// # Errors
/// When the group is still paused after `limit`.
pub(crate) async fn resume(cli: &Cli, limit: Duration) -> Result<()> {
    let began = Instant::now();
    loop {
        let output = cli.run(["--timeout", "5s", "resume", GROUP]).await?;
        // The command is refused if the group is not paused, which is as good.
        if matches!(output.status, Some(0 | 3)) {
            return Ok(());
        }
        ensure!(began.elapsed() < limit, "the group could not be resumed: {}", outcome(&output));
        sleep(RETRY).await;
    }
}

/// Runs `return` until it succeeds, and the status no longer calls the site evacuated.
///
/// # Errors
/// When this takes too long.
pub(crate) async fn end_evacuation(world: &World, record: &Record, site: usize) -> Result<()> {
    let (cli, site) = (&world.d.cluster.cli(), SITES[site]);
    wait_for(&format!("the return to {site}"), BOUND, async || {
        follow_remedies(world, record).await?;
        let output = cli.run(["--timeout", PATIENCE, "return", site]).await?.success()?;
        let notes = group(cli, GROUP).await.context("no status")?["notes"].to_string();
        ensure!(!notes.contains(&format!("{site} is evacuated")), "{notes}");
        record.note("answer", None, outcome(&output));
        Ok(())
    })
    .await
}

/// Follows the remedy in the status if no member can be promoted automatically because each may lack
/// acknowledged writes, or more than `max_loss`: fails over to the member with the most data. Does nothing if the
/// group is not blocked for that long.
///
/// # Errors
/// When the command line cannot be run.
pub(crate) async fn follow_remedies(world: &World, record: &Record) -> Result<()> {
    let cli = world.d.cluster.cli();
    try_join_all(world.groups().map(|group| follow_remedy(&cli, group.name(), record))).await.map(drop)
}

async fn follow_remedy(cli: &Cli, of: &str, record: &Record) -> Result<()> {
    let began = Instant::now();
    while began.elapsed() < BLOCKED_FOR {
        let Some(group) = group(cli, of).await else { return Ok(()) };
        if !matches!(group["blocked"]["code"].as_str(), Some("no_candidate" | "loss_over_budget")) {
            return Ok(());
        }
        sleep(RETRY).await;
    }
    let Some(group) = group(cli, of).await else { return Ok(()) };
    let members = group["members"].as_array().context("a group without members")?;
    let most = members.iter().max_by_key(|member| member["offset_bytes"].as_u64());
    let Some(name) = most.and_then(|member| member["member"].as_str()) else { return Ok(()) };
    record.note(
        "remedy",
        None,
        format!("operator: blocked by {}, {name} has most", group["blocked"]["reason"]),
    );
    let words = format!("failover {of} --to {name} --allow-data-loss");
    let said = run(cli, words.split(' ').map(str::to_owned).collect()).await;
    record.note("answer", None, said);
    Ok(())
}

/// The group in the status.
async fn group(cli: &Cli, name: &str) -> Option<Value> {
    let output = cli.run(["--timeout", "5s", "status", name, "-o", "json"]).await.ok()?.success().ok()?;
    let status: Value = output.json().ok()?;
    Some(status["groups"][0].clone())
}

/// Adds a new node to the cluster and removes the old one. Continues where an earlier attempt stopped.
///
/// # Errors
/// When this takes too long.
pub(crate) async fn replace(cli: Cli, addition: Replacement) -> Result<()> {
    let began = Instant::now();
    let mut last = String::new();
    while began.elapsed() < REPLACE_WITHIN {
        match next(&cli, &addition).await {
            Ok(None) => return Ok(()),
            Ok(Some(said)) => last = said,
            Err(error) => last = format!("{error:#}"),
        }
        sleep(RETRY).await;
    }
    bail!("n{} did not take the place of n{} in {REPLACE_WITHIN:?}: {last}", addition.id, addition.old)
}

/// Runs the next command of the replacement. Returns its outcome, or none when the replacement is complete.
async fn next(cli: &Cli, addition: &Replacement) -> Result<Option<String>> {
    let output = cli.run(["--timeout", "5s", "cluster", "status", "-o", "json"]).await?.success()?;
    let status: Value = output.json()?;
    let nodes = status["nodes"].as_array().context("a cluster without nodes")?;
    let find = |id: u64| nodes.iter().find(|node| node["id"].as_u64() == Some(id));
    let Replacement { id, old, site, address } = addition;
    let words = match (find(*id), find(*old)) {
        (None, _) => format!("cluster add {id} --site {} --address {address}", SITES[*site]),
        (Some(new), _) if new["voter"] != true => format!("cluster promote {id}"),
        (Some(_), Some(_)) => format!("cluster remove {old}"),
        (Some(_), None) => return Ok(None),
    };
    Ok(Some(run(cli, words.split(' ').map(str::to_owned).collect()).await))
}
