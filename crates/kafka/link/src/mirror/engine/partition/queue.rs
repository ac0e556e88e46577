//! The batches of a partition that wait for the target, and how they are joined.

use super::{PartitionState, SENT_MAX, SourceRange};
use crate::batch::{self, FillerKind, Producer};
use bytes::{Bytes, BytesMut};
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;

/// Small batches that wait are joined up to this size, without compression. Every topic accepts it by default.
const JOINED_BYTES_MAX: usize = 256 << 10;
/// Up to this size, a batch is compressed again rather than kept waiting for a request of its own.
const TINY_BYTES_MAX: usize = 2 << 10;

/// A batch for the offset `base` of the target.
#[derive(Debug)]
pub(super) struct QueuedBatch {
    pub(super) base: i64,
    pub(super) count: i32,
    pub(super) origin: SourceRange,
    /// The source offset up to which no records follow this batch.
    pub(super) end: i64,
    pub(super) bytes: Bytes,
    /// A batch that is sent again must be unchanged.
    pub(super) was_sent: bool,
    producer: Producer,
    /// Whether it came without compression and transaction.
    is_plain: bool,
    has_only_fillers: bool,
    /// Its share of the buffer. It is free again with the last batch of a fetch.
    pub(super) share: Arc<OwnedSemaphorePermit>,
    /// The shares of the batches that were joined to it.
    joined_shares: Vec<Arc<OwnedSemaphorePermit>>,
}

impl PartitionState {
    /// Queues the next batch.
    pub(in crate::mirror::engine) fn enqueue(
        &mut self,
        mut bytes: BytesMut,
        count: i32,
        origin: SourceRange,
        share: &Arc<OwnedSemaphorePermit>,
    ) {
        let is_plain = batch::is_plain(&bytes);
        batch::stamp(&mut bytes, self.producer, self.sequence);
        self.sequence = batch::next_sequence(self.sequence, count);
        self.queued_bytes += bytes.len();
        self.queue.push_back(QueuedBatch {
            base: self.target_next,
            count,
            origin,
            end: origin.end,
            bytes: bytes.freeze(),
            was_sent: false,
            producer: self.producer,
            is_plain,
            has_only_fillers: false,
            share: share.clone(),
            joined_shares: Vec::new(),
        });
        self.target_next += i64::from(count);
        self.next = origin.end;
    }

    /// Fills `count` offsets that have no record. Returns false when there was no room for all of them.
    pub(in crate::mirror::engine) fn fill(
        &mut self,
        count: i64,
        timestamp_ms: i64,
        share: &Arc<OwnedSemaphorePermit>,
    ) -> bool {
        let mut left = count;
        while left > 0 && self.has_room() {
            self.mark();
            let some = i32::try_from(left.min(FillerKind::BATCH_MAX.into())).unwrap_or(1);
            let origin = SourceRange { from: self.next, end: self.next + i64::from(some), thinned: false };
            self.enqueue(self.fillers.batch(some, timestamp_ms), some, origin, share);
            if let Some(queued) = self.queue.back_mut() {
                queued.has_only_fillers = true;
            }
            left -= i64::from(some);
        }
        left == 0
    }

    /// Tells gates that the following batches may have fillers. Call it right before such a batch is queued.
    pub(in crate::mirror::engine) fn mark(&mut self) {
        if self.fillers == FillerKind::Hidden && !self.producer.is_marked() {
            (self.producer, self.sequence) = (self.producer.marked(), 0);
        }
    }

    /// Whether the target might append a repeated batch twice. A broker that restarts forgets a producer whose last batch
    /// has no timestamp, and hidden fillers have none.
    pub(in crate::mirror::engine) fn may_be_forgotten(&self) -> bool {
        self.fillers == FillerKind::Hidden
            && self.queue.iter().any(|queued| queued.was_sent && queued.has_only_fillers)
    }

    /// Whether a batch waits, and may be in flight beside those that are.
    pub(super) fn may_send_next(&self) -> bool {
        // A broker accepts the first batch of an epoch even if it has refused the batch before.
        let follows =
            |next: &QueuedBatch| self.queue.front().is_some_and(|first| first.producer == next.producer);
        self.outstanding < self.sent_max() && self.queue.get(self.sent).is_some_and(follows)
    }

    /// Joins the next batches, if they wait behind each other and are small.
    pub(super) fn join(&mut self) {
        let Some(last) = self.joinable().checked_sub(1).filter(|more| *more > 0).map(|more| self.sent + more)
        else {
            return;
        };
        let together = self.queue.range(self.sent..=last);
        // Batches that cannot be decoded are sent as they are.
        let Ok(joined) = batch::join(together.clone().map(|queued| &queued.bytes)) else { return };
        let (before, count) =
            together.fold((0, 0), |(bytes, count), q| (bytes + q.bytes.len(), count + q.count));
        self.queued_bytes = self.queued_bytes - before + joined.len();
        let others: Vec<QueuedBatch> = self.queue.drain(self.sent + 1..=last).collect();
        if let Some((first, last)) = self.queue.get_mut(self.sent).zip(others.last()) {
            first.count = count;
            first.origin.end = last.origin.end;
            first.end = last.end;
            first.bytes = joined.freeze();
            first.joined_shares = others.into_iter().map(|other| other.share).collect();
        }
    }

    /// How many of the next batches can be sent as one.
    fn joinable(&self) -> usize {
        let waiting = self.queue.iter().skip(self.sent);
        // After a gap that is left out, the next owner compares batch by batch.
        let may_join = self.joins && self.translation.is_none() && waiting.len() > 1;
        let Some(first) = self.queue.get(self.sent).filter(|_| may_join) else { return 0 };
        // A marker follows each small transaction, so there even compressed batches must share requests.
        let joins_all = self.is_far || first.producer.is_marked();
        let is_behind = waiting.len() > SENT_MAX;
        let is_cheap = |queued: &QueuedBatch| {
            joins_all || queued.is_plain || (is_behind && queued.bytes.len() <= TINY_BYTES_MAX)
        };
        let candidates =
            waiting.take_while(|next| !next.was_sent && next.producer == first.producer && is_cheap(next));
        let fitting = candidates.scan(JOINED_BYTES_MAX, |left, next| {
            *left -= batch::plain_bytes(&next.bytes, *left)?;
            Some(next.has_only_fillers)
        });
        let have_only_fillers: Vec<bool> = fitting.collect();
        // Some consumers never commit an offset beyond the last record of a batch. The gate turns a batch of
        // only fillers into a transaction marker, and these consumers do commit past a marker.
        have_only_fillers.iter().rposition(|only| !only).map_or(have_only_fillers.len(), |last| last + 1)
    }
}
