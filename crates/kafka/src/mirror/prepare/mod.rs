//! Finds out where copying a partition starts. It reads the ends of both logs, compares their records, and
//! fills the offsets of records that the source has deleted.

mod fill;
pub(super) mod recent;
mod recheck;
mod tombstones;
mod verify;

use super::context::{Context, Surveyed};
use super::decisions::{self, Beginning, Facts, Rejoin};
use super::metadata::topics::{is_compacted_at_source, is_compacted_on_standby, settle};
use super::progress::saved::{Kept, Moved};
use super::progress::translation::{Both, Translation};
use super::records::Records;
use super::{Gaps, TopicState, Unaligned};
use crate::batch::Producer;
use crate::calls::{At, Place, ReadError, Reader, ends};
use crate::link::LinkError;
use futures::StreamExt;
use recent::Leap;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use verify::{Difference, Rejoined};

/// How many partitions to prepare at once. Most need one round trip.
const AT_ONCE: usize = 64;

/// How many of them to compare or fill at once.
const READ_AT_ONCE: usize = 4;

/// A partition to prepare.
#[derive(Clone, Debug)]
pub(super) struct Asked {
    pub(super) part: usize,
    pub(super) generation: u64,
    pub(super) place: Place,
    pub(super) kept: Option<Kept>,
    /// The source's leader epoch at the time of the request.
    pub(super) leader_epoch: Option<i32>,
    /// How often the target refused a record, as a compacted topic refuses those without a key.
    pub(super) refusals: u32,
    /// Whether copying stopped at offsets that the source's cleaner has emptied.
    pub(super) has_met_cleaned: bool,
}

/// The result for one partition.
#[derive(Debug)]
pub(super) struct Prepared {
    pub(super) asked: Asked,
    pub(super) outcome: Outcome,
    /// The producer to write it with.
    pub(super) producer: Producer,
}

#[derive(Debug)]
pub(super) enum Outcome {
    /// Copy from the end of `saved`. Up to there it is known how both clusters correspond.
    Ready {
        source_start: i64,
        source_end: i64,
        first_copy: bool,
        /// Whether to leave out the records without a key that the source has now.
        drops_keyless: bool,
        /// For how long the log cleaner cannot have removed a tombstone that the target needs, if that was
        /// checked.
        cleaned_is_safe_for: Option<Duration>,
        kept: Kept,
    },
    /// Do not copy the topic.
    Refused(Unaligned),
    /// Try again later.
    Later(String),
}

/// Prepares the partitions, and sends each result as soon as it is known.
pub(super) async fn run(
    context: Arc<Context>,
    surveyed: Arc<Surveyed>,
    asked: Vec<Asked>,
    producer: Producer,
    answers: mpsc::UnboundedSender<Prepared>,
) {
    let places: Vec<Place> = asked.iter().map(|a| a.place.clone()).collect();
    let known = match Ends::ask(&context, &surveyed, &places).await {
        Ok(known) => known,
        Err(e) => {
            for asked in asked {
                let outcome = Outcome::Later(e.to_string());
                let _ = answers.send(Prepared { asked, outcome, producer });
            }
            return;
        }
    };
    let empty = places.iter().filter(|place| known.target_log_end.get(*place) == Some(&0));
    let unsettled = &settle(&context, &surveyed, empty.map(|(topic, _)| &**topic).collect()).await;
    let (known, context, surveyed, answers) = (&known, &context, &surveyed, &answers);
    let reading = &Semaphore::new(READ_AT_ONCE);
    let each = futures::stream::iter(asked).for_each_concurrent(AT_ONCE, |asked| async move {
        let outcome = if unsettled.contains(&*asked.place.0) {
            Outcome::Later("the settings of the topic are not copied yet".into())
        } else {
            prepare(context, surveyed, known, &asked, reading).await
        };
        // The mirror may have ended.
        let _ = answers.send(Prepared { asked, outcome, producer });
    });
    each.await;
}

/// The starts and ends of many partitions, read at once.
struct Ends {
    source_start: BTreeMap<Place, i64>,
    source_end: BTreeMap<Place, i64>,
    target_start: BTreeMap<Place, i64>,
    target_end: BTreeMap<Place, i64>,
    target_log_end: BTreeMap<Place, i64>,
}

impl Ends {
    async fn ask(context: &Context, surveyed: &Surveyed, places: &[Place]) -> Result<Ends, LinkError> {
        let Surveyed { source, target, .. } = surveyed;
        // The target's ends are read before the source's. Otherwise the target could seem to end beyond the
        // source.
        let (target_start, target_end, target_log_end) = tokio::try_join!(
            ends(&context.target, target, places, At::Start),
            ends(&context.target, target, places, At::End),
            ends(&context.target, target, places, At::LogEnd),
        )?;
        let (source_start, source_end) = tokio::try_join!(
            ends(&context.source, source, places, At::Start),
            ends(&context.source, source, places, At::End),
        )?;
        Ok(Ends { source_start, source_end, target_start, target_end, target_log_end })
    }

    fn facts(&self, surveyed: &Surveyed, asked: &Asked) -> Option<Facts> {
        let topic = &*asked.place.0;
        Some(Facts {
            source_id: surveyed.source.topics.get(topic)?.id,
            target_id: surveyed.target.topics.get(topic)?.id,
            source_start: *self.source_start.get(&asked.place)?,
            source_end: *self.source_end.get(&asked.place)?,
            target_start: *self.target_start.get(&asked.place)?,
            target_end: *self.target_end.get(&asked.place)?,
            target_log_end: *self.target_log_end.get(&asked.place)?,
            kept: asked.kept.clone(),
        })
    }
}

async fn prepare(
    context: &Context,
    surveyed: &Surveyed,
    ends: &Ends,
    asked: &Asked,
    reading: &Semaphore,
) -> Outcome {
    let Some(facts) = ends.facts(surveyed, asked) else {
        return Outcome::Later("a leader does not say where its log ends".into());
    };
    let (topic, partition) = &asked.place;
    let gaps = context.plan.gaps;
    if let Some(both) = recheck::witness(&facts)
        && let Err(difference) = look_again(context, surveyed, asked, both).await
    {
        return differing(*partition, difference);
    }
    let drops_keyless = match explain_refusal(context, asked).await {
        Ok(drops_keyless) => drops_keyless,
        Err(outcome) => return outcome,
    };
    let cleaned_is_safe_for = match tombstones::safe_for(context, surveyed, asked, &facts).await {
        Ok(time) => time,
        Err(outcome) => return outcome,
    };
    let (mut moved, mut first) = (None, recent::first(context, &facts));
    let leap = context.recent.take(&asked.place, &facts);
    let beginning = match leap {
        None => decisions::begin(*partition, &facts, gaps),
        Some(Leap::Fill) => Beginning::Fill { from: 0, to: facts.source_end },
        Some(Leap::Translate) => {
            let translation = Translation::from_here(facts.source_end, 0);
            moved = Some(Moved { reached: facts.source_end, translation });
            Beginning::Copy(0)
        }
    };
    // The semaphore is never closed.
    let _turn = match beginning {
        Beginning::Wait | Beginning::Refuse(_) | Beginning::Copy(_) => None,
        Beginning::Verify { .. } | Beginning::Rejoin(_) | Beginning::Fill { .. } => {
            reading.acquire().await.ok()
        }
    };
    let next = match beginning {
        Beginning::Wait => return Outcome::Later("the standby's replicas do not agree yet".into()),
        Beginning::Refuse(why) => return Outcome::Refused(why),
        Beginning::Copy(next) => next,
        Beginning::Verify { from, to } => {
            show_verifying(context, topic);
            match compare(context, surveyed, asked, (from, to)).await {
                Ok(()) => to,
                Err(difference) => return differing(*partition, difference),
            }
        }
        Beginning::Rejoin(rejoin) => {
            show_verifying(context, topic);
            let to = rejoin.to;
            match bring_together(context, surveyed, asked, rejoin).await {
                Ok(Rejoined { next, translation }) => {
                    moved = translation.map(|translation| Moved { reached: next, translation });
                    to
                }
                Err(difference) => return differing(*partition, difference),
            }
        }
        Beginning::Fill { from, to } => match fill::fill(context, surveyed, &asked.place, from, to).await {
            Ok(next) => next,
            Err(fill::Failure::NoFillers(start, _)) if gaps == Gaps::Translate => {
                let translation = match from {
                    0 => Translation::from_here(start, 0),
                    from => Translation::equal_up_to(from),
                };
                moved = Some(Moved { reached: start, translation });
                from
            }
            // These offsets are filled like any other gap, and the fillers stay.
            Err(fill::Failure::NoFillers(..)) if gaps == Gaps::Hide => from,
            Err(fill::Failure::Refused(why) | fill::Failure::NoFillers(_, why)) => {
                return Outcome::Refused(why);
            }
            Err(fill::Failure::Later(why)) => return Outcome::Later(why),
        },
    };
    if leap.is_some() {
        first = moved.as_ref().map_or(next, |moved| moved.reached);
    }
    let kept = Kept { source_id: facts.source_id, target_id: facts.target_id, offset: next, moved, first };
    let first_copy = facts.target_log_end == 0;
    let (source_start, source_end) = (facts.source_start, facts.source_end);
    Outcome::Ready { source_start, source_end, first_copy, drops_keyless, cleaned_is_safe_for, kept }
}

/// Why the target refused a record. True if both clusters compact the topic: then the record has no key, and is
/// older than the compaction at the source.
async fn explain_refusal(context: &Context, asked: &Asked) -> Result<bool, Outcome> {
    let (topic, partition) = &asked.place;
    if asked.refusals == 0 {
        return Ok(false);
    }
    let are_compacted =
        tokio::try_join!(is_compacted_at_source(context, topic), is_compacted_on_standby(context, topic));
    match are_compacted {
        Ok((true, true)) => Ok(true),
        Ok((false, true)) => {
            context.compare_settings.store(true, Ordering::Relaxed);
            Err(Outcome::Later(
                "the standby still compacts the topic, and the source does not any more".into(),
            ))
        }
        // The standby may have compacted it until just now.
        Ok((_, false)) if asked.refusals == 1 => Ok(false),
        Ok((_, false)) => Err(Outcome::Refused(decisions::refused(*partition, None, "InvalidRecord"))),
        Err(e) => Err(Outcome::Later(e.to_string())),
    }
}

fn differing(partition: i32, difference: Difference) -> Outcome {
    match difference {
        Difference::Found(why) => Outcome::Refused(why),
        Difference::Failed(ReadError::Link(e)) => Outcome::Later(e.to_string()),
        Difference::Failed(ReadError::Bad(bad, at)) => {
            Outcome::Refused(decisions::unreadable(partition, at, bad))
        }
    }
}

async fn bring_together(
    context: &Context,
    surveyed: &Surveyed,
    asked: &Asked,
    rejoin: Rejoin,
) -> Result<Rejoined, Difference> {
    let (at_source, at_target) = leaders(surveyed, &asked.place)?;
    let source = Reader::new(&context.source, at_source, &asked.place, rejoin.source).committed();
    let target = Reader::new(&context.target, at_target, &asked.place, rejoin.target);
    let (mut source, mut target) = as_compacted(context, asked, source, target).await?;
    verify::rejoin(&mut source, &mut target, asked.place.1, rejoin, &context.producers).await
}

/// The brokers that lead a partition at the source and at the target.
fn leaders(surveyed: &Surveyed, (topic, partition): &Place) -> Result<(i32, i32), ReadError> {
    let unknown = || LinkError::Api { code: 5, doing: format!("comparing {topic}-{partition}") };
    let source = surveyed.source.leader(topic, *partition);
    let leaders = source.zip(surveyed.target.leader(topic, *partition));
    leaders.ok_or_else(|| ReadError::Link(unknown()))
}

async fn look_again(
    context: &Context,
    surveyed: &Surveyed,
    asked: &Asked,
    both: Both,
) -> Result<(), Difference> {
    let (at_source, at_target) = leaders(surveyed, &asked.place)?;
    let mut source =
        Reader::new(&context.source, at_source, &asked.place, both.source).committed().batchwise();
    let mut target = Reader::new(&context.target, at_target, &asked.place, both.target).batchwise();
    recheck::still_same(&mut source, &mut target, asked.place.1, both).await
}

async fn compare(
    context: &Context,
    surveyed: &Surveyed,
    asked: &Asked,
    range: (i64, i64),
) -> Result<(), Difference> {
    let (at_source, at_target) = leaders(surveyed, &asked.place)?;
    let mut source = Reader::new(&context.source, at_source, &asked.place, range.0);
    let mut target = Reader::new(&context.target, at_target, &asked.place, range.0);
    if context.plan.gaps == Gaps::Refuse {
        return verify::compare(&mut source, &mut target, asked.place.1, range).await;
    }
    let is_compacted = is_compacted_on_standby(context, &asked.place.0).await.map_err(ReadError::from)?;
    let [source, target] = [source, target].map(|reader| Records::new(reader.committed(), range.0));
    verify::compare_filled(source, target, asked.place.1, range.1, is_compacted).await
}

/// Makes readers leave out records without a key, if the standby compacts the topic. It has refused those that
/// the source still has from before.
async fn as_compacted<'a>(
    context: &Context,
    asked: &Asked,
    source: Reader<'a>,
    target: Reader<'a>,
) -> Result<(Reader<'a>, Reader<'a>), ReadError> {
    let is_compacted = is_compacted_on_standby(context, &asked.place.0).await?;
    Ok(if is_compacted { (source.without_keyless(), target.without_keyless()) } else { (source, target) })
}

fn show_verifying(context: &Context, topic: &str) {
    context.status.send_if_modified(|status| {
        let Some(topic) = status.topics.get_mut(topic) else { return false };
        let changed = topic.state.is_copied();
        if changed {
            topic.state = TopicState::Verifying;
        }
        changed
    });
}
