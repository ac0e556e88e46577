//! The names of objects, below the folder of their group. A name is read only if it is written exactly so.

use primacy_base::{Epoch, Position, WallTime};
use std::str::Split;
use std::sync::Arc;

pub(crate) const CHAINS: &str = "stream/";
pub(crate) const BASES: &str = "base/";
pub(crate) const CLAIMS: &str = "owner/";
pub(crate) const NOTES: &str = "damage/";
pub(crate) const PARTS: &str = "parts/";
/// One request lists a folder of S3 with this many names.
pub(crate) const FOLDER_SEGMENTS: u64 = 1_000;

/// The segments that one recorder wrote in a row under one replication id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Chain {
    pub(crate) id: WriterId,
    pub(crate) epoch: Epoch,
    pub(crate) replid: String,
    /// The last byte in common with the earlier history that the chain continues.
    pub(crate) fork: Option<Position>,
}

/// Says which cluster has written a chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) chain: WriterId,
    pub(crate) owner: u64,
    pub(crate) replid: String,
}

/// A stored piece of the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    pub(crate) chain: Arc<Chain>,
    pub(crate) number: u64,
    /// The offset before its first byte.
    pub(crate) start: u64,
    /// The offset of its last mark. Not above `start` if a large transaction goes on in the next segment.
    pub(crate) end: u64,
    /// The bytes of the segment arrived after `from`, and up to `until`.
    pub(crate) from: WallTime,
    pub(crate) until: WallTime,
    pub(crate) stored_bytes: u64,
}

/// A stored snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Base {
    /// The position of the snapshot in the stream.
    pub position: Position,
    /// When the snapshot was taken.
    pub time: WallTime,
    /// The epoch of the group at that time.
    pub epoch: Epoch,
    /// The length of its RDB file.
    pub rdb_bytes: u64,
    pub(crate) random: u64,
    pub(crate) parts: u64,
    pub(crate) stored_bytes: u64,
}

/// Keeps the names of two writers apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WriterId {
    pub(crate) time: WallTime,
    pub(crate) random: u64,
}

impl WriterId {
    fn text(self) -> String {
        format!("{}-{:016x}", ms(self.time), self.random)
    }

    pub(crate) fn parts_folder(self) -> String {
        format!("{PARTS}{}/", self.text())
    }

    pub(crate) fn note(self) -> String {
        format!("{NOTES}{}", self.text())
    }

    pub(crate) fn from_note(entry: &str) -> Option<WriterId> {
        Fields::of(entry).writer().filter(|id| id.text() == entry)
    }

    pub(crate) fn from_parts_folder(entry: &str) -> Option<WriterId> {
        Fields::of(entry).writer().filter(|id| id.parts_folder() == [PARTS, entry].concat())
    }
}

impl Chain {
    pub(crate) fn name(&self) -> String {
        let fork = self.fork.as_ref().map(|fork| format!("-{}-{}", fork.replid, fork.offset_bytes));
        format!("{CHAINS}{}-{}-{}{}/", self.id.text(), self.epoch.0, self.replid, fork.unwrap_or_default())
    }

    pub(crate) fn folder(&self, index: u64) -> String {
        format!("{}{index:06}/", self.name())
    }

    /// What is known of the name of a missing segment.
    pub(crate) fn pattern(&self, number: u64) -> String {
        format!("{}{number:09}-*", self.folder(number / FOLDER_SEGMENTS))
    }

    pub(crate) fn parse(entry: &str) -> Option<Chain> {
        let mut fields = Fields::of(entry);
        let (id, epoch) = (fields.writer()?, Epoch(fields.number()?));
        let chain = Chain { id, epoch, replid: fields.replid()?, fork: fields.position() };
        (chain.name() == [CHAINS, entry].concat()).then_some(chain)
    }

    pub(crate) fn position(&self, offset_bytes: u64) -> Position {
        Position { replid: self.replid.clone(), offset_bytes }
    }
}

impl Claim {
    pub(crate) fn name(&self) -> String {
        format!("{CLAIMS}{}-{:016x}-{}", self.chain.text(), self.owner, self.replid)
    }

    pub(crate) fn parse(entry: &str) -> Option<Claim> {
        let mut fields = Fields::of(entry);
        let claim = Claim { chain: fields.writer()?, owner: fields.hex()?, replid: fields.replid()? };
        (claim.name() == [CLAIMS, entry].concat()).then_some(claim)
    }
}

impl Segment {
    /// The name of the segment below the folder of the group.
    pub fn name(&self) -> String {
        self.chain.folder(self.folder_index()) + &self.file()
    }

    fn file(&self) -> String {
        format!("{:09}-{}-{}-{}-{}", self.number, self.start, self.end, ms(self.from), ms(self.until))
    }

    pub(crate) fn folder_index(&self) -> u64 {
        self.number / FOLDER_SEGMENTS
    }

    pub(crate) fn parse(chain: &Arc<Chain>, entry: &str, stored_bytes: u64) -> Option<Segment> {
        let mut fields = Fields::of(entry);
        let (number, start, end) = (fields.number()?, fields.number()?, fields.number()?);
        let (from, until) = (fields.time()?, fields.time()?);
        let segment = Segment { chain: chain.clone(), number, start, end, from, until, stored_bytes };
        (segment.file() == entry).then_some(segment)
    }
}

impl Base {
    /// The name of the object that completes it, below the folder of the group.
    pub fn name(&self) -> String {
        let Base { position: Position { replid, offset_bytes }, epoch, rdb_bytes, parts, .. } = self;
        format!("{BASES}{}-{}-{replid}-{offset_bytes}-{rdb_bytes}-{parts}", self.id().text(), epoch.0)
    }

    /// The folder of its parts.
    pub fn folder(&self) -> String {
        self.id().parts_folder()
    }

    pub(crate) fn id(&self) -> WriterId {
        WriterId { time: self.time, random: self.random }
    }

    pub(crate) fn part(&self, number: u64) -> String {
        format!("{}{number:06}", self.id().parts_folder())
    }

    pub(crate) fn parse(entry: &str, stored_bytes: u64) -> Option<Base> {
        let mut fields = Fields::of(entry);
        let (WriterId { time, random }, epoch) = (fields.writer()?, Epoch(fields.number()?));
        let (position, rdb_bytes, parts) = (fields.position()?, fields.number()?, fields.number()?);
        let base = Base { position, time, epoch, rdb_bytes, random, parts, stored_bytes };
        (base.name() == [BASES, entry].concat()).then_some(base)
    }
}

fn ms(time: WallTime) -> u64 {
    time.0 / 1_000
}

struct Fields<'a>(Split<'a, [char; 2]>);

impl Fields<'_> {
    fn of(entry: &str) -> Fields<'_> {
        Fields(entry.split(['-', '/']))
    }

    /// Below 2^63, like the offsets of Redis, so that the sum of two fits.
    fn number(&mut self) -> Option<u64> {
        self.0.next()?.parse::<i64>().ok()?.try_into().ok()
    }

    fn time(&mut self) -> Option<WallTime> {
        self.number()?.checked_mul(1_000).map(WallTime)
    }

    fn writer(&mut self) -> Option<WriterId> {
        Some(WriterId { time: self.time()?, random: self.hex()? })
    }

    fn hex(&mut self) -> Option<u64> {
        u64::from_str_radix(self.0.next()?, 16).ok()
    }

    fn replid(&mut self) -> Option<String> {
        let is_id = |text: &&str| text.len() == 40 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
        self.0.next().filter(is_id).map(str::to_owned)
    }

    fn position(&mut self) -> Option<Position> {
        Some(Position { replid: self.replid()?, offset_bytes: self.number()? })
    }
}
