//! Removes the leader epochs from Fetch, and from its answer while the records stream through.
//!
//! A consumer that knows a leader epoch of one cluster takes the lower epoch of the next one for a truncation,
//! and skips records. The checksum of a batch does not cover its epoch.

use crate::pipe::{LENGTH_BYTES, Pipe};
use primacy_kafka::{MARK_BYTES, may_have_fillers};
use std::io;
use std::ops::Range;
use tokio::io::{AsyncRead, AsyncWrite};

/// The first version with batches. Earlier ones have no epochs.
pub(crate) const VERSION_MIN: i16 = 4;

/// The first version whose request has leader epochs.
pub(crate) const EPOCH_VERSION_MIN: i16 = 9;

/// Passes a request on. The cursor is before its frame. librdkafka sends the epoch 0 when it knows none, and a
/// broker refuses that once the partition has had another leader.
pub(crate) async fn pass_request<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    pipe: &mut Pipe<R, W>,
) -> io::Result<()> {
    // The key, the version and the correlation id; then the client id.
    pipe.pass(LENGTH_BYTES + 8).await?;
    pipe.classic_string().await?;
    // The replica, the limits, the isolation level and the fetch session.
    pipe.pass(25).await?;
    for _ in 0..pipe.classic_length().await? {
        pipe.classic_string().await?;
        for _ in 0..pipe.classic_length().await? {
            // The partition, the epoch, two offsets and a limit.
            pipe.peek::<8>().await?[4..].fill(0xff);
            pipe.pass(28).await?;
        }
    }
    pipe.pass_rest().await
}

/// Where the leader epoch is in a batch.
pub(crate) const LEADER_EPOCH: Range<usize> = 12..16;

/// The bytes of one aborted transaction in an answer.
pub(crate) const ABORTED_BYTES: usize = 16;

/// The bytes of the fields of an answer that have a fixed size.
pub(crate) struct Layout {
    /// The correlation id, the throttle time, the error and the fetch session.
    pub(crate) head: usize,
    /// The partition, its error, its two ends and its start.
    pub(crate) partition: usize,
    /// The preferred replica.
    pub(crate) replica: usize,
}

impl Layout {
    pub(crate) fn of(version: i16) -> Layout {
        let since = |first: i16, bytes: usize| if version >= first { bytes } else { 0 };
        Layout { head: 8 + since(7, 6), partition: 22 + since(5, 8), replica: since(11, 4) }
    }
}

/// Passes an answer on, and ends the connection before a batch with fillers. The cursor is before the frame.
pub(crate) async fn pass<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    pipe: &mut Pipe<R, W>,
    version: i16,
) -> io::Result<()> {
    let layout = Layout::of(version);
    pipe.pass(LENGTH_BYTES + layout.head).await?;
    for _ in 0..pipe.classic_length().await? {
        pipe.classic_string().await?;
        for _ in 0..pipe.classic_length().await? {
            pipe.pass(layout.partition).await?;
            let aborted = pipe.classic_length().await?;
            pipe.pass(ABORTED_BYTES * aborted + layout.replica).await?;
            let records = pipe.classic_length().await?;
            let without_epoch = |header: &mut [u8; MARK_BYTES]| {
                header[LEADER_EPOCH].fill(0xff);
                if may_have_fillers(header) { Err(io::ErrorKind::ConnectionAborted.into()) } else { Ok(()) }
            };
            batches(pipe, records, without_epoch).await?;
        }
    }
    pipe.pass_rest().await
}

/// Passes `left` bytes of batches on. `change` gets the first bytes of each batch of format 2. The last batch may be
/// incomplete.
pub(crate) async fn batches<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    pipe: &mut Pipe<R, W>,
    mut left: usize,
    mut change: impl FnMut(&mut [u8; MARK_BYTES]) -> io::Result<()>,
) -> io::Result<()> {
    while left >= MARK_BYTES {
        let header = pipe.peek().await?;
        let (bytes, is_current) = batch_bytes(header);
        if is_current {
            change(header)?;
        }
        pipe.pass(bytes.min(left)).await?;
        left -= bytes.min(left);
    }
    pipe.pass(left).await
}

/// The size of the batch that begins with these bytes, and whether it has format 2.
pub(crate) fn batch_bytes(header: &[u8; MARK_BYTES]) -> (usize, bool) {
    // The length follows the base offset, and counts what follows it.
    let bytes = 12 + u32::from_be_bytes([header[8], header[9], header[10], header[11]]) as usize;
    (bytes, header[16] == 2 && bytes >= MARK_BYTES)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(crate) mod tests {
    use super::*;
    use crate::pipe::tests::{batch, walked};
    use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
    use kafka_protocol::messages::fetch_response::{
        AbortedTransaction, FetchableTopicResponse, PartitionData,
    };
    use kafka_protocol::messages::{FetchRequest, FetchResponse, RequestHeader};
    use kafka_protocol::protocol::Encodable;
    use proptest::prelude::*;

    pub(crate) fn answer(version: i16, epoch: i32, sizes: &[usize], cut: usize) -> Vec<u8> {
        let mut records: Vec<u8> = sizes.iter().flat_map(|bytes| batch(5, epoch, *bytes)).collect();
        records.truncate(records.len().saturating_sub(cut));
        with_records(version, &records)
    }

    /// An answer in which four of six partitions have these records.
    pub(crate) fn with_records(version: i16, records: &[u8]) -> Vec<u8> {
        let full = PartitionData::default()
            .with_aborted_transactions(Some(vec![AbortedTransaction::default(); records.len() % 4]))
            .with_records(Some(records.to_vec().into()));
        let empty = PartitionData::default().with_aborted_transactions(None).with_records(None);
        let topic = FetchableTopicResponse::default().with_partitions(vec![full.clone(), empty, full]);
        let mut frame = vec![0, 0, 0, 9];
        FetchResponse::default().with_responses(vec![topic; 2]).encode(&mut frame, version).unwrap();
        frame
    }

    #[test]
    fn a_request_has_no_epochs() {
        let request = |version: i16, epoch: i32| {
            let partition = FetchPartition::default().with_partition(3).with_current_leader_epoch(epoch);
            let topic = FetchTopic::default().with_partitions(vec![partition; 2]);
            let mut frame = Vec::new();
            RequestHeader::default().with_client_id(Some("c".into())).encode(&mut frame, 1).unwrap();
            FetchRequest::default().with_topics(vec![topic; 2]).encode(&mut frame, version).unwrap();
            frame
        };
        for version in EPOCH_VERSION_MIN..=11 {
            let passed = walked(&request(version, 0), 7, async |pipe| pass_request(pipe).await);
            assert_eq!(passed.unwrap(), request(version, -1));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]
        #[test]
        fn only_the_epochs_change(
            version in VERSION_MIN..=11,
            sizes in prop::collection::vec(0..6_000_usize, 0..4),
            cut in 0..16_usize,
            piece in 7..9_000_usize,
        ) {
            let passed = walked(&answer(version, 7, &sizes, cut), piece, async |pipe| pass(pipe, version).await);
            prop_assert!(passed.unwrap() == answer(version, -1, &sizes, cut));
        }

        #[test]
        fn other_bytes_pass_whole_or_are_refused(frame in prop::collection::vec(0..3_u8, 0..200)) {
            if let Err(error) = walked(&frame, 64, async |pipe| pass(pipe, 11).await) {
                prop_assert_eq!(error.kind(), io::ErrorKind::InvalidData);
            }
        }
    }
}
