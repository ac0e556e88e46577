//! One connection to a standby.
//!
//! A replica of the primary would count for its fence. So `PSYNC` follows only an `INFO` of the same connection that
//! shows a standby. A promotion between the two closes the connection, as it does all of the control user.

use crate::source::CONNECT_LIMIT;
use crate::{Connection, Standby};
use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, BufMut, BytesMut};
use primacy_backup_store::ServerVersion;
use primacy_base::Position;
use primacy_resp::{Decoder, Limits, Value, command, info};
use primacy_runtime::{Stream, timeout};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The name of a recorder in `CLIENT LIST`, and its address among the replicas of a standby.
pub const CLIENT_NAME: &str = "primacy-backup";
/// The most that is read ahead.
pub(crate) const BUFFER_BYTES_MAX: usize = 256 << 10;
/// A standby that has missed so many pings has lost its primary, although it may not know that yet.
pub(crate) const PINGS_MISSED_MAX: u32 = 3;
const LIMITS: Limits = Limits {
    depth_max: 2,
    items_max: 8,
    line_bytes_max: 4 << 10,
    bulk_bytes_max: 1 << 20,
    ..Limits::REPLIES
};

pub(crate) struct Session {
    stream: Box<dyn Stream>,
    pub(crate) buffer: BytesMut,
    /// How long the server may be silent while an answer is due.
    pub(crate) patience: Duration,
}

/// An answer to `INFO`.
pub(crate) struct Info(String);

impl Session {
    /// A connection for questions.
    pub(crate) async fn log_in(member: &Standby) -> Result<Session> {
        let Connection { stream, login } =
            timeout(2 * CONNECT_LIMIT, (member.dial)()).await.context("no connection")??;
        let mut session = Session { stream, buffer: BytesMut::new(), patience: CONNECT_LIMIT };
        if !login.is_empty() {
            let words: Vec<&str> = std::iter::once("AUTH").chain(login.iter().map(String::as_str)).collect();
            // An error of the server may quote the arguments.
            ensure!(!matches!(session.ask(&words).await?, Value::Error(_)), "it refuses the login");
        }
        session.ask(&["CLIENT", "SETNAME", CLIENT_NAME]).await?;
        Ok(session)
    }

    /// Logs in, and says what kind of replica this is.
    pub(crate) async fn open(standby: &Standby) -> Result<Session> {
        let mut session = Session::log_in(standby).await?;
        // A standby that exits would wait for this reader, which acknowledges nothing during a base.
        session.ask(&["CONFIG", "SET", "shutdown-timeout", "0"]).await?;
        session.demand(&["REPLCONF", "ip-address", CLIENT_NAME, "capa", "psync2"]).await?;
        // Without the reader's version, Valkey writes an old format and fails on a hash field that expires.
        if let Some(version) = session.info("server").await?.text("valkey_version") {
            session.ask(&["REPLCONF", "version", version]).await?;
        }
        Ok(session)
    }

    pub(crate) async fn info(&mut self, section: &str) -> Result<Info> {
        let Value::Bulk(text) = self.demand(&["INFO", section]).await? else { bail!("its INFO is no text") };
        Ok(Info(String::from_utf8_lossy(&text).into_owned()))
    }

    /// The state of replication, if the server is a standby that follows this history.
    pub(crate) async fn standby_of(&mut self, replid: &str) -> Result<Info> {
        let info = self.info("replication").await?;
        ensure!(info.text("role") == Some("slave"), "it is no standby");
        ensure!(info.text("master_link_status") == Some("up"), "it has no link to the primary");
        ensure!(info.text("master_replid") == Some(replid), "it does not have the history of the primary");
        Ok(info)
    }

    /// Like `standby_of`, and the standby has heard from its primary lately. Otherwise old data would get the present time.
    pub(crate) async fn current_standby_of(&mut self, replid: &str, ping_period: Duration) -> Result<Info> {
        let info = self.standby_of(replid).await?;
        let silent = Duration::from_secs(info.number("master_last_io_seconds_ago").unwrap_or_default());
        ensure!(silent < PINGS_MISSED_MAX * ping_period, "it has stopped hearing from the primary");
        Ok(info)
    }

    /// How often the primary sends something, if it has the same setting as this server.
    pub(crate) async fn ping_period(&mut self) -> Result<Duration> {
        let seconds = self.setting("repl-ping-replica-period").await?.unwrap_or(10);
        Ok(Duration::from_secs(seconds.clamp(1, 60).into()))
    }

    /// A number of the configuration, if the server tells it.
    pub(crate) async fn setting(&mut self, name: &str) -> Result<Option<u32>> {
        Ok(self.setting_text(name).await?.and_then(|number| number.parse().ok()))
    }

    pub(crate) async fn setting_text(&mut self, name: &str) -> Result<Option<String>> {
        let Value::Array(pair) = self.ask(&["CONFIG", "GET", name]).await? else { return Ok(None) };
        let [_, Value::Bulk(text)] = &pair[..] else { return Ok(None) };
        Ok(Some(String::from_utf8_lossy(text).into_owned()))
    }

    pub(crate) async fn demand(&mut self, words: &[&str]) -> Result<Value> {
        match self.ask(words).await? {
            Value::Error(why) => bail!("it refuses {}: {}", words[0], String::from_utf8_lossy(&why)),
            value => Ok(value),
        }
    }

    async fn ask(&mut self, words: &[&str]) -> Result<Value> {
        self.send(words).await?;
        let mut decoder = Decoder::new(&LIMITS);
        loop {
            self.more().await?;
            let mut rest = &self.buffer[..];
            let value = decoder.value(&mut rest)?;
            self.buffer.advance(self.buffer.len() - rest.len());
            if let Some(value) = value {
                return Ok(value);
            }
        }
    }

    pub(crate) async fn send(&mut self, words: &[&str]) -> Result<()> {
        let sent = timeout(self.patience, async {
            self.stream.write_all(&command(words)).await?;
            self.stream.flush().await
        });
        Ok(sent.await.context("it reads nothing")??)
    }

    /// The next line. A server that saves sends empty ones, which are skipped.
    pub(crate) async fn line(&mut self) -> Result<String> {
        loop {
            if let Some(end) = memchr::memchr(b'\n', &self.buffer) {
                let line = self.buffer.split_to(end + 1);
                if !line.trim_ascii().is_empty() {
                    return Ok(format!("{:.200}", String::from_utf8_lossy(line.trim_ascii())));
                }
            } else {
                ensure!(self.buffer.len() < LIMITS.line_bytes_max, "it sends a line without an end");
                self.more().await?;
            }
        }
    }

    /// Waits for more bytes. A silent server gets empty lines, as from any replica: a host that has restarted resets the
    /// connection only when something arrives.
    pub(crate) async fn more(&mut self) -> Result<()> {
        let read = timeout(self.patience, async {
            loop {
                if let Ok(read) = timeout(CONNECT_LIMIT, self.read()).await {
                    return read;
                }
                self.stream.write_all(b"\r\n").await?;
                self.stream.flush().await?;
            }
        });
        read.await.context("it does not answer")?
    }

    /// Adds to the buffer, which must have room. It can be cancelled.
    pub(crate) async fn read(&mut self) -> Result<()> {
        let room = BUFFER_BYTES_MAX - self.buffer.len();
        self.buffer.reserve(room);
        ensure!(
            self.stream.read_buf(&mut (&mut self.buffer).limit(room)).await? > 0,
            "it closed the connection"
        );
        Ok(())
    }
}

impl Info {
    pub(crate) fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        info::fields(&self.0)
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        info::field(&self.0, name)
    }

    pub(crate) fn number(&self, name: &str) -> Option<u64> {
        info::offset(self.text(name)?)
    }

    pub(crate) fn server_version(&self) -> ServerVersion {
        let server = if self.text("valkey_version").is_some() { "valkey" } else { "redis" };
        let version = self.text(&format!("{server}_version")).unwrap_or_default().to_owned();
        ServerVersion { server: server.to_owned(), version }
    }

    /// The last byte that the server had of its previous history.
    pub(crate) fn left(&self) -> Option<Position> {
        let offset_bytes = self.number("second_repl_offset")?.checked_sub(1)?;
        Some(Position { replid: self.text("master_replid2")?.to_owned(), offset_bytes })
    }
}
