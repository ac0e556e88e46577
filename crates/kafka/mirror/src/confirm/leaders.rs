//! Asks the source's leaders which logs they have now.
//!
//! A topic that is created again begins at offset zero. Until the mirror notices that, its offsets would confirm
//! records that it has never seen. So each confirmation needs an answer that was requested after the gate asked.

use super::copies::LogId;
use futures::future::join_all;
use parking_lot::Mutex;
use primacy_base::CollectOrdered;
use primacy_kafka::calls::TopicPartition;
use primacy_kafka::link::{Cluster, Topology};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// A broker is asked no more often. One answer serves all questions that wait.
const ASK_EVERY: Duration = Duration::from_millis(5);

/// After this time the partitions of other leaders go on without this one.
const WITHIN: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Leaders(Mutex<BTreeMap<i32, Arc<Leader>>>);

#[derive(Default)]
struct Leader {
    /// The topics for the next request.
    wanted: Mutex<BTreeSet<Arc<str>>>,
    /// The last answer, and when it was requested.
    last: tokio::sync::Mutex<Option<(Instant, Topology)>>,
}

impl Leaders {
    /// Leaves out the partitions whose leader does not answer, or does not know them.
    pub(super) async fn logs(
        &self,
        source: &Cluster,
        by_leader: BTreeMap<i32, Vec<TopicPartition>>,
    ) -> BTreeMap<TopicPartition, LogId> {
        let asking = by_leader.into_iter().map(|(id, places)| {
            let leader = self.0.lock().entry(id).or_default().clone();
            async move { timeout(WITHIN, leader.logs(source, id, places)).await.unwrap_or_default() }
        });
        join_all(asking).await.into_iter().flatten().collect_ordered()
    }
}

impl Leader {
    async fn logs(
        &self,
        source: &Cluster,
        id: i32,
        places: Vec<TopicPartition>,
    ) -> Vec<(TopicPartition, LogId)> {
        let topics = || places.iter().map(|(topic, _)| topic.clone());
        self.wanted.lock().extend(topics());
        let asked_at = Instant::now();
        let mut last = self.last.lock().await;
        if last.as_ref().is_none_or(|(at, _)| *at <= asked_at) {
            if let Some(due) =
                last.as_ref().map(|(at, _)| *at + ASK_EVERY).filter(|due| *due > Instant::now())
            {
                sleep_until(due).await;
            }
            let (at, mut wanted) = (Instant::now(), std::mem::take(&mut *self.wanted.lock()));
            wanted.extend(topics());
            let names: Vec<&str> = wanted.iter().map(|name| &**name).collect();
            *last = Some((at, source.topics_at(id, &names).await.unwrap_or_default()));
        }
        let log = |place: TopicPartition| {
            let topic = last.as_ref()?.1.topics.get(&*place.0)?;
            let epoch = topic.partitions.get(&place.1)?.leader_epoch;
            Some((place, (topic.id, epoch)))
        };
        places.into_iter().filter_map(log).collect()
    }
}
