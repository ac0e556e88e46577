//! What a gate counts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// What a gate has done so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GateStats {
    /// Open connections, including those whose target is still being connected.
    pub open: usize,
    /// Connections that were accepted.
    pub accepted_total: u64,
    /// Connections that were closed at once: the gate was closed, or too many connections were open.
    pub refused_total: u64,
    /// Connections closed because the target could not be reached.
    pub unreachable_total: u64,
    /// Connections that were cut because the upstream session ended.
    pub cut_total: u64,
    /// Bytes passed on to the target.
    pub sent_bytes_total: u64,
    /// Bytes passed on to clients.
    pub received_bytes_total: u64,
    /// Bytes of replies that wait, until their writes are durable or for a slow client.
    pub held_bytes: u64,
    /// Barriers that were sent.
    pub barriers_total: u64,
    /// Barriers that failed.
    pub barriers_failed_total: u64,
    /// How often replies were held and then released. Replies that are released together count once.
    pub holds_total: u64,
    /// How long replies were held in all, in microseconds.
    pub held_us_total: u64,
}

/// The live counters behind [`GateStats`].
#[derive(Debug, Default)]
pub struct Counters {
    open: AtomicUsize,
    /// See [`GateStats::accepted_total`].
    pub accepted: AtomicU64,
    /// See [`GateStats::refused_total`].
    pub refused: AtomicU64,
    /// See [`GateStats::unreachable_total`].
    pub unreachable: AtomicU64,
    /// See [`GateStats::cut_total`].
    pub cut: AtomicU64,
    /// See [`GateStats::sent_bytes_total`].
    pub sent_bytes: AtomicU64,
    /// See [`GateStats::received_bytes_total`].
    pub received_bytes: AtomicU64,
    /// See [`GateStats::held_bytes`].
    pub held_bytes: AtomicU64,
    /// See [`GateStats::barriers_total`].
    pub barriers: AtomicU64,
    /// See [`GateStats::barriers_failed_total`].
    pub barriers_failed: AtomicU64,
    holds: AtomicU64,
    held_us: AtomicU64,
}

impl Counters {
    pub(crate) fn open(&self) -> usize {
        self.open.load(Ordering::SeqCst)
    }

    /// Reserves a slot for one more connection, unless `max` are taken.
    pub fn slot(self: &Arc<Self>, max: usize) -> Option<ConnectionSlot> {
        let one_more = |open: usize| (open < max).then_some(open + 1);
        self.open
            .try_update(Ordering::SeqCst, Ordering::SeqCst, one_more)
            .ok()
            .map(|_| ConnectionSlot { counters: self.clone() })
    }

    /// Notes that replies are released after that time.
    pub fn note_hold(&self, held_for: std::time::Duration) {
        add(&self.held_us, held_for.as_micros() as usize);
        add(&self.holds, 1);
    }

    /// The present values.
    pub fn snapshot(&self) -> GateStats {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        GateStats {
            open: self.open(),
            accepted_total: read(&self.accepted),
            refused_total: read(&self.refused),
            unreachable_total: read(&self.unreachable),
            cut_total: read(&self.cut),
            sent_bytes_total: read(&self.sent_bytes),
            received_bytes_total: read(&self.received_bytes),
            held_bytes: read(&self.held_bytes),
            barriers_total: read(&self.barriers),
            barriers_failed_total: read(&self.barriers_failed),
            holds_total: read(&self.holds),
            held_us_total: read(&self.held_us),
        }
    }
}

/// Adds to one of the [`Counters`].
pub fn add(counter: &AtomicU64, by: usize) {
    counter.fetch_add(by as u64, Ordering::Relaxed);
}

/// The slot of one open connection, freed when dropped.
#[derive(Debug)]
pub struct ConnectionSlot {
    counters: Arc<Counters>,
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.counters.open.fetch_sub(1, Ordering::SeqCst);
    }
}
