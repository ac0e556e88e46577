//! Copies the offsets of consumer groups, twice a second and on request.
//!
//! Records have the same offsets on both clusters, so a group's offset is valid on both. It must not lie
//! beyond the target's end, or consumers would start over. After a gap, offsets are translated. `deletions`
//! handles the offsets that the source deletes. Kafka deletes the offsets of a topic with the topic. So the
//! mirror reads back what it wrote every few seconds, and writes again what is missing. Offsets that do not
//! change are written again long before they would expire on the target, even while the source is lost.

mod protocols;

use super::deletions::Readers;
use crate::context::Context;
use crate::{GroupStatus, MirrorMode, MirrorStatus, TopicState};
use futures::StreamExt;
use primacy_kafka::calls::{CommittedOffset, GroupKind, TopicPartition, commit, committed};
use primacy_kafka::link::LinkError;
pub(crate) use protocols::list;
use protocols::{describe, has_active_members, read, uncopied, write};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};
use uuid::Uuid;

const EVERY: Duration = Duration::from_millis(500);

/// How often to read back the written offsets.
const READ_BACK_EVERY: Duration = Duration::from_secs(5);

/// The names of the operations in the status.
const LISTING: &str = "listing consumer groups";
const RENEWING: &str = "renewing the offsets of groups";

/// How many groups to read or write at once.
pub(super) const AT_ONCE: usize = 16;

/// How many requests may wait. One round answers all of them.
pub(crate) const REQUESTS_MAX: usize = 1_024;

/// A caller that waits until the offsets are copied.
pub(crate) enum CopyRequest {
    /// A change of the active cluster needs all groups, and reads them back.
    Switch(oneshot::Sender<Result<(), LinkError>>),
    /// The commit of a transaction needs only its own groups.
    Commit(oneshot::Sender<Result<UncopiedGroups, LinkError>>),
}

/// The groups that lack an offset on the target after a round, and why.
pub(crate) type UncopiedGroups = BTreeMap<String, String>;

/// The offsets that are known to be on the target, so that only changes are written.
#[derive(Default)]
struct CopiedOffsets {
    /// Whether the groups could be listed last time. Later failures are reported for each group.
    listed: bool,
    /// Whether a round has copied the offsets of all topics. The first ones come before the topics are compared.
    is_whole: bool,
    /// None if the last round did not come to its end.
    uncopied: Option<UncopiedGroups>,
    offsets: BTreeMap<String, BTreeMap<TopicPartition, GroupOffset>>,
    made: BTreeSet<String>,
    /// When the offsets of a group were first written, or last renewed. Those of share groups do not expire.
    renewed: BTreeMap<String, Instant>,
    /// When all of it was last read back.
    read_back: Option<Instant>,
}

impl CopiedOffsets {
    /// Notes which offsets of a group the target has. They are deleted with their topic, and consumers there
    /// move them.
    fn found(&mut self, group: &str, there: &BTreeMap<TopicPartition, CommittedOffset>) {
        let Some(known) = self.offsets.get_mut(group) else { return };
        known.retain(|place, both| {
            let found = there.get(place);
            both.target.offset = found.map_or(both.target.offset, |found| found.offset);
            found.is_some()
        });
        if there.is_empty() {
            // The group itself may be deleted.
            self.made.remove(group);
        }
    }

    /// What to write of a group: the offsets that changed. An offset that consumers on the target have moved
    /// stays as it is.
    fn due(
        &self,
        group: &str,
        mut wanted: BTreeMap<TopicPartition, GroupOffset>,
    ) -> BTreeMap<TopicPartition, GroupOffset> {
        if let Some(known) = self.offsets.get(group) {
            wanted.retain(|place, both| known.get(place).is_none_or(|known| both.is_due_after(known)));
        }
        wanted
    }

    /// Forgets the offsets that a group has lost at the source, so that the target forgets them in time too.
    fn keep(&mut self, group: &str, at_source: &BTreeMap<TopicPartition, CommittedOffset>) {
        if let Some(known) = self.offsets.get_mut(group) {
            known.retain(|place, _| at_source.contains_key(place));
        }
    }
}

/// An offset at the source, and the matching offset on the target.
#[derive(Clone, Debug)]
struct GroupOffset {
    source: i64,
    target: CommittedOffset,
    /// The id of the topic on the target.
    target_id: Uuid,
}

impl GroupOffset {
    /// Whether this offset must be written when the target has `known`. A translation may have forgotten runs
    /// since. So while the source's offset stays the same, the target's offset only moves forward.
    fn is_due_after(&self, known: &GroupOffset) -> bool {
        let same_topic = self.target_id == known.target_id;
        let same_record = self.source == known.source && self.target.metadata == known.target.metadata;
        !(same_topic && same_record) || self.target.offset > known.target.offset
    }
}

/// Copies until it is dropped.
pub(crate) async fn run(context: Arc<Context>, mut asked: mpsc::Receiver<CopyRequest>) {
    let (mut copied, mut pause) = (CopiedOffsets::default(), Duration::ZERO);
    loop {
        let mut requests = Vec::new();
        if tokio::time::timeout(pause, asked.recv_many(&mut requests, REQUESTS_MAX)).await == Ok(0) {
            return;
        }
        pause = EVERY;
        let is_switch = requests.iter().any(|request| matches!(request, CopyRequest::Switch(_)));
        let outcome = copy(&context, &mut copied, is_switch).await;
        if let Err(e) = &outcome {
            tracing::debug!(group = context.plan.group, "copying group offsets: {e}");
        }
        if context.plan.authority.holds() {
            context.report_error(LISTING, outcome.as_ref().err().filter(|_| !copied.listed));
        }
        let uncopied =
            copied.uncopied.take().map_or_else(|| outcome.clone().map(|()| UncopiedGroups::new()), Ok);
        // The callers may have stopped waiting.
        for request in requests {
            match request {
                CopyRequest::Switch(answer) => drop(answer.send(outcome.clone())),
                CopyRequest::Commit(answer) => drop(answer.send(uncopied.clone())),
            }
        }
        renew(&context, &mut copied).await;
    }
}

/// Commits the copied offsets again as the target has them, long before they would expire. This needs no
/// answer of the source: when the source is lost, these offsets are all that is left.
async fn renew(context: &Context, copied: &mut CopiedOffsets) {
    let Ok(renewal_intervals) = context.renewal_intervals().await else { return };
    let old = copied.renewed.iter().filter(|(_, at)| at.elapsed() >= renewal_intervals.offsets);
    let old: Vec<String> = old.map(|(name, _)| name.clone()).collect();
    let known = &copied.offsets;
    let renewing = futures::stream::iter(old).map(|name| async move {
        let again = async {
            let mut there = committed(&context.target, &name).await?;
            there.retain(|place, _| known.get(&name).is_some_and(|known| known.contains_key(place)));
            context.may_write()?;
            commit(&context.target, &name, &there).await
        };
        let outcome = again.await;
        (name, outcome)
    });
    let renewed: Vec<_> = renewing.buffer_unordered(AT_ONCE).collect().await;
    let mut failure = None;
    for (name, outcome) in renewed {
        // A group with active members keeps its offsets.
        match outcome.err().filter(|e| !has_active_members(e)) {
            None => drop(copied.renewed.insert(name, Instant::now())),
            Some(e) => failure = Some(e),
        }
    }
    context.report_error(RENEWING, failure.as_ref().filter(|_| context.plan.authority.holds()));
}

/// Writes the offsets that changed. It also writes offsets again that the target has lost, which it checks if
/// `thoroughly` is set, and every few seconds.
async fn copy(context: &Context, copied: &mut CopiedOffsets, thoroughly: bool) -> Result<(), LinkError> {
    let plan = &context.plan;
    context.may_write()?;
    copied.listed = false;
    let mut found = list(&context.source).await?;
    copied.listed = true;
    found.retain(|name, _| plan.groups.match_group(name));
    if !copied.is_whole {
        context.status.send_modify(|status| status.waiting_groups = found.len() as u64);
    }
    let (mut statuses, mut failure) = (BTreeMap::new(), None);
    for (name, why) in uncopied(&context.target, &found).await {
        let problem = Some(why.as_ref().map_or_else(describe, |why| (*why).to_owned()));
        statuses.insert(name, GroupStatus { problem, ..GroupStatus::default() });
        failure = why.err().or(failure);
    }
    found.retain(|name, _| !statuses.contains_key(name));
    copied.offsets.retain(|name, _| found.contains_key(name));
    copied.made.retain(|name| found.contains_key(name));
    copied.renewed.retain(|name, _| found.get(name).is_some_and(|kind| *kind != GroupKind::Share));
    let reads_back = thoroughly || copied.read_back.is_none_or(|at| at.elapsed() >= READ_BACK_EVERY);
    let mut written = found.clone();
    written.retain(|name, _| reads_back && copied.offsets.contains_key(name));
    // The offsets are read before the ends of the target, so that none is cut back more than necessary.
    let (mut at_source, mut at_target) =
        tokio::join!(read(&context.source, found.clone()), read(&context.target, written));
    let are_compared = are_topics_compared(&context.status.borrow());
    let (mut wanted, mut readers) = (Vec::new(), Readers::default());
    let (is_held, mut lacking) =
        (|topic: &str| plan.hold.as_ref().is_some_and(|hold| hold.has_topic(topic)), UncopiedGroups::new());
    for (name, kind) in found {
        let Some(offsets) = at_source.remove(&name) else { continue };
        match offsets.and_then(|offsets| Ok((offsets, at_target.remove(&name).transpose()?))) {
            Ok((offsets, at_target)) => {
                if let Some(there) = at_target {
                    copied.found(&name, &there);
                }
                copied.keep(&name, &offsets);
                readers.add(&name, offsets.keys());
                let held: Vec<_> = offsets.keys().filter(|(topic, _)| is_held(topic)).cloned().collect();
                let (clamped, status) = clamp(offsets, &context.status.borrow(), |place, offset| {
                    on_target(context, place, offset)
                });
                let skipped = held.into_iter().find(|place| !clamped.contains_key(place));
                lacking.extend(
                    skipped.map(|(topic, _)| (name.clone(), format!("topic {topic} is not copied yet"))),
                );
                statuses.insert(name.clone(), status);
                wanted.push((name, kind, clamped));
            }
            Err(e) => {
                statuses.insert(name, GroupStatus { problem: Some(describe(&e)), ..GroupStatus::default() });
                failure = Some(e);
            }
        }
    }
    context.deletions.note_readers(readers);
    if reads_back && failure.is_none() {
        copied.read_back = Some(Instant::now());
    }
    // The offsets of a transaction must not overtake its records, or a failover would skip their input.
    context.confirming.fetched_are_copied().await?;
    let failed = write_due(context, copied, wanted, &mut statuses).await;
    lacking
        .extend(statuses.iter().filter_map(|(name, status)| Some((name.clone(), status.problem.clone()?))));
    copied.uncopied = Some(lacking);
    copied.is_whole |= are_compared;
    context.status.send_if_modified(|status| {
        let has_waited = are_compared && std::mem::take(&mut status.waiting_groups) > 0;
        let changed = has_waited || status.groups != statuses;
        status.groups = statuses;
        changed
    });
    failed.or(failure).map_or(Ok(()), Err)
}

fn are_topics_compared(status: &MirrorStatus) -> bool {
    status.mode != MirrorMode::Connecting
        && status.topics.values().all(|topic| topic.state != TopicState::Verifying)
}

/// An offset on the target, where more is known of it than the status says.
fn on_target(context: &Context, place: &TopicPartition, offset: i64) -> Option<i64> {
    match context.translation(place) {
        Some(translation) => Some(translation.lock().floor(offset)),
        None => Some(context.confirming.copies.borrow().get(place)?.copied?.min(offset)),
    }
}

/// The offsets of a group that its target should have.
type TargetOffsets = (String, GroupKind, BTreeMap<TopicPartition, GroupOffset>);

/// Writes what is due of these groups, and reports which failed. Returns the last error.
async fn write_due(
    context: &Context,
    copied: &mut CopiedOffsets,
    wanted: Vec<TargetOffsets>,
    statuses: &mut BTreeMap<String, GroupStatus>,
) -> Option<LinkError> {
    let due = wanted.into_iter().map(|(name, kind, wanted)| {
        let due = copied.due(&name, wanted);
        (name, kind, due)
    });
    let writes: Vec<TargetOffsets> = due.filter(|(.., due)| !due.is_empty()).collect();
    let made = &copied.made;
    let writing = futures::stream::iter(writes).map(|(name, kind, due)| async move {
        let offsets = due.iter().map(|(place, both)| (place.clone(), both.target.clone())).collect();
        let written = write(context, &name, kind, &offsets, made.contains(&name)).await;
        (name, kind, due, written)
    });
    let written: Vec<_> = writing.buffer_unordered(AT_ONCE).collect().await;
    let mut failure = None;
    for (name, kind, due, written) in written {
        if kind == GroupKind::Consumer && written.as_ref().err().is_none_or(has_active_members) {
            copied.made.insert(name.clone());
        }
        match written {
            Ok(()) => {
                if kind != GroupKind::Share {
                    copied.renewed.entry(name.clone()).or_insert_with(Instant::now);
                }
                copied.offsets.entry(name).or_default().extend(due);
            }
            Err(e) => {
                if let Some(status) = statuses.get_mut(&name) {
                    status.problem = Some(describe(&e));
                }
                failure = Some(e);
            }
        }
    }
    failure
}

/// The offsets that may be committed on the target now, and the status of the group. `translate` converts
/// offsets that differ there.
fn clamp(
    offsets: BTreeMap<TopicPartition, CommittedOffset>,
    held: &MirrorStatus,
    translate: impl Fn(&TopicPartition, i64) -> Option<i64>,
) -> (BTreeMap<TopicPartition, GroupOffset>, GroupStatus) {
    let mut status = GroupStatus { partitions: 0, behind_records: 0, problem: None };
    let mut clamped = BTreeMap::new();
    for (place, committed) in offsets {
        let Some(topic) = held.topics.get(&*place.0) else { continue };
        let Some(partition) = topic.partitions.get(&place.1) else { continue };
        let ends = partition.target_end.zip(partition.copied_to).filter(|_| topic.state.is_copied());
        let Some((target_end, copied_to)) = ends else { continue };
        status.partitions += 1;
        status.behind_records += (committed.offset - copied_to).max(0).unsigned_abs();
        // The translation may be newer than the status. It never leads beyond the target's end.
        let offset = translate(&place, committed.offset).unwrap_or_else(|| committed.offset.min(target_end));
        let target = CommittedOffset { offset, metadata: committed.metadata };
        clamped.insert(place, GroupOffset { source: committed.offset, target, target_id: topic.target_id });
    }
    (clamped, status)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PartitionStatus, TopicStatus};

    /// The offsets to commit on the target when nothing is translated.
    fn clamp(
        offsets: BTreeMap<TopicPartition, CommittedOffset>,
        held: &MirrorStatus,
    ) -> (BTreeMap<TopicPartition, CommittedOffset>, GroupStatus) {
        let (clamped, status) = super::clamp(offsets, held, |_, _| None);
        (clamped.into_iter().map(|(place, both)| (place, both.target)).collect(), status)
    }

    fn held(state: TopicState, target_end: Option<i64>) -> MirrorStatus {
        let mut status = MirrorStatus::new("events", 1);
        let partition = PartitionStatus { target_end, copied_to: target_end, ..PartitionStatus::default() };
        let topic = TopicStatus {
            state,
            copy_of: None,
            target_id: Uuid::nil(),
            partitions: BTreeMap::from([(0, partition)]),
        };
        status.topics.insert("orders".into(), topic);
        status
    }

    fn at(offset: i64) -> BTreeMap<TopicPartition, CommittedOffset> {
        BTreeMap::from([(("orders".into(), 0), CommittedOffset { offset, metadata: "m".into() })])
    }

    #[test]
    fn a_copied_offset_never_lies_beyond_the_end_of_the_target() {
        assert_eq!(clamp(at(5), &held(TopicState::Aligned, Some(8))).0, at(5));
        let (clamped, status) = clamp(at(12), &held(TopicState::Aligned, Some(8)));
        assert_eq!((clamped, status.behind_records, status.partitions), (at(8), 4, 1));
    }

    #[test]
    fn a_translated_offset_never_moves_back() {
        let translated = held(TopicState::Translated { partition: 0, offset: 4 }, Some(8));
        let (both, _) = super::clamp(at(12), &translated, |_, offset| Some(offset - 5));
        let both = both[&("orders".into(), 0)].clone();
        assert_eq!((both.source, both.target.offset), (12, 7));
        let of = |source, offset| {
            let target = CommittedOffset { offset, ..both.target.clone() };
            GroupOffset { source, target, ..both.clone() }
        };
        assert!(of(12, 8).is_due_after(&both) && of(11, 6).is_due_after(&both));
        assert!(!of(12, 7).is_due_after(&both) && !of(12, 5).is_due_after(&both));
        // Nothing is known yet of a topic that was created again.
        let anew = GroupOffset { target_id: Uuid::from_u128(1), ..of(12, 0) };
        assert!(anew.is_due_after(&both));
    }

    #[test]
    fn lost_offsets_are_written_again_and_those_moved_by_consumers_are_kept() {
        let clamped = |offset| super::clamp(at(offset), &held(TopicState::Aligned, Some(8)), |_, _| None).0;
        let wanted = clamped(5);
        let mut copied = CopiedOffsets::default();
        copied.made.insert("readers".into());
        for (there, written_again) in [(at(5), false), (at(7), false), (at(3), true), (BTreeMap::new(), true)]
        {
            copied.offsets.insert("readers".into(), wanted.clone());
            copied.found("readers", &there);
            let known = &copied.offsets["readers"];
            let news = wanted.iter().any(|(p, both)| known.get(p).is_none_or(|k| both.is_due_after(k)));
            assert_eq!(news, written_again, "{there:?}");
            assert_eq!(copied.made.contains("readers"), !there.is_empty());
        }
    }

    #[test]
    fn no_offset_is_copied_for_a_topic_that_is_not_copied() {
        assert!(clamp(at(5), &held(TopicState::Verifying, Some(8))).0.is_empty());
        assert!(clamp(at(5), &held(TopicState::Aligned, None)).0.is_empty());
        assert!(clamp(at(5), &MirrorStatus::new("events", 1)).0.is_empty());
    }
}
