//! Judges a server that was started only to try its configuration, and stops it.
//!
//! Redis has no mode that only checks a file, and its image may have no shell.

use crate::link::{info, reply, resources};
use crate::probe::boot::files::{self, Files};
use crate::setup::adoption::Client;
use crate::setup::inspect::inspect;
use crate::{Access, TailAccess};
use futures::future::BoxFuture;
use primacy_core::servers::tuning::MIB;
use primacy_core::view::BootFence;
use primacy_core::{Address, Execution};
use primacy_runtime::{now, sleep};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use std::path::Path;
use std::time::Duration;

const POLL_PAUSE: Duration = Duration::from_millis(200);
/// A server needs the rest of its limit of memory for itself, even to load its data.
const DATA_PERCENT_MAX: u64 = 90;

/// How much data a server has, and how much it may have.
#[derive(Clone, Copy, Debug)]
pub struct ServerMemory {
    data_bytes: u64,
    /// `u64::MAX` without a `maxmemory`.
    max_bytes: u64,
    evicts: bool,
}

impl ServerMemory {
    /// Asks a server, or a gate for its primary.
    ///
    /// # Errors
    /// The server or the gate does not answer, or refuses.
    pub fn read<'a>(
        address: &'a Address,
        access: &'a Access,
        within: Duration,
    ) -> BoxFuture<'a, Result<ServerMemory, String>> {
        Box::pin(async move {
            let client = Client::open(address, access, "primacy-try", within)
                .await
                .map_err(|error| error.to_string())?;
            let answers = client.send(&[vec!["INFO".to_owned(), "memory".to_owned()]]).await?;
            answers.first().and_then(reply::text).map(Self::of).ok_or_else(|| "INFO has no text".to_owned())
        })
    }

    /// Whether a server like `next` can take this data, in a container with that limit. A cache may shrink, and a server
    /// that is full already may stay so.
    ///
    /// # Errors
    /// What would happen.
    pub fn fits(self, next: ServerMemory, limit_bytes: Option<u64>) -> Result<(), String> {
        let has = format!("the group has {} MiB of data", self.data_bytes.div_ceil(MIB));
        if let Some(limit) = limit_bytes.filter(|limit| self.data_bytes > limit / 100 * DATA_PERCENT_MAX) {
            return Err(format!("{has}, so a server with a limit of {} MiB would be killed", limit / MIB));
        }
        if !next.evicts && next.max_bytes < self.max_bytes.min(self.data_bytes) {
            return Err(format!(
                "{has}, so a server with a maxmemory of {} MiB would refuse writes",
                next.max_bytes / MIB
            ));
        }
        Ok(())
    }

    fn of(memory: &str) -> ServerMemory {
        let max_bytes = info::number(memory, "maxmemory");
        ServerMemory {
            data_bytes: resources::data_bytes(memory),
            max_bytes: if max_bytes == 0 { u64::MAX } else { max_bytes },
            evicts: info::field(memory, "maxmemory_policy") != Some("noeviction"),
        }
    }
}

/// Waits until the server at `address` could be a member. Then, or after `within`, stops the process in `pid_file`.
/// Returns its settings for memory.
///
/// # Errors
/// Why it could be none.
pub fn try_server<'a>(
    address: &'a Address,
    access: &'a Access,
    pid_file: &'a Path,
    within: Duration,
    execution: Execution,
) -> BoxFuture<'a, Result<ServerMemory, String>> {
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
        let signalled =
            if execution.is_dry() { test_kill_process(pid) } else { kill_process(pid, Signal::TERM) };
        let stopped = signalled.map_err(|error| format!("the server cannot be stopped: {error}"));
        verdict.and_then(|memory| stopped.map(|()| memory))
    })
}

async fn judge(address: &Address, access: &Access, within: Duration) -> Result<ServerMemory, String> {
    let found = inspect(address, access, &[], &TailAccess::any_client(), within)
        .await
        .map_err(|error| error.to_string())?;
    if found.topology.is_some() {
        return Err("it runs in cluster mode; set cluster-enabled no".to_owned());
    }
    if let BootFence::Open { why } = found.boot {
        return Err(why);
    }
    Files::load(Path::new(&found.config_file.unwrap_or_default()), &files::read)?;
    ServerMemory::read(address, access, within).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_must_fit_into_the_limit_and_into_a_lowered_maxmemory() {
        let server = |max_mib: u64, policy: &str| {
            ServerMemory::of(&format!(
                "used_memory:{}\nmem_replication_backlog:{}\nmaxmemory:{}\nmaxmemory_policy:{policy}\n",
                164 * MIB,
                64 * MIB,
                max_mib * MIB
            ))
        };
        for (before_mib, next_mib, policy, limit_mib, fits) in [
            (0, 0, "noeviction", None, true),
            (0, 0, "noeviction", Some(128), true),
            (0, 0, "noeviction", Some(105), false),
            (0, 112, "noeviction", Some(256), true),
            (0, 48, "noeviction", Some(128), false),
            (200, 48, "allkeys-lru", Some(128), true),
            (200, 16, "allkeys-lru", Some(64), false),
            (99, 99, "noeviction", None, true),
        ] {
            let verdict =
                server(before_mib, policy).fits(server(next_mib, policy), limit_mib.map(|mib| mib * MIB));
            assert_eq!(verdict.is_ok(), fits, "{before_mib} to {next_mib}, {limit_mib:?}: {verdict:?}");
        }
    }
}
