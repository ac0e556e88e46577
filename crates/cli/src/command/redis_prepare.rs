use super::dry_run::{self, DryRun};
use crate::exit::Failure;
use crate::screen::Screen;
use crate::show::access::ChangedReport;
use clap::Args;
use std::path::PathBuf;

/// Keeps a stopped server from ignoring its snapshot when it first starts with `appendonly yes`
///
/// Copies the snapshot to the append-only file, if that is missing or outdated. Sets that aside. The script `setup`
/// and the Helm chart run it.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy redis-prepare /etc/redis/redis.conf")]
pub(crate) struct RedisPrepareArgs {
    /// The redis.conf with which the server will start
    #[arg(value_name = "FILE")]
    conf: PathBuf,

    #[command(flatten)]
    dry_run: DryRun,
}

pub(crate) fn run(args: &RedisPrepareArgs, screen: Screen) -> Result<(), Failure> {
    let changes = primacy_redis::keep_snapshot(&args.conf, args.dry_run.execution()).map_err(|error| {
        Failure::failed(format!("the data of {} cannot be prepared: {error}", args.conf.display()))
            .remedy("remove the cause, and run this command again before the server starts")
    })?;
    if args.dry_run.is_set {
        return dry_run::show(changes, screen);
    }
    if changes.is_empty() && !screen.json() {
        return Ok(screen.line("the data needs no change")?);
    }
    ChangedReport { changes, token: None }.show(screen)
}
