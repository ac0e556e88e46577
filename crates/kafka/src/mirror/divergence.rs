//! Makes a cluster a standby of the new active one, although it may have records that the new one lacks.
//!
//! The problem: after a failover the old cluster has a tail that was never copied, and no client can cut the end of a
//! log. The idea: save the tail of each partition in a file. Delete the topics that diverged, so that they are copied
//! anew. The others are kept and go on.
//!
//! A topic is deleted only if the saved progress proves that it has a common history with the source's, all its files
//! are synced and read back, their records are counted in the history, and it has not grown since.

use super::context::Context;
use super::inherit::{Inherited, inherit};
use super::kept::Kept;
use super::topics::is_compacted_at_source;
use super::{Exports, ledger, words};
use crate::batch::{self, Placed};
use crate::calls::{
    At, Place, ReadError, Reader, delete_topics, end_transactions, ends, groups, remove_members,
};
use crate::export::Writer;
use crate::link::{LinkError, Topology, Wanted};
use futures::StreamExt;
use primacy_core::OrphanedPartition;
use primacy_core::view::Exported;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use tokio::time::sleep;

const COUNTED_EVERY: Duration = Duration::from_millis(50);

/// The pause after an export failed. The next one reads all its records again.
const FAILED_FOR: Duration = Duration::from_secs(10);

/// How many groups lose their members at once.
const GROUPS_AT_ONCE: usize = 16;

/// A partition of the target that may have records of its own.
struct Suspect {
    place: Place,
    /// The source has all that the target has before this offset.
    equal_to: i64,
    /// Where the source has the following records, if it has any.
    source_from: Option<i64>,
    /// Whether both topics have a common history.
    is_inherited: bool,
    /// Whether it must be copied anew, even without records of its own.
    is_unlike: bool,
}

/// The comparison of both clusters.
struct Comparison<'a> {
    context: &'a Context,
    exports: &'a Exports,
    source: Topology,
    target: Topology,
    exported: Exported,
}

/// Exports and deletes what diverged, and adds the inherited progress to `kept`.
pub(super) async fn resolve(
    context: &Context,
    exports: &Exports,
    kept: &mut BTreeMap<Place, Kept>,
) -> Result<(), String> {
    let (source, target, at_source) = tokio::try_join!(
        context.source.topology(Wanted::All),
        context.target.topology(Wanted::All),
        ledger::saved(context, &context.source),
    )
    .map_err(words)?;
    let mut comparison = Comparison { context, exports, source, target, exported: Exported::default() };
    if !exports.is_counted.holds() {
        comparison.release_clients().await.map_err(words)?;
    }
    let suspects = comparison.suspects(&at_source, kept);
    let places: Vec<Place> = suspects.iter().map(|suspect| suspect.place.clone()).collect();
    let (starts, log_ends) =
        tokio::try_join!(comparison.ends(&places, At::Start), comparison.ends(&places, At::LogEnd))?;
    let mut diverged = BTreeSet::new();
    for (suspect, range) in suspects.iter().zip(starts.into_iter().zip(log_ends.iter().copied())) {
        let has_diverged = comparison.examine(suspect, range).await?;
        if suspect.is_inherited && (has_diverged || suspect.is_unlike) {
            diverged.insert(&*suspect.place.0);
        }
    }
    let recent = comparison.count_cost(&diverged).await.map_err(words)?;
    comparison.exported.partitions.sort_by_key(|partition| Reverse(partition.records));
    comparison.exported.partitions.truncate(OrphanedPartition::KEPT_MAX);
    context.status.send_modify(|status| status.exported = Some(comparison.exported.clone()));
    // Also without a tail: the next switchover must find the count in the history.
    while !exports.is_counted.holds() {
        sleep(COUNTED_EVERY).await;
    }
    if diverged.is_empty() {
        return Ok(());
    }
    comparison.delete(&diverged, &places, &log_ends).await?;
    context.recent.note(&recent, context.plan.gaps);
    Ok(())
}

impl<'c> Comparison<'c> {
    /// Ends what clients left behind on a former active cluster. An open transaction hides the records behind it,
    /// and a group with members refuses the mirror's offsets.
    async fn release_clients(&self) -> Result<(), LinkError> {
        let Context { plan, target, .. } = self.context;
        self.context.may_write()?;
        if let Err(e) = end_transactions(target, &self.target, &plan.topics).await {
            tracing::debug!(group = plan.group, "open transactions are left to their timeouts: {e}");
        }
        let all = groups(target, self.target.brokers.keys().copied()).await?;
        let copied = all.into_iter().filter(|(name, _)| plan.groups.match_group(name));
        let removing =
            futures::stream::iter(copied).for_each_concurrent(GROUPS_AT_ONCE, |(name, kind)| async move {
                if let Err(e) = remove_members(target, &name, kind).await {
                    tracing::debug!(
                        group = plan.group,
                        "the members of {name} are left to their timeouts: {e}"
                    );
                }
            });
        removing.await;
        Ok(())
    }

    /// The partitions with an inherited progress. While the loss is not counted, all others too.
    fn suspects(&self, at_source: &BTreeMap<Place, Kept>, kept: &mut BTreeMap<Place, Kept>) -> Vec<Suspect> {
        let is_counted = self.exports.is_counted.holds();
        let places = self.target.places(|name, _| self.context.plan.topics.match_topic(name));
        let suspects = places.into_iter().filter_map(|place| {
            let target_id = self.target.topics.get(&*place.0)?.id;
            let source = self.source.topics.get(&*place.0).filter(|t| t.partitions.contains_key(&place.1));
            let ids = source.map(|source| (source.id, target_id));
            let inherited = ids.and_then(|ids| inherit(ids, at_source.get(&place), kept.get(&place)));
            let is_inherited = inherited.is_some();
            match inherited {
                Some(Inherited::Unlike(equal_to)) => {
                    return Some(Suspect {
                        place,
                        equal_to,
                        source_from: None,
                        is_inherited,
                        is_unlike: true,
                    });
                }
                Some(Inherited::Equal(inherited)) => drop(kept.insert(place.clone(), inherited)),
                None if is_counted => return None,
                None => {}
            }
            let known = kept.get(&place).filter(|kept| Some((kept.source_id, kept.target_id)) == ids);
            let equal_to = known.map_or(0, |kept| kept.offset);
            let moved = known.and_then(|kept| kept.moved.as_ref());
            let source_from = ids.map(|_| moved.map_or(equal_to, |moved| moved.reached));
            Some(Suspect { place, equal_to, source_from, is_inherited, is_unlike: false })
        });
        suspects.collect()
    }

    /// Counts what is copied anew of these topics. Returns the partitions that get only new records, with their ends.
    async fn count_cost(&mut self, diverged: &BTreeSet<&str>) -> Result<BTreeMap<Place, i64>, LinkError> {
        let (context, source) = (self.context, &self.source);
        let mut whole = BTreeSet::new();
        for topic in diverged {
            // The old records of a compacted topic are its present values.
            if !self.exports.is_recent || is_compacted_at_source(context, topic).await? {
                whole.insert(*topic);
            }
        }
        let places = source.places(|name, _| diverged.contains(name));
        let ask = |at| ends(&context.source, source, &places, at);
        let (starts, log_ends) = tokio::try_join!(ask(At::Start), ask(At::End))?;
        let (anew, recent): (BTreeMap<_, _>, _) =
            log_ends.into_iter().partition(|(place, _)| whole.contains(&*place.0));
        let records = anew.iter().map(|(place, end)| end - starts.get(place).unwrap_or(&0));
        self.exported.anew_records = records.sum::<i64>().unsigned_abs();
        self.exported.diverged_topics = diverged.len() as u64;
        Ok(recent)
    }

    /// One offset for each of these partitions of the target.
    async fn ends(&self, places: &[Place], at: At) -> Result<Vec<i64>, String> {
        let found = ends(&self.context.target, &self.target, places, at).await.map_err(words)?;
        places.iter().map(|place| found.get(place).copied().ok_or_else(|| no_leader(place))).collect()
    }

    /// Exports the records from the first one on that the source lacks. Returns whether the partition has diverged.
    async fn examine(&mut self, suspect: &Suspect, (start, end): (i64, i64)) -> Result<bool, String> {
        let (place, from) = (&suspect.place, suspect.equal_to.max(start));
        if from >= end {
            return Ok(false);
        }
        let context = self.context;
        let leader = self.target.leader(&place.0, place.1).ok_or_else(|| no_leader(place))?;
        let reader = |from| Reader::new(&context.target, leader, place, from).committed();
        let mut target = Records::new(reader(from), from);
        let mut source = self.source_records(suspect, from).await?;
        while let Some((record, is_stamped)) = target.next().await? {
            let copy = match &mut source {
                Some(source) => source.next().await?,
                None => None,
            };
            let is_same = |(copy, stamped): (Placed, bool)| {
                copy.body == record.body && (stamped || is_stamped || copy.timestamp == record.timestamp)
            };
            if !copy.is_some_and(is_same) {
                self.export(place, Records::new(reader(record.offset), record.offset), end).await?;
                return Ok(true);
            }
        }
        target.check_end(place, end)?;
        // The source has other records where the target has markers.
        Ok(target.has_hidden)
    }

    /// The source's records that follow the equal ones, if it still has them.
    async fn source_records<'a>(&self, suspect: &'a Suspect, from: i64) -> Result<Option<Records<'a>>, String>
    where
        'c: 'a,
    {
        let (context, place) = (self.context, &suspect.place);
        let Some(source_from) = suspect.source_from.map(|equal| equal + from - suspect.equal_to) else {
            return Ok(None);
        };
        let ask = |at| ends(&context.source, &self.source, std::slice::from_ref(place), at);
        let (starts, log_ends) = tokio::try_join!(ask(At::Start), ask(At::End)).map_err(words)?;
        let known = self.source.leader(&place.0, place.1).zip(starts.get(place).zip(log_ends.get(place)));
        let (leader, (start, end)) = known.ok_or_else(|| no_leader(place))?;
        let reader = Reader::new(&context.source, leader, place, source_from).committed();
        Ok((*start..*end).contains(&source_from).then(|| Records::new(reader, source_from)))
    }

    async fn export(&mut self, place: &Place, mut tail: Records<'_>, end: i64) -> Result<(), String> {
        let dir = &self.exports.dir;
        let failed = async |why: String| {
            let why = format!(
                "the records that only the standby has of {} cannot be saved in {} of the mirror's node: {why}; free \
                 space there, or save them yourself and delete the topic on the standby",
                place.0,
                dir.display()
            );
            self.context.status.send_modify(|status| status.stopped = Some(why.clone()));
            sleep(FAILED_FOR).await;
            why
        };
        let (from, mut records, mut saved_bytes) = (tail.next, 0, self.exported.bytes);
        let saving = async {
            let mut file = Writer::create(dir, place, from).await?;
            // The node needs the same disk for its log.
            let disk = rustix::fs::statvfs(dir)?;
            let bytes_max = disk.f_bavail.saturating_mul(disk.f_frsize).saturating_add(saved_bytes) / 2;
            loop {
                let (header, bytes) = match tail.batch().await {
                    Ok(Some(batch)) => batch,
                    Ok(None) => break,
                    Err(why) => return Ok(Err(why)),
                };
                let copied = if header.is_dense() { (from - header.base_offset).max(0) } else { 0 };
                records += (i64::from(header.count) - copied).unsigned_abs();
                saved_bytes += bytes.len() as u64;
                if saved_bytes > bytes_max {
                    return Err(std::io::Error::other("they need more than half of the free space"));
                }
                file.write(&header, &bytes).await?;
            }
            match tail.check_end(place, end) {
                Ok(()) => file.finish().await.map(Ok),
                Err(why) => Ok(Err(why)),
            }
        };
        match saving.await {
            Ok(read) => read?,
            Err(e) => return Err(failed(e.to_string()).await),
        }
        self.exported.records += records;
        self.exported.bytes = saved_bytes;
        let (topic, partition) = (place.0.to_string(), place.1);
        self.exported.partitions.push(OrphanedPartition { topic, partition, offset: from, records });
        Ok(())
    }

    async fn delete(
        &self,
        topics: &BTreeSet<&str>,
        places: &[Place],
        log_ends: &[i64],
    ) -> Result<(), String> {
        let latest = self.ends(places, At::LogEnd).await?;
        if let Some(((topic, _), _)) =
            places.iter().zip(latest.iter().zip(log_ends)).find(|(_, (a, b))| a != b)
        {
            return Err(format!(
                "a client writes to {topic} on the standby; connect it to a gate, not to the brokers"
            ));
        }
        let is_examined = |place: &Place| places.contains(place);
        let is_whole = |name: &&str| self.target.places(|topic, _| topic == *name).iter().all(is_examined);
        let topics: Vec<&str> = topics.iter().copied().filter(is_whole).collect();
        if topics.is_empty() {
            return Ok(());
        }
        let Exported { records, bytes, anew_records, .. } = self.exported;
        tracing::warn!(
            group = self.context.plan.group,
            topics = topics.join(", "),
            records,
            bytes,
            anew_records,
            dir = %self.exports.dir.display(),
            "the standby had records that the active cluster lacks; they are exported, and these topics are copied anew"
        );
        self.context.may_write().map_err(words)?;
        delete_topics(&self.context.target, &topics).await.map_err(words)?;
        self.context.look.notify_one();
        Ok(())
    }
}

/// The committed records of a partition, from an offset on.
struct Records<'a> {
    reader: Reader<'a>,
    /// The offset behind the last batch that was read.
    next: i64,
    rest: VecDeque<(Placed, bool)>,
    /// Whether a marker or an aborted batch was passed.
    has_hidden: bool,
}

impl<'a> Records<'a> {
    fn new(reader: Reader<'a>, from: i64) -> Records<'a> {
        Records { reader, next: from, rest: VecDeque::new(), has_hidden: false }
    }

    /// The next record, and whether a broker set its timestamp.
    async fn next(&mut self) -> Result<Option<(Placed, bool)>, String> {
        while self.rest.is_empty() {
            let from = self.next;
            let Some((header, bytes)) = self.batch().await? else { break };
            let records = batch::placed(&header, &bytes).map_err(|bad| unread(ReadError::Bad(bad, from)))?;
            let records = records.into_iter().filter(|record| record.offset >= from);
            self.rest.extend(records.map(|record| (record, header.is_stamped_by_broker())));
        }
        Ok(self.rest.pop_front())
    }

    async fn batch(&mut self) -> Result<Option<(batch::Header, bytes::Bytes)>, String> {
        while let Some((header, bytes)) = self.reader.peek().await.map_err(unread)?.cloned() {
            let is_hidden = header.is_control() || self.reader.is_hidden();
            self.reader.advance();
            self.next = header.end();
            self.has_hidden |= is_hidden;
            if !is_hidden && header.count > 0 {
                return Ok(Some((header, bytes)));
            }
        }
        Ok(None)
    }

    /// Readers get nothing behind an open transaction, and nothing that the followers lack.
    fn check_end(&self, (topic, partition): &Place, end: i64) -> Result<(), String> {
        if self.next >= end {
            return Ok(());
        }
        Err(format!(
            "{topic}-{partition} of the standby can be read to {} of {end}; wait for its open transactions to end, \
             and bring back its replicas",
            self.next
        ))
    }
}

fn no_leader((topic, partition): &Place) -> String {
    format!(
        "both clusters are compared first, and {topic}-{partition} has no leader that answers; bring it back"
    )
}

fn unread(error: ReadError) -> String {
    match error {
        ReadError::Link(e) => words(e),
        ReadError::Bad(bad, offset) => {
            format!("both clusters are compared first, and one has {bad} at {offset}")
        }
    }
}
