//! `primacy restore`. This command restores into a server or into files; a node restores in place.

mod in_place;
mod outside;
mod redis_cluster;

use super::backup::StoreArgs;
use super::{Ask, Emergency, ReasonArgs, records, shards};
use crate::args::Global;
use crate::exit::Failure;
use crate::screen::Screen;
use clap::{ArgGroup, Args};
use primacy_core::{Address, GroupName, RestoreSource, WallTime};
use std::io::Write;
use std::path::PathBuf;

const ONLY_HERE: [&str; 6] =
    ["config", "store", "backup_key_file", "credentials_file", "ServerArgs", "overwrite"];
const ONLY_BY_NODE: [&str; 4] = ["again", "allow_data_loss", "reason", "emergency"];

/// Brings back the data of a Redis group as it was at a moment of its backup
///
/// In place, the group serves all the time, the restore goes on without this command, and it can be undone. The other two
/// ways need only the store and the key.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = "Examples:
  primacy restore features --before FLUSHALL --in-place --dry-run
  primacy restore features --at 10m --keys 'user:*' --in-place
  primacy restore features --before FLUSHDB --db 1 --in-place
  primacy restore features --undo 7
  primacy restore features --at 2026-04-01T12:00:00+02:00 --into 127.0.0.1:6390
  primacy restore features --at latest --files . --store /mnt/backup --backup-key-file backup.key")]
#[command(group = ArgGroup::new("way").args(["in_place", "into", "files", "undo", "cancel"]).required(true))]
#[command(group = ArgGroup::new("moment").args(["at", "before"]).multiple(true).conflicts_with_all(["undo", "cancel"]))]
#[command(group = ArgGroup::new("by_node").args(["in_place", "undo", "cancel"]).conflicts_with_all(ONLY_HERE))]
#[command(group = ArgGroup::new("here").args(["into", "files"]).conflicts_with_all(ONLY_BY_NODE))]
pub(crate) struct RestoreArgs {
    /// The group, or a Redis Cluster
    #[arg(value_name = "GROUP")]
    group: GroupName,

    /// The moment: a time (UTC unless it has a zone), a duration ago, or latest. With --before, the time of that command
    #[arg(long, value_name = "TIME", value_parser = at)]
    at: Option<At>,

    /// The moment just before this command, such as FLUSHALL or 'DEL orders'
    #[arg(long, value_name = "COMMAND", value_parser = not_blank)]
    before: Option<String>,

    /// The branch of the time, as `backup list` shows it; for writes that a failover has lost, or another history
    #[arg(long, value_name = "ID", requires = "at", conflicts_with = "before")]
    branch: Option<String>,

    /// Replace the data of the group, and set its later writes aside
    #[arg(long, requires = "moment")]
    in_place: bool,

    /// Restore into this server, which belongs to no group
    #[arg(long, value_name = "ADDRESS", requires = "moment")]
    into: Option<Address>,

    /// Write append-only files into this directory
    #[arg(long, value_name = "DIR", requires = "moment")]
    files: Option<PathBuf>,

    /// Go back to the data that this restore in place has replaced
    #[arg(long, value_name = "ID")]
    undo: Option<u64>,

    /// End the restore in place that is under way
    #[arg(long)]
    cancel: bool,

    /// Restore only the keys that match this pattern of SCAN, and change no other key
    #[arg(long, value_name = "PATTERN", value_parser = not_blank, conflicts_with_all = ["undo", "cancel"])]
    keys: Option<String>,

    /// Restore only this database, and change no other one
    #[arg(long, value_name = "N", conflicts_with_all = ["undo", "cancel"])]
    db: Option<u32>,

    /// Also delete the keys that match now, and did not exist then
    #[arg(long, requires = "keys")]
    prune: bool,

    /// Make the checks, count the keys in a scratch server, and change nothing
    #[arg(long)]
    dry_run: bool,

    /// Set in the dry run with which the real restore of a Redis Cluster begins.
    #[arg(skip)]
    precedes_restore: bool,

    /// Set in each part of a restore across a resharding.
    #[arg(skip)]
    source: Option<RestoreSource>,

    /// Replace the data that the server or the directory has
    #[arg(long)]
    overwrite: bool,

    /// Repeat the last restore in place
    #[arg(long)]
    again: bool,

    /// Restore in place although the backup lacks the present data; that cannot be undone
    #[arg(long)]
    allow_data_loss: bool,

    #[command(flatten)]
    asked: ReasonArgs,

    #[command(flatten)]
    emergency: Emergency,

    #[command(flatten)]
    server: outside::ServerArgs,

    #[command(flatten)]
    store: StoreArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum At {
    Latest,
    Time(WallTime),
}

pub(crate) async fn run(args: RestoreArgs, global: &Global, screen: Screen) -> Result<(), Failure> {
    if args.at == Some(At::Latest) && (args.before.is_some() || args.branch.is_some()) {
        return Err(
            Failure::usage("--at latest goes with neither --before nor --branch").remedy("name a time")
        );
    }
    if let Some(result) = Box::pin(redis_cluster::run_across_shards(&args, global, screen)).await {
        return result;
    }
    match Box::pin(run_one(args.clone(), global, screen)).await {
        Err(failure) if failure.may_name_no_group => {
            let ask = Ask::new(global, screen)?;
            let shards = shards::instead_of(failure, args.group.as_str(), &ask).await?.groups;
            Box::pin(redis_cluster::run(&args, &shards, global, &ask)).await
        }
        result => result,
    }
}

async fn run_one(args: RestoreArgs, global: &Global, screen: Screen) -> Result<(), Failure> {
    if args.into.is_some() || args.files.is_some() {
        outside::run(&args, global, screen).await
    } else {
        in_place::run(args, &Ask::new(global, screen)?).await
    }
}

impl RestoreArgs {
    /// The group whose backup has the moment.
    fn source_group(&self) -> &GroupName {
        self.source.as_ref().map_or(&self.group, |source| &source.group)
    }

    fn is_by_time(&self) -> bool {
        self.time().is_some() && self.before.is_none()
    }

    fn time(&self) -> Option<WallTime> {
        match self.at? {
            At::Latest => None,
            At::Time(time) => Some(time),
        }
    }

    /// The stored backup of an idle group ends before the time of `--at`, with the same data.
    fn stored_time(&self, stored: Option<WallTime>, screen: Screen) -> Result<Option<WallTime>, Failure> {
        match (self.time().zip(stored), &self.before, &self.branch) {
            (Some((asked, end)), None, None) if asked != end => {
                say(screen, &format!("nothing was written from {end} to {asked} (UTC)")).map(|()| stored)
            }
            _ => Ok(self.time()),
        }
    }
}

fn at(text: &str) -> Result<At, String> {
    if text == "latest" { Ok(At::Latest) } else { records::time(text).map(At::Time) }
}

fn not_blank(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() { Err("it is empty") } else { Ok(text.to_owned()) }
}

fn say(screen: Screen, text: &str) -> Result<(), Failure> {
    if screen.json() { Ok(()) } else { Ok(screen.line(text)?) }
}

fn warn(text: &str) -> Result<(), Failure> {
    Ok(writeln!(std::io::stderr(), "warning: {text}")?)
}
