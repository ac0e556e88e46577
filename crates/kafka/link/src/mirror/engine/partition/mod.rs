//! The state of one partition: what is fetched, sent and acknowledged. It is pure: time is an argument.

mod lag_clock;
mod queue;

use crate::batch::{FillerKind, Producer};
use crate::calls::TopicPartition;
use crate::mirror::Lag;
use crate::mirror::context::SharedTranslation;
use crate::mirror::progress::saved::{SavedProgress, TranslatedProgress};
use crate::mirror::progress::translation::Translation;
use crate::wire::fetch::Position;
use bytes::Bytes;
use lag_clock::LagClock;
use parking_lot::Mutex;
use queue::QueuedBatch;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The most batches of one partition in flight. Brokers remember this many batches of a producer, and
/// recognise a repeated batch only among them.
pub(super) const SENT_MAX: usize = 5;

/// When more bytes than this wait for the target, the mirror fetches no more of the partition.
const QUEUED_BYTES_MAX: usize = 4 << 20;

/// By default, brokers forget a producer that has been quiet for a day. The mirror assumes it after this
/// time.
const REMEMBERED_FOR: Duration = Duration::from_hours(1);

/// How long a partition first pauses after it released its share of the buffer.
const RELEASE_PAUSE: Duration = Duration::from_secs(3);

/// What happens with a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The mirror must find out where copying starts, but not before this time.
    Waiting(Instant),
    /// The mirror is finding that out.
    Preparing,
    /// Records are copied.
    Running,
    /// The partition is not copied.
    Stopped,
}

/// The source offsets that a batch covers.
#[derive(Clone, Copy, Debug)]
pub(super) struct SourceRange {
    pub(super) from: i64,
    pub(super) end: i64,
    /// Whether compaction removed some of its records.
    pub(super) thinned: bool,
}

/// A partition.
#[derive(Debug)]
pub(super) struct PartitionState {
    pub(super) place: TopicPartition,
    pub(super) source_leader: Option<i32>,
    /// The source's leader epoch, according to the last survey.
    pub(super) source_epoch: Option<i32>,
    pub(super) target_leader: Option<i32>,
    pub(super) phase: Phase,
    /// Counts how often copying started. Answers to requests of earlier generations are ignored.
    pub(super) generation: u64,
    /// The next offset to fetch.
    pub(super) next: i64,
    /// The offset of the next batch on the target: `next`, unless gaps are left out.
    target_next: i64,
    /// The source offset up to which the target has acknowledged all records: `acked`, unless gaps are left
    /// out.
    pub(super) reached: i64,
    /// Where records are, once a gap was left out.
    pub(super) translation: Option<SharedTranslation>,
    /// Whether the target lacks the partition, because it was not created there yet.
    pub(super) is_missing: bool,
    /// Whether small batches are joined.
    pub(super) joins: bool,
    /// Whether the target may be a round trip between sites away. Then requests cost more than decompression.
    pub(super) is_far: bool,
    /// What fills its gaps, if they are filled.
    pub(super) fillers: FillerKind,
    /// Whether copying stopped at offsets that the source's log cleaner has emptied. They may have held a
    /// tombstone.
    pub(super) has_met_cleaned: bool,
    /// Until this time the log cleaner cannot have removed a tombstone that the target needs.
    pub(super) cleaned_is_safe_until: Option<Instant>,
    /// The source offset before which records without a key are left out. They are older than the compaction of
    /// the topic, and the target refuses them.
    pub(super) keyless_before: i64,
    /// How often the target has refused a record since it last accepted a batch.
    pub(super) refusals: u32,
    /// Until this source offset is copied, nothing is deleted on the target. It is the source's end at the time
    /// when copying started.
    pub(super) catches_up_to: i64,
    /// Where the source's log begins. If that is beyond `next`, it is inside a batch.
    pub(super) source_start: i64,
    /// How many records the source has before the first one of a copy that is not whole.
    pub(super) left_out: u64,
    /// The end of what the target has acknowledged.
    pub(super) acked: i64,
    /// Where this copy started.
    pub(super) from: i64,
    /// Whether the target was empty when copying started.
    pub(super) first_copy: bool,
    pub(super) source_end: Option<i64>,
    /// Where an open transaction of the source begins. No later record can be copied yet.
    pub(super) open_from: Option<i64>,
    pub(super) saved: Option<SavedProgress>,
    /// The producer that the coordinator gave.
    claimed: Producer,
    /// The producer that it is written with, and the sequence number of the next batch.
    producer: Producer,
    sequence: i32,
    queue: VecDeque<QueuedBatch>,
    queued_bytes: usize,
    /// How many batches at the head of the queue are sent, and how many of these have no answer yet.
    sent: usize,
    outstanding: usize,
    /// Whether the target has accepted a batch since the start, the last failure and the last change of its leader. A
    /// broker that does not know the producer accepts any batch as its first, so until then only one batch is in flight.
    known: bool,
    /// When the last batch was sent.
    sent_at: Instant,
    /// How many sent batches have no answer yet, those of earlier generations included.
    unanswered: usize,
    /// Set when a sent batch failed. Once all are answered, they are sent again, but not before this time.
    failed: Option<Instant>,
    /// How often it released its share of the buffer since the target last accepted a batch.
    buffer_releases: u32,
    clock: LagClock,
}

impl PartitionState {
    pub(super) fn new(place: TopicPartition, now: Instant) -> PartitionState {
        PartitionState {
            place,
            source_leader: None,
            source_epoch: None,
            target_leader: None,
            phase: Phase::Waiting(now),
            generation: 0,
            next: 0,
            target_next: 0,
            reached: 0,
            translation: None,
            is_missing: false,
            joins: true,
            is_far: false,
            fillers: FillerKind::Visible,
            has_met_cleaned: false,
            cleaned_is_safe_until: None,
            keyless_before: 0,
            refusals: 0,
            catches_up_to: 0,
            source_start: 0,
            left_out: 0,
            acked: 0,
            from: 0,
            first_copy: false,
            source_end: None,
            open_from: None,
            saved: None,
            claimed: Producer { id: -1, epoch: -1 },
            producer: Producer { id: -1, epoch: -1 },
            sequence: 0,
            queue: VecDeque::new(),
            queued_bytes: 0,
            sent: 0,
            outstanding: 0,
            known: false,
            sent_at: now,
            unanswered: 0,
            failed: None,
            buffer_releases: 0,
            clock: LagClock::default(),
        }
    }

    /// Whether it has written with this producer already, so that sequence numbers cannot restart.
    pub(super) fn has_written_as(&self, producer: Producer) -> bool {
        self.claimed.id == producer.id && self.claimed.epoch >= producer.epoch && self.sequence != 0
    }

    /// Drops everything in flight. The mirror then finds out again where copying starts.
    pub(super) fn restart(&mut self, at: Instant) {
        self.leave(Phase::Waiting(at));
    }

    /// Stops copying the partition.
    pub(super) fn stop(&mut self) {
        self.leave(Phase::Stopped);
        self.refusals = 0;
    }

    fn leave(&mut self, phase: Phase) {
        if self.is_running() {
            self.saved = self.current_progress();
        }
        self.phase = phase;
        self.generation += 1;
        self.queue.clear();
        self.queued_bytes = 0;
        self.sent = 0;
        self.outstanding = 0;
        self.failed = None;
    }

    /// Notes the leader epoch of the source. A new leader may lack records of the former one, so the mirror
    /// finds out again where copying continues.
    pub(super) fn note_leader_epoch(&mut self, epoch: Option<i32>, now: Instant) {
        let before = std::mem::replace(&mut self.source_epoch, epoch);
        if before.is_some() && before != epoch && self.is_running() {
            self.restart(now);
        }
    }

    pub(super) fn note_target_leader(&mut self, leader: Option<i32>) {
        self.known &= self.target_leader == leader;
        self.target_leader = leader;
    }

    /// The progress to save now.
    pub(super) fn current_progress(&self) -> Option<SavedProgress> {
        let moved = self.translation.as_ref().and_then(|translation| {
            let known = translation.lock();
            // Before the first gap both clusters are equal, and are compared as such.
            let passed = self.acked != self.reached || !known.is_equal_up_to(self.reached);
            passed.then(|| TranslatedProgress { reached: self.reached, translation: known.clone() })
        });
        Some(SavedProgress { offset: self.acked, moved, ..self.saved.clone()? })
    }

    /// Starts copying at `next`, which becomes `target_next` on the target.
    pub(super) fn run(
        &mut self,
        next: i64,
        target_next: i64,
        translation: Option<SharedTranslation>,
        producer: Producer,
    ) {
        self.phase = Phase::Running;
        self.next = next;
        self.reached = next;
        self.from = next;
        self.target_next = target_next;
        self.acked = target_next;
        self.translation = translation;
        self.claimed = producer;
        self.producer = match self.fillers {
            FillerKind::Visible => producer,
            FillerKind::Hidden => producer.of_mirror(),
        };
        self.sequence = 0;
        self.known = false;
        self.clock = LagClock::default();
    }

    /// Whether a sent batch may still arrive. Until then it is not known where copying starts.
    pub(super) fn is_awaited(&self) -> bool {
        self.unanswered > 0
    }

    /// A sent batch was answered, or will never be.
    pub(super) fn answered(&mut self) {
        self.unanswered = self.unanswered.saturating_sub(1);
    }

    fn sent_max(&self) -> usize {
        if self.known { SENT_MAX } else { 1 }
    }

    /// Whether offsets that the source's cleaner has emptied may have held a tombstone for a record of the target.
    pub(super) fn may_miss_tombstone(&self, now: Instant) -> bool {
        let is_first_copy = self.first_copy && self.next < self.catches_up_to;
        !is_first_copy && self.cleaned_is_safe_until.is_none_or(|until| now >= until)
    }

    pub(super) fn is_running(&self) -> bool {
        self.phase == Phase::Running
    }

    /// Whether an open transaction keeps the next record from being copied.
    pub(super) fn is_blocked(&self) -> bool {
        self.open_from.is_some_and(|open| self.reached >= open)
    }

    /// The position to fetch from.
    pub(super) fn wanted(&self) -> Position {
        Position { offset: self.next.max(self.source_start), leader_epoch: self.source_epoch }
    }

    /// Whether more may be fetched.
    pub(super) fn has_room(&self) -> bool {
        self.queued_bytes < QUEUED_BYTES_MAX
    }

    /// Whether nothing is in flight, so that the target holds exactly what it has acknowledged.
    pub(super) fn is_idle(&self) -> bool {
        self.is_running() && self.queue.is_empty()
    }

    /// Whether it holds records that the target does not accept at the moment.
    pub(super) fn is_stuck(&self) -> bool {
        self.is_running() && !self.queue.is_empty() && (self.is_failed() || self.target_leader.is_none())
    }

    /// Releases its share of the buffer, and pauses. The pause grows while the target still accepts nothing.
    pub(super) fn release_buffer(&mut self, now: Instant) {
        self.restart(now + RELEASE_PAUSE * (1 << self.buffer_releases.min(3)));
        self.buffer_releases += 1;
    }

    /// Skips offsets without a record. From here on, the target has other offsets.
    pub(super) fn leave_out(&mut self, end: i64) {
        self.next = self.next.max(end);
        if self.translation.is_none() {
            // What is in flight is equal too, and is noted when it is acknowledged.
            self.translation = Some(Arc::new(Mutex::new(Translation::equal_up_to(self.acked))));
        }
        if let Some(last) = self.queue.back_mut() {
            last.end = self.next;
        } else {
            self.reached = self.next;
            self.clock.reached(self.reached);
        }
    }

    /// The batch to send next, if one may be sent now. It counts as sent.
    pub(super) fn send(&mut self, now: Instant) -> Option<(i64, Bytes)> {
        if !self.is_running() {
            return None;
        }
        if self.failed.is_some_and(|until| self.outstanding == 0 && until <= now) {
            self.failed = None;
            self.sent = 0;
        }
        if self.outstanding == 0 && now.saturating_duration_since(self.sent_at) >= REMEMBERED_FOR {
            self.known = false;
        }
        if self.failed.is_some() || !self.may_send_next() {
            return None;
        }
        self.join();
        let queued = self.queue.get_mut(self.sent)?;
        self.sent_at = now;
        queued.was_sent = true;
        self.sent += 1;
        self.outstanding += 1;
        self.unanswered += 1;
        Some((queued.base, queued.bytes.clone()))
    }

    /// Whether [`send`](Self::send) would return a batch.
    pub(super) fn can_send(&self, now: Instant) -> bool {
        let ready = match self.failed {
            Some(until) => self.outstanding == 0 && until <= now && !self.queue.is_empty(),
            None => self.may_send_next(),
        };
        ready && self.is_running()
    }

    /// The target acknowledged a sent batch at its offset.
    pub(super) fn taken(&mut self, base: i64) {
        self.outstanding = self.outstanding.saturating_sub(1);
        // After a failure all batches are sent again. The broker recognises those that it has.
        if self.failed.is_some() {
            return;
        }
        if self.queue.front().is_none_or(|first| first.base != base) {
            // The answer of a former leader arrived after that of the current one.
            self.failed = Some(self.sent_at);
            return;
        }
        if let Some(first) = self.queue.pop_front() {
            self.known = true;
            self.buffer_releases = 0;
            self.refusals = 0;
            self.queued_bytes -= first.bytes.len();
            self.sent = self.sent.saturating_sub(1);
            self.acked = first.base + i64::from(first.count);
            self.reached = first.end;
            if let Some(translation) = &self.translation {
                let mut translation = translation.lock();
                let SourceRange { from, end, thinned } = first.origin;
                if thinned {
                    translation.note_thinned(from, end, first.base, i64::from(first.count));
                } else {
                    translation.note(from, first.base, i64::from(first.count));
                }
            }
            self.clock.reached(self.reached);
        }
    }

    /// A sent batch was refused, or its outcome is unknown.
    pub(super) fn again(&mut self, until: Instant) {
        self.outstanding = self.outstanding.saturating_sub(1);
        self.known = false;
        self.failed = Some(self.failed.map_or(until, |at| at.max(until)));
    }

    /// Whether a sent batch failed, so that the batches sent after it must fail too.
    pub(super) fn is_failed(&self) -> bool {
        self.failed.is_some()
    }

    /// The source reported where its log begins. Records before that are not missing.
    pub(super) fn begins_at(&mut self, start: i64) {
        self.left_out = self.saved.as_ref().map_or(0, |saved| (saved.first - start).max(0).unsigned_abs());
        if !self.is_running() {
            self.source_start = start;
            self.clock.reached(start);
        }
    }

    /// The offset before which the target holds nothing that the source still has, when the source's log
    /// begins at `start`. None while the source may have lost data: its log has become shorter, or it has
    /// deleted records that were not copied. None also during a catch-up: if the source is lost then, the old
    /// records are all that is left.
    pub(super) fn deleted_before(&self, start: i64) -> Option<i64> {
        let is_sound = start <= self.reached
            && self.reached >= self.catches_up_to
            && self.source_end.is_some_and(|end| self.reached <= end);
        (self.is_running() && is_sound).then(|| match &self.translation {
            Some(translation) => translation.lock().floor(start),
            None => start,
        })
    }

    /// The source reported the end of its log.
    pub(super) fn note_source_end(&mut self, end: i64, now: Instant) {
        self.source_end = Some(end);
        self.clock.note_source_end(end, self.copied(), now);
    }

    /// The source does not have the partition any more, so nothing is missing.
    pub(super) fn source_is_gone(&mut self) {
        self.source_end = None;
        self.clock = LagClock::default();
    }

    /// The target lacks the partition, or has created it again. So all records of the source are missing, and what
    /// the former partition refused does not count any more. Copying must have stopped.
    pub(super) fn target_is_empty(&mut self, now: Instant) {
        (self.acked, self.reached) = (0, 0);
        (self.keyless_before, self.refusals) = (0, 0);
        if let Some(end) = self.source_end {
            self.note_source_end(end, now);
        }
    }

    /// The source has created the partition again, so the target has none of its records. Copying must have
    /// stopped.
    pub(super) fn source_is_new(&mut self) {
        self.source_is_gone();
        (self.source_start, self.reached) = (0, 0);
        (self.keyless_before, self.refusals) = (0, 0);
    }

    /// The source offset before which the target lacks nothing that the source still has.
    pub(super) fn copied(&self) -> i64 {
        self.reached.max(self.source_start)
    }

    pub(super) fn lag(&self, record_bytes: f64, now: Instant) -> Lag {
        let records = self.source_end.map_or(0, |end| (end - self.copied()).max(0)).cast_unsigned();
        let bytes = (records as f64 * record_bytes) as u64;
        Lag { records, bytes, seconds: self.clock.age(now).as_secs_f64() }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
