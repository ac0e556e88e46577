//! Removes the mirror's fillers from the answers to Fetch, and the records that the synchronous standby lacks.
//!
//! The problem: the length of an answer precedes it, and changes without the fillers. So the gate must hold the whole
//! answer before it knows whether there are any. The idea: small answers are always held. A large one streams through
//! once the first answers of its connection had no fillers. If it has some after all, the gate ends the connection
//! before them, and the client asks again.
//!
//! Held answers above 256 KiB share 256 MiB in each gate, and wait for their turn.

use crate::GateHold;
use crate::fetch::{self, LEADER_EPOCH, batch_bytes};
use crate::fields::Fields;
use crate::pipe::{LENGTH_BYTES, Pipe, malformed};
use primacy_kafka::hold::Hold;
use primacy_kafka::{hide_fillers, may_have_fillers};
use primacy_runtime::timeout;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;

/// An answer up to this size needs no more memory than the buffer of its connection.
const SMALL_BYTES_MAX: usize = 256 << 10;

/// The memory of one gate for the larger answers. One answer that needs more waits until it has all of it.
const HELD_BYTES_MAX: u32 = 256 << 20;

/// How many answers of a new connection are held.
const FIRST_ANSWERS: u8 = 16;

/// By how many times its size an answer may grow because its records stay decompressed, and by how many bytes.
const GROWTH_TIMES: usize = 8;
const GROWTH_BYTES_MAX: usize = 16 << 20;

/// How long one large answer may keep its memory. Clients give up on a request after this time too.
const HELD_WITHIN: Duration = Duration::from_secs(30);

/// The memory and the threads for removing fillers, which the connections of one gate share.
pub(crate) struct FillerBudget {
    bytes: Semaphore,
    /// The threads that decode batches. Each may hold a decompressed batch.
    threads: Semaphore,
}

impl Default for FillerBudget {
    fn default() -> FillerBudget {
        let threads = std::thread::available_parallelism().map_or(1, |count| count.get().min(8));
        FillerBudget { bytes: Semaphore::new(HELD_BYTES_MAX as usize), threads: Semaphore::new(threads) }
    }
}

/// Removes the fillers from the Fetch answers of one connection, and remembers whether earlier answers had
/// any.
#[derive(Default)]
pub(crate) struct Fetches {
    answers: u8,
    has_fillers: bool,
    /// Set if consumers wait for a standby. Then every answer is held.
    pub(crate) hold: Option<Arc<GateHold>>,
}

impl Fetches {
    /// Passes an answer on. The cursor is before its frame.
    pub(crate) async fn pass<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
        &mut self,
        pipe: &mut Pipe<R, W>,
        version: i16,
        room: &FillerBudget,
    ) -> io::Result<()> {
        self.answers = self.answers.saturating_add(1);
        let bytes = pipe.left();
        if bytes <= SMALL_BYTES_MAX {
            return self.hold(pipe, version, room).await;
        }
        let wanted = u32::try_from(2 * bytes + growth_max(bytes)).unwrap_or(u32::MAX).min(HELD_BYTES_MAX);
        let memory = if self.has_fillers || self.hold.is_some() {
            pipe.flush().await?;
            room.bytes.acquire_many(wanted).await.ok()
        } else {
            (self.answers <= FIRST_ANSWERS).then(|| room.bytes.try_acquire_many(wanted).ok()).flatten()
        };
        if memory.is_none() {
            return fetch::pass(pipe, version).await;
        }
        timeout(HELD_WITHIN, self.hold(pipe, version, room)).await.map_err(|_| io::ErrorKind::TimedOut)?
    }

    async fn hold<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
        &mut self,
        pipe: &mut Pipe<R, W>,
        version: i16,
        room: &FillerBudget,
    ) -> io::Result<()> {
        let mut frame = Vec::with_capacity(pipe.left().min(HELD_BYTES_MAX as usize));
        pipe.move_into(&mut frame).await?;
        if let Some(gate) = &self.hold {
            frame = confirmed(frame, version, &gate.hold).await?;
        }
        let partitions = partitions(&frame, version).ok_or_else(cut_short)?;
        let partitions: Vec<_> = partitions.into_iter().map(|(.., records)| records).collect();
        let mut has_fillers = false;
        for records in &partitions {
            let records = &mut frame[records.clone()];
            for batch in batches(records).collect::<Vec<_>>() {
                has_fillers |= may_have_fillers(&records[batch.clone()]);
                records[batch][LEADER_EPOCH].fill(0xff);
            }
        }
        if has_fillers {
            self.has_fillers = true;
            let _thread = room.threads.acquire().await;
            frame = tokio::task::spawn_blocking(move || without_fillers(&frame, &partitions)).await?;
        }
        pipe.insert(&mut frame).await
    }
}

fn growth_max(bytes: usize) -> usize {
    (GROWTH_TIMES * bytes).min(GROWTH_BYTES_MAX)
}

fn cut_short() -> io::Error {
    malformed("the answer to Fetch is cut short")
}

/// The frame without the batches that the standby does not get in time. The client asks for them again.
async fn confirmed(frame: Vec<u8>, version: i16, hold: &Hold) -> io::Result<Vec<u8>> {
    let partitions = partitions(&frame, version).ok_or_else(cut_short)?;
    let fetched: Vec<_> =
        partitions.iter().map(|(topic, index, at)| (*topic, *index, &frame[at.clone()])).collect();
    let readable = hold.readable(&fetched).await;
    let (mut new, mut copied) = (Vec::new(), 0);
    for ((.., records), bytes) in
        partitions.into_iter().zip(readable).filter(|((.., at), bytes)| at.len() > *bytes)
    {
        new.extend_from_slice(&frame[copied..records.start - 4]);
        new.extend_from_slice(&(bytes as u32).to_be_bytes());
        new.extend_from_slice(&frame[records.start..][..bytes]);
        copied = records.end;
    }
    Ok(if copied == 0 { frame } else { [&new, &frame[copied..]].concat() })
}

/// Each topic and partition with records, and where these are in a frame. Their length precedes them.
fn partitions(frame: &[u8], version: i16) -> Option<Vec<(&str, i32, Range<usize>)>> {
    let (layout, mut found) = (fetch::Layout::of(version), Vec::new());
    let mut at = LENGTH_BYTES + layout.head;
    let length = |at: &mut usize, then_skip: usize| {
        let length = i32::from_be_bytes(*frame.get(*at..)?.first_chunk()?);
        *at += 4 + then_skip;
        Some(usize::try_from(length).unwrap_or(0))
    };
    for _ in 0..length(&mut at, 0)? {
        let topic = Fields(frame.get(at..)?).classic_string()?;
        at += 2 + topic.len();
        for _ in 0..length(&mut at, 0)? {
            let partition = i32::from_be_bytes(*frame.get(at..)?.first_chunk()?);
            at += layout.partition;
            let aborted = length(&mut at, layout.replica)?;
            at += fetch::ABORTED_BYTES * aborted;
            let bytes = length(&mut at, 0)?;
            if !frame.get(at..at + bytes)?.is_empty() {
                found.push((topic, partition, at..at + bytes));
            }
            at += bytes;
        }
    }
    Some(found)
}

/// Where the whole batches of format 2 are in the records of a partition.
fn batches(records: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut at = 0;
    std::iter::from_fn(move || {
        loop {
            let (bytes, is_current) = batch_bytes(records.get(at..)?.first_chunk()?);
            let batch = at..at + bytes;
            at = Some(batch.end).filter(|end| *end <= records.len())?;
            if is_current {
                return Some(batch);
            }
        }
    })
}

fn without_fillers(frame: &[u8], partitions: &[Range<usize>]) -> Vec<u8> {
    let (mut new, mut copied, mut growth_left) =
        (Vec::with_capacity(frame.len()), 0, growth_max(frame.len()));
    for partition in partitions {
        new.extend_from_slice(&frame[copied..partition.start]);
        let (start, records, mut at) = (new.len(), &frame[partition.clone()], 0);
        for batch in batches(records).filter(|batch| may_have_fillers(&records[batch.clone()])) {
            new.extend_from_slice(&records[at..batch.start]);
            at = batch.end;
            hide_fillers(&records[batch], &mut new, &mut growth_left);
        }
        new.extend_from_slice(&records[at..]);
        // A frame that is too long for this field is refused as a whole.
        let length = i32::try_from(new.len() - start).unwrap_or(i32::MAX);
        new[start - 4..start].copy_from_slice(&length.to_be_bytes());
        copied = partition.end;
    }
    new.extend_from_slice(&frame[copied..]);
    new
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::fetch::tests::{answer, with_records};
    use crate::pipe::tests::{TestPipe, batch, batch_of, walked};
    use kafka_protocol::messages::FetchResponse;
    use kafka_protocol::protocol::Decodable;
    use kafka_protocol::records::RecordBatchDecoder;
    use proptest::prelude::*;

    /// An answer with a record of that size, a filler, and a batch that is cut short.
    fn with_a_filler(bytes: usize) -> Vec<u8> {
        let filler = batch_of((1 << 61, 1), 7, Some(b"primacy-filler-9f3c1d7a5e42"), None);
        with_records(11, &[batch(5, 7, bytes), filler, batch(5, 7, 100)[..70].to_vec()].concat())
    }

    fn passed(fetches: &mut Fetches, frame: &[u8], room: &FillerBudget) -> io::Result<bytes::Bytes> {
        walked(frame, 9_000, async |pipe| fetches.pass(pipe, 11, room).await)
    }

    #[test]
    fn a_filler_becomes_a_marker_and_the_rest_stays() {
        for bytes in [10, SMALL_BYTES_MAX] {
            let mut frame = passed(&mut Fetches::default(), &with_a_filler(bytes), &FillerBudget::default())
                .unwrap()
                .split_off(4);
            let answer = FetchResponse::decode(&mut frame, 11).unwrap();
            let mut records = answer.responses[1].partitions[2].records.clone().unwrap();
            let [record, marker] =
                [(); 2].map(|()| RecordBatchDecoder::decode(&mut records).unwrap().records.remove(0));
            assert_eq!((record.value.unwrap().len(), record.partition_leader_epoch), (bytes, -1));
            assert_eq!(
                (marker.control, marker.partition_leader_epoch, records.len(), frame.len()),
                (true, -1, 70, 0)
            );
        }
    }

    #[test]
    fn a_connection_that_streams_ends_before_a_filler() {
        let (large, room) = (with_a_filler(SMALL_BYTES_MAX), FillerBudget::default());
        let mut streaming = Fetches { answers: FIRST_ANSWERS, ..Fetches::default() };
        assert_eq!(
            passed(&mut streaming, &large, &room).unwrap_err().kind(),
            io::ErrorKind::ConnectionAborted
        );
        // One filler in a small answer is a warning.
        passed(&mut streaming, &with_a_filler(10), &room).unwrap();
        passed(&mut streaming, &large, &room).unwrap();
    }

    #[test]
    fn an_answer_without_fillers_does_not_wait_for_memory() {
        let room = FillerBudget::default();
        let _all = room.bytes.try_acquire_many(HELD_BYTES_MAX).unwrap();
        let large = |epoch| answer(11, epoch, &[SMALL_BYTES_MAX], 0);
        assert!(passed(&mut Fetches::default(), &large(7), &room).unwrap() == large(-1));
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]
        #[test]
        fn without_fillers_only_the_epochs_change(
            version in fetch::VERSION_MIN..=11,
            sizes in prop::collection::vec(0..6_000_usize, 0..4),
            piece in 7..9_000_usize,
        ) {
            let hold = async |pipe: &mut TestPipe<'_>| Fetches::default().pass(pipe, version, &FillerBudget::default()).await;
            prop_assert!(walked(&answer(version, 7, &sizes, 0), piece, hold).unwrap() == answer(version, -1, &sizes, 0));
        }
    }
}
