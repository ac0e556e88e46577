//! Asks the source what the rule must know of results: where the logs end, and what lies before an end that the copy
//! does not reach. It runs beside the copy of offsets, so that a slow partition delays no commit.

use super::AT_ONCE;
use super::rule::{BatchKind, Ledger, LogTail, Position, Round, Standby};
use crate::confirm::copies::{Copies, LogId, Pace, PartitionCopy};
use crate::confirm::plain::PlainPartitions;
use crate::context::Context;
use bytes::Bytes;
use futures::StreamExt;
use parking_lot::Mutex;
use primacy_base::CollectOrdered;
use primacy_kafka::OWN_PREFIX;
use primacy_kafka::batch::{self, Header};
use primacy_kafka::calls::{
    OffsetSpec, Reader, TopicPartition, TransactionStage, ends, list_transactions, transactional_producers,
};
use primacy_kafka::link::{LinkError, TopicSelection, Topology};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::sleep;
use uuid::Uuid;

/// For how long the copy may stay before an end until the mirror examines the partition. It is shorter if commits may
/// wait; the source is then at the site of the mirror.
const EXAMINE_AFTER: Duration = Duration::from_millis(500);
const EXAMINE_HELD_AFTER: Duration = Duration::from_millis(50);

/// How long one pass reads the batches of a partition. The next one goes on from there.
const READ_FOR: Duration = Duration::from_secs(1);

/// The key of the record in a marker that aborts: its version, and its type.
const ABORT_KEY: [u8; 4] = [0; 4];

/// The target, as the engine has published it.
pub(super) struct PublishedTarget<'a> {
    pub(super) copies: &'a Copies,
    pub(super) plain: &'a PlainPartitions,
    /// The held topics that gates do not wait for at the moment.
    pub(super) released: BTreeSet<String>,
}

impl Standby for PublishedTarget<'_> {
    fn stored(&self, place: &TopicPartition) -> Option<Position> {
        stored_of(self.copies.get(place)?)
    }

    fn is_given_up(&self, place: &TopicPartition) -> bool {
        self.released.contains(&*place.0)
            || self.copies.get(place).is_some_and(|copy| {
                (copy.pace == Pace::Troubled || copy.leader.is_none())
                    && (!copy.is_held || self.plain.has(place))
            })
    }
}

/// What the target has of a partition. The mirror cannot compare one in trouble with the log of a new leader. That is
/// no reason to hold offsets back, so its records count for that log too.
pub(crate) fn stored_of(copy: &PartitionCopy) -> Option<Position> {
    let (log, end) = copy.stored?;
    Some((copy.log.filter(|latest| copy.pace == Pace::Troubled && latest.0 == log.0).unwrap_or(log), end))
}

/// Whether the copy of a partition stands still, and is not only behind.
pub(super) fn is_stalled(copies: &Copies, place: &TopicPartition) -> bool {
    copies.get(place).is_none_or(|copy| {
        copy.is_blocked || copy.copied.is_none() || copy.is_held && copy.pace == Pace::Troubled
    })
}

pub(crate) fn log_of(topology: &Topology, (topic, partition): &TopicPartition) -> Option<LogId> {
    let topic = topology.topics.get(&**topic)?;
    Some((topic.id, topic.partitions.get(partition)?.leader_epoch))
}

/// Reads the ends of all logs after each round in `rounds`. After a failure, the next round asks again.
pub(super) async fn follow_ends(
    context: &Context,
    ledger: &Mutex<Ledger>,
    mut rounds: watch::Receiver<Round>,
) {
    let mut topology = Topology::default();
    while rounds.changed().await.is_ok() {
        let round = *rounds.borrow_and_update();
        match all_ends(context, &mut topology).await {
            Ok(ends) => ledger.lock().results.note_ends(round, ends),
            Err(e) => tracing::debug!(group = context.plan.group, "reading the ends of logs: {e}"),
        }
    }
}

/// The `known` topology saves a round trip while it does not change.
async fn all_ends(
    context: &Context,
    known: &mut Topology,
) -> Result<BTreeMap<TopicPartition, Option<Position>>, LinkError> {
    let (latest, mut found) =
        tokio::join!(context.source.topology(TopicSelection::All), ends_by(context, known));
    let latest = latest?;
    if latest.topics != known.topics {
        found = ends_by(context, &latest).await;
    }
    *known = latest;
    // The status keeps a topic that our user may no longer describe.
    for (name, topic) in context.status.borrow().topics.iter().filter(|(name, _)| !known.has(name)) {
        found.extend(topic.partitions.keys().map(|partition| ((name.as_str().into(), *partition), None)));
    }
    Ok(found)
}

async fn ends_by(context: &Context, topology: &Topology) -> BTreeMap<TopicPartition, Option<Position>> {
    let places = topology.places(|name, _| context.plan.topics.match_topic(name));
    let found = ends(&context.source, topology, &places, OffsetSpec::LogEnd).await.unwrap_or_default();
    let end = |place: &TopicPartition| log_of(topology, place).zip(found.get(place).copied());
    places.iter().map(|place| (place.clone(), end(place))).collect_ordered()
}

/// Examines the partitions that keep offsets waiting.
pub(super) async fn follow_tails(context: &Context, ledger: &Mutex<Ledger>) {
    let mut examiner = Examiner { context, ledger, transactional: BTreeMap::new() };
    let mut examined = None;
    loop {
        let old = ledger.lock().results.round();
        sleep(if context.plan.hold.is_some() { EXAMINE_HELD_AFTER } else { EXAMINE_AFTER }).await;
        let (places, round) = {
            let ledger = ledger.lock();
            let old = old.filter(|_| old != examined && !ledger.waiting().is_empty());
            let Some((old, round)) = old.zip(ledger.results.round()) else { continue };
            (ledger.results.behind(old), round)
        };
        examined = old;
        if !places.is_empty()
            && let Err(e) = examiner.examine(places, round).await
        {
            tracing::debug!(group = context.plan.group, "looking for results of transactions: {e}");
        }
    }
}

struct Examiner<'a> {
    context: &'a Context,
    ledger: &'a Mutex<Ledger>,
    /// The partitions that have had a transaction, each with the id of its topic. Leaders forget that in time.
    transactional: BTreeMap<TopicPartition, Uuid>,
}

impl Examiner<'_> {
    async fn examine(&mut self, places: BTreeSet<TopicPartition>, round: Round) -> Result<(), LinkError> {
        let (context, source) = (self.context, &self.context.source);
        let mut names: Vec<&str> = places.iter().map(|(topic, _)| &**topic).collect();
        names.dedup();
        let topology = source.topology(TopicSelection::Named(&names)).await?;
        let mut places = self.without_plain(&topology, places, round).await;
        // A partition that is only behind would be read twice for nothing.
        places.retain(|place| is_stalled(&context.confirming.copies.borrow(), place));
        if places.is_empty() {
            return Ok(());
        }
        let ongoing = list_transactions(source, &[TransactionStage::Ongoing]).await.unwrap_or_default();
        let ongoing: BTreeSet<i64> =
            ongoing.into_iter().map(|(_, producer_id)| producer_id).collect_ordered();
        let found = ends(source, &topology, &places, OffsetSpec::End).await?;
        let (ledger, topology, ongoing) = (self.ledger, &topology, &ongoing);
        let reading = futures::stream::iter(found).for_each_concurrent(AT_ONCE, |(place, end)| async move {
            let stored = context.confirming.copies.borrow().get(&place).and_then(stored_of);
            let stored = stored.filter(|(log, _)| log_of(topology, &place) == Some(*log));
            let Some((stored, leader)) = stored.zip(topology.leader(&place.0, place.1)) else { return };
            let mut tail = ledger.lock().results.tail(&place, stored);
            read_tail(context, Reader::new(source, leader, &place, tail.to), &mut tail, end).await;
            tail.note_ongoing(ongoing, round, end);
            ledger.lock().results.note_tail(place, tail);
        });
        reading.await;
        Ok(())
    }

    /// Notes which partitions have had no transaction, and returns the others.
    async fn without_plain(
        &mut self,
        topology: &Topology,
        places: BTreeSet<TopicPartition>,
        round: Round,
    ) -> Vec<TopicPartition> {
        let source = &self.context.source;
        self.transactional
            .retain(|(name, _), id| topology.topics.get(&**name).is_none_or(|topic| topic.id == *id));
        let (mut others, unknown): (Vec<_>, Vec<_>) =
            places.into_iter().partition(|place| self.transactional.contains_key(place));
        let producers = transactional_producers(source, topology, unknown.clone()).await;
        // Where a leader does not say, only a cluster without transactional clients is evidence.
        let has_no_client = producers.len() < unknown.len()
            && list_transactions(source, &TransactionStage::ALL)
                .await
                .is_ok_and(|ids| ids.iter().all(|(id, _)| id.starts_with(OWN_PREFIX)));
        for place in unknown {
            if producers.get(&place).map_or(has_no_client, Vec::is_empty) {
                self.ledger.lock().results.note_plain(&place, round);
                continue;
            }
            if let Some((topic_id, _)) = log_of(topology, &place).filter(|_| producers.contains_key(&place)) {
                self.transactional.insert(place.clone(), topic_id);
            }
            others.push(place);
        }
        others
    }
}

/// Stops at an error: what is not read counts as a result.
async fn read_tail(context: &Context, mut reader: Reader<'_>, tail: &mut LogTail, end: i64) {
    let started = Instant::now();
    while tail.to < end && tail.has_room() && started.elapsed() < READ_FOR {
        let Ok(Some((header, bytes))) = reader.peek().await else { return };
        if header.is_transactional() {
            tail.note(header.producer_id, kind_of(header, bytes), header.end());
        }
        tail.to = header.end();
        if let Some(rate) = &context.plan.rate {
            rate.charge(header.size as u64);
            rate.admit().await;
        }
        reader.advance();
    }
}

fn kind_of(header: &Header, bytes: &Bytes) -> BatchKind {
    if !header.is_control() {
        return BatchKind::Records;
    }
    let key = batch::records(header, bytes).ok().and_then(|mut records| records.pop()?.0);
    if key.is_some_and(|key| key[..] == ABORT_KEY) { BatchKind::AbortMarker } else { BatchKind::CommitMarker }
}
