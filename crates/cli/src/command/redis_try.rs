use super::dry_run::{self, DryRun};
use super::init::SERVER_PORT;
use super::invalid_file;
use crate::exit::Failure;
use crate::screen::Screen;
use crate::show::access::ChangedReport;
use clap::Args;
use primacy_backup_restore::Endpoint;
use primacy_config::{NodeConfig, Secret, TlsFiles};
use primacy_core::servers::tuning::MIB;
use primacy_core::{Address, GroupName};
use primacy_node::credentials::access_for;
use primacy_redis::{Access, ServerMemory};
use std::path::{Path, PathBuf};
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

    /// The port of the server, without TLS
    #[arg(long, value_name = "PORT", default_value_t = SERVER_PORT)]
    port: u16,

    /// The pidfile of the server; its process is stopped
    #[arg(long, value_name = "FILE")]
    pid_file: PathBuf,

    /// Gates of the running group, whose data must fit; tried in turn
    #[arg(long, value_name = "ADDRESS,...", value_delimiter = ',', requires = "login_dir")]
    gates: Vec<Address>,

    /// Has app.password for them, and for TLS ca.crt, tls.crt and tls.key
    #[arg(long, value_name = "DIR")]
    login_dir: Option<PathBuf>,

    /// The limit of memory that the servers will have
    #[arg(long, value_name = "MIB")]
    limit_mib: Option<u32>,

    #[command(flatten)]
    dry_run: DryRun,
}

pub(crate) async fn run(args: RedisTryArgs, within: Duration, screen: Screen) -> Result<(), Failure> {
    let config = NodeConfig::load(&args.config).map_err(|problems| invalid_file(&args.config, &problems))?;
    let address = Address { host: args.host, port: args.port, tls: false };
    let next = primacy_redis::try_server(
        &address,
        &access_for(&config.redis, &args.group),
        &args.pid_file,
        within,
        args.dry_run.execution(),
    )
    .await
    .map_err(|why| Failure::usage(why).remedy("correct redis.conf, or redis.config of the Helm chart"))?;
    let verb = if args.dry_run.is_set { "would be" } else { "is" };
    let mut changes = vec![format!("the server can be a member, and {verb} stopped")];
    let dir = args.login_dir.unwrap_or_default();
    for gate in &args.gates {
        match memory_behind(gate, &dir, within / 4).await {
            Ok(present) => {
                present.fits(next, args.limit_mib.map(|mib| u64::from(mib) * MIB)).map_err(|why| {
                    Failure::usage(why)
                        .remedy("give the servers a maxmemory above the data, and a limit of twice that")
                })?;
                changes.push("the data of the group fits".to_owned());
                break;
            }
            // The new configuration may be what brings the group back.
            Err(why) => changes.push(format!("{gate} does not tell the size of the data: {why}")),
        }
    }
    if args.dry_run.is_set {
        return dry_run::show(changes, screen);
    }
    ChangedReport { changes, token: None }.show(screen)
}

async fn memory_behind(gate: &Address, dir: &Path, within: Duration) -> Result<ServerMemory, String> {
    let file = dir.join("app.password");
    let password = Secret::load(&file).map_err(|problems| invalid_file(&file, &problems).message)?;
    let mut access = Access { password: Some(password.expose().into()), ..Access::default() };
    if gate.tls {
        let own = Some((dir.join("tls.crt"), dir.join("tls.key")));
        let pems =
            TlsFiles { ca: dir.join("ca.crt"), own, crl: None }.read().map_err(|error| error.reason)?;
        access.tls = Endpoint::plain(gate.clone()).with_tls(&pems).map_err(|error| error.to_string())?.tls;
    }
    ServerMemory::read(gate, &access, within).await
}
