//! Finds and runs `primacy-canary`. The program ends with its stdin, so it also ends with a node that is killed.

use primacy_canary_protocol::{PROGRAM, Reading, Target};
use primacy_runtime::{blocking, timeout, watch};
use std::convert::Infallible;
use std::env;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{ChildStdin, ChildStdout, Command};
use tokio::sync::mpsc;

/// Names the program, instead of the search for it.
const VARIABLE: &str = "PRIMACY_CANARY";
/// The program writes a line each second. After so long without one it is killed.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// How long a program that has closed its pipes may take to end.
const ENDS_WITHIN: Duration = Duration::from_secs(1);

/// The program beside this one, or else on the PATH.
///
/// # Errors
/// The program is missing. The message names the remedy.
pub fn find() -> Result<PathBuf, String> {
    if let Some(named) = env::var_os(VARIABLE).map(PathBuf::from) {
        let missing = format!("{VARIABLE} names {}, which is missing; correct or unset it", named.display());
        return named.is_file().then_some(named).ok_or(missing);
    }
    let beside = env::current_exe().ok().map(|own| own.with_file_name(PROGRAM));
    let path = env::var_os("PATH").unwrap_or_default();
    let mut places = beside.into_iter().chain(env::split_paths(&path).map(|dir| dir.join(PROGRAM)));
    let missing = || format!("the program {PROGRAM} is missing; install it beside primacy, or on the PATH");
    places.find(|place| place.is_file()).ok_or_else(missing)
}

/// Runs the program until it fails, and returns why. Dropping the future kills it.
pub(super) async fn run(
    targets: watch::Receiver<Vec<Target>>,
    readings: mpsc::Sender<Vec<Reading>>,
) -> String {
    // Loading a program may wait for a disk.
    let started = blocking(|| {
        let mut command = Command::new(find()?);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true);
        command.spawn().map_err(|error| format!("{PROGRAM} cannot be run: {error}"))
    });
    let mut child = match started.await.unwrap_or_else(|cancelled| Err(cancelled.to_string())) {
        Ok(child) => child,
        Err(why) => return why,
    };
    let Some((stdin, stdout)) = child.stdin.take().zip(child.stdout.take()) else {
        return format!("{PROGRAM} has no pipes");
    };
    let Err(why) = tokio::select! {
        biased;
        ended = write_targets(stdin, targets) => ended,
        ended = read_lines(stdout, readings) => ended,
    };
    match timeout(ENDS_WITHIN, child.wait()).await {
        Ok(Ok(status)) if !status.success() => {
            let status = status.to_string().replace(':', "");
            format!("{PROGRAM} ended with {status}; `{PROGRAM} --version` shows whether it can start")
        }
        Ok(_) | Err(_) => format!("{PROGRAM} {why}"),
    }
}

async fn write_targets(
    mut stdin: ChildStdin,
    mut targets: watch::Receiver<Vec<Target>>,
) -> Result<Infallible, &'static str> {
    loop {
        let line = serde_json::to_string(&*targets.borrow_and_update());
        let line = line.map_err(|_| "needs file names in UTF-8")? + "\n";
        stdin.write_all(line.as_bytes()).await.map_err(|_| "takes no targets")?;
        targets.changed().await.map_err(|_| "is stopped")?;
    }
}

async fn read_lines(
    stdout: ChildStdout,
    readings: mpsc::Sender<Vec<Reading>>,
) -> Result<Infallible, &'static str> {
    let mut lines = BufReader::new(stdout).lines();
    loop {
        let line =
            timeout(SILENCE_MAX, lines.next_line()).await.map_err(|_| "hangs, and is started again")?;
        let line = line.ok().flatten().ok_or("has ended")?;
        let read =
            serde_json::from_str(&line).map_err(|_| "is of another version; install that of the node")?;
        readings.send(read).await.map_err(|_| "is stopped")?;
    }
}
