//! Removes the leader epochs from Fetch, and from its answer while the records stream through.
//!
//! A consumer that knows a leader epoch of one cluster takes the lower epoch of the next one for a truncation,
//! and skips records. The checksum of a batch does not cover its epoch.

use crate::pipe::{LENGTH_BYTES, Pipe};
use std::io;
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
    pipe.string(false).await?;
    // The replica, the limits, the isolation level and the fetch session.
    pipe.pass(25).await?;
    for _ in 0..pipe.length(false).await? {
        pipe.string(false).await?;
        for _ in 0..pipe.length(false).await? {
            // The partition, the epoch, two offsets and a limit.
            pipe.peek::<8>().await?[4..].fill(0xff);
            pipe.pass(28).await?;
        }
    }
    pipe.pass_rest().await
}

/// Passes an answer on. The cursor is before its frame.
pub(crate) async fn pass<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    pipe: &mut Pipe<R, W>,
    version: i16,
) -> io::Result<()> {
    let since = |first: i16, bytes: usize| if version >= first { bytes } else { 0 };
    // The correlation id, the throttle time, the error and the fetch session.
    pipe.pass(LENGTH_BYTES + 8 + since(7, 6)).await?;
    for _ in 0..pipe.length(false).await? {
        pipe.string(false).await?;
        for _ in 0..pipe.length(false).await? {
            // The partition, its error, its two ends and its start.
            pipe.pass(22 + since(5, 8)).await?;
            let aborted = pipe.length(false).await?;
            // The aborted transactions, and the preferred replica.
            pipe.pass(16 * aborted + since(11, 4)).await?;
            let records = pipe.length(false).await?;
            batches(pipe, records, |header: &mut [u8; 17]| header[12..16].fill(0xff)).await?;
        }
    }
    pipe.pass_rest().await
}

/// Passes `left` bytes of batches on. `change` gets the first `N` bytes of each batch of format 2. The last
/// batch may be incomplete.
pub(crate) async fn batches<const N: usize, R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    pipe: &mut Pipe<R, W>,
    mut left: usize,
    change: impl Fn(&mut [u8; N]),
) -> io::Result<()> {
    while left >= N {
        let header = pipe.peek::<N>().await?;
        // The length follows the base offset, and counts what follows it.
        let bytes = 12 + u32::from_be_bytes([header[8], header[9], header[10], header[11]]) as usize;
        if header[16] == 2 && bytes >= N {
            change(header);
        }
        pipe.pass(bytes.min(left)).await?;
        left -= bytes.min(left);
    }
    pipe.pass(left).await
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::pipe::tests::{batch, walked};
    use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
    use kafka_protocol::messages::fetch_response::{
        AbortedTransaction, FetchableTopicResponse, PartitionData,
    };
    use kafka_protocol::messages::{FetchRequest, FetchResponse, RequestHeader};
    use kafka_protocol::protocol::Encodable;
    use proptest::prelude::*;

    fn answer(version: i16, epoch: i32, sizes: &[usize], cut: usize) -> Vec<u8> {
        let mut records: Vec<u8> = sizes.iter().flat_map(|bytes| batch(5, epoch, *bytes)).collect();
        records.truncate(records.len().saturating_sub(cut));
        let full = PartitionData::default()
            .with_aborted_transactions(Some(vec![AbortedTransaction::default(); sizes.len()]))
            .with_records(Some(records.into()));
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
            cut in 0..50_usize,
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
