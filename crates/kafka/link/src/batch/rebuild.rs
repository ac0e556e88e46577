//! Rewrites a batch in which compaction left gaps: every missing offset gets an empty record, and the
//! existing records keep their bytes.

use super::compression::{BATCH_BYTES_MAX, COMPRESSION, compress, decompress};
use super::varint::{get_varint, put_varint};
use super::{
    ATTRIBUTES, BASE_TIMESTAMP, BadBatch, COUNT, FILLER_KEY, FillerKind, HEADER_BYTES, Header,
    LAST_OFFSET_DELTA, PREFIX_BYTES, field, put, seal,
};
use bytes::{Buf, BufMut, Bytes, BytesMut};

/// The smallest size of an empty record.
const FILLER_BYTES_MIN: usize = 7 + FILLER_KEY.len();

/// A copy of the batch with a record for each of its offsets, not compressed.
pub fn rebuild(header: &Header, batch: &Bytes, fillers: FillerKind) -> Result<BytesMut, BadBatch> {
    let missing = i64::from(header.last_offset_delta) + 1 - i64::from(header.count);
    if usize::try_from(missing).is_ok_and(|missing| missing > BATCH_BYTES_MAX / FILLER_BYTES_MIN) {
        return Err(BadBatch::Malformed);
    }
    let mut out = BytesMut::from(batch.get(..HEADER_BYTES).ok_or(BadBatch::Malformed)?);
    let mut records = decompress(header.attributes, batch.slice(HEADER_BYTES..))?;
    let (mut next, base_timestamp) = (0, i64::from_be_bytes(field(batch, BASE_TIMESTAMP)));
    for _ in 0..header.count {
        let mut record = records.clone();
        let length = usize::try_from(get_varint(&mut record)?).map_err(|_| BadBatch::Malformed)?;
        let size = records.len() - record.len() + length;
        if records.len() < size {
            return Err(BadBatch::Malformed);
        }
        let whole = records.split_to(size);
        record.try_get_u8().map_err(|_| BadBatch::Malformed)?;
        get_varint(&mut record)?;
        let delta = get_varint(&mut record)?;
        if delta < next || delta > i64::from(header.last_offset_delta) {
            return Err(BadBatch::Malformed);
        }
        (next..delta).for_each(|delta| fillers.put(&mut out, delta, base_timestamp));
        out.put_slice(&whole);
        next = delta + 1;
    }
    (next..=i64::from(header.last_offset_delta))
        .for_each(|delta| fillers.put(&mut out, delta, base_timestamp));
    finish(&mut out, header.last_offset_delta)?;
    Ok(out)
}

/// A copy of the batch with the same records at consecutive offsets, not compressed.
pub fn condense(header: &Header, batch: &Bytes) -> Result<BytesMut, BadBatch> {
    cut(header, batch, 0)
}

/// Like [`condense`], without the first `skipped` records.
pub fn cut(header: &Header, batch: &Bytes, skipped: i32) -> Result<BytesMut, BadBatch> {
    let mut out = BytesMut::from(batch.get(..HEADER_BYTES).ok_or(BadBatch::Malformed)?);
    let mut records = decompress(header.attributes, batch.slice(HEADER_BYTES..))?;
    for index in 0..header.count {
        let length = usize::try_from(get_varint(&mut records)?).map_err(|_| BadBatch::Malformed)?;
        if records.len() < length {
            return Err(BadBatch::Malformed);
        }
        let mut record = records.split_to(length);
        if index < skipped {
            continue;
        }
        let whole = record.clone();
        record.try_get_u8().map_err(|_| BadBatch::Malformed)?;
        get_varint(&mut record)?;
        let before = whole.len() - record.len();
        get_varint(&mut record)?;
        let mut moved = BytesMut::with_capacity(length + 4);
        moved.put_slice(&whole[..before]);
        put_varint(&mut moved, i64::from(index - skipped));
        moved.put_slice(&record);
        put_varint(&mut out, i64::try_from(moved.len()).unwrap_or(0));
        out.put_slice(&moved);
    }
    finish(&mut out, header.count - skipped - 1)?;
    Ok(out)
}

/// Compresses a rewritten batch in the codec of the original: a topic that accepted the original accepts this
/// one.
pub fn pack(header: &Header, plain: BytesMut) -> Result<BytesMut, BadBatch> {
    pack_as(header.attributes & COMPRESSION, plain)
}

pub(super) fn pack_as(codec: i16, plain: BytesMut) -> Result<BytesMut, BadBatch> {
    if codec == 0 {
        return Ok(plain);
    }
    let (head, records) = plain.split_at_checked(HEADER_BYTES).ok_or(BadBatch::Malformed)?;
    let mut out = BytesMut::from(head);
    compress(codec, records, &mut out)?;
    let attributes = i16::from_be_bytes(field(&out, ATTRIBUTES)) | codec;
    put(&mut out, ATTRIBUTES, attributes.to_be_bytes());
    measure(&mut out)?;
    seal(&mut out);
    Ok(out)
}

/// Makes the header fit the records, which are not compressed and have every offset up to `last`.
pub(super) fn finish(batch: &mut BytesMut, last: i32) -> Result<(), BadBatch> {
    measure(batch)?;
    let attributes = i16::from_be_bytes(field(batch, ATTRIBUTES)) & !COMPRESSION;
    put(batch, ATTRIBUTES, attributes.to_be_bytes());
    put(batch, LAST_OFFSET_DELTA, last.to_be_bytes());
    put(batch, COUNT, last.saturating_add(1).to_be_bytes());
    seal(batch);
    Ok(())
}

/// Sets the length field.
fn measure(batch: &mut BytesMut) -> Result<(), BadBatch> {
    let length = u32::try_from(batch.len() - PREFIX_BYTES).map_err(|_| BadBatch::Malformed)?;
    put(batch, 8, length.to_be_bytes());
    Ok(())
}

/// A zigzag number, as records have them.
#[cfg(test)]
fn varint(value: i64) -> Bytes {
    let mut bytes = BytesMut::new();
    put_varint(&mut bytes, value);
    bytes.freeze()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::super::{first, verify};
    use super::*;
    use kafka_protocol::indexmap::IndexMap;
    use kafka_protocol::records::{
        Compression, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
    };
    use proptest::prelude::*;

    fn record(offset: i64) -> Record {
        Record {
            transactional: false,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: -1,
            producer_id: -1,
            producer_epoch: -1,
            timestamp_type: TimestampType::Creation,
            offset,
            sequence: offset as i32 - 100,
            timestamp: 1_000 + offset,
            key: Some(Bytes::from(format!("k{offset}"))),
            value: Some(Bytes::from(vec![b'v'; 50])),
            headers: IndexMap::new(),
        }
    }

    #[test]
    fn gaps_are_filled_and_records_keep_their_bytes_in_all_codecs() {
        let kept = [100, 101, 105, 106, 109];
        for compression in
            [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd]
        {
            let records = kept.map(record);
            let options = RecordEncodeOptions { version: 2, compression };
            let mut bytes = BytesMut::new();
            RecordBatchEncoder::encode(&mut bytes, records.iter(), &options).unwrap();
            let header = first(&bytes).unwrap().unwrap();
            assert!(!header.is_dense());
            let original = bytes.freeze();
            let dense = rebuild(&header, &original, FillerKind::Visible).unwrap();
            assert_eq!(verify(&dense), Ok(()));
            let rebuilt = first(&dense).unwrap().unwrap();
            assert!(rebuilt.is_dense() && rebuilt.end() == 110 && rebuilt.size == dense.len());
            let short = condense(&header, &original).unwrap();
            assert_eq!(verify(&short), Ok(()));
            let condensed = first(&short).unwrap().unwrap();
            assert!(condensed.is_dense() && condensed.end() == 105 && condensed.size == short.len());
            let packed = pack(&header, short.clone()).unwrap();
            assert_eq!(verify(&packed), Ok(()));
            let repacked = first(&packed).unwrap().unwrap();
            assert_eq!((repacked.attributes, repacked.size), (header.attributes, packed.len()));
            assert_eq!(condense(&repacked, &packed.clone().freeze()).unwrap(), short);
            let read = RecordBatchDecoder::decode(&mut packed.freeze()).unwrap().records;
            let found: Vec<_> = read.into_iter().map(|r| (r.offset, r.key, r.value, r.timestamp)).collect();
            let wanted = (100..).zip(kept.map(record));
            let wanted: Vec<_> = wanted.map(|(at, r)| (at, r.key, r.value, r.timestamp)).collect();
            assert_eq!(found, wanted);
            let rest = RecordBatchDecoder::decode(&mut cut(&header, &original, 3).unwrap().freeze())
                .unwrap()
                .records;
            let found: Vec<_> = rest.into_iter().map(|r| (r.offset, r.key)).collect();
            assert_eq!(found, [(100, record(106).key), (101, record(109).key)]);
            let read = RecordBatchDecoder::decode(&mut dense.freeze()).unwrap().records;
            assert_eq!(read.len(), 10);
            for found in read {
                match kept.iter().find(|offset| **offset == found.offset) {
                    Some(offset) => {
                        assert_eq!((found.key, found.value), (record(*offset).key, record(*offset).value));
                    }
                    None => assert_eq!((found.key.as_deref(), found.value), (Some(FILLER_KEY), None)),
                }
            }
        }
    }

    proptest! {
        #[test]
        fn varints_survive_a_round_trip(value in any::<i64>()) {
            prop_assert_eq!(get_varint(&mut varint(value)), Ok(value));
        }
    }
}
