//! Writes chains and bases, and finds the place where a recorder continues.

use crate::backup::{LISTINGS_MAX, compute, unfinished};
use crate::format::content::{self, Header};
use crate::format::envelope;
use crate::format::names::{Claim, WriterId};
use crate::{Backup, Base, BaseInfo, Chain, Mark, Result, Segment, ServerVersion, SlotLog};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use primacy_base::{Epoch, Position, WallTime};
use primacy_runtime::random_u64;
use std::sync::Arc;

/// A piece of the stream that is to be stored. It ends at its last mark, unless it has none.
#[derive(Clone, Debug)]
pub struct Cut {
    /// At most [`crate::PAYLOAD_BYTES_MAX`].
    pub bytes: Bytes,
    /// The marks of the piece, in order. They are later than the marks of the previous cut.
    pub marks: Vec<Mark>,
}

/// An encrypted object. Storing it twice does no harm.
#[derive(Debug)]
pub struct Sealed {
    path: String,
    bytes: Bytes,
    /// The claim that is stored before the first segment of a chain.
    claim: Option<Claim>,
}

/// Turns consecutive cuts into the segments of a new chain.
#[derive(Debug)]
pub struct ChainWriter {
    /// The primary that writes the stream. The next segments name it.
    pub primary: Option<ServerVersion>,
    /// How far this clock is ahead of those of the other nodes. The next segments say so.
    pub clock_ahead_ms: Option<i64>,
    /// The slots of a shard. The next segments have them.
    pub slots: SlotLog,
    chain: Arc<Chain>,
    number: u64,
    offset_bytes: u64,
    last: Mark,
    parent: Option<String>,
}

/// Turns the pieces of an RDB file into the objects of a base.
#[derive(Debug)]
pub struct BaseWriter {
    base: Base,
    parent: Option<String>,
}

/// Rounds a time up to a millisecond. So a printed time is exact, and no write is dated before it happened.
pub fn stamp(time: WallTime) -> WallTime {
    WallTime(time.0.next_multiple_of(1_000))
}

impl ChainWriter {
    /// A chain that begins at `start`. `fork` is the last byte that `replid` shares with the history that it continues.
    pub fn new(epoch: Epoch, replid: String, fork: Option<Position>, start: Mark) -> ChainWriter {
        let chain =
            Arc::new(Chain { id: WriterId { time: start.time, random: random_u64() }, epoch, replid, fork });
        ChainWriter {
            primary: None,
            clock_ahead_ms: None,
            slots: SlotLog::default(),
            chain,
            number: 0,
            offset_bytes: start.offset_bytes,
            last: start,
            parent: None,
        }
    }

    /// Makes the next segment. After an error the writer is unchanged.
    pub fn seal<'a>(&'a mut self, backup: &'a Backup, cut: Cut) -> BoxFuture<'a, Result<(Segment, Sealed)>> {
        Box::pin(async move {
            let (last, length) = (cut.marks.last().copied().unwrap_or(self.last), cut.bytes.len() as u64);
            let mut segment = Segment {
                chain: self.chain.clone(),
                number: self.number,
                start: self.offset_bytes,
                end: last.offset_bytes,
                from: self.last.time,
                until: last.time,
                stored_bytes: 0,
            };
            let marks = std::iter::once(self.last).chain(cut.marks).collect();
            let (parent, primary, slots) = (self.parent.clone(), self.primary.clone(), self.slots.clone());
            let header =
                Header { parent, marks, base: None, primary, clock_ahead_ms: self.clock_ahead_ms, slots };
            let (hash, mut sealed) = backup.seal(&segment.name(), header, cut.bytes).await?;
            let owner = backup.family_key().and_then(|key| key.owner).filter(|_| self.number == 0);
            sealed.claim =
                owner.map(|owner| Claim { chain: self.chain.id, owner, replid: self.chain.replid.clone() });
            segment.stored_bytes = sealed.bytes.len() as u64;
            self.number += 1;
            self.offset_bytes += length;
            (self.last, self.parent) = (last, Some(hash));
            Ok((segment, sealed))
        })
    }
}

impl BaseWriter {
    /// A base that was taken at `time`.
    pub fn new(epoch: Epoch, position: Position, time: WallTime) -> BaseWriter {
        let (time, random) = (stamp(time), random_u64());
        BaseWriter {
            base: Base { position, time, epoch, rdb_bytes: 0, random, parts: 0, stored_bytes: 0 },
            parent: None,
        }
    }

    /// The name of the base among the [unfinished](Backup::unfinished_bases) ones.
    pub fn folder(&self) -> String {
        self.base.folder()
    }

    /// Makes the next part, from at most [`crate::PAYLOAD_BYTES_MAX`].
    pub fn seal<'a>(&'a mut self, backup: &'a Backup, bytes: Bytes) -> BoxFuture<'a, Result<Sealed>> {
        Box::pin(async move {
            let (header, length) =
                (Header { parent: self.parent.clone(), ..Header::default() }, bytes.len() as u64);
            let (hash, sealed) = backup.seal(&self.base.part(self.base.parts), header, bytes).await?;
            self.parent = Some(hash);
            self.base.parts += 1;
            self.base.rdb_bytes += length;
            self.base.stored_bytes += sealed.bytes.len() as u64;
            Ok(sealed)
        })
    }

    /// Completes the base. All its parts must be stored.
    pub fn finish(self, backup: &Backup, info: BaseInfo) -> BoxFuture<'_, Result<Base>> {
        Box::pin(async move {
            let BaseWriter { mut base, parent } = self;
            let header = Header {
                parent,
                base: Some(BaseInfo { rdb_bytes: base.rdb_bytes, ..info }),
                ..Header::default()
            };
            let (_, sealed) = backup.seal(&base.name(), header, Bytes::new()).await?;
            backup.put(&sealed).await?;
            base.stored_bytes += sealed.bytes.len() as u64;
            Ok(base)
        })
    }
}

impl Backup {
    /// Stores an object.
    pub fn put<'a>(&'a self, sealed: &'a Sealed) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let folder = self.direct()?;
            if let Some(claim) = &sealed.claim {
                folder.store.put(&folder.path(&claim.name()), Bytes::new()).await?;
            }
            folder.store.put(&sealed.path, sealed.bytes.clone()).await
        })
    }

    /// The last stored mark of a history that is not behind `limit`. Lists only the ends of its chains.
    pub fn last_mark<'a>(&'a self, limit: &'a Position) -> BoxFuture<'a, Result<Option<Mark>>> {
        Box::pin(async move {
            let mut chains = self.chains().await?;
            chains.retain(|chain| chain.replid == limit.replid);
            let ends: Vec<_> =
                chains.into_iter().map(|chain| self.last_of_chain(chain, limit.offset_bytes)).collect();
            let (mut ends, mut segments) = (stream::iter(ends).buffer_unordered(LISTINGS_MAX), Vec::new());
            while let Some(end) = ends.next().await {
                segments.extend(end?);
            }
            segments.sort_by_key(|segment| (segment.end, segment.until));
            while let Some(segment) = segments.pop() {
                match self.segment(&segment).await {
                    Ok(content) => {
                        return Ok(content
                            .header
                            .marks
                            .into_iter()
                            .rfind(|mark| mark.offset_bytes <= limit.offset_bytes));
                    }
                    Err(error) if error.object().is_some() => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(None)
        })
    }

    pub(crate) async fn last_of_chain(&self, chain: Arc<Chain>, limit: u64) -> Result<Option<Segment>> {
        for index in self.folders(&chain).await?.into_iter().rev() {
            let segments = self.clone().segments(chain.clone(), index).await?;
            if let Some(last) = segments.into_iter().rfind(|segment| segment.start <= limit) {
                return Ok(Some(last));
            }
        }
        Ok(None)
    }

    pub(crate) async fn seal(&self, name: &str, header: Header, payload: Bytes) -> Result<(String, Sealed)> {
        let folder = self.direct()?.clone();
        let path = folder.path(name);
        compute(move || {
            let packed = content::pack(&header, &payload).map_err(unfinished)?;
            Ok((
                content::hash(&packed),
                Sealed { bytes: envelope::seal(&folder.keys, &path, packed)?, path, claim: None },
            ))
        })
        .await?
    }
}
