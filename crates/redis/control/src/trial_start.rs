//! Judges a server that was started only to try its configuration, and stops it.
//!
//! Redis has no mode that only checks a file, and its image may have no shell.

use crate::boot::files::{self, Files};
use crate::{Access, TailAccess, inspect};
use futures::future::BoxFuture;
use primacy_core::Address;
use primacy_core::view::BootFence;
use primacy_runtime::{now, sleep};
use rustix::process::{Pid, Signal, kill_process};
use std::path::Path;
use std::time::Duration;

const POLL_PAUSE: Duration = Duration::from_millis(200);

/// Waits until the server at `address` could be a member. Then, or after `within`, stops the process in `pid_file`.
///
/// # Errors
/// Why it could be none.
pub fn try_server<'a>(
    address: &'a Address,
    access: &'a Access,
    pid_file: &'a Path,
    within: Duration,
) -> BoxFuture<'a, Result<(), String>> {
    Box::pin(async move {
        let deadline = now().after(within);
        let mut verdict = judge(address, access, within).await;
        while verdict.is_err() && now() < deadline {
            sleep(POLL_PAUSE).await;
            verdict = judge(address, access, within).await;
        }
        let pid = std::fs::read_to_string(pid_file).ok().and_then(|text| text.trim().parse::<i32>().ok());
        let pid = pid.filter(|pid| *pid > 0).and_then(Pid::from_raw);
        let pid = pid.ok_or("the server has not started, and its log says why")?;
        let stopped =
            kill_process(pid, Signal::TERM).map_err(|error| format!("the server cannot be stopped: {error}"));
        verdict.and(stopped)
    })
}

async fn judge(address: &Address, access: &Access, within: Duration) -> Result<(), String> {
    let found = inspect(address, access, &[], &TailAccess::any_client(), within)
        .await
        .map_err(|error| error.to_string())?;
    if let BootFence::Open { why } = found.boot {
        return Err(why);
    }
    Files::load(Path::new(&found.config_file.unwrap_or_default()), &files::read).map(drop)
}
