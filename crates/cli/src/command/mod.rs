//! One file for each command: its arguments, its help, and what it does.

pub(crate) mod access;
pub(crate) mod adopt;
mod adoption;
pub(crate) mod apply;
pub(crate) mod approve;
mod ask;
pub(crate) mod audit;
pub(crate) mod backup;
mod bar;
pub(crate) mod cert;
pub(crate) mod check;
pub(crate) mod clients;
pub(crate) mod cluster;
pub(crate) mod completions;
pub(crate) mod demo;
mod dry_run;
pub(crate) mod failback;
pub(crate) mod failover;
pub(crate) mod groups;
pub(crate) mod help;
pub(crate) mod history;
pub(crate) mod import_sentinel;
pub(crate) mod init;
pub(crate) mod kafka;
pub(crate) mod man;
pub(crate) mod pause;
pub(crate) mod primary;
mod records;
pub(crate) mod redis_cli;
pub(crate) mod redis_conf;
pub(crate) mod redis_prepare;
pub(crate) mod redis_set;
pub(crate) mod redis_try;
mod refound;
mod rejoin;
pub(crate) mod release;
pub(crate) mod reload;
pub(crate) mod report;
pub(crate) mod reshard;
pub(crate) mod restore;
pub(crate) mod resume;
pub(crate) mod runs;
pub(crate) mod serve;
mod shards;
pub(crate) mod site;
pub(crate) mod status;
mod stored_keys;
pub(crate) mod switchover;
mod transition;
pub(crate) mod users;
pub(crate) mod wait;
pub(crate) mod watch;

pub(crate) use ask::{Ask, failure_of, understood};

use crate::args::{Cli, Command, Global};
use crate::exit::Failure;
use crate::logging;
use crate::screen::Screen;
use crate::show::apply::{problem_reports, problems_text};
use clap::Args;
use primacy_config::Problems;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The reason of a request.
#[derive(Clone, Debug, Args)]
pub(crate) struct ReasonArgs {
    /// The reason, recorded with the request
    #[arg(long, value_name = "TEXT")]
    pub(crate) reason: Option<String>,
}

/// The way around an approval.
#[derive(Clone, Debug, Args)]
pub(crate) struct Emergency {
    /// Go without the approval of a second person. Needs the role admin; status, log and audit trail show the reason
    #[arg(long, value_name = "REASON", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) emergency: Option<String>,
}

/// Runs the command.
pub(crate) fn run(cli: Cli) -> Result<(), Failure> {
    let screen = Screen::stdout(cli.global.output);
    if screen.format == crate::screen::Format::Html && !matches!(cli.command, Command::Report(_)) {
        return Err(Failure::usage("only `primacy report` writes HTML").remedy("choose -o table or -o json"));
    }
    match cli.command {
        Command::Completions(args) => completions::run(&args, screen),
        Command::Serve(args) => in_runtime(serve::run(args, &cli.global)),
        command => {
            logging::install(cli.global.verbose);
            in_runtime(ask_for(command, &cli.global, screen))
        }
    }
}

/// Runs the commands that connect to nodes.
async fn ask_for(command: Command, global: &Global, screen: Screen) -> Result<(), Failure> {
    let ask = || Ask::new(global, screen);
    match command {
        Command::Status(args) => status::run(args, &ask()?).await,
        Command::Groups(args) => groups::run(&args, &ask()?).await,
        Command::Primary(args) => primary::run(args, &ask()?).await,
        Command::Watch(args) => watch::run(args, &ask()?).await,
        Command::Wait(args) => wait::run(&args, &ask()?).await,
        Command::Clients(args) => clients::run(args, &ask()?).await,
        Command::History(args) => history::run(args, &ask()?).await,
        Command::Switchover(args) => switchover::run(args, &ask()?).await,
        Command::Failover(args) => failover::run(args, &ask()?).await,
        Command::Failback(args) => failback::run(args, &ask()?).await,
        Command::Pause(args) => pause::run(args, &ask()?).await,
        Command::Resume(args) => resume::run(args, &ask()?).await,
        Command::Apply(args) => apply::run(args, &ask()?).await,
        Command::Users(args) => users::run(args, &ask()?).await,
        Command::Backup(command) => Box::pin(backup::run(command, global, screen)).await,
        Command::Adopt(args) => adopt::run(args, &ask()?).await,
        Command::Reshard(args) => Box::pin(reshard::run(&args, &ask()?)).await,
        Command::Release(args) => release::run(args, &ask()?).await,
        Command::Report(args) => report::run(args, &ask()?).await,
        Command::Restore(args) => Box::pin(restore::run(*args, global, screen)).await,
        Command::Drill(args) => runs::drill(args, &ask()?).await,
        Command::Evacuate(args) => runs::evacuate(args, &ask()?).await,
        Command::Return(args) => runs::bring_home(args, &ask()?).await,
        Command::Reload(args) => reload::run(&args, global.timeout, screen).await,
        Command::Man(args) => man::run(&args, screen),
        Command::Help(args) => help::run(&args, screen),
        Command::Init(args) => init::run(args, screen),
        Command::Site(command) => Box::pin(site::run(command, global, screen)).await,
        Command::Approve(args) => approve::run(args, &ask()?).await,
        Command::Audit(args) => audit::run(args, &ask()?).await,
        Command::Access(command) => access::run(command, &ask()?).await,
        Command::Cert(command) => cert::run(command, screen),
        Command::RedisConf(args) => redis_conf::run(args, global, screen).await,
        Command::RedisCli(args) => redis_cli::run(args, global, screen).await,
        Command::RedisSet(args) => redis_set::run(args, global, screen).await,
        Command::RedisPrepare(args) => redis_prepare::run(&args, screen),
        Command::RedisTry(args) => redis_try::run(args, global.timeout, screen).await,
        Command::ImportSentinel(args) => import_sentinel::run(args, global, screen).await,
        Command::Cluster(command) => cluster::run(command, global, screen).await,
        Command::Kafka(command) => kafka::run(command, global, screen).await,
        Command::Demo(args) => demo::run(args, screen).await,
        Command::Check(args) => check::run(&args, global, screen).await,
        // `run` has already handled these commands.
        Command::Completions(args) => completions::run(&args, screen),
        Command::Serve(args) => serve::run(args, global).await,
    }
}

fn in_runtime(work: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::failed(format!("cannot start the runtime: {error}")))?;
    let result = runtime.block_on(work);
    // The lookup of a name cannot be cancelled, and may hang for many seconds.
    runtime.shutdown_timeout(Duration::from_secs(1));
    result
}

/// The user who makes the request: `$USER@hostname`.
fn requested_by() -> String {
    let set = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let user = set("USER").or_else(|| set("LOGNAME")).unwrap_or_else(owner_of_this_process);
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").ok().map(|name| name.trim().to_owned());
    let host = host.or_else(|| set("HOSTNAME")).unwrap_or_else(|| "localhost".to_owned());
    format!("{user}@{host}")
}

/// The user's name if the environment has none, as in a container.
fn owner_of_this_process() -> String {
    let Ok(process) = std::fs::metadata("/proc/self") else { return "unknown".to_owned() };
    let uid = process.uid().to_string();
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let name = users.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)? == uid).then(|| name.to_owned())
    });
    name.unwrap_or_else(|| format!("uid-{uid}"))
}

/// Microseconds since 1970.
fn now_us() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as u64)
}

/// The problems of a file, as an error.
fn invalid_file(path: &Path, problems: &Problems) -> Failure {
    let problems = problem_reports(&problems.0);
    Failure::usage(format!("{} is not valid\n{}", path.display(), problems_text(&problems)))
}
