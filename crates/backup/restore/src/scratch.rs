//! Scratch servers hold restored data for a while, and are erased.
//!
//! A server that is started here has no TCP port, and its socket is in a directory that only this user can enter.

use crate::connection::{Connection, Endpoint};
use crate::copy::{self, KeyCount, Selection};
use crate::error::{Check, Error, Result};
use crate::feed::{self, Feed};
use crate::fit::{self, Version};
use crate::{Progress, Recipe};
use futures::future::BoxFuture;
use primacy_runtime::{Unsent, connect, is_simulated, sleep, spawn, timeout};
use std::fs::{self, File, Permissions};
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};

const START_WITHIN: Duration = Duration::from_secs(30);
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
const PREFIX: &str = "primacy-scratch-";
/// Ends the server and erases its directory when its input closes, and so also after `kill -9` of this process. A host
/// that lacks memory ends the server first.
const GUARD: &str = r#"echo 1000 >/proc/self/oom_score_adj
"$@" 2>&1 &
trap '' TERM
exec >&-
read -r _
kill 0
wait
rm -rf -- "$0""#;
const OPTIONS: &str = "--port 0 --unixsocket socket --logfile log --appendonly no --enable-debug-command yes \
                       --client-query-buffer-limit 64gb --proto-max-bulk-len 64gb";

/// Where a scratch server comes from.
#[derive(Clone, Debug)]
pub enum Scratch {
    /// The restore starts the scratch server when it needs one.
    Program {
        /// None is `redis-server` or `valkey-server` on the PATH, as the backup needs.
        program: Option<PathBuf>,
        /// Further arguments of the program, such as `--loadmodule` and its file.
        arguments: Vec<String>,
        /// The server gets a directory below it.
        directory: PathBuf,
    },
    /// An empty server that the operator runs.
    Server(Endpoint),
}

/// Dropping it erases the data.
pub(crate) struct ScratchServer {
    pub(crate) connection: Connection,
    feed: Option<Feed>,
    /// None for a server of the operator.
    guard: Option<Child>,
    needs_erasing: bool,
}

/// Restores into a scratch server, and counts the keys.
pub fn rehearse<'a>(
    recipe: &'a Recipe,
    scratch: &'a Scratch,
    selection: &'a Selection,
    progress: &'a Progress,
) -> BoxFuture<'a, Result<KeyCount>> {
    Box::pin(async move {
        let mut server = scratch.open(recipe).await?;
        server.load(recipe, progress).await?;
        let count = copy::census(&mut server.connection, selection).await?.count;
        server.erase().await.map(|()| count)
    })
}

impl Default for Scratch {
    fn default() -> Scratch {
        Scratch::Program { program: None, arguments: vec![], directory: std::env::temp_dir() }
    }
}

impl Scratch {
    /// Fails unless a program is installed, or the named server answers within a second.
    pub fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            match self {
                Scratch::Program { program, arguments, directory } => {
                    let program = locate(program.as_deref(), "redis-server").ok_or(
                        "it has no scratch server; install the server of the group there, or name one in [backup] of node.toml",
                    )?;
                    // A server that starts slowly may still do.
                    match timeout(ANSWER_WITHIN, start(&program, arguments, directory, 16)).await {
                        Ok(Err(error)) => {
                            Err(format!("{} does not start as a scratch server: {error}", program.display()))
                        }
                        Ok(Ok(_)) | Err(_) => Ok(()),
                    }
                }
                // A server that takes connections may only be busy.
                Scratch::Server(Endpoint { address, .. }) => {
                    connect(&address.authority(), ANSWER_WITHIN, Unsent::Forgotten)
                        .await
                        .map(drop)
                        .map_err(|error| format!("its scratch server {address} is not up: {error}"))
                }
            }
        })
    }

    /// An empty server that can take the data.
    pub(crate) async fn open(&self, recipe: &Recipe) -> Result<ScratchServer> {
        let (connection, guard) = match self {
            Scratch::Server(endpoint) => (claim(endpoint).await?, None),
            Scratch::Program { program, arguments, directory } => {
                check_host(recipe.base.memory_bytes)?;
                let usual = match Version::from_recipe(recipe) {
                    Version::Redis(_) => "redis-server",
                    Version::Valkey(_) => "valkey-server",
                };
                let name = program.as_deref().unwrap_or(Path::new(usual)).display().to_string();
                let program = locate(program.as_deref(), usual).ok_or_else(|| {
                    Check::Scratch
                        .refusal(format!("a scratch server is needed, and there is no {name}; install it"))
                })?;
                let started = start(&program, arguments, directory, recipe.base.databases.max(16)).await;
                let (connection, guard) = started.map_err(|error| {
                    Error::Failed(format!(
                        "{name} does not start as a scratch server in {}: {error}",
                        directory.display()
                    ))
                })?;
                (connection, Some(guard))
            }
        };
        let mut server = ScratchServer { connection, feed: None, needs_erasing: guard.is_none(), guard };
        match fit::check_base(&mut server.connection, recipe).await {
            Err(Error::Refused { check: check @ (Check::Format | Check::Modules), message }) => Err(check.refusal(format!(
                "{message}, by [backup.scratch] of node.toml, or with --into and --files by --scratch-program and --scratch-module"
            ))),
            checked => checked.map(|()| server),
        }
    }
}

impl ScratchServer {
    pub(crate) async fn load(&mut self, recipe: &Recipe, progress: &Progress) -> Result<()> {
        self.feed = Some(feed::feed_any_way(&mut self.connection, recipe, progress).await?);
        Ok(())
    }

    /// Waits for what a drop leaves to the background.
    pub(crate) async fn erase(mut self) -> Result<()> {
        match &mut self.guard {
            Some(guard) => guard.wait().await.map(drop).map_err(|error| Error::Failed(error.to_string())),
            None => feed::erase(&mut self.take_connection()).await,
        }
    }

    fn take_connection(&mut self) -> Connection {
        self.needs_erasing = false;
        let closed = Connection::over(Box::new(tokio::io::empty()), String::new(), self.connection.local);
        std::mem::replace(&mut self.connection, closed)
    }
}

impl Drop for ScratchServer {
    fn drop(&mut self) {
        if !self.needs_erasing || !(is_simulated() || tokio::runtime::Handle::try_current().is_ok()) {
            return;
        }
        let mut connection = self.take_connection();
        spawn(async move {
            let erased = async {
                connection.skip_replies().await?;
                if feed::is_fed(&mut connection).await? { feed::erase(&mut connection).await } else { Ok(()) }
            };
            if let Err(error) = erased.await {
                tracing::warn!(%error, "the scratch server keeps its data until the next restore");
            }
        })
        .detach();
    }
}

/// The connection keeps other restores away.
async fn claim(endpoint: &Endpoint) -> Result<Connection> {
    let address = &endpoint.address;
    if !endpoint.can_be_fed() {
        let message = format!(
            "{address} gets its data over TLS, and this node has no certificate for that; under [backup.scratch], set \
             cert_file and key_file to one that is valid for servers, such as that of the node"
        );
        return Err(Check::Scratch.refusal(message));
    }
    let mut server = endpoint.connect().await?;
    fit::check_free(&mut server).await?;
    if !feed::is_empty(&mut server).await? {
        return Err(Check::NotEmpty
            .refusal(format!("the scratch server {address} has other data; name an empty one")));
    }
    Ok(server)
}

async fn start(
    program: &Path,
    arguments: &[String],
    below: &Path,
    databases: u32,
) -> io::Result<(Connection, Child)> {
    fs::create_dir_all(below)?;
    remove_leftovers(below);
    let directory = tempfile::Builder::new()
        .prefix(PREFIX)
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(below)?;
    let mut command = Command::new("/bin/sh");
    command.args(["-c", GUARD]).arg(directory.path()).arg(program).args(OPTIONS.split(' '));
    command.args(["--save", "", "--databases", &databases.to_string()]).args(arguments);
    command.current_dir(&directory).process_group(0).env_remove("NOTIFY_SOCKET");
    let mut guard = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let directory = directory.keep();
    let (mut output, mut said) = (guard.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?, String::new());
    let (_open, socket) = socket_in(&directory)?;
    let connected = timeout(START_WITHIN, async {
        loop {
            match UnixStream::connect(&socket).await {
                Ok(stream) => return stream,
                Err(_) => sleep(Duration::from_millis(5)).await,
            }
        }
    });
    tokio::select! {
        biased;
        stream = connected => {
            let (stream, name) = (stream.map_err(|_| io::ErrorKind::TimedOut)?, "the scratch server".to_owned());
            Ok((Connection::over(Box::new(stream), name, Ipv4Addr::LOCALHOST.into()), guard))
        }
        _ = output.read_to_string(&mut said) => {
            said += &fs::read_to_string(directory.join("log")).unwrap_or_default();
            let lines: Vec<_> = said.lines().collect();
            Err(io::Error::other(lines[lines.len().saturating_sub(2)..].join("; ")))
        }
    }
}

/// The path of a socket has at most 107 bytes. This one is short, and holds while the file is open.
fn socket_in(directory: &Path) -> io::Result<(File, String)> {
    let open = File::open(directory)?;
    let path = format!("/proc/self/fd/{}/socket", open.as_raw_fd());
    Ok((open, path))
}

/// A power cut also ends the guard. Its directory then has an old socket at which no server listens.
fn remove_leftovers(below: &Path) {
    let is_left = |directory: &Path| {
        let (_open, socket) = socket_in(directory).ok()?;
        let age = fs::metadata(&socket).ok()?.modified().ok()?.elapsed().ok()?;
        let error = std::os::unix::net::UnixStream::connect(&socket).err()?;
        Some(age > START_WITHIN && error.kind() == io::ErrorKind::ConnectionRefused)
    };
    for entry in fs::read_dir(below).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(PREFIX) && is_left(&entry.path()) == Some(true) {
            // The next start tries again.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

fn locate(named: Option<&Path>, usual: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path =
        |name: &Path| std::env::split_paths(&path).map(|dir| dir.join(name)).find(|file| file.is_file());
    let found = match named {
        Some(file) if file.components().count() > 1 => file.is_file().then(|| file.to_owned()),
        Some(name) => on_path(name),
        None => [usual, "redis-server", "valkey-server"].into_iter().map(Path::new).find_map(on_path),
    };
    std::path::absolute(found?).ok()
}

/// A member may run on this host, so the scratch server takes only memory that is free.
fn check_host(bytes: u64) -> Result<()> {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let field = |path: &str, name: &str| -> Option<u64> {
        read(path).lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok())
    };
    let groups = read("/proc/self/cgroup");
    let group = groups.lines().find_map(|line| line.strip_prefix("0::")).unwrap_or_default();
    let of_group = |file: &str, name: &str| field(&format!("/sys/fs/cgroup{group}/memory.{file}"), name);
    let in_group = of_group("max", "").map(|max| max.saturating_sub(of_group("stat", "anon ").unwrap_or(0)));
    let free = field("/proc/meminfo", "MemAvailable:").map(|kib| kib << 10).into_iter().chain(in_group).min();
    free.filter(|free| *free < bytes).map_or(Ok(()), |free| {
        let (needed, free) = (bytes.div_ceil(1 << 20), free >> 20);
        Err(Check::Memory.refusal(format!(
            "the scratch server would need {needed} MiB, and {free} MiB are free here; use one on another host"
        )))
    })
}
