//! How many batches of a partition may be in flight, and when they are sent again.

use std::time::{Duration, Instant};

/// The most batches of one partition in flight. Brokers remember this many batches of a producer, and
/// recognise a repeated batch only among them.
pub(in crate::engine) const SENT_MAX: usize = 5;

/// By default, brokers forget a producer that has been quiet for a day. The mirror assumes it after this
/// time.
pub(super) const REMEMBERED_FOR: Duration = Duration::from_hours(1);

/// The batches in flight.
#[derive(Debug)]
pub(super) struct SendWindow {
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
}

impl SendWindow {
    pub(super) fn new(now: Instant) -> SendWindow {
        SendWindow { sent: 0, outstanding: 0, known: false, sent_at: now, unanswered: 0, failed: None }
    }

    /// The position in the queue of the batch to send next.
    pub(super) fn next(&self) -> usize {
        self.sent
    }

    pub(super) fn has_room(&self) -> bool {
        self.outstanding < if self.known { SENT_MAX } else { 1 }
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.unanswered > 0
    }

    pub(super) fn is_failed(&self) -> bool {
        self.failed.is_some()
    }

    pub(super) fn is_retry_due(&self, now: Instant) -> bool {
        self.failed.is_some_and(|until| self.outstanding == 0 && until <= now)
    }

    /// The queue was emptied. Answers may still arrive.
    pub(super) fn clear(&mut self) {
        (self.sent, self.outstanding, self.failed) = (0, 0, None);
    }

    /// The broker may not know the producer, so the next batch is sent alone.
    pub(super) fn narrow(&mut self) {
        self.known = false;
    }

    /// The broker knows the producer.
    pub(super) fn widen(&mut self) {
        self.known = true;
    }

    /// Applies what is due by `now`. Call it before sending.
    pub(super) fn advance(&mut self, now: Instant) {
        if self.is_retry_due(now) {
            self.clear();
        }
        if self.outstanding == 0 && now.saturating_duration_since(self.sent_at) >= REMEMBERED_FOR {
            self.narrow();
        }
    }

    pub(super) fn note_sent(&mut self, now: Instant) {
        self.sent_at = now;
        self.sent += 1;
        self.outstanding += 1;
        self.unanswered += 1;
    }

    pub(super) fn note_answer(&mut self) {
        self.unanswered = self.unanswered.saturating_sub(1);
    }

    /// The target acknowledged the batch at `base`. Returns whether the first batch of the queue is done.
    pub(super) fn acknowledge(&mut self, base: i64, first_base: Option<i64>) -> bool {
        self.outstanding = self.outstanding.saturating_sub(1);
        // After a failure all batches are sent again. The broker recognises those that it has.
        if self.is_failed() {
            return false;
        }
        if first_base != Some(base) {
            // The answer of a former leader arrived after that of the current one.
            self.failed = Some(self.sent_at);
            return false;
        }
        self.widen();
        self.sent = self.sent.saturating_sub(1);
        true
    }

    /// A batch failed. All are sent again, but not before `until`.
    pub(super) fn fail(&mut self, until: Instant) {
        self.outstanding = self.outstanding.saturating_sub(1);
        self.narrow();
        self.failed = Some(self.failed.map_or(until, |at| at.max(until)));
    }
}
