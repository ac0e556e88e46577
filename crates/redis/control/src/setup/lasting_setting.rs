//! Changes a setting of a running server on this host, and then its redis.conf.
//!
//! The problem: `CONFIG REWRITE` would remove the fence from the file, and `appendonly yes` in the file of a server
//! without an append-only file makes it restart empty. The idea: append one line, once the setting is in force.

use crate::Access;
use crate::link::resources::BACKLOG_SIZE;
use crate::link::{info, reply};
use crate::probe::{self, boot};
use crate::setup::adoption::{Client, bytes};
use futures::future::BoxFuture;
use primacy_core::servers::tuning::own_backlog_bytes;
use primacy_core::view::BootFence;
use primacy_core::{Address, Execution};
use primacy_runtime::{blocking, now, sleep};
use std::fs::File;
use std::io::Write;
use std::time::Duration;

const NAME: &str = "primacy-set";
const LOG_WITHIN: Duration = Duration::from_hours(1);
const POLL_PAUSE: Duration = Duration::from_millis(100);

/// A setting that outlasts the server's process.
#[derive(Clone, Copy, Debug)]
pub enum LastingSetting {
    /// `appendonly yes`.
    AppendOnly,
    /// `maxmemory`, in bytes.
    MaxMemory(u64),
}

impl LastingSetting {
    /// Reads a size as Redis does.
    ///
    /// # Errors
    /// What to write instead.
    pub fn maxmemory(size: &str) -> Result<Self, &'static str> {
        let unit = size.trim_start_matches(|c: char| c.is_ascii_digit()).to_lowercase();
        let known = ["", "k", "kb", "m", "mb", "g", "gb"].contains(&unit.as_str());
        bytes(size)
            .parse()
            .ok()
            .filter(|_| known)
            .map(Self::MaxMemory)
            .ok_or("write a size such as 500mb or 2gb")
    }

    /// Gives it to the server at `address`. Returns the result in words; none if that is another host's address.
    ///
    /// # Errors
    /// What failed. The file is then unchanged.
    pub fn set<'a>(
        self,
        address: &'a Address,
        access: &'a Access,
        within: Duration,
        execution: Execution,
    ) -> BoxFuture<'a, Result<Option<String>, String>> {
        Box::pin(async move {
            let own = address.clone();
            if !blocking(move || probe::is_here(&own)).await.map_err(|error| error.to_string())? {
                return Ok(None);
            }
            let client =
                Client::open(address, access, NAME, within).await.map_err(|error| error.to_string())?;
            LocalServer { client, within, execution }.set(address, self).await.map(Some)
        })
    }
}

struct LocalServer {
    client: Client,
    within: Duration,
    execution: Execution,
}

impl LocalServer {
    async fn set(&self, address: &Address, setting: LastingSetting) -> Result<String, String> {
        let server = info::Server::parse(&self.ask(&["INFO", "server"]).await?);
        let (files, _) = boot::load(&server, address).await.map_err(|verdict| match verdict {
            BootFence::Open { why } | BootFence::Unproven { why } => why,
            BootFence::Fenced => "its configuration cannot be read".to_owned(),
        })?;
        let path = files.main.display();
        let unwritable = |error: std::io::Error| format!("{path} cannot be written: {error}");
        let mut file = File::options().append(true).open(&files.main).map_err(unwritable)?;
        let (name, value) = match setting {
            LastingSetting::AppendOnly => {
                self.begin_log().await.map(|()| ("appendonly", "yes".to_owned()))?
            }
            LastingSetting::MaxMemory(bytes) => {
                self.limit(bytes).await.map(|()| ("maxmemory", bytes.to_string()))?
            }
        };
        if self.execution.is_dry() {
            return Ok(format!("would put `{name} {value}` in force, and into {path}"));
        }
        if files.last(name).is_none_or(|line| line.value() != value) {
            let line = format!("\n{name} {value}\n");
            file.write_all(line.as_bytes()).and_then(|()| file.sync_all()).map_err(unwritable)?;
        }
        Ok(format!("`{name} {value}` is in force, and in {path}"))
    }

    async fn begin_log(&self) -> Result<(), String> {
        let before = self.ask(&["CONFIG", "GET", "appendonly"]).await?;
        if self.execution.is_dry() {
            return Ok(());
        }
        self.ask(&["CONFIG", "SET", "appendonly", "yes"]).await?;
        let deadline = now().after(LOG_WITHIN);
        while now() < deadline {
            let state = self.ask(&["INFO", "persistence"]).await?;
            let fields = [
                "aof_enabled",
                "aof_rewrite_in_progress",
                "aof_rewrite_scheduled",
                "aof_last_bgrewrite_status",
            ];
            match fields.map(|name| info::field(&state, name).unwrap_or_default()) {
                ["1", "0", "0", "ok"] => return Ok(()),
                [_, "0", _, "err"] => break,
                _ => sleep(POLL_PAUSE).await,
            }
        }
        // The setting is put back, or the server would fork again and again.
        self.ask(&["CONFIG", "SET", "appendonly", &before]).await?;
        Err("it could not write its append-only file, and its log says why".to_owned())
    }

    /// The backlog counts against the limit, and the leader would shrink it only after keys were evicted.
    async fn limit(&self, bytes: u64) -> Result<(), String> {
        let deadline = now().after(self.within);
        loop {
            let memory = self.ask(&["INFO", "memory"]).await?;
            let number = |name| info::number(&memory, name);
            let counted = number("used_memory").saturating_sub(number("mem_not_counted_for_evict"));
            if !(1..counted).contains(&bytes) || (1..=bytes).contains(&number("maxmemory")) {
                if !self.execution.is_dry() {
                    self.ask(&["CONFIG", "SET", "maxmemory", &bytes.to_string()]).await?;
                }
                return Ok(());
            }
            let may_fit =
                counted.saturating_sub(number("mem_replication_backlog")) < bytes && now() < deadline;
            let backlog = self.ask(&["CONFIG", "GET", BACKLOG_SIZE]).await?;
            let Some(own) = backlog.parse().ok().and_then(own_backlog_bytes).filter(|_| may_fit) else {
                return Err(format!("it uses {counted} bytes, so it would evict keys or refuse writes"));
            };
            if self.execution.is_dry() {
                return Ok(());
            }
            self.ask(&["CONFIG", "SET", BACKLOG_SIZE, &own.to_string()]).await?;
            sleep(POLL_PAUSE).await;
        }
    }

    async fn ask(&self, words: &[&str]) -> Result<String, String> {
        let command = words.iter().map(|&word| word.to_owned()).collect();
        let answers = self.client.send(&[command]).await?;
        let text = answers.first().and_then(|answer| reply::text(answer).or_else(|| reply::setting(answer)));
        Ok(text.unwrap_or_default().to_owned())
    }
}
