//! Asks the node on this host to reload, and waits for its answer. A signal has none.
//!
//! The node listens on an abstract Unix socket. That needs no leader and no certificate, and leaves no file. A connection
//! is the request. Such a socket has no permissions, so each side checks the user of the other. Dry runs have a
//! socket of their own.

use super::dry_run::{self, DryRun};
use super::invalid_file;
use crate::exit::{Exit, Failure};
use crate::screen::Screen;
use crate::show::access::ChangedReport;
use clap::Args;
use primacy_config::NodeConfig;
use primacy_core::Execution;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::{sleep, timeout};

/// The pause after a connection could not be accepted, as when the node has too many open files.
const ACCEPT_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Makes the node on this host reload its node.toml, and fails unless all of it is in force
///
/// This does what SIGHUP does, and waits for the result. Run it as root, or as the node's user.
#[derive(Debug, Args)]
#[command(after_long_help = "Example:
  primacy reload -c /etc/primacy/node.toml")]
pub(crate) struct ReloadArgs {
    /// The node's configuration
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,

    #[command(flatten)]
    dry_run: DryRun,
}

/// The file that is in force now, or why it is not, or not in all parts. A dry run also gets the changes of the gates.
pub(super) type Answer = Result<(PathBuf, Vec<String>), String>;

pub(crate) async fn run(args: &ReloadArgs, within: Duration, screen: Screen) -> Result<(), Failure> {
    let config = NodeConfig::load(&args.config).map_err(|problems| invalid_file(&args.config, &problems))?;
    let data_dir = &config.node.data_dir;
    let mut node = connect(data_dir, args.dry_run.execution()).await.map_err(|error| {
        let message = format!("no node with the data directory {} answers here: {error}", data_dir.display());
        Failure::new(Exit::NoLeader, message)
            .remedy("start the node; restart it if node.data_dir has changed")
    })?;
    let mut bytes = Vec::new();
    let read = timeout(within, node.read_to_end(&mut bytes)).await;
    match read.ok().and_then(|_| serde_json::from_slice::<Answer>(&bytes).ok()) {
        Some(Ok((file, mut changes))) if std::fs::read(&file).ok() == std::fs::read(&args.config).ok() => {
            if args.dry_run.is_set {
                changes.push(format!("would reload {}", file.display()));
                return dry_run::show(changes, screen);
            }
            ChangedReport { changes: vec![format!("{} is reloaded", file.display())], token: None }
                .show(screen)
        }
        Some(Ok((file, _))) => {
            let verb = if args.dry_run.is_set { "would reload" } else { "has reloaded" };
            let message = format!("the node {verb} {}, which differs from this file", file.display());
            Err(Failure::failed(message).remedy("make your change in that one"))
        }
        Some(Err(why)) => Err(Failure::failed(why)),
        None => Err(Failure::new(Exit::Unknown, "the node has not answered")
            .remedy("its log says whether it has reloaded")),
    }
}

/// The node's end of the socket.
pub(super) struct Requests(Option<UnixListener>);

/// A command that waits for its answer.
pub(super) struct Request(UnixStream);

impl Requests {
    pub(super) fn listen(data_dir: &Path, execution: Execution) -> Requests {
        let listener = socket_name(data_dir, execution).and_then(UnixListener::bind);
        let warn = |error: &io::Error| tracing::warn!(%error, "`primacy reload` cannot reach this node; send it SIGHUP");
        Requests(listener.inspect_err(warn).ok())
    }

    /// The next request of a user who could also send this process a signal.
    pub(super) async fn next(&self) -> Request {
        let Some(listener) = &self.0 else { return std::future::pending().await };
        loop {
            match listener.accept().await {
                Ok((stream, _)) if is_root_or_own_user(&stream).unwrap_or(false) => return Request(stream),
                Ok((stream, _)) => {
                    Request(stream)
                        .answer(&Err("only root and the node's user may reload it".to_owned()))
                        .await;
                }
                Err(_) => sleep(ACCEPT_AGAIN_AFTER).await,
            }
        }
    }
}

impl Request {
    pub(super) async fn answer(mut self, answer: &Answer) {
        // Fails only if the command is gone.
        let _ = self.0.write_all(&serde_json::to_vec(answer).unwrap_or_default()).await;
    }
}

async fn connect(data_dir: &Path, execution: Execution) -> io::Result<UnixStream> {
    let stream = UnixStream::connect(socket_name(data_dir, execution)?).await?;
    if is_root_or_own_user(&stream)? || stream.peer_cred()?.uid() == data_dir.metadata()?.uid() {
        return Ok(stream);
    }
    Err(io::Error::other("the user of the process that listens does not own that directory"))
}

/// Containers that share a network may have different directories at one path.
fn socket_name(data_dir: &Path, execution: Execution) -> io::Result<String> {
    let directory = data_dir.metadata()?;
    let purpose = if execution.is_dry() { "dry-run" } else { "reload" };
    Ok(format!("\0primacy/{purpose}/{}/{}", directory.dev(), directory.ino()))
}

fn is_root_or_own_user(stream: &UnixStream) -> io::Result<bool> {
    let own = UnixStream::pair()?.0.peer_cred()?.uid();
    Ok([0, own].contains(&stream.peer_cred()?.uid()))
}
