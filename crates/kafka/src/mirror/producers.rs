//! Remembers the producer ids of this mirror, so that it knows its own batches on the standby.
//!
//! The problem: a cluster forgets a transactional id that has asked for no producer for some days, and gives
//! it another producer id afterwards. Batches with the former id would look like those of another program.
//! The idea: the ids are saved with the progress. A batch that equals the source's shows an id too, because
//! the standby may have forgotten the progress as well. A cluster never gives an id to two programs.

use crate::batch::{Header, Producer};
use parking_lot::Mutex;
use std::collections::BTreeSet;

/// How many ids to remember. Clusters hand them out in ascending order, so the largest are the latest.
const IDS_MAX: usize = 16;

/// What precedes the ids in the metadata of a committed offset.
const IDS: &str = " producers ";

/// The producers of all owners of this mirror.
#[derive(Debug, Default)]
pub(super) struct Producers(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// The latest one that the coordinator gave this owner.
    last: Option<Producer>,
    ids: BTreeSet<i64>,
}

impl Producers {
    /// Notes a producer that the coordinator gave this owner.
    pub(super) fn note(&self, producer: Producer) {
        self.note_id(producer.id);
        let mut known = self.0.lock();
        if known.last.is_none_or(|last| last.id != producer.id || last.epoch < producer.epoch) {
            known.last = Some(producer);
        }
    }

    /// The latest producer of this owner. With it, the coordinator detects a newer owner.
    pub(super) fn last(&self) -> Option<Producer> {
        self.0.lock().last
    }

    /// Notes the producer of a batch that this mirror has copied.
    pub(super) fn note_copy(&self, batch: &Header) {
        self.note_id(batch.producer_id);
    }

    /// Whether this mirror wrote a batch of the standby, as far as is known.
    pub(super) fn wrote(&self, batch: &Header) -> bool {
        self.0.lock().ids.contains(&batch.producer_id)
    }

    /// Adds the ids to the metadata of a committed offset.
    pub(super) fn add_to(&self, metadata: &str) -> String {
        let ids: Vec<String> = self.0.lock().ids.iter().map(ToString::to_string).collect();
        format!("{metadata}{IDS}{}", ids.join(","))
    }

    /// Notes the ids in such metadata, and returns the rest. Earlier versions saved no ids.
    pub(super) fn take_from<'a>(&self, metadata: &'a str) -> &'a str {
        let Some((rest, ids)) = metadata.split_once(IDS) else { return metadata };
        ids.split(',').filter_map(|id| id.parse().ok()).for_each(|id| self.note_id(id));
        rest
    }

    /// A batch without an id may be of any producer.
    fn note_id(&self, id: i64) {
        if id < 0 {
            return;
        }
        let ids = &mut self.0.lock().ids;
        ids.insert(id);
        if ids.len() > IDS_MAX {
            ids.pop_first();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(producer_id: i64) -> Header {
        Header {
            base_offset: 0,
            size: 61,
            attributes: 0,
            last_offset_delta: 0,
            max_timestamp: 0,
            producer_id,
            count: 1,
        }
    }

    #[test]
    fn the_next_owner_knows_the_ids_that_were_saved() {
        let first = Producers::default();
        first.note(Producer { id: 7, epoch: 3 });
        first.note(Producer { id: 2_000, epoch: 0 });
        let saved = first.add_to("aligned a b");
        let next = Producers::default();
        assert_eq!(next.take_from(&saved), "aligned a b");
        assert!([7, 2_000].iter().all(|id| next.wrote(&batch(*id))) && !next.wrote(&batch(8)));
        assert_eq!(next.last(), None);
        // An earlier version saved no ids.
        assert_eq!(next.take_from("aligned a b"), "aligned a b");
    }

    #[test]
    fn a_batch_without_an_id_is_not_the_mirror_s() {
        let producers = Producers::default();
        producers.note_copy(&batch(-1));
        assert!(!producers.wrote(&batch(-1)));
    }

    #[test]
    fn the_latest_ids_are_kept() {
        let producers = Producers::default();
        (0..100).for_each(|id| producers.note_copy(&batch(id)));
        assert!(producers.wrote(&batch(99)) && !producers.wrote(&batch(50)));
        assert!(producers.add_to("").len() < 100);
    }
}
