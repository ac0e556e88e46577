//! Confirms the commit of a transaction, from what the brokers know of it. No gate has to remember it.

use super::{Confirmer, LOOK_EVERY};
use crate::records::unread;
use crate::with_remedy;
use primacy_kafka::calls::{OFFSETS_TOPIC, Reader, TopicPartition, describe_transaction};
use primacy_kafka::hold::Ends;
use primacy_kafka::link::TopicSelection;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const MARKERS_EVERY: Duration = Duration::from_millis(2);

impl Confirmer {
    /// Waits for the markers, then for the records, then for the offsets of groups. Without `places` it waits for all.
    pub(super) async fn commit(
        &self,
        id: &str,
        producer_id: i64,
        places: &Ends,
        until: Instant,
    ) -> Result<(), String> {
        while describe_transaction(&self.context.source, id).await.map_err(with_remedy)?.is_committing {
            sleep(MARKERS_EVERY).await;
        }
        let mut pending = if places.is_empty() { self.every_partition().await? } else { places.clone() };
        pending.retain(|(topic, _), _| self.hold.has_topic(topic));
        self.find_ends(&mut pending).await?;
        self.take_copied(&mut pending, self.hold.lag).await;
        // Another transaction may have begun after the last record of this one, and may wait for this commit.
        for (place, end) in &mut pending {
            *end = self.end_of_producer(place, producer_id, *end).await?;
        }
        self.until_copied(&mut pending, self.hold.lag, until).await?;
        let has_offsets = places.is_empty() || places.keys().any(|(topic, _)| &**topic == OFFSETS_TOPIC);
        if has_offsets && self.hold.lag.is_none() { self.copy_offsets_of(places).await } else { Ok(()) }
    }

    /// The end of the last batch of a producer that is not copied yet, before `end`.
    async fn end_of_producer(
        &self,
        place: &TopicPartition,
        producer_id: i64,
        end: i64,
    ) -> Result<i64, String> {
        let copy = self.context.confirming.copies.borrow().get(place).copied().unwrap_or_default();
        let Some((leader, copied)) = copy.leader.zip(copy.copied) else {
            self.context.look.notify_one();
            sleep(LOOK_EVERY).await;
            return Err(self.obstacle(place).await);
        };
        let (mut reader, mut needed) =
            (Reader::new(&self.context.source, leader, place, copied), copied.min(end));
        while let Some((batch, _)) =
            reader.peek().await.map_err(unread)?.filter(|(batch, _)| batch.base_offset < end)
        {
            if batch.producer_id == producer_id && !batch.is_control() {
                needed = batch.end();
            }
            reader.advance();
        }
        Ok(needed)
    }

    /// A group that cannot be copied holds back only the transactions that may have written its offsets.
    async fn copy_offsets_of(&self, places: &Ends) -> Result<(), String> {
        let uncopied = self.copy_offsets().await?;
        if uncopied.is_empty() {
            return Ok(());
        }
        let source = self
            .context
            .source
            .topology(TopicSelection::Named(&[OFFSETS_TOPIC]))
            .await
            .map_err(with_remedy)?;
        let count =
            source.topics.get(OFFSETS_TOPIC).and_then(|topic| i32::try_from(topic.partitions.len()).ok());
        let may_be_written = |group: &str| {
            let partition = count.filter(|_| !places.is_empty()).and_then(|count| partition_of(group, count));
            partition.is_none_or(|partition| places.contains_key(&(OFFSETS_TOPIC.into(), partition)))
        };
        let needed = uncopied.into_iter().find(|(group, _)| may_be_written(group));
        needed
            .map_or(Ok(()), |(group, why)| Err(format!("the offsets of group {group} are not copied: {why}")))
    }
}

/// Brokers place a group by the hash that Java gives its name.
fn partition_of(group: &str, count: i32) -> Option<i32> {
    let hash = group.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
    hash.checked_abs().unwrap_or(0).checked_rem(count)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_group_has_the_partition_that_brokers_give_it() {
        // The hash of the last name is the lowest integer.
        let partitions =
            ["hello", "Hello World", "polygenelubricants"].map(|name| super::partition_of(name, 50));
        assert_eq!(partitions, [Some(22), Some(26), Some(0)]);
    }
}
