//! Joins several consecutive batches into one.
//!
//! A produce request costs a broker as much work as a hundred records, and has one batch for each partition.
//! Producers that do not linger make small batches, so a backlog of theirs costs more in requests than in
//! bytes.

use super::compression::{COMPRESSION, decompress, up_to};
use super::rebuild::{finish, pack_as};
use super::varint::{Varint, get_varint};
use super::{
    ATTRIBUTES, BASE_TIMESTAMP, BadBatch, COUNT, HEADER_BYTES, LOG_APPEND_TIME, MAX_TIMESTAMP, field, put,
};
use bytes::{Bytes, BytesMut};

/// Whether a batch has no compression and no transaction.
pub fn is_plain(batch: &[u8]) -> bool {
    attributes(batch) & !LOG_APPEND_TIME == 0
}

/// The size of a whole batch without its compression. None if that is above `max`.
pub fn plain_bytes(batch: &Bytes, max: usize) -> Option<usize> {
    let records = batch.slice(HEADER_BYTES.min(batch.len())..);
    let plain = (batch.len() <= max).then(|| up_to(max, attributes(batch), records).ok())??;
    Some(HEADER_BYTES + plain.len()).filter(|bytes| *bytes <= max)
}

fn attributes(batch: &[u8]) -> i16 {
    i16::from_be_bytes(field(batch, ATTRIBUTES))
}

/// Joins the records of all `batches` into one batch. They must be whole and without gaps. The first one
/// gives the producer. The result is compressed if one of them was. If records and fillers have different
/// codecs, that of the records is used.
pub fn join<'a>(batches: impl Iterator<Item = &'a Bytes> + Clone) -> Result<BytesMut, BadBatch> {
    let first = batches.clone().next().ok_or(BadBatch::Malformed)?;
    let base_of = |batch: &Bytes| i64::from_be_bytes(field(batch, BASE_TIMESTAMP));
    let base = batches.clone().map(base_of).find(|base| *base >= 0).unwrap_or(base_of(first));
    let compressed = batches.clone().filter(|batch| attributes(batch) & COMPRESSION != 0);
    let codec =
        compressed.min_by_key(|batch| base_of(batch) < 0).map_or(0, |batch| attributes(batch) & COMPRESSION);
    let size: usize = batches.clone().map(Bytes::len).sum();
    // Offset deltas take more bytes in a larger batch.
    let mut out = BytesMut::with_capacity(size + size / 16);
    out.extend_from_slice(first.get(..HEADER_BYTES).ok_or(BadBatch::Malformed)?);
    let (mut count, mut latest) = (0_i32, i64::MIN);
    for batch in batches {
        let later = base_of(batch).wrapping_sub(base);
        latest = latest.max(i64::from_be_bytes(field(batch, MAX_TIMESTAMP)));
        let records = batch.get(HEADER_BYTES..).ok_or(BadBatch::Malformed)?;
        let records = decompress(attributes(batch), batch.slice_ref(records))?;
        let mut rest = &*records;
        for delta in 0..i32::from_be_bytes(field(batch, COUNT)) {
            let length = usize::try_from(get_varint(&mut rest)?).map_err(|_| BadBatch::Malformed)?;
            let (mut record, behind) = rest.split_at_checked(length).ok_or(BadBatch::Malformed)?;
            rest = behind;
            let (attributes, body) = record.split_first().ok_or(BadBatch::Malformed)?;
            record = body;
            let timestamp = get_varint(&mut record)?.wrapping_add(later);
            if get_varint(&mut record)? != i64::from(delta) {
                return Err(BadBatch::Malformed);
            }
            let (timestamp, offset) = (Varint::new(timestamp), Varint::new(i64::from(count)));
            let length = 1 + timestamp.bytes().len() + offset.bytes().len() + record.len();
            out.extend_from_slice(Varint::new(i64::try_from(length).unwrap_or(0)).bytes());
            out.extend_from_slice(&[*attributes]);
            out.extend_from_slice(timestamp.bytes());
            out.extend_from_slice(offset.bytes());
            out.extend_from_slice(record);
            count = count.checked_add(1).ok_or(BadBatch::Malformed)?;
        }
    }
    put(&mut out, MAX_TIMESTAMP, latest.to_be_bytes());
    put(&mut out, BASE_TIMESTAMP, base.to_be_bytes());
    put(&mut out, ATTRIBUTES, 0_i16.to_be_bytes());
    finish(&mut out, count - 1)?;
    pack_as(codec, out)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::super::{first, positioned, verify};
    use super::*;
    use kafka_protocol::indexmap::IndexMap;
    use kafka_protocol::protocol::StrBytes;
    use kafka_protocol::records::{
        Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
    };
    use proptest::prelude::*;

    /// A batch whose records have these timestamps and sizes, encoded by the library.
    fn batch(base: i64, records: &[(i64, usize)]) -> Bytes {
        let record = |(offset, (timestamp, size)): (i64, &(i64, usize))| Record {
            transactional: false,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: -1,
            producer_id: -1,
            producer_epoch: -1,
            timestamp_type: TimestampType::Creation,
            offset,
            sequence: offset as i32,
            timestamp: *timestamp,
            key: (size % 3 != 0).then(|| Bytes::from(format!("k{offset}"))),
            value: (size % 5 != 0).then(|| Bytes::from(vec![b'v'; *size])),
            headers: IndexMap::from([(StrBytes::from_static_str("h"), None)]),
        };
        let records: Vec<_> = (base..).zip(records).map(record).collect();
        let mut bytes = BytesMut::new();
        let options = RecordEncodeOptions { version: 2, compression: Compression::None };
        RecordBatchEncoder::encode(&mut bytes, records.iter(), &options).unwrap();
        bytes.freeze()
    }

    fn all(batch: &Bytes) -> Vec<super::super::PositionedRecord> {
        positioned(&first(batch).unwrap().unwrap(), batch).unwrap()
    }

    proptest! {
        #[test]
        fn joined_batches_hold_the_same_records(
            batches in proptest::collection::vec(
                proptest::collection::vec((0..1_i64 << 42, 0..300_usize), 1..90), 1..6)
        ) {
            let (mut parts, mut base) = (Vec::new(), 40);
            for records in &batches {
                parts.push(batch(base, records));
                base += i64::try_from(records.len()).unwrap();
            }
            prop_assert!(parts.iter().all(|part| is_plain(part)));
            let joined = join(parts.iter()).unwrap().freeze();
            prop_assert_eq!(verify(&joined), Ok(()));
            let header = first(&joined).unwrap().unwrap();
            prop_assert_eq!((header.base_offset, header.end(), header.size), (40, base, joined.len()));
            prop_assert!(header.is_dense());
            let latest = batches.iter().flatten().map(|(timestamp, _)| *timestamp).max().unwrap();
            prop_assert_eq!(header.max_timestamp, latest);
            prop_assert_eq!(all(&joined), parts.iter().flat_map(all).collect::<Vec<_>>());
        }

        #[test]
        fn no_bytes_cause_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = join([&Bytes::from(bytes)].into_iter());
        }
    }
}
