//! Reads bases and streams. No byte is passed on before its object is authenticated and fits the one before it.

use crate::backup::unfinished;
use crate::catalogue::Span;
use crate::format::content::Content;
use crate::{
    Backup, Base, BaseInfo, Catalogue, Commands, Fault, Plan, Point, Result, Segment, ServerVersion,
    ShardSlots,
};
use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use primacy_base::WallTime;
use primacy_runtime::{Task, spawn};
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

/// Most segments are small, and each takes a round trip. So many are read ahead, within a limit for their size.
const SEGMENTS_AHEAD_MAX: usize = 64;
const BYTES_AHEAD_MAX: u64 = 20 << 20;
pub(crate) const PARTS_AHEAD_MAX: usize = 5;
/// A recorder learns of a change of the slots within this time. Each segment tells the slots of so long before it.
pub const SLOTS_KNOWN_AFTER: Duration = Duration::from_secs(5);

/// Bytes in pieces that may end anywhere. The first error is the last item.
pub type Pieces = BoxStream<'static, Result<Bytes>>;

/// How the stream of a plan was written and recorded.
#[derive(Clone, Debug, Default)]
pub struct Provenance {
    /// The primaries that wrote it, as far as they are known.
    pub primaries: Vec<ServerVersion>,
    /// How far the recorder's clock was ahead at its end. None if the clock was not compared, or there is no stream.
    pub clock_ahead_ms: Option<i64>,
}

impl Backup {
    /// Reads the last segment that a plan needs of each chain.
    pub fn provenance<'a>(
        &'a self,
        catalogue: &'a Catalogue,
        plan: &'a Plan,
    ) -> BoxFuture<'a, Result<Provenance>> {
        Box::pin(async move {
            let mut found = Provenance::default();
            for (span, offsets) in &plan.legs {
                let (header, replid) =
                    (self.segment_with(span, offsets.end).await?.1.header, &span.chain().replid);
                found.clock_ahead_ms = header.clock_ahead_ms;
                // Version 0.5.0 names no primary. A base from one of its standbys comes closest.
                let is_of_later_primary =
                    |base: &&Base| base.position.replid == *replid && *replid != plan.base.position.replid;
                if let Some(primary) = header.primary {
                    found.primaries.push(primary);
                } else if let Some(base) = catalogue.bases.iter().find(is_of_later_primary)
                    && let Ok(BaseInfo { server, version, .. }) = self.base_info(base).await
                {
                    found.primaries.push(ServerVersion { server, version });
                }
            }
            Ok(found)
        })
    }

    /// The slots of a shard at the point of a plan, whose data lasted until `time`. None if no recorder has noted them.
    pub fn slots_at<'a>(
        &'a self,
        catalogue: &'a Catalogue,
        plan: &'a Plan,
        time: WallTime,
    ) -> BoxFuture<'a, Result<Option<ShardSlots>>> {
        Box::pin(async move {
            let from = plan.point.untimed_from.unwrap_or(time);
            for wanted in [time.after(SLOTS_KNOWN_AFTER), time] {
                let spans = catalogue.spans.iter();
                let spans =
                    spans.filter(|span| span.first().from <= wanted && span.last.until >= plan.point.time);
                let Some(span) = spans.max_by_key(|span| span.last.until) else { continue };
                let reached = wanted.min(span.last.until);
                let Some(segment) =
                    self.walk(span, move |segment| segment.until >= reached).try_next().await?
                else {
                    continue;
                };
                match self.segment(&segment).await.map(|content| content.header.slots.between(from, time)) {
                    Err(error) if error.object().is_some() => {}
                    Ok(None) => {}
                    found => return found,
                }
            }
            // A base does not know of later changes.
            let is_base = plan.stream_bytes() == 0;
            Ok(self.base_info(&plan.base).await?.slots.between(from, time).filter(|_| is_base))
        })
    }

    /// The first segment of a span that reaches an offset.
    async fn segment_with(&self, span: &Span, offset_bytes: u64) -> Result<(Segment, Content)> {
        let segment = self.walk(span, move |segment| segment.end >= offset_bytes).try_next().await?;
        let segment = segment.ok_or_else(|| Fault::Missing.of(span.last.name()))?;
        let content = self.segment(&segment).await.map_err(|error| error.reaching(Some(segment.from)))?;
        Ok((segment, content))
    }

    /// What a server needs to load a base.
    pub fn base_info<'a>(&'a self, base: &'a Base) -> BoxFuture<'a, Result<BaseInfo>> {
        Box::pin(async move {
            self.content(&base.name()).await?.header.base.ok_or_else(|| Fault::Damaged.of(base.name()))
        })
    }

    /// The RDB file of a base.
    pub fn read_base(&self, base: &Base) -> Pieces {
        self.parts(base.clone(), PARTS_AHEAD_MAX)
    }

    /// The stream of a plan.
    pub fn read_stream(&self, plan: &Plan) -> Pieces {
        let (backup, base_time) = (self.clone(), plan.base.time);
        let legs = stream::iter(plan.legs.clone());
        until_error(legs.flat_map(move |(span, offsets)| backup.leg(&span, offsets, base_time)).boxed())
    }

    /// The stream between two points, and the database in which it begins. Fails across a gap, and from a lost branch.
    pub fn read_between<'a>(
        &'a self,
        catalogue: &'a Catalogue,
        from: &'a Point,
        to: &'a Point,
    ) -> BoxFuture<'a, Result<(u32, Pieces)>> {
        Box::pin(async move {
            let between = catalogue.plan_between(from, to)?;
            let before = catalogue.plan(from)?;
            let database = match self.database_after(&before).await? {
                Some(database) => database,
                None => self.base_info(&before.base).await?.database,
            };
            Ok((database, self.read_stream(&between)))
        })
    }

    /// None if it is still the database of the base.
    async fn database_after(&self, plan: &Plan) -> Result<Option<u32>> {
        let Some((span, &Range { start, end })) = plan.legs.last().map(|(span, offsets)| (span, offsets))
        else {
            return Ok(None);
        };
        let (segment, content) = self.segment_with(span, end).await?;
        let marks = content.header.marks;
        let mark = marks.iter().rfind(|mark| (start..=end).contains(&mark.offset_bytes));
        let mut commands =
            mark.map_or(Commands::new(start, None), |mark| Commands::new(mark.offset_bytes, mark.database));
        let mut pieces = self.leg(span, commands.offset_bytes()..end, plan.base.time);
        while let Some(piece) = pieces.try_next().await? {
            commands.read(&piece).map_err(|_| Fault::Damaged.of(segment.name()))?;
        }
        Ok(commands.boundary().1)
    }

    pub(crate) fn parts(&self, base: Base, ahead: usize) -> Pieces {
        let (backup, parts, rdb_bytes) = (self.clone(), base.parts, base.rdb_bytes);
        let objects = stream::iter(0..=parts).map(move |number| {
            let (backup, name) =
                (backup.clone(), if number < parts { base.part(number) } else { base.name() });
            spawn(async move { backup.content(&name).await.map(|content| (number, name, content)) })
        });
        let (mut parent, mut length) = (None, 0);
        let checked = objects.buffered(ahead).map(move |read| {
            let (number, name, content) = read.map_err(unfinished)??;
            length += content.payload.len() as u64;
            if content.header.parent != parent.replace(content.hash)
                || (number + 1 >= parts && length != rdb_bytes)
            {
                return Err(Fault::Unlinked.of(name));
            }
            Ok(content.payload)
        });
        until_error(checked.boxed())
    }

    pub(crate) fn leg(&self, span: &Span, offsets: Range<u64>, base_time: WallTime) -> Pieces {
        let Range { start, end } = offsets;
        let segments = self.walk(span, move |segment| segment.end > start || segment.start >= start);
        let reader =
            self.reader(segments.try_take_while(move |segment| ready(Ok(segment.start < end))).boxed());
        let state = (reader, start, span.chain().name(), base_time);
        stream::try_unfold(state, move |(mut reader, at, expected, reached)| async move {
            if at >= end {
                return Ok(None);
            }
            let Some((segment, content)) = reader.next().await?.filter(|(segment, _)| segment.start <= at)
            else {
                return Err(Fault::Missing.of(expected).reaching(Some(reached)));
            };
            let payload = content.map_err(|error| error.reaching(Some(segment.from.max(base_time))))?.payload;
            let index = |offset: u64| payload.len().min((offset - segment.start) as usize);
            let bytes = payload.slice(index(at)..index(end));
            let (at, expected) = (at + bytes.len() as u64, segment.chain.pattern(segment.number + 1));
            Ok(Some((bytes, (reader, at, expected, segment.until.max(base_time)))))
        })
        .boxed()
    }

    /// The segments of a span, from the first that `is_reached` on. That must also hold for all later ones.
    pub(crate) fn walk(
        &self,
        span: &Span,
        is_reached: impl Fn(&Segment) -> bool + Send + 'static,
    ) -> BoxStream<'static, Result<Segment>> {
        let skipped = span.firsts.partition_point(|first| !is_reached(first)).saturating_sub(1);
        let folders = span.firsts[skipped..].iter().map(|first| (first.chain.clone(), first.folder_index()));
        let numbers = span.first().number..=span.last.number;
        let listed = self.listings(folders.collect()).buffered(1).map_ok(move |mut segments| {
            segments.retain(|segment| numbers.contains(&segment.number) && is_reached(segment));
            stream::iter(segments).map(Ok)
        });
        listed.try_flatten().boxed()
    }

    pub(crate) fn reader(&self, segments: BoxStream<'static, Result<Segment>>) -> SegmentReader {
        SegmentReader {
            backup: self.clone(),
            segments: segments.fuse(),
            ahead: VecDeque::new(),
            parent: None,
        }
    }
}

type SegmentContent = (Segment, Result<Content>);

/// Reads the segments of one chain ahead of its caller.
pub(crate) struct SegmentReader {
    backup: Backup,
    segments: stream::Fuse<BoxStream<'static, Result<Segment>>>,
    ahead: VecDeque<(Segment, Task<Result<Content>>)>,
    /// The number and the hash of the last segment that was read.
    parent: Option<(u64, String)>,
}

impl SegmentReader {
    /// The outer error is one of the store. After the inner one, which is a fault of the segment, reading can go on.
    pub(crate) fn next(&mut self) -> BoxFuture<'_, Result<Option<SegmentContent>>> {
        async move {
            while self.has_room()
                && let Some(segment) = self.segments.try_next().await?
            {
                let backup = self.backup.clone();
                self.ahead.push_back((segment.clone(), spawn(async move { backup.segment(&segment).await })));
            }
            let Some((segment, task)) = self.ahead.pop_front() else { return Ok(None) };
            let content = match task.await.map_err(unfinished)? {
                Err(error) if error.object().is_none() => return Err(error),
                Err(fault) => Err(fault),
                Ok(content) => match self.parent.replace((segment.number, content.hash.clone())) {
                    Some((number, hash))
                        if number + 1 == segment.number && content.header.parent.as_ref() != Some(&hash) =>
                    {
                        Err(Fault::Unlinked.of(segment.name()))
                    }
                    _ => Ok(content),
                },
            };
            Ok(Some((segment, content)))
        }
        .boxed()
    }

    fn has_room(&self) -> bool {
        let ends = self.ahead.front().zip(self.ahead.back());
        let bytes =
            ends.map_or(0, |((first, _), (last, _))| last.end.max(last.start).saturating_sub(first.start));
        self.ahead.len() < SEGMENTS_AHEAD_MAX && bytes < BYTES_AHEAD_MAX
    }
}

fn until_error(pieces: Pieces) -> Pieces {
    let pieces = stream::try_unfold(pieces, |mut pieces| async {
        Ok(pieces.try_next().await?.map(|piece| (piece, pieces)))
    });
    pieces.try_filter(|piece| ready(!piece.is_empty())).boxed()
}
