use super::init::SERVER_PORT;
use super::invalid_file;
use crate::exit::Failure;
use crate::screen::Screen;
use crate::show::access::ChangedReport;
use clap::Args;
use primacy_config::NodeConfig;
use primacy_core::{Address, GroupName};
use primacy_node::credentials::access_for;
use std::path::PathBuf;
use std::time::Duration;

/// Checks a server that was started only to try its redis.conf, and stops it
///
/// The server must start within --timeout, admit the nodes, and pass the checks of `primacy apply`. The Helm chart
/// runs this before an upgrade.
#[derive(Debug, Args)]
#[command(after_long_help = "Examples:
  primacy redis-try features -c node.toml --host 127.0.0.1 --pid-file trial.pid")]
pub(crate) struct RedisTryArgs {
    /// The group whose login the server has
    #[arg(value_name = "GROUP")]
    group: GroupName,

    /// The node.toml with that login
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,

    /// The address of this host at which the server must listen
    #[arg(long, value_name = "HOST")]
    host: String,

    /// Its port, without TLS
    #[arg(long, value_name = "PORT", default_value_t = SERVER_PORT)]
    port: u16,

    /// The pidfile of the server; its process is stopped
    #[arg(long, value_name = "FILE")]
    pid_file: PathBuf,
}

pub(crate) async fn run(args: RedisTryArgs, within: Duration, screen: Screen) -> Result<(), Failure> {
    let config = NodeConfig::load(&args.config).map_err(|problems| invalid_file(&args.config, &problems))?;
    let address = Address { host: args.host, port: args.port, tls: false };
    primacy_redis::try_server(&address, &access_for(&config.redis, &args.group), &args.pid_file, within)
        .await
        .map_err(|why| Failure::usage(why).remedy("correct redis.conf, or redis.config of the Helm chart"))?;
    let changes = vec!["the server can be a member, and is stopped".to_owned()];
    ChangedReport { changes, token: None }.show(screen)
}
