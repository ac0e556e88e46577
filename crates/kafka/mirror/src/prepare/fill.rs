//! Fills the offsets of records that the source has deleted with empty records, and deletes those at once. So
//! the records that still exist get their own offsets.
//!
//! At most a billion offsets in a row are filled.

use crate::context::{Context, Survey};
use crate::{Remedy, Unaligned, decisions};
use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use primacy_kafka::batch::{self, FillerKind, Producer};
use primacy_kafka::calls::{self, ReadError, Reader, TopicPartition, delete_records};
use primacy_kafka::link::LinkError;

/// After this many offsets the fillers are deleted. A log may begin at a high offset, and the standby's disk
/// must never hold fillers for all offsets before it.
const DELETED_EVERY: i64 = 2_000_000;

/// Why a partition could not be filled.
pub(super) enum FillError {
    /// It can never be copied.
    Refused(Unaligned),
    /// Kafka refuses to delete the topic's fillers before the source's first batch, which is at this offset.
    NoFillers(i64, Unaligned),
    /// It may succeed later.
    Later(String),
}

impl From<LinkError> for FillError {
    fn from(error: LinkError) -> Self {
        FillError::Later(error.to_string())
    }
}

/// Fills a partition of the target from its end `from` up to the source's batch that holds `to`, and deletes
/// the fillers. Returns the offset where copying starts.
pub(super) async fn fill(
    context: &Context,
    survey: &Survey,
    place: &TopicPartition,
    from: i64,
    to: i64,
) -> Result<i64, FillError> {
    let (topic, partition) = place;
    let unknown = || LinkError::Api { code: 5, doing: format!("filling {topic}-{partition}") };
    let source = survey.source.leader(topic, *partition).ok_or_else(unknown)?;
    let target = survey.target.leader(topic, *partition).ok_or_else(unknown)?;
    let mut reader = Reader::new(&context.source, source, place, to);
    let to = match reader.peek().await {
        // A log may begin inside a batch, which can be copied only as a whole.
        Ok(Some((header, _))) => header.base_offset.clamp(from, to),
        Ok(None) => to,
        Err(ReadError::Link(e)) => return Err(e.into()),
        Err(ReadError::Bad(bad, at)) => {
            return Err(FillError::Refused(decisions::unreadable(*partition, at, bad)));
        }
    };
    tracing::info!(
        group = context.plan.group,
        %topic,
        partition,
        from,
        to,
        "the source begins later than the standby ends: filling the offsets between"
    );
    // Deletes nothing. It shows that fillers can be deleted before any is written.
    let refused = |e: LinkError| refusal(&e, *partition, to);
    let delete_before = |offset| delete_records(&context.target, target, [(place.clone(), offset)]);
    delete_before(0).await.map_err(refused)?;
    let (mut next, mut deleted) = (from, from);
    // A failover may come before the fillers are deleted, so gates must recognise them. They have sequence
    // numbers of their own.
    let (producer, mut sequence) = (Producer { id: rand::random(), epoch: 0 }.of_mirror().marked(), 0);
    while next < to {
        if !context.plan.authority.holds() {
            return Err(FillError::Later("this mirror may not write now".into()));
        }
        let count = i32::try_from((to - next).min(FillerKind::BATCH_MAX.into())).unwrap_or(1);
        let mut fillers = FillerKind::Hidden.batch(count, 0);
        batch::stamp(&mut fillers, producer, sequence);
        append(context, target, place, next, fillers.freeze()).await?;
        (next, sequence) = (next + i64::from(count), batch::next_sequence(sequence, count));
        if next - deleted >= DELETED_EVERY {
            delete_before(next).await.map_err(refused)?;
            deleted = next;
        }
    }
    delete_before(to).await.map_err(refused)?;
    Ok(next)
}

fn refusal(error: &LinkError, partition: i32, to: i64) -> FillError {
    match error.api() {
        Some(ResponseError::PolicyViolation) => FillError::NoFillers(
            to,
            Unaligned {
                partition: Some(partition),
                offset: Some(to),
                reason: format!(
                    "the source begins at {to}, and Kafka deletes no fillers from a compacted topic"
                ),
                remedy: Remedy::AllowDeletion,
            },
        ),
        _ => FillError::Later(error.to_string()),
    }
}

async fn append(
    context: &Context,
    leader: i32,
    place: &TopicPartition,
    expected: i64,
    batch: Bytes,
) -> Result<(), FillError> {
    let (topic, partition) = place;
    let produced = calls::append(&context.writer(), leader, place, batch).await?;
    LinkError::check(produced.error, format!("filling {topic}-{partition}"))?;
    if produced.base_offset == expected {
        return Ok(());
    }
    Err(FillError::Refused(decisions::another_producer_wrote(*partition, expected, produced.base_offset)))
}
