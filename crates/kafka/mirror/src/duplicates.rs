//! Finds the records that producers wrote again after a failover, because their acknowledgement was lost.
//!
//! The mirror wrote each partition up to the failover, and clients wrote the rest. A producer that repeats a record
//! repeats its timestamp too. So a record after that point is a duplicate if one before it is equal in everything.
//!
//! It compares 100,000 offsets on each side of that point. It does not find a record that an application has made
//! anew.

use super::records::{Records, unread};
use super::with_remedy;
use futures::future::BoxFuture;
use primacy_kafka::batch::is_of_mirror;
use primacy_kafka::calls::{OffsetSpec, ReadError, Reader, TopicPartition, ends};
use primacy_kafka::link::TopicSelection;
use primacy_kafka::progress;
use primacy_kafka::{Cluster, ClusterAccess};
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;

/// How many offsets on each side of the failover are compared.
const WINDOW: i64 = 100_000;

/// The records of one partition that repeat an earlier one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Duplicates {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offsets of the repetitions.
    pub offsets: Vec<i64>,
}

/// The duplicates from the time when a cluster last became the active one of its group.
///
/// # Errors
/// Why a partition cannot be read, with the remedy.
pub fn duplicates(active: ClusterAccess, group: &str) -> BoxFuture<'_, Result<Vec<Duplicates>, String>> {
    Box::pin(async move {
        let cluster = Cluster::new(active).map_err(with_remedy)?;
        let topology = cluster.topology(TopicSelection::All).await.map_err(with_remedy)?;
        let mut saved = progress::load(group, &cluster).await.map_err(with_remedy)?;
        saved.retain(|(name, _), saved| {
            topology.topics.get(&**name).is_some_and(|topic| topic.id == saved.target_id)
        });
        let places: Vec<TopicPartition> = saved.keys().cloned().collect();
        let ask = |at| ends(&cluster, &topology, &places, at);
        let (starts, log_ends) =
            tokio::try_join!(ask(OffsetSpec::Start), ask(OffsetSpec::End)).map_err(with_remedy)?;
        let mut found = Vec::new();
        for (place @ (topic, partition), saved) in &saved {
            let known = topology.leader(topic, *partition).zip(starts.get(place).zip(log_ends.get(place)));
            let (leader, (start, end)) =
                known.ok_or_else(|| format!("{topic}-{partition} has no leader; bring it back"))?;
            let reader = |from| Reader::new(&cluster, leader, place, from).committed();
            let offsets = repeated(reader, saved.offset, *start..*end).await.map_err(unread)?;
            found.push(Duplicates { topic: topic.to_string(), partition: *partition, offsets });
        }
        found.retain(|duplicates| !duplicates.offsets.is_empty());
        Ok(found)
    })
}

/// The mirror has written up to `saved` at least.
async fn repeated<'a>(
    reader: impl Fn(i64) -> Reader<'a>,
    saved: i64,
    log: Range<i64>,
) -> Result<Vec<i64>, ReadError> {
    let mut mirrored_to = saved.max(log.start).min(log.end);
    let mut batches = reader(mirrored_to);
    while let Some((batch, _)) = batches.peek().await?.filter(|(batch, _)| is_of_mirror(batch.producer_id)) {
        mirrored_to = batch.end();
        batches.advance();
    }
    let (from, hasher) = ((mirrored_to - WINDOW).max(log.start), RandomState::new());
    let (mut records, mut mirrored, mut offsets) =
        (Records::new(reader(from), from), HashMap::new(), Vec::new());
    while let Some(record) = records.next_before(log.end.min(mirrored_to + WINDOW)).await? {
        let count: &mut u32 = mirrored.entry(hasher.hash_one(record.content())).or_default();
        if record.offset() < mirrored_to {
            *count += 1;
        } else if *count > 0 {
            *count -= 1;
            offsets.push(record.offset());
        }
    }
    Ok(offsets)
}
