//! The state of one partition: what is fetched, sent and acknowledged. It is pure: time is an argument.

mod catch_up;
mod compaction;
mod lag_clock;
mod queue;
mod sequencer;
mod source_log;
mod window;

pub(super) use catch_up::CatchUp;
pub(super) use window::SENT_MAX;

use crate::MirrorLag;
use crate::context::SharedTranslation;
use bytes::Bytes;
use compaction::Compaction;
use parking_lot::Mutex;
use primacy_kafka::batch::{FillerKind, Producer};
use primacy_kafka::calls::TopicPartition;
use primacy_kafka::progress::saved::{SavedProgress, TranslatedProgress};
use primacy_kafka::progress::translation::Translation;
use primacy_kafka::wire::fetch::Position;
use primacy_runtime::Backoff;
use queue::BatchQueue;
use sequencer::Sequencer;
use source_log::SourceLog;
use std::sync::Arc;
use std::time::{Duration, Instant};
use window::SendWindow;

/// When more bytes than this wait for the target, the mirror fetches no more of the partition.
const QUEUED_BYTES_MAX: usize = 4 << 20;

/// How long a partition first pauses after it released its share of the buffer.
const RELEASE_PAUSE: Duration = Duration::from_secs(3);
const RELEASE_PAUSE_MAX: Duration = Duration::from_secs(24);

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
    /// What fills its gaps, if they are filled.
    pub(super) fillers: FillerKind,
    pub(super) compaction: Compaction,
    pub(super) catch_up: CatchUp,
    pub(super) source: SourceLog,
    /// How many records the source has before the first one of a copy that is not whole.
    pub(super) left_out: u64,
    /// The end of what the target has acknowledged.
    pub(super) acked: i64,
    /// Where this copy started.
    pub(super) from: i64,
    pub(super) saved: Option<SavedProgress>,
    sequencer: Sequencer,
    pub(super) queue: BatchQueue,
    window: SendWindow,
    /// How often the partition released its share of the buffer since the target last accepted a batch.
    buffer_releases: u32,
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
            fillers: FillerKind::Visible,
            compaction: Compaction::default(),
            catch_up: CatchUp::Incremental(0),
            source: SourceLog::default(),
            left_out: 0,
            acked: 0,
            from: 0,
            saved: None,
            sequencer: Sequencer::new(Producer { id: -1, epoch: -1 }, FillerKind::Visible),
            queue: BatchQueue::new(),
            window: SendWindow::new(now),
            buffer_releases: 0,
        }
    }

    /// Whether the partition has written with this producer already, so that sequence numbers cannot restart.
    pub(super) fn has_written_as(&self, producer: Producer) -> bool {
        self.sequencer.has_written_as(producer)
    }

    /// Drops everything in flight. The mirror then finds out again where copying starts.
    pub(super) fn restart(&mut self, at: Instant) {
        self.leave(Phase::Waiting(at));
    }

    /// Stops copying the partition.
    pub(super) fn stop(&mut self) {
        self.leave(Phase::Stopped);
        self.compaction.clear_refusals();
    }

    fn leave(&mut self, phase: Phase) {
        if self.is_running() {
            self.saved = self.current_progress();
        }
        self.phase = phase;
        self.generation += 1;
        self.queue.clear();
        self.window.clear();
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
        if self.target_leader != leader {
            self.window.narrow();
        }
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
        self.sequencer = Sequencer::new(producer, self.fillers);
        self.window.narrow();
        self.source.restart_clock();
    }

    /// Whether a sent batch may still arrive. Until then it is not known where copying starts.
    pub(super) fn is_awaited(&self) -> bool {
        self.window.is_awaited()
    }

    /// A sent batch was answered, or will never be.
    pub(super) fn answered(&mut self) {
        self.window.note_answer();
    }

    /// Whether offsets that the source's cleaner has emptied may have held a tombstone for a record of the target.
    pub(super) fn may_miss_tombstone(&self, now: Instant) -> bool {
        !self.catch_up.is_first_copy_at(self.next) && !self.compaction.is_cleaned_safe(now)
    }

    pub(super) fn is_running(&self) -> bool {
        self.phase == Phase::Running
    }

    /// Whether an open transaction keeps the next record from being copied.
    pub(super) fn is_blocked(&self) -> bool {
        self.source.is_blocked(self.reached)
    }

    /// The position to fetch from.
    pub(super) fn wanted(&self) -> Position {
        Position { offset: self.next.max(self.source.start()), leader_epoch: self.source_epoch }
    }

    /// Whether more may be fetched.
    pub(super) fn has_room(&self) -> bool {
        self.queue.bytes() < QUEUED_BYTES_MAX
    }

    /// Whether nothing is in flight, so that the target holds exactly what it has acknowledged.
    pub(super) fn is_idle(&self) -> bool {
        self.is_running() && self.queue.is_empty()
    }

    /// Whether the partition holds records that the target does not accept at the moment.
    pub(super) fn is_stuck(&self) -> bool {
        self.is_running() && !self.queue.is_empty() && (self.is_failed() || self.target_leader.is_none())
    }

    /// Releases its share of the buffer, and pauses. The pause grows while the target still accepts nothing.
    pub(super) fn release_buffer(&mut self, now: Instant) {
        self.buffer_releases += 1;
        self.restart(now + Backoff::new(RELEASE_PAUSE, RELEASE_PAUSE_MAX).pause_after(self.buffer_releases));
    }

    /// Skips offsets without a record. From here on, the target has other offsets.
    pub(super) fn leave_out(&mut self, end: i64) {
        self.next = self.next.max(end);
        if self.translation.is_none() {
            // What is in flight is equal too, and is noted when it is acknowledged.
            self.translation = Some(Arc::new(Mutex::new(Translation::equal_up_to(self.acked))));
        }
        if self.queue.is_empty() {
            self.reached = self.next;
            self.source.note_reached(self.reached);
        } else {
            self.queue.extend_last_to(self.next);
        }
    }

    /// The batch to send next, if one may be sent now. It counts as sent.
    pub(super) fn send(&mut self, now: Instant) -> Option<(i64, Bytes)> {
        if !self.is_running() {
            return None;
        }
        self.window.advance(now);
        if self.is_failed() || !self.may_send_next() {
            return None;
        }
        // After a gap that is left out, the next owner compares batch by batch.
        if self.translation.is_none() {
            self.queue.join(self.window.next());
        }
        let batch = self.queue.send(self.window.next())?;
        self.window.note_sent(now);
        Some(batch)
    }

    /// Whether a batch waits, and may be in flight beside those that are.
    fn may_send_next(&self) -> bool {
        self.window.has_room() && self.queue.may_follow(self.window.next())
    }

    /// Whether [`send`](Self::send) would return a batch.
    pub(super) fn can_send(&self, now: Instant) -> bool {
        let ready = if self.is_failed() {
            self.window.is_retry_due(now) && !self.queue.is_empty()
        } else {
            self.may_send_next()
        };
        ready && self.is_running()
    }

    /// The target acknowledged a sent batch at its offset.
    pub(super) fn taken(&mut self, base: i64) {
        if self.window.acknowledge(base, self.queue.first_base())
            && let Some(first) = self.queue.pop()
        {
            self.buffer_releases = 0;
            self.compaction.clear_refusals();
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
            self.source.note_reached(self.reached);
        }
    }

    /// A sent batch was refused, or its outcome is unknown.
    pub(super) fn again(&mut self, until: Instant) {
        self.window.fail(until);
    }

    /// Whether a sent batch failed, so that the batches sent after it must fail too.
    pub(super) fn is_failed(&self) -> bool {
        self.window.is_failed()
    }

    /// The source reported where its log begins. Records before that are not missing.
    pub(super) fn begins_at(&mut self, start: i64) {
        self.left_out = self.saved.as_ref().map_or(0, |saved| (saved.first - start).max(0).unsigned_abs());
        if !self.is_running() {
            self.source.note_start(start);
        }
    }

    /// The offset before which the target holds nothing that the source still has, when the source's log
    /// begins at `start`. None while the source may have lost data: its log has become shorter, or it has
    /// deleted records that were not copied. None also during a catch-up: if the source is lost then, the old
    /// records are all that is left.
    pub(super) fn deleted_before(&self, start: i64) -> Option<i64> {
        let is_sound = start <= self.reached
            && self.reached >= self.catch_up.end()
            && self.source.end().is_some_and(|end| self.reached <= end);
        (self.is_running() && is_sound).then(|| match &self.translation {
            Some(translation) => translation.lock().floor(start),
            None => start,
        })
    }

    /// The source reported the end of its log.
    pub(super) fn note_source_end(&mut self, end: i64, now: Instant) {
        self.source.note_end(end, self.reached, now);
    }

    /// The source does not have the partition any more, so nothing is missing.
    pub(super) fn source_is_gone(&mut self) {
        self.source.note_gone();
    }

    /// The target lacks the partition, or has created it again. So all records of the source are missing, and what
    /// the former partition refused does not count any more. Copying must have stopped.
    pub(super) fn target_is_empty(&mut self, now: Instant) {
        (self.acked, self.reached) = (0, 0);
        self.compaction.note_new_log();
        if let Some(end) = self.source.end() {
            self.note_source_end(end, now);
        }
    }

    /// The source has created the partition again, so the target has none of its records. Copying must have
    /// stopped.
    pub(super) fn source_is_new(&mut self) {
        self.source_is_gone();
        self.source.note_start(0);
        self.reached = 0;
        self.compaction.note_new_log();
    }

    /// The source offset before which the target lacks nothing that the source still has.
    pub(super) fn copied(&self) -> i64 {
        self.reached.max(self.source.start())
    }

    pub(super) fn lag(&self, record_bytes: f64, now: Instant) -> MirrorLag {
        let records = self.source.missing_records(self.reached);
        let bytes = (records as f64 * record_bytes) as u64;
        MirrorLag { records, bytes, ms: (self.source.missing_for(now).as_secs_f64() * 1e3 + 0.5) as u64 }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
