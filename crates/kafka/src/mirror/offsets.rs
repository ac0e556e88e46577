//! Copies the offsets of consumer groups, twice a second and on request.
//!
//! Records have the same offsets on both clusters, so a group's offset is valid on both. It must not lie
//! beyond the target's end, or consumers would start over. Behind gaps, offsets are translated. When a group
//! is deleted at the source, the mirror stops writing its offsets and leaves them to the retention of the
//! target. Kafka deletes the offsets of a topic with the topic. So the mirror reads back what it wrote every
//! few seconds, and writes again what is missing. Offsets that do not change are written again long before the
//! target would forget them.

use super::context::Context;
use super::{GroupStatus, MirrorStatus};
use crate::calls::{Committed, GroupKind, Place, commit, committed, create_consumer_group, groups};
use crate::link::{self, LinkError};
use futures::StreamExt;
use kafka_protocol::error::ResponseError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};
use uuid::Uuid;

const EVERY: Duration = Duration::from_millis(500);

/// How often to read back the written offsets.
const READ_BACK_EVERY: Duration = Duration::from_secs(5);

/// The name of the operation in the status.
const LISTING: &str = "listing consumer groups";

/// Why the offsets of a streams group are not copied. The first offset would create a classic group of that
/// name, and then the application could not start on the standby.
const STREAMS: &str = "only its application can create a group of the streams protocol, and starts on the standby as \
                       its auto.offset.reset says; offsets are copied of applications with group.protocol=classic";

/// Why those of a share group are not copied. Kafka 4.1 lists its start offsets, and has no tool to set them.
const SHARE: &str = "the state of share groups is not copied: on the standby its consumers start as the group's \
                     share.auto.offset.reset says; set it there with kafka-configs.sh before they move";

/// How many groups to read or write at once.
const AT_ONCE: usize = 16;

/// Answers a caller that waits until all offsets are copied.
pub(super) type Ask = oneshot::Sender<Result<(), LinkError>>;

/// The offsets that are known to be on the target, so that only changes are written.
#[derive(Default)]
struct Copied {
    /// Whether the groups could be listed last time. Later failures are reported for each group.
    listed: bool,
    offsets: BTreeMap<String, BTreeMap<Place, Both>>,
    made: BTreeSet<String>,
    /// When all offsets of a group were last written.
    whole: BTreeMap<String, Instant>,
    /// When all of it was last read back.
    read_back: Option<Instant>,
}

impl Copied {
    /// Notes which offsets of a group the target has. They are deleted with their topic, and consumers there
    /// move them.
    fn found(&mut self, group: &str, there: &BTreeMap<Place, Committed>) {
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

    /// What to write of a group: the offsets that changed, or all offsets if `whole` is set. An offset that
    /// consumers on the target have moved stays as it is.
    fn due(&self, group: &str, wanted: BTreeMap<Place, Both>, whole: bool) -> BTreeMap<Place, Both> {
        let known = self.offsets.get(group);
        let due = wanted.into_iter().filter_map(|(place, both)| {
            match known.and_then(|known| known.get(&place)).filter(|known| !both.is_news_after(known)) {
                None => Some((place, both)),
                Some(known) => whole.then(|| (place, known.clone())),
            }
        });
        due.collect()
    }
}

/// An offset at the source, and the matching offset on the target.
#[derive(Clone, Debug)]
struct Both {
    source: i64,
    target: Committed,
    /// The id of the topic on the target.
    target_id: Uuid,
}

impl Both {
    /// Whether this must be written after `known`. A translation may know less than before, so the target's
    /// offset moves forward only, as long as the source's offset is the same.
    fn is_news_after(&self, known: &Both) -> bool {
        let same_topic = self.target_id == known.target_id;
        let same_record = self.source == known.source && self.target.metadata == known.target.metadata;
        !(same_topic && same_record) || self.target.offset > known.target.offset
    }
}

/// Copies until it is dropped.
pub(super) async fn run(context: Arc<Context>, mut asked: mpsc::Receiver<Ask>) {
    let mut copied = Copied::default();
    loop {
        let ask = tokio::select! {
            biased;
            ask = asked.recv() => match ask {
                Some(ask) => Some(ask),
                None => return,
            },
            () = tokio::time::sleep(EVERY) => None,
        };
        let outcome = copy(&context, &mut copied, ask.is_some()).await;
        if let Err(e) = &outcome {
            tracing::debug!(group = context.plan.group, "copying group offsets: {e}");
        }
        if context.plan.authority.holds() {
            context.tell(LISTING, outcome.as_ref().err().filter(|_| !copied.listed));
        }
        if let Some(ask) = ask {
            // The caller may have stopped waiting.
            let _ = ask.send(outcome);
        }
    }
}

/// Writes the offsets that changed. It also writes offsets again that the target has lost, which it checks if
/// `thoroughly` is set, and every few seconds.
async fn copy(context: &Context, copied: &mut Copied, thoroughly: bool) -> Result<(), LinkError> {
    let plan = &context.plan;
    context.may_write()?;
    copied.listed = false;
    let brokers = context.source.topology(link::Wanted::None).await?.brokers;
    let mut found = groups(&context.source, brokers.into_keys()).await?;
    copied.listed = true;
    found.retain(|name, _| plan.groups.match_group(name));
    copied.offsets.retain(|name, _| found.contains_key(name));
    copied.whole.retain(|name, _| found.contains_key(name));
    let reads_back = thoroughly || copied.read_back.is_none_or(|at| at.elapsed() >= READ_BACK_EVERY);
    let written: BTreeSet<String> = copied.offsets.keys().filter(|_| reads_back).cloned().collect();
    let written = &written;
    // The offsets are read before the ends of the target, so that none is cut back more than necessary.
    let mut statuses = BTreeMap::new();
    let mut failure = None;
    found.retain(|name, kind| {
        let why = match kind {
            GroupKind::Classic | GroupKind::Consumer => return true,
            GroupKind::Share => SHARE,
            GroupKind::Streams => STREAMS,
        };
        statuses.insert(name.clone(), GroupStatus { problem: Some(why.into()), ..GroupStatus::default() });
        false
    });
    let read = futures::stream::iter(found).map(|(name, kind)| async move {
        let at_target = async {
            let reads = written.contains(&name);
            if reads { committed(&context.target, &name).await.map(Some) } else { Ok(None) }
        };
        let offsets = tokio::try_join!(committed(&context.source, &name), at_target);
        (name, kind, offsets)
    });
    let mut read = std::pin::pin!(read.buffer_unordered(AT_ONCE));
    let mut wanted = Vec::new();
    while let Some((name, kind, offsets)) = read.next().await {
        match offsets {
            Ok((offsets, at_target)) => {
                if let Some(there) = at_target {
                    copied.found(&name, &there);
                }
                let translate = |place: &Place, offset| {
                    let translation = context.translation(place)?;
                    Some(translation.lock().floor(offset))
                };
                let (clamped, status) = clamp(offsets, &context.status.borrow(), translate);
                statuses.insert(name.clone(), status);
                wanted.push((name, kind, clamped));
            }
            Err(e) => {
                statuses.insert(name, GroupStatus { problem: Some(describe(&e)), ..GroupStatus::default() });
                failure = Some(e);
            }
        }
    }
    if reads_back && failure.is_none() {
        copied.read_back = Some(Instant::now());
    }
    let failed = write_due(context, copied, wanted, &mut statuses).await;
    context.status.send_if_modified(|status| {
        let changed = status.groups != statuses;
        status.groups = statuses;
        changed
    });
    failed.or(failure).map_or(Ok(()), Err)
}

/// The offsets of a group that its target should have.
type Wanted = (String, GroupKind, BTreeMap<Place, Both>);

/// Writes what is due of these groups, and reports which failed. Returns the last error.
async fn write_due(
    context: &Context,
    copied: &mut Copied,
    wanted: Vec<Wanted>,
    statuses: &mut BTreeMap<String, GroupStatus>,
) -> Option<LinkError> {
    let repeat_after = context.repeats().await.ok().map(|repeats| repeats.offsets);
    let is_old = |at: &Instant| repeat_after.is_some_and(|after| at.elapsed() >= after);
    let mut writes = Vec::new();
    for (name, kind, wanted) in wanted {
        let whole = copied.whole.get(&name).is_none_or(is_old);
        let due = copied.due(&name, wanted, whole);
        if !due.is_empty() {
            writes.push((name, kind, due, whole));
        }
    }
    let made = &copied.made;
    let writing = futures::stream::iter(writes).map(|(name, kind, due, whole)| async move {
        let written = write(context, &name, kind, &due, made.contains(&name)).await;
        (name, kind, due, whole, written)
    });
    let written: Vec<_> = writing.buffer_unordered(AT_ONCE).collect().await;
    let mut failure = None;
    for (name, kind, due, whole, written) in written {
        if written.as_ref().err().is_none_or(is_at_work) {
            if kind == GroupKind::Consumer {
                copied.made.insert(name.clone());
            }
            // A group with active members keeps its offsets.
            if whole {
                copied.whole.insert(name.clone(), Instant::now());
            }
        }
        match written {
            Ok(()) => copied.offsets.entry(name).or_default().extend(due),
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

async fn write(
    context: &Context,
    name: &str,
    kind: GroupKind,
    offsets: &BTreeMap<Place, Both>,
    made: bool,
) -> Result<(), LinkError> {
    let offsets: BTreeMap<_, _> =
        offsets.iter().map(|(place, both)| (place.clone(), both.target.clone())).collect();
    if let Some((topic, _)) = offsets.keys().next().filter(|_| kind == GroupKind::Consumer && !made) {
        create_consumer_group(&context.target, name, topic).await?;
    }
    commit(&context.target, name, &offsets).await
}

/// The offsets that may be committed on the target now, and the status of the group. `translate` converts
/// offsets that differ there.
fn clamp(
    offsets: BTreeMap<Place, Committed>,
    held: &MirrorStatus,
    translate: impl Fn(&Place, i64) -> Option<i64>,
) -> (BTreeMap<Place, Both>, GroupStatus) {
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
        let target = Committed { offset, metadata: committed.metadata };
        clamped.insert(place, Both { source: committed.offset, target, target_id: topic.target_id });
    }
    (clamped, status)
}

fn describe(error: &LinkError) -> String {
    if is_at_work(error) {
        return "consumers of this group are active on the standby, so its offsets there are kept".into();
    }
    if matches!(error, LinkError::Unsupported { .. })
        || error.api() == Some(ResponseError::UnsupportedVersion)
    {
        return format!(
            "{error}; run a Kafka there that has such groups, and enable them (kafka-features.sh)"
        );
    }
    format!("{error}; {}", error.remedy())
}

/// Whether a group has active members on the target.
fn is_at_work(error: &LinkError) -> bool {
    matches!(error.api(), Some(ResponseError::UnknownMemberId | ResponseError::StaleMemberEpoch))
}

#[cfg(test)]
mod tests {
    use super::super::{PartitionStatus, TopicState, TopicStatus};
    use super::*;

    /// The offsets to commit on the target when nothing is translated.
    fn clamp(
        offsets: BTreeMap<Place, Committed>,
        held: &MirrorStatus,
    ) -> (BTreeMap<Place, Committed>, GroupStatus) {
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

    fn at(offset: i64) -> BTreeMap<Place, Committed> {
        BTreeMap::from([(("orders".into(), 0), Committed { offset, metadata: "m".into() })])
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
            let target = Committed { offset, ..both.target.clone() };
            Both { source, target, ..both.clone() }
        };
        assert!(of(12, 8).is_news_after(&both) && of(11, 6).is_news_after(&both));
        assert!(!of(12, 7).is_news_after(&both) && !of(12, 5).is_news_after(&both));
        // Nothing is known yet of a topic that was created again.
        let anew = Both { target_id: Uuid::from_u128(1), ..of(12, 0) };
        assert!(anew.is_news_after(&both));
    }

    #[test]
    fn lost_offsets_are_written_again_and_those_moved_by_consumers_are_kept() {
        let clamped = |offset| super::clamp(at(offset), &held(TopicState::Aligned, Some(8)), |_, _| None).0;
        let wanted = clamped(5);
        let mut copied = Copied::default();
        copied.made.insert("readers".into());
        for (there, written_again) in [(at(5), false), (at(7), false), (at(3), true), (BTreeMap::new(), true)]
        {
            copied.offsets.insert("readers".into(), wanted.clone());
            copied.found("readers", &there);
            let known = &copied.offsets["readers"];
            let news = wanted.iter().any(|(p, both)| known.get(p).is_none_or(|k| both.is_news_after(k)));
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
