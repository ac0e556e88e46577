//! Deletes the offsets and the groups on the target that the source has deleted or let expire.
//!
//! The pairing of each topic remembers its readers. A reader is a hash of a consumer group and of the
//! partitions for which the group has offsets. When a reader is gone at the source, the mirror compares that
//! group on both clusters. So it does not touch the groups that only ever read on the target.

use super::pairing::Pairings;
use crate::context::Context;
use crate::metadata::offsets::{AT_ONCE, list};
use futures::future::join_all;
use primacy_kafka::calls::{GroupKind, TopicPartition, committed, delete_group, delete_offsets};
use primacy_kafka::link::LinkError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The low bits of a reader stand for the partitions.
const PARTITION_BITS: u32 = 16;

const SUBJECT: &str = "deleted groups";

/// The readers of each topic.
#[derive(Clone, Default)]
pub(crate) struct Readers(BTreeMap<Arc<str>, BTreeSet<u64>>);

impl Readers {
    /// Adds a group with offsets of these partitions, in their order.
    pub(crate) fn add<'a>(&mut self, group: &str, places: impl Iterator<Item = &'a TopicPartition>) {
        let mut sums: BTreeMap<&Arc<str>, u32> = BTreeMap::new();
        for (topic, partition) in places {
            let sum = sums.entry(topic).or_default();
            *sum = crc32c::crc32c_append(*sum, &partition.to_be_bytes());
        }
        for (topic, sum) in sums {
            let reader = key(group) << PARTITION_BITS | u64::from(sum >> (u32::BITS - PARTITION_BITS));
            self.0.entry(topic.clone()).or_default().insert(reader);
        }
    }
}

/// The readers at the source.
#[derive(Default)]
pub(super) struct KnownReaders {
    present: Readers,
    /// The readers that were missing in some listing since the last pass.
    former: Readers,
}

impl KnownReaders {
    /// Returns whether a reader has gone since the last listing.
    pub(super) fn update(&mut self, present: Readers) -> bool {
        let mut has_gone = false;
        for (topic, readers) in std::mem::replace(&mut self.present, present).0 {
            let gone = readers
                .into_iter()
                .filter(|reader| !self.present.0.get(&topic).is_some_and(|now| now.contains(reader)));
            for reader in gone {
                has_gone = true;
                self.former.0.entry(topic.clone()).or_default().insert(reader);
            }
        }
        has_gone
    }
}

/// Sets the readers of each pairing to those of the source. A former reader stays until its offsets are
/// deleted on the target.
pub(super) async fn follow(context: &Context, pairings: &mut Pairings) -> Result<(), LinkError> {
    let known = context
        .deletions
        .readers
        .lock()
        .as_mut()
        .map(|known| (known.present.clone(), std::mem::take(&mut known.former)));
    let Some((present, former)) = known else { return Ok(()) };
    let mut gone: BTreeMap<u64, BTreeSet<String>> = BTreeMap::new();
    let is_present = |name: &str, reader: &u64| present.0.get(name).is_some_and(|now| now.contains(reader));
    // The offsets of a deleted topic go with it.
    for (name, pairing) in pairings.iter_mut().filter(|(_, pairing)| pairing.deleted.is_none()) {
        pairing
            .readers
            .extend([&present, &former].into_iter().filter_map(|readers| readers.0.get(&**name)).flatten());
        for reader in pairing.readers.iter().filter(|reader| !is_present(name, reader)) {
            gone.entry(reader >> PARTITION_BITS).or_default().insert(name.clone());
        }
    }
    let report = |count| {
        context.status.send_if_modified(|s| std::mem::replace(&mut s.deleting_groups, count) != count)
    };
    report(gone.len() as u64);
    let outcome = if gone.is_empty() { Ok(BTreeMap::new()) } else { delete_all(context, &gone).await };
    report(0);
    let failures = outcome?;
    for (name, pairing) in pairings.iter_mut().filter(|(_, pairing)| pairing.deleted.is_none()) {
        pairing
            .readers
            .retain(|reader| is_present(name, reader) || failures.contains_key(&(reader >> PARTITION_BITS)));
    }
    let (passing, lasting): (Vec<_>, Vec<_>) = failures.into_values().partition(LinkError::is_transient);
    let told = |e: &LinkError| {
        format!("a group has offsets that the active cluster has deleted: {e}; {}", e.remedy())
    };
    context.report_difference(SUBJECT, lasting.first().map(told));
    passing.into_iter().next().map_or(Ok(()), Err)
}

/// What the target has of a group, and the source has deleted.
enum Deletion {
    Group,
    Offsets(Vec<TopicPartition>),
}

/// Deletes what the groups with these keys have lost of these topics. Returns the failures by key.
async fn delete_all(
    context: &Context,
    gone: &BTreeMap<u64, BTreeSet<String>>,
) -> Result<BTreeMap<u64, LinkError>, LinkError> {
    let (at_source, at_target) = tokio::try_join!(list(&context.source), list(&context.target))?;
    let copied = at_target
        .iter()
        .filter(|(group, kind)| **kind != GroupKind::Share && context.plan.groups.match_group(group));
    let groups: Vec<_> = copied.filter_map(|(group, _)| Some((group, gone.get(&key(group))?))).collect();
    let mut failures = BTreeMap::new();
    for some in groups.chunks(AT_ONCE) {
        let found =
            some.iter().map(|(group, topics)| find(context, group, topics, at_source.contains_key(*group)));
        let found = join_all(found).await;
        // This examines the whole source, so it serves many groups.
        let permission =
            if found.iter().flatten().any(Option::is_some) { context.may_delete().await } else { Ok(()) };
        let deleting =
            some.iter().zip(found).map(|((group, _), found)| delete(context, group, found, &permission));
        for ((group, _), outcome) in some.iter().zip(join_all(deleting).await) {
            failures.extend(outcome.err().map(|e| (key(group), e)));
        }
    }
    Ok(failures)
}

async fn delete(
    context: &Context,
    group: &str,
    found: Result<Option<Deletion>, LinkError>,
    permission: &Result<(), LinkError>,
) -> Result<(), LinkError> {
    let Some(deletion) = found? else { return Ok(()) };
    permission.clone()?;
    match deletion {
        Deletion::Group => delete_group(&context.target, group).await,
        Deletion::Offsets(places) => delete_offsets(&context.target, group, places).await,
    }
}

/// The offsets of these topics that the group lacks at the source; the whole group if nothing else is left of it, and the
/// source does not list it.
async fn find(
    context: &Context,
    group: &str,
    topics: &BTreeSet<String>,
    is_listed: bool,
) -> Result<Option<Deletion>, LinkError> {
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    let (source, at_source, at_target) = tokio::try_join!(
        context.source.topology(primacy_kafka::link::TopicSelection::Named(&names)),
        committed(&context.source, group),
        committed(&context.target, group)
    )?;
    // Brokers leave out the offsets of a topic that they hide, and a deleted topic may still be restored.
    let is_gone =
        |place: &&TopicPartition| source.topics.contains_key(&*place.0) && !at_source.contains_key(*place);
    let gone: Vec<TopicPartition> = at_target.keys().filter(is_gone).cloned().collect();
    let is_all = !is_listed && at_source.is_empty() && gone.len() == at_target.len();
    Ok(if is_all { Some(Deletion::Group) } else { (!gone.is_empty()).then_some(Deletion::Offsets(gone)) })
}

fn key(group: &str) -> u64 {
    crc32c::crc32c(group.as_bytes()).into()
}
