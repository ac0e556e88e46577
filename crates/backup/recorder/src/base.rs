//! Takes a base over a connection of its own, while the stream goes on. It holds one part in memory.
//!
//! A standby that sends without a file drops a reader that stalls for its `repl-timeout`. So the base asks for a file where the
//! standby has a disk. Otherwise it goes on reading slowly while the store keeps a part waiting.

use crate::Standby;
use crate::session::{BUFFER_BYTES_MAX, Info, Session};
use crate::shared::Shared;
use anyhow::{Context, Result};
use primacy_backup_store::{Base, BaseInfo, BaseWriter, PAYLOAD_BYTES_MAX, ServerVersion, buffer_capacity};
use primacy_base::Position;
use primacy_runtime::{timeout, wall};
use std::collections::VecDeque;
use std::pin::pin;
use std::time::Duration;

/// A server is silent while it forks.
const PATIENCE: Duration = Duration::from_mins(1);
/// How long a base waits for the stream that leads to it.
const STREAM_WAIT: Duration = Duration::from_secs(10);
/// With the `repl-timeout` that the nodes set, so many further parts last for two minutes.
const WAITING_PARTS_MAX: usize = 12;
/// The fields about replication lie within the first bytes of an RDB file.
const HEAD_BYTES: usize = 512;

/// How the end of the file is recognised.
enum End {
    After(u64),
    /// A server that sends without a file repeats these bytes.
    Marker(Vec<u8>),
}

pub(crate) async fn take(shared: &Shared, standby: &Standby) -> Result<Base> {
    let (backup, source) = (&shared.backup, shared.source.lock().clone());
    let mut session = Session::open(standby).await?;
    let mut info = describe(&session.info("default").await?);
    // In cluster mode, Valkey takes the number of its databases from the second setting.
    for name in ["databases", "cluster-databases"] {
        info.databases = info.databases.max(session.setting(name).await?.unwrap_or_default());
    }
    info.clock_ahead_ms = shared.state.lock().clock_ahead_ms;
    let dropped_after = Duration::from_secs(session.setting("repl-timeout").await?.unwrap_or(60).into());
    let offset_bytes = request(&mut session, &source.replid).await?;
    let time = wall();
    info.slots = shared.state.lock().slots.clone();
    shared.state.lock().flush_through = Some(offset_bytes);
    let mut writer = BaseWriter::new(source.epoch, Position { replid: source.replid, offset_bytes }, time);
    shared.state.lock().base_folder = Some(writer.folder());
    let line = session.line().await?;
    let mut end = End::parse(&line).with_context(|| format!("it sends {line:?} instead of its data"))?;
    let mut part = end.next_part(&mut session).await?;
    (info.rdb_version, info.database) =
        read_head(&part).context("its data does not begin like an RDB file of a standby")?;
    let mut waiting = VecDeque::new();
    while !part.is_empty() {
        let sealed = writer.seal(backup, part.into()).await?;
        let mut upload = pin!(backup.put(&sealed));
        while timeout(dropped_after / 2, &mut upload).await.ok().transpose()?.is_none() {
            if matches!(end, End::Marker(_)) && waiting.len() < WAITING_PARTS_MAX {
                waiting.push_back(end.next_part(&mut session).await?);
            }
        }
        part = match waiting.pop_front() {
            Some(part) => part,
            None => end.next_part(&mut session).await?,
        };
    }
    drop(session);
    let has_arrived = || {
        shared
            .state
            .lock()
            .tip
            .as_ref()
            .is_some_and(|(tip, at)| tip.offset_bytes >= offset_bytes && *at >= time)
    };
    let arrival = async {
        while !has_arrived() {
            shared.wake_keeper.notified().await;
        }
    };
    // Without the stream, the base still holds its own moment.
    timeout(STREAM_WAIT, arrival).await.unwrap_or_default();
    // A manifest whose answer is lost may still arrive, so its parts are not removed at once.
    shared.state.lock().base_folder = None;
    Ok(writer.finish(backup, info).await?)
}

/// Makes the standby fork, and returns the offset of its snapshot.
async fn request(session: &mut Session, replid: &str) -> Result<u64> {
    session.demand(&["REPLCONF", "rdb-only", "1"]).await?;
    let has_disk = session.setting_text("appendonly").await?.is_some_and(|text| text == "yes")
        || session.setting_text("save").await?.is_some_and(|times| !times.is_empty());
    if !has_disk {
        session.demand(&["REPLCONF", "capa", "eof"]).await?;
    }
    let ping_period = session.ping_period().await?;
    session.current_standby_of(replid, ping_period).await?;
    session.send(&["PSYNC", "?", "-1"]).await?;
    session.patience = PATIENCE;
    let answer = session.line().await?;
    let offset =
        answer.strip_prefix(&format!("+FULLRESYNC {replid} ")).and_then(|offset| offset.parse().ok());
    offset.with_context(|| format!("it answers PSYNC with {answer:?}"))
}

impl End {
    fn parse(line: &str) -> Option<End> {
        match line.strip_prefix("$EOF:") {
            Some(marker) => (marker.len() == 40).then(|| End::Marker(marker.into())),
            None => line.strip_prefix('$')?.parse().ok().map(End::After),
        }
    }

    /// Empty behind the end.
    async fn next_part(&mut self, session: &mut Session) -> Result<Vec<u8>> {
        let mut part = Vec::with_capacity(buffer_capacity(PAYLOAD_BYTES_MAX));
        while !matches!(self, End::After(0)) && part.len() + BUFFER_BYTES_MAX <= PAYLOAD_BYTES_MAX {
            let length = match self {
                End::After(left) => {
                    let length = session.buffer.len().min(*left as usize);
                    *left -= length as u64;
                    length
                }
                End::Marker(marker) => match memchr::memmem::find(&session.buffer, marker) {
                    Some(length) => {
                        *self = End::After(0);
                        length
                    }
                    None => session.buffer.len().saturating_sub(marker.len()),
                },
            };
            part.extend_from_slice(&session.buffer.split_to(length));
            if !matches!(self, End::After(0)) {
                session.more().await?;
            }
        }
        Ok(part)
    }
}

fn describe(info: &Info) -> BaseInfo {
    let ServerVersion { server, version } = info.server_version();
    let first = |text: &str, name: &str| Some(text.split(',').next()?.strip_prefix(name)?.to_owned());
    let databases = info.fields().filter_map(|(field, text)| {
        Some((field.strip_prefix("db")?.parse::<u32>().ok()?, first(text, "keys=")?.parse::<u64>().ok()?))
    });
    let (used_databases, keys): (Vec<u32>, Vec<u64>) = databases.unzip();
    let number = |name| info.number(name).unwrap_or_default();
    BaseInfo {
        server,
        version,
        used_databases,
        keys: keys.into_iter().fold(0, u64::saturating_add),
        memory_bytes: number("used_memory").saturating_sub(number("mem_total_replication_buffers")),
        modules: info
            .fields()
            .filter(|(field, _)| *field == "module")
            .filter_map(|(_, text)| first(text, "name="))
            .collect(),
        ..BaseInfo::default()
    }
}

/// The version of an RDB file, and the database in which the stream continues.
fn read_head(file: &[u8]) -> Option<(u32, u32)> {
    const FIELD: &[u8] = b"\xfa\x0erepl-stream-db";
    let magic = str::from_utf8(file.get(..9)?).ok()?;
    let version = magic.strip_prefix("REDIS").or(magic.strip_prefix("VALKEY"))?.parse().ok()?;
    let at = memchr::memmem::find(&file[..file.len().min(HEAD_BYTES)], FIELD)?;
    let database = match file[at + FIELD.len()..] {
        [0xc0, number, ..] => number.cast_signed().into(),
        [0xc1, low, high, ..] => i16::from_le_bytes([low, high]).into(),
        [0xc2, ref rest @ ..] => i32::from_le_bytes(*rest.first_chunk()?),
        _ => return None,
    };
    Some((version, database.try_into().ok()?))
}
