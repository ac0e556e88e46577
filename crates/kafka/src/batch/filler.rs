//! Batches of empty records. They fill offsets that have no record at the source, or whose records the source
//! has deleted.

use super::varint::put_varint;
use super::{HEADER_BYTES, Header, first, pack, put, seal};
use bytes::{BufMut, BytesMut};

/// The codec that every broker supports and that packs equal records best.
const GZIP: i16 = 1;

/// The key of fillers, for topics that require keys.
pub(crate) const FILLER_KEY: &[u8] = b"primacy-filler";

/// A batch of `count` records without a value. All have the same timestamp and the same key, or none.
pub(crate) fn filler(base_offset: i64, count: i32, key: Option<&[u8]>, timestamp_ms: i64) -> BytesMut {
    let mut batch = BytesMut::with_capacity(HEADER_BYTES + 16 * count.unsigned_abs() as usize);
    batch.put_bytes(0, HEADER_BYTES);
    (0..count).for_each(|delta| put_filler(&mut batch, i64::from(delta), key));
    let length = u32::try_from(batch.len() - super::PREFIX_BYTES).unwrap_or(u32::MAX);
    put(&mut batch, 0, base_offset.to_be_bytes());
    put(&mut batch, 8, length.to_be_bytes());
    put(&mut batch, 12, (-1_i32).to_be_bytes());
    put(&mut batch, 16, [2]);
    put(&mut batch, super::LAST_OFFSET_DELTA, (count - 1).to_be_bytes());
    put(&mut batch, super::BASE_TIMESTAMP, timestamp_ms.to_be_bytes());
    put(&mut batch, super::MAX_TIMESTAMP, timestamp_ms.to_be_bytes());
    put(&mut batch, super::PRODUCER_ID, (-1_i64).to_be_bytes());
    put(&mut batch, super::PRODUCER_EPOCH, (-1_i16).to_be_bytes());
    put(&mut batch, super::BASE_SEQUENCE, (-1_i32).to_be_bytes());
    put(&mut batch, super::COUNT, count.to_be_bytes());
    seal(&mut batch);
    batch
}

/// The same batch with a key, compressed.
pub(crate) fn packed_filler(count: i32, timestamp_ms: i64) -> BytesMut {
    let plain = filler(0, count, Some(FILLER_KEY), timestamp_ms);
    let packed = first(&plain).ok().flatten().and_then(|header| {
        let header = Header { attributes: GZIP, ..header };
        pack(&header, plain.clone()).ok()
    });
    packed.unwrap_or(plain)
}

/// Appends one record without a value.
pub(super) fn put_filler(batch: &mut BytesMut, delta: i64, key: Option<&[u8]>) {
    let mut record = BytesMut::with_capacity(32);
    record.put_u8(0);
    put_varint(&mut record, 0);
    put_varint(&mut record, delta);
    match key {
        Some(key) => {
            put_varint(&mut record, i64::try_from(key.len()).unwrap_or(0));
            record.put_slice(key);
        }
        None => put_varint(&mut record, -1),
    }
    put_varint(&mut record, -1);
    put_varint(&mut record, 0);
    put_varint(batch, i64::try_from(record.len()).unwrap_or(0));
    batch.put_slice(&record);
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::super::verify;
    use super::*;
    use kafka_protocol::records::RecordBatchDecoder;

    #[test]
    fn the_library_decodes_a_filler() {
        let batch = filler(100, 300, Some(FILLER_KEY), 5);
        assert_eq!(verify(&batch), Ok(()));
        let header = first(&batch).unwrap().unwrap();
        assert_eq!((header.base_offset, header.end(), header.size), (100, 400, batch.len()));
        let records = RecordBatchDecoder::decode(&mut batch.freeze()).unwrap().records;
        assert_eq!(records.len(), 300);
        assert!(records.iter().zip(100..).all(|(r, offset)| r.offset == offset && r.value.is_none()));
        assert_eq!(records[0].key.as_deref(), Some(FILLER_KEY));
    }

    #[test]
    fn packed_fillers_hold_the_same_records_in_less_space() {
        let (plain, packed) = (filler(0, 40_000, Some(FILLER_KEY), 5), packed_filler(40_000, 5));
        assert!(packed.len() < plain.len() / 5, "{} of {}", packed.len(), plain.len());
        assert_eq!(verify(&packed), Ok(()));
        let read = |batch: BytesMut| RecordBatchDecoder::decode(&mut batch.freeze()).unwrap().records;
        assert_eq!(read(packed), read(plain));
    }
}
