//! What compaction means for a copy: tombstones that vanish at the source, and records that the target refuses.

use std::time::Instant;

/// What is known about the compaction of a partition.
#[derive(Debug, Default)]
pub(in crate::engine) struct Compaction {
    /// Whether copying stopped at offsets that the source's log cleaner has emptied. They may have held a
    /// tombstone.
    has_met_cleaned: bool,
    /// Until this time the log cleaner cannot have removed a tombstone that the target needs.
    cleaned_is_safe_until: Option<Instant>,
    /// The source offset before which records without a key are left out. They are older than the compaction of
    /// the topic, and the target refuses them.
    keyless_before: i64,
    /// How often the target has refused a record since it last accepted a batch.
    refusals: u32,
}

impl Compaction {
    pub(in crate::engine) fn has_met_cleaned(&self) -> bool {
        self.has_met_cleaned
    }

    pub(in crate::engine) fn note_cleaned(&mut self) {
        self.has_met_cleaned = true;
    }

    /// The preparation has found for how long emptied offsets are harmless.
    pub(in crate::engine) fn trust_cleaned_until(&mut self, until: Option<Instant>) {
        (self.has_met_cleaned, self.cleaned_is_safe_until) = (false, until);
    }

    pub(super) fn is_cleaned_safe(&self, now: Instant) -> bool {
        self.cleaned_is_safe_until.is_some_and(|until| now < until)
    }

    pub(in crate::engine) fn drops_keyless_at(&self, offset: i64) -> bool {
        offset < self.keyless_before
    }

    pub(in crate::engine) fn drop_keyless_before(&mut self, offset: i64) {
        self.keyless_before = offset;
    }

    pub(in crate::engine) fn refusals(&self) -> u32 {
        self.refusals
    }

    pub(in crate::engine) fn note_refusal(&mut self) {
        self.refusals += 1;
    }

    pub(super) fn clear_refusals(&mut self) {
        self.refusals = 0;
    }

    /// One cluster has created the partition again, so what the target refused does not count any more.
    pub(super) fn note_new_log(&mut self) {
        (self.keyless_before, self.refusals) = (0, 0);
    }
}
