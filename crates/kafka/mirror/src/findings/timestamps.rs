//! Finds the topics whose records have other timestamps on the target.
//!
//! No client can write the timestamp that a broker has set (`LogAppendTime`): the target sets the time of the copy.
//! The settings tell which topics have that type now. The oldest record tells which had it earlier, and by how much
//! a topic differs that was copied long after it was written.

use super::Finding;
use crate::context::{Context, Survey, list};
use crate::{TopicState, TopicStatus};
use primacy_kafka::batch::Header;
use primacy_kafka::calls::{OffsetSpec, Reader, TopicPartition, ends};
use primacy_kafka::link::{Cluster, Topology};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

/// The oldest record changes only by retention.
const SAMPLE_GOOD_FOR: Duration = Duration::from_mins(10);

/// The limits of one round. The topics that are left come first in the next one.
const SAMPLES_MAX: usize = 20;
const WITHIN: Duration = Duration::from_secs(5);

/// The last sample of each topic.
#[derive(Default)]
pub(super) struct Samples(BTreeMap<String, Sample>);

struct Sample {
    target_id: Uuid,
    at: Instant,
    /// None unless the oldest record is known to have another timestamp.
    shift_ms: Option<u64>,
}

impl Samples {
    pub(super) async fn find(&mut self, context: &Context, survey: &Survey) -> Option<Finding> {
        let until = Instant::now() + WITHIN;
        for (place, target_id) in self.due(context) {
            // A throttled mirror needs all of its quota for new records.
            if Instant::now() >= until || context.throttling(Instant::now().into_std()).is_some() {
                break;
            }
            let shift_ms =
                timeout_at(until, Box::pin(shift_ms(context, survey, &place))).await.ok().flatten();
            self.0.insert(place.0.to_string(), Sample { target_id, at: Instant::now(), shift_ms });
        }
        let stamped = context.findings.stamped.lock();
        let mut shifts: BTreeMap<&String, u64> = BTreeMap::new();
        shifts.extend(stamped.iter().map(|name| (name, 0)));
        shifts.extend(self.0.iter().filter_map(|(name, sample)| Some((name, sample.shift_ms?))));
        let mut shifts = Vec::from_iter(shifts);
        shifts.sort_by_key(|(_, ms)| Reverse(*ms));
        let topics = list(shifts.into_iter().map(|(name, ms)| match ms / 1_000 {
            0 => name.clone(),
            seconds => format!("{name} (the oldest by {seconds} s)"),
        }));
        topics.map(|topics| Finding::Timestamps { topics })
    }

    /// One partition with records of each topic to sample, and the id of its copy.
    fn due(&mut self, context: &Context) -> Vec<(TopicPartition, Uuid)> {
        let status = context.status.borrow();
        self.0.retain(|name, sample| {
            status.topics.get(name).is_some_and(|topic| topic.target_id == sample.target_id)
        });
        let sampled_at = |name: &str| self.0.get(name).map(|sample| sample.at);
        let mut due: Vec<(&String, &TopicStatus)> = status.topics.iter().collect();
        due.retain(|(name, topic)| {
            topic.state.is_copied() && sampled_at(name).is_none_or(|at| at.elapsed() >= SAMPLE_GOOD_FOR)
        });
        due.sort_by_key(|(name, _)| sampled_at(name));
        let places = due.into_iter().filter_map(|(name, topic)| {
            let (partition, _) =
                topic.partitions.iter().find(|(_, partition)| partition.copied_to > Some(0))?;
            Some(((name.as_str().into(), *partition), topic.target_id))
        });
        places.take(SAMPLES_MAX).collect()
    }
}

async fn shift_ms(context: &Context, survey: &Survey, place: &TopicPartition) -> Option<u64> {
    let is_aligned = context.status.borrow().topics.get(&*place.0)?.state == TopicState::Aligned;
    let original = oldest_batch(&context.source, &survey.source, place).await?;
    let copy = if is_aligned {
        batch_at(&context.target, &survey.target, place, original.end() - 1).await?
    } else {
        oldest_batch(&context.target, &survey.target, place).await?
    };
    let is_stamped = original.is_stamped_by_broker() || copy.is_stamped_by_broker();
    // With other offsets the two batches may hold other records, so the finding names no amount.
    is_stamped.then(|| if is_aligned { original.max_timestamp.abs_diff(copy.max_timestamp) } else { 0 })
}

async fn oldest_batch(cluster: &Cluster, topology: &Topology, place: &TopicPartition) -> Option<Header> {
    let starts = ends(cluster, topology, std::slice::from_ref(place), OffsetSpec::Start).await.ok()?;
    batch_at(cluster, topology, place, *starts.get(place)?).await
}

async fn batch_at(
    cluster: &Cluster,
    topology: &Topology,
    place: &TopicPartition,
    offset: i64,
) -> Option<Header> {
    let mut reader = Reader::new(cluster, topology.leader(&place.0, place.1)?, place, offset).batchwise();
    reader.peek().await.ok()?.map(|(header, _)| *header)
}
