use super::adoption::usual;
use super::dry_run::{self, DryRun};
use super::{Ask, invalid_file, shards};
use crate::args::Global;
use crate::exit::Failure;
use crate::screen::Screen;
use crate::show::access::ChangedReport;
use clap::Args;
use primacy_config::NodeConfig;
use primacy_node::credentials::access_for;
use primacy_redis::LastingSetting;
use std::path::PathBuf;

/// Gives a group's servers on this host an append-only file or a memory limit, while they serve
///
/// Changes each running server, waits until the setting is in force, and then appends its line to redis.conf.
/// Run it as root, on each host of the group.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("settings").args(["appendonly", "maxmemory"]).required(true).multiple(true))]
#[command(after_long_help = "Examples:
  primacy redis-set features --appendonly
  primacy redis-set features --maxmemory 2gb")]
pub(crate) struct RedisSetArgs {
    /// The group, or a Redis Cluster
    #[arg(value_name = "GROUP")]
    group: String,

    /// Switch the append-only file on
    #[arg(long)]
    appendonly: bool,

    /// Set maxmemory; a size below that of the data is refused
    #[arg(long, value_name = "SIZE", value_parser = LastingSetting::maxmemory)]
    maxmemory: Option<LastingSetting>,

    /// The node.toml with the login; by default that of --as-node, of this directory or of /etc/primacy
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    #[command(flatten)]
    dry_run: DryRun,
}

pub(crate) async fn run(args: RedisSetArgs, global: &Global, screen: Screen) -> Result<(), Failure> {
    let path = args.config.clone().or_else(|| global.as_node.clone()).unwrap_or_else(|| usual("node.toml"));
    let config = NodeConfig::load(&path).map_err(|problems| invalid_file(&path, &problems))?;
    let ask = Ask::new(&Global { as_node: Some(path), ..global.clone() }, screen)?;
    shards::each(&args.group, &ask, async |group, _| set(&args, &group, &config, &ask).await).await
}

async fn set(args: &RedisSetArgs, group: &str, config: &NodeConfig, ask: &Ask) -> Result<(), Failure> {
    let (spec, screen) = (ask.spec_of(group).await?, ask.screen);
    let access = access_for(&config.redis, &spec.name);
    let (mut changes, mut problems) = (Vec::new(), Vec::new());
    for member in spec.members.iter().filter(|_| spec.is_redis()) {
        for setting in args.maxmemory.into_iter().chain(args.appendonly.then_some(LastingSetting::AppendOnly))
        {
            match setting.set(&member.address, &access, ask.timeout, args.dry_run.execution()).await {
                Ok(change) => changes.extend(change.map(|change| format!("{}: {change}", member.name))),
                Err(why) => problems.push(format!("{}: {why}", member.name)),
            }
        }
    }
    if !changes.is_empty() && args.dry_run.is_set {
        dry_run::show(changes, screen)?;
    } else if !changes.is_empty() {
        ChangedReport { changes, token: None }.show(screen)?;
    } else if problems.is_empty() {
        return Err(Failure::usage(format!("{} has no Redis server on this host", spec.name))
            .remedy("run this command on the host of a member"));
    }
    if problems.is_empty() {
        return Ok(());
    }
    Err(Failure::failed(problems.join("\n")).remedy(
        "remove the cause, and run this command again as root; with the Helm chart, set redis.appendonly or redis.maxmemory",
    ))
}
