//! Gives the batches of a Produce request the producer ids of the present epoch, while they stream through.

use crate::fetch::batches;
use crate::ids::producer_id_in;
use crate::pipe::{LENGTH_BYTES, Pipe};
use primacy_core::Epoch;
use std::io;
use tokio::io::{AsyncRead, AsyncWrite};

/// The producer id is the last 8 of these first bytes of a batch.
const UP_TO_PRODUCER_ID: usize = 51;

/// Passes a request on. The cursor is before its frame. Returns whether the broker answers it.
pub(crate) async fn pass<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    pipe: &mut Pipe<R, W>,
    version: i16,
    epoch: Epoch,
) -> io::Result<bool> {
    let flexible = version >= 9;
    // The key, the version and the correlation id; then the client id.
    pipe.pass(LENGTH_BYTES + 8).await?;
    pipe.string(false).await?;
    pipe.tags(flexible).await?;
    if version >= 3 {
        // The transactional id.
        pipe.string(flexible).await?;
    }
    let acks = i16::from_be_bytes(pipe.take().await?);
    // The timeout.
    pipe.pass(4).await?;
    for _ in 0..pipe.length(flexible).await? {
        pipe.string(flexible).await?;
        for _ in 0..pipe.length(flexible).await? {
            // The partition.
            pipe.pass(4).await?;
            let records = pipe.length(flexible).await?;
            batches(pipe, records, |header| rename(header, epoch)).await?;
            pipe.tags(flexible).await?;
        }
        pipe.tags(flexible).await?;
    }
    pipe.pass_rest().await?;
    Ok(acks != 0)
}

fn rename(header: &mut [u8; UP_TO_PRODUCER_ID], epoch: Epoch) {
    if let Some(id) = header.last_chunk_mut() {
        *id = producer_id_in(epoch, i64::from_be_bytes(*id)).to_be_bytes();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::pipe::tests::{batch, walked};
    use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
    use kafka_protocol::messages::{ApiKey, ProduceRequest, RequestHeader};
    use kafka_protocol::protocol::Encodable;
    use proptest::prelude::*;

    fn request(version: i16, acks: i16, producer_id: i64, bytes: usize) -> Vec<u8> {
        let records = Some(batch(producer_id, -1, bytes).into());
        let partitions = vec![PartitionProduceData::default().with_records(records); 2];
        let topic = TopicProduceData::default().with_partition_data(partitions);
        let (header, mut frame) = (RequestHeader::default().with_client_id(Some("c".into())), Vec::new());
        header.encode(&mut frame, ApiKey::Produce.request_header_version(version)).unwrap();
        let request = ProduceRequest::default().with_acks(acks).with_topic_data(vec![topic; 2]);
        request.encode(&mut frame, version).unwrap();
        frame
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]
        /// The expected request is encoded anew, so its checksums are right.
        #[test]
        fn only_the_producer_ids_change_and_checksums_stay_valid(
            version in 3..=12_i16,
            acks in -1..=1_i16,
            id in 0..i64::MAX,
            epoch in any::<u64>().prop_map(Epoch),
            bytes in 0..9_000_usize,
            piece in 7..9_000_usize,
        ) {
            let passed = walked(&request(version, acks, id, bytes), piece, async |pipe| {
                assert_eq!(pass(pipe, version, epoch).await?, acks != 0);
                Ok(())
            });
            prop_assert!(passed.unwrap() == request(version, acks, producer_id_in(epoch, id), bytes));
        }
    }
}
