//! Remembers the producer ids of this mirror, so that it recognises its own batches on the standby.
//!
//! The problem: a cluster forgets a transactional id that has asked for no producer for some days, and gives
//! it another producer id afterwards. Batches with the former id would look like those of another program.
//! The idea: the ids are saved beside the progress. The mirror also learns the id of each batch that equals
//! the source's, because the standby may have forgotten the progress as well. A cluster never gives an id to
//! two programs.

use crate::context::Context;
use kafka_protocol::error::ResponseError;
use parking_lot::Mutex;
use primacy_kafka::batch::{Header, Producer, coordinator_id};
use primacy_kafka::calls::{CommittedOffset, TopicPartition, commit, committed};
use primacy_kafka::link::LinkError;
use std::collections::{BTreeMap, BTreeSet};

/// How many ids to remember. Clusters hand them out in ascending order, so the largest are the latest.
const IDS_MAX: usize = 16;

/// The producers of all owners of this mirror.
#[derive(Debug, Default)]
pub(crate) struct Producers(Mutex<ProducerIds>);

#[derive(Debug, Default)]
struct ProducerIds {
    /// The latest one that the coordinator gave this owner.
    last: Option<Producer>,
    ids: BTreeSet<i64>,
}

impl Producers {
    /// Notes a producer that the coordinator gave this owner.
    pub(crate) fn note(&self, producer: Producer) {
        self.note_id(producer.id);
        let mut known = self.0.lock();
        if known.last.is_none_or(|last| last.id != producer.id || last.epoch < producer.epoch) {
            known.last = Some(producer);
        }
    }

    /// The latest producer of this owner. With it, the coordinator detects a newer owner.
    pub(crate) fn last(&self) -> Option<Producer> {
        self.0.lock().last
    }

    /// Notes the producer of a batch that this mirror has copied.
    pub(crate) fn note_copy(&self, batch: &Header) {
        self.note_id(coordinator_id(batch.producer_id));
    }

    /// Whether this mirror wrote a batch of the standby, as far as is known.
    pub(crate) fn wrote(&self, batch: &Header) -> bool {
        self.0.lock().ids.contains(&coordinator_id(batch.producer_id))
    }

    /// Saves the ids on the target, as the metadata of an offset of this partition. If the user may not, the next
    /// owner learns them from the batches.
    pub(crate) async fn save(&self, context: &Context, place: TopicPartition) {
        let saved = BTreeMap::from([(place, CommittedOffset { offset: 0, metadata: self.text() })]);
        if let Err(e) = commit(&context.target, &group(context), &saved).await {
            tracing::debug!(group = context.plan.group, "saving the producer ids: {e}");
        }
    }

    /// Notes the ids that earlier owners saved.
    pub(crate) async fn load(&self, context: &Context) -> Result<(), LinkError> {
        match committed(&context.target, &group(context)).await {
            Ok(saved) => saved.values().for_each(|saved| self.note_text(&saved.metadata)),
            Err(e) if e.api() == Some(ResponseError::GroupAuthorizationFailed) => {}
            Err(e) => return Err(e),
        }
        Ok(())
    }

    fn text(&self) -> String {
        self.0.lock().ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
    }

    fn note_text(&self, text: &str) {
        text.split(',').filter_map(|id| id.parse().ok()).for_each(|id| self.note_id(id));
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

/// The consumer group whose offsets hold the ids.
pub(crate) fn group(context: &Context) -> String {
    format!("{}:producers", context.own_name())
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
        let next = Producers::default();
        next.note_text(&first.text());
        assert!([7, 2_000].iter().all(|id| next.wrote(&batch(*id))) && !next.wrote(&batch(8)));
        assert_eq!(next.last(), None);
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
        assert!(producers.text().len() < 100);
    }
}
