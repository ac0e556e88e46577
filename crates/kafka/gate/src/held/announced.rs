//! The partitions of which the mirror has heard that they have transactions (ADR 0087).

use parking_lot::Mutex;
use primacy_base::Moment;
use primacy_kafka::calls::TopicPartition;
use std::collections::HashSet;
use std::time::Duration;

/// A new mirror asks the leaders instead. They forget transactions in time, and with their topic.
const VALID_FOR: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct AnnouncedPartitions(Mutex<Option<(Moment, HashSet<TopicPartition>)>>);

impl AnnouncedPartitions {
    pub(super) fn has(&self, place: &TopicPartition, now: Moment) -> bool {
        let mut known = self.0.lock();
        known.take_if(|(since, _)| now.since(*since) >= VALID_FOR);
        known.as_ref().is_some_and(|(_, places)| places.contains(place))
    }

    pub(super) fn note(&self, place: TopicPartition, now: Moment) {
        self.0.lock().get_or_insert_with(|| (now, HashSet::new())).1.insert(place);
    }
}
