//! Writes backups whose data is simply all bytes of the stream so far. A base holds them, and a restore appends to it.

use futures::{StreamExt, TryStreamExt};
use primacy_backup_store::{
    Backup, Base, BaseInfo, BaseWriter, Catalogue, ChainWriter, Commands, Cut, Keys, Location, Mark, Medium,
    Point, Result, Store, Timing, Versions,
};
use primacy_base::{Epoch, GroupName, Position, WallTime};
use std::path::Path;
use std::sync::Arc;

pub(crate) fn ms(ms: u64) -> WallTime {
    WallTime(ms * 1_000)
}

/// A key for each hex digit.
pub(crate) fn keys(digits: &str) -> Keys {
    Keys::parse(&digits.chars().map(|digit| digit.to_string().repeat(64) + "\n").collect::<String>()).unwrap()
}

pub(crate) fn in_store(store: Store, key_digits: &str) -> Backup {
    Backup::new(store, GroupName::new("features").unwrap(), keys(key_digits))
}

pub(crate) fn in_directory(path: &Path, key_digits: &str) -> Backup {
    in_store(Store::open(&Location::Directory(path.into()), None, Versions::Current).unwrap(), key_digits)
}

pub(crate) fn in_medium(medium: Arc<dyn Medium>, key_digits: &str) -> Backup {
    in_store(Store::over(Location::Directory("/memory".into()), medium), key_digits)
}

pub(crate) async fn restore(backup: &Backup, catalogue: &Catalogue, point: &Point) -> Result<Vec<u8>> {
    let plan = catalogue.plan(point)?;
    Ok(backup.read_base(&plan.base).chain(backup.read_stream(&plan)).try_collect::<Vec<_>>().await?.concat())
}

pub(crate) async fn restore_at(backup: &Backup, at_ms: u64) -> Result<Vec<u8>> {
    let catalogue = backup.catalogue().await?;
    restore(backup, &catalogue, &backup.at(&catalogue, ms(at_ms), None).await?).await
}

/// Commands with semicolons between them.
pub(crate) fn encode(commands: &str) -> Vec<u8> {
    commands
        .split(';')
        .flat_map(|one| primacy_resp::command(&one.split_whitespace().collect::<Vec<_>>()))
        .collect()
}

/// One chain.
pub(crate) struct Recording {
    pub(crate) backup: Backup,
    pub(crate) data: Vec<u8>,
    pub(crate) timing: Timing,
    primary: u64,
    pub(crate) writer: ChainWriter,
}

impl Recording {
    pub(crate) async fn new(
        backup: &Backup,
        primary: u64,
        fork: Option<Position>,
        data: &[u8],
        at_ms: u64,
    ) -> Recording {
        let writer = ChainWriter::new(Epoch(primary), replid(primary), fork, mark(data, at_ms, Timing::Late));
        let mut recording =
            Recording { backup: backup.clone(), data: data.into(), timing: Timing::Live, primary, writer };
        recording.store(&[], vec![]).await;
        recording
    }

    /// With a base at 1 ms.
    pub(crate) async fn start(backup: &Backup) -> Recording {
        let recording = Recording::new(backup, 1, None, &encode("SET first 1"), 1).await;
        recording.base(1).await;
        recording
    }

    /// The chain of the next primary, which has only that many bytes.
    pub(crate) async fn fail_over(&self, kept_bytes: usize, at_ms: u64) -> Recording {
        let fork = Position { replid: replid(self.primary), offset_bytes: kept_bytes as u64 };
        Recording::new(&self.backup, self.primary + 1, Some(fork), &self.data[..kept_bytes], at_ms).await
    }

    /// Another chain of this primary, which begins behind bytes that were not recorded.
    pub(crate) async fn continue_after(&self, missed: &[u8], at_ms: u64) -> Recording {
        Recording::new(&self.backup, self.primary, None, &[&self.data, missed].concat(), at_ms).await
    }

    /// Stores one segment, and returns its name.
    pub(crate) async fn write(&mut self, writes: &[(u64, &str)]) -> String {
        let (start, mut marks) = (self.data.len(), vec![]);
        for (at_ms, commands) in writes {
            self.data.extend(encode(commands));
            marks.push(mark(&self.data, *at_ms, self.timing));
        }
        let bytes = self.data[start..].to_vec();
        self.store(&bytes, marks).await
    }

    /// Stores a segment without writes, and returns its name.
    pub(crate) async fn idle(&mut self, at_ms: u64) -> String {
        self.store(&[], vec![mark(&self.data, at_ms, self.timing)]).await
    }

    /// Stores one transaction in three segments, and returns the name of the second.
    pub(crate) async fn write_large(&mut self, at_ms: u64, commands: &str) -> String {
        let bytes = encode(commands);
        let third = bytes.len() / 3;
        self.data.extend(&bytes);
        self.store(&bytes[..third], vec![]).await;
        let second = self.store(&bytes[third..2 * third], vec![]).await;
        self.store(&bytes[2 * third..], vec![mark(&self.data, at_ms, self.timing)]).await;
        second
    }

    pub(crate) async fn base(&self, at_ms: u64) -> Base {
        self.base_of(&self.data, at_ms).await
    }

    /// A base with other content than the stream so far.
    pub(crate) async fn base_of(&self, content: &[u8], at_ms: u64) -> Base {
        let info = BaseInfo {
            database: mark(&self.data, at_ms, self.timing).database.unwrap_or(7),
            ..BaseInfo::default()
        };
        self.parts_of(content, at_ms).await.finish(&self.backup, info).await.unwrap()
    }

    pub(crate) async fn unfinished_base(&self, at_ms: u64) -> BaseWriter {
        self.parts_of(&self.data, at_ms).await
    }

    async fn parts_of(&self, content: &[u8], at_ms: u64) -> BaseWriter {
        let position = Position { replid: replid(self.primary), offset_bytes: self.data.len() as u64 };
        let mut writer = BaseWriter::new(Epoch(self.primary), position, ms(at_ms));
        for part in content.chunks(content.len().div_ceil(2)) {
            self.backup.put(&writer.seal(&self.backup, part.to_vec().into()).await.unwrap()).await.unwrap();
        }
        writer
    }

    async fn store(&mut self, bytes: &[u8], marks: Vec<Mark>) -> String {
        let (segment, sealed) =
            self.writer.seal(&self.backup, Cut { bytes: bytes.to_vec().into(), marks }).await.unwrap();
        self.backup.put(&sealed).await.unwrap();
        segment.name()
    }
}

pub(crate) fn replid(primary: u64) -> String {
    format!("{primary:02x}").repeat(20)
}

fn mark(data: &[u8], at_ms: u64, timing: Timing) -> Mark {
    let mut commands = Commands::new(0, None);
    commands.read(data).unwrap();
    Mark { offset_bytes: data.len() as u64, time: ms(at_ms), timing, database: commands.boundary().1 }
}
