//! The command line: the global options, and the list of commands.

use crate::command::{
    access, adopt, apply, approve, audit, backup, cert, check, clients, cluster, completions, demo, failback,
    failover, groups, help, history, import_sentinel, init, kafka, man, pause, primary, redis_cli,
    redis_conf, redis_prepare, redis_set, redis_try, release, reload, report, reshard, restore, resume, runs,
    serve, site, status, switchover, users, wait, watch,
};
use crate::screen::Format;
use clap::{ArgAction, Args, Parser, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

/// The node that is asked if no other is named.
pub(crate) const LOCAL_NODE: &str = "127.0.0.1:7101";

const ABOUT: &str =
    "Primacy decides which member of a group is primary, and makes sure that there is never a second writer.

Any node answers: it forwards to the leader or names it, and this command follows. Results go to standard \
output, logs and errors to standard error.";

const AFTER: &str = "\
Exit codes:
  0  done
  1  failed
  2  bad usage or configuration
  3  refused by a rule, which is named; nothing was changed
  4  no leader, or no node reachable
  5  timed out, outcome unknown; the message says how to find out
  6  status --check: a group or the cluster is at risk
  7  status --check: clients of a group cannot write";

/// Decides which member of each group is the primary.
#[derive(Debug, Parser)]
#[command(name = "primacy", version, long_about = ABOUT, after_long_help = AFTER)]
#[command(disable_help_subcommand = true, max_term_width = 100)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The options of every command.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Nodes to ask, tried in turn
    #[arg(
        long,
        global = true,
        env = "PRIMACY_ENDPOINTS",
        hide_env_values = true,
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        value_parser = endpoint,
        default_value = LOCAL_NODE
    )]
    pub(crate) endpoints: Vec<String>,

    /// How to print results; streams print one JSON object a line
    #[arg(short, long, global = true, value_enum, value_name = "FORMAT", default_value = "table")]
    pub(crate) output: Format,

    /// How long to wait for an answer, such as 500ms or 1m
    #[arg(long, global = true, value_name = "DURATION", value_parser = duration, default_value = "10s")]
    pub(crate) timeout: Duration,

    /// Log details to standard error; give it twice for more
    #[arg(short, long, global = true, action = ArgAction::Count)]
    pub(crate) verbose: u8,

    /// Use TLS, and trust the nodes that this authority has signed
    #[arg(long, global = true, env = "PRIMACY_CA_FILE", hide_env_values = true, value_name = "FILE")]
    pub(crate) ca_file: Option<PathBuf>,

    /// Your client certificate
    #[arg(long, global = true, env = "PRIMACY_CERT_FILE", hide_env_values = true, value_name = "FILE")]
    pub(crate) cert_file: Option<PathBuf>,

    /// The key of your client certificate
    #[arg(long, global = true, env = "PRIMACY_KEY_FILE", hide_env_values = true, value_name = "FILE")]
    pub(crate) key_file: Option<PathBuf>,

    /// A file with your token, instead of a certificate
    #[arg(long, global = true, env = "PRIMACY_TOKEN_FILE", hide_env_values = true, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,

    /// Ask the node of this node.toml with its own certificate, which has every role
    #[arg(long, global = true, env = "PRIMACY_AS_NODE", hide_env_values = true, value_name = "FILE")]
    pub(crate) as_node: Option<PathBuf>,
}

/// The commands, in the order of the help.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Demo(demo::DemoArgs),
    Init(init::InitArgs),
    Status(status::StatusArgs),
    Groups(groups::GroupsArgs),
    Primary(primary::PrimaryArgs),
    Clients(clients::ClientsArgs),
    Watch(watch::WatchArgs),
    Wait(wait::WaitArgs),
    History(history::HistoryArgs),
    Switchover(switchover::SwitchoverArgs),
    Failover(failover::FailoverArgs),
    Failback(failback::FailbackArgs),
    Evacuate(runs::EvacuateArgs),
    Return(runs::ReturnArgs),
    Pause(pause::PauseArgs),
    Resume(resume::ResumeArgs),
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    Restore(Box<restore::RestoreArgs>),
    #[command(subcommand)]
    Kafka(kafka::KafkaCommand),
    Check(check::CheckArgs),
    Apply(apply::ApplyArgs),
    Serve(serve::ServeArgs),
    Reload(reload::ReloadArgs),
    #[command(subcommand)]
    Site(site::SiteCommand),
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    Reshard(reshard::ReshardArgs),
    Adopt(adopt::AdoptArgs),
    Release(release::ReleaseArgs),
    ImportSentinel(import_sentinel::ImportSentinelArgs),
    RedisConf(redis_conf::RedisConfArgs),
    RedisSet(redis_set::RedisSetArgs),
    RedisCli(redis_cli::RedisCliArgs),
    RedisPrepare(redis_prepare::RedisPrepareArgs),
    RedisTry(redis_try::RedisTryArgs),
    Completions(completions::CompletionsArgs),
    Man(man::ManArgs),
    Help(help::HelpArgs),
    Drill(runs::DrillArgs),
    Report(report::ReportArgs),
    #[command(subcommand)]
    Cert(cert::CertCommand),
    #[command(subcommand)]
    Access(access::AccessCommand),
    Users(users::UsersArgs),
    Approve(approve::ApproveArgs),
    Audit(audit::AuditArgs),
}

pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    match humantime::parse_duration(text) {
        Ok(duration) if duration.is_zero() => Err("it must be longer than zero".to_owned()),
        Ok(duration) => Ok(duration),
        Err(error) => Err(format!("{error}; write a number with a unit, such as 500ms, 10s or 1m")),
    }
}

fn endpoint(text: &str) -> Result<String, String> {
    match text.trim().parse::<primacy_core::Address>() {
        Ok(address) if !address.tls && !text.contains("://") => Ok(address.authority()),
        Ok(_) => Err("write HOST:PORT without a scheme".to_owned()),
        Err(error) => Err(format!("{}; write HOST:PORT", error.reason)),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;

    #[test]
    fn clap_accepts_the_definition() {
        crate::command().debug_assert();
    }

    #[test]
    fn several_endpoints_are_accepted() {
        let words = ["primacy", "groups", "--endpoints", "a:1, [::1]:2", "--timeout", "1m"];
        let cli = Cli::try_parse_from(words).unwrap();
        assert_eq!(cli.global.endpoints, ["a:1", "[::1]:2"]);
        assert_eq!(cli.global.timeout, Duration::from_mins(1));
    }

    #[test]
    fn an_error_says_what_to_write() {
        for (flag, value, says) in [
            ("--endpoints", "http://a:1", "HOST:PORT"),
            ("--endpoints", "a", "the port is missing"),
            ("--timeout", "10", "a number with a unit"),
            ("--timeout", "0s", "longer than zero"),
        ] {
            let error = Cli::try_parse_from(["primacy", "groups", flag, value]).unwrap_err().to_string();
            assert!(error.contains(says), "{value}: {error}");
        }
    }
}
