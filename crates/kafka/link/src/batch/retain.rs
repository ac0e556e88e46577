//! Removes records from a batch, as Kafka's cleaner does. The other records keep their offsets, and the batch its
//! first and its last offset.

use super::compression::{COMPRESSION, decompress};
use super::filler::HIDDEN_KEY;
use super::rebuild::finish;
use super::varint::get_varint;
use super::{BadBatch, COUNT, HEADER_BYTES, Header, may_have_fillers, pack, put, seal};
use bytes::{Buf, BufMut, Bytes, BytesMut};

/// Removes the records without a key. A topic may hold them from before it was compacted. The source keeps them until
/// its cleaner gets there, and a standby that compacts the topic refuses the whole batch.
pub fn drop_keyless(header: Header, batch: BytesMut) -> Result<(Header, BytesMut), BadBatch> {
    packed(header, batch, |_, key| key.is_some())
}

/// Removes the fillers that gates hide. Their offsets are gaps again.
pub fn drop_fillers(header: Header, batch: BytesMut) -> Result<(Header, BytesMut), BadBatch> {
    if may_have_fillers(&batch) { packed(header, batch, is_no_filler) } else { Ok((header, batch)) }
}

/// Removes the records before an offset.
pub fn drop_before(header: Header, batch: BytesMut, offset: i64) -> Result<(Header, BytesMut), BadBatch> {
    packed(header, batch, |delta, _| header.base_offset.saturating_add(delta) >= offset)
}

pub(super) fn is_no_filler(_: i64, key: Option<&[u8]>) -> bool {
    key != Some(HIDDEN_KEY)
}

fn packed(
    header: Header,
    batch: BytesMut,
    keeps: impl Fn(i64, Option<&[u8]>) -> bool,
) -> Result<(Header, BytesMut), BadBatch> {
    let Some((count, kept)) = retain(&header, &batch, keeps)? else { return Ok((header, batch)) };
    let packed = pack(&header, kept)?;
    Ok((Header { size: packed.len(), count, ..header }, packed))
}

/// The number of the records that `keeps` accepts by offset delta and key, and a batch of them without compression.
/// None if it accepts all.
pub(super) fn retain(
    header: &Header,
    batch: &[u8],
    keeps: impl Fn(i64, Option<&[u8]>) -> bool,
) -> Result<Option<(i32, BytesMut)>, BadBatch> {
    let (head, mut rest) = batch.split_at_checked(HEADER_BYTES).ok_or(BadBatch::Malformed)?;
    let decompressed;
    if header.attributes & COMPRESSION != 0 {
        decompressed = decompress(header.attributes, Bytes::copy_from_slice(rest))?;
        rest = &decompressed;
    }
    let mut kept = BytesMut::with_capacity(HEADER_BYTES + rest.len());
    kept.put_slice(head);
    let mut count = 0;
    for _ in 0..header.count {
        let whole = rest;
        let length = usize::try_from(get_varint(&mut rest)?).map_err(|_| BadBatch::Malformed)?;
        let (mut record, behind) = rest.split_at_checked(length).ok_or(BadBatch::Malformed)?;
        rest = behind;
        // The attributes and the timestamp come before the offset and the key.
        record.try_get_u8().map_err(|_| BadBatch::Malformed)?;
        get_varint(&mut record)?;
        let delta = get_varint(&mut record)?;
        let key = usize::try_from(get_varint(&mut record)?).ok();
        if keeps(delta, key.map(|length| record.get(..length).ok_or(BadBatch::Malformed)).transpose()?) {
            kept.put_slice(&whole[..whole.len() - rest.len()]);
            count += 1;
        }
    }
    if count == header.count {
        return Ok(None);
    }
    finish(&mut kept, header.last_offset_delta)?;
    put(&mut kept, COUNT, count.to_be_bytes());
    seal(&mut kept);
    Ok(Some((count, kept)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::super::filler::put_record;
    use super::super::{FILLER_KEY, filler, first, positioned, verify};
    use super::*;
    use proptest::prelude::*;

    /// A batch in which only the records at these offsets have a key.
    fn keyed(count: i32, offsets: &[i64], codec: i16) -> (Header, BytesMut) {
        let mut batch = BytesMut::from(&filler(0, count, None, 5)[..HEADER_BYTES]);
        for offset in 0..i64::from(count) {
            put_record(&mut batch, offset, 0, offsets.contains(&offset).then_some(FILLER_KEY), None);
        }
        finish(&mut batch, count - 1).unwrap();
        let header = first(&batch).unwrap().unwrap();
        let packed = pack(&Header { attributes: codec, ..header }, batch).unwrap();
        (first(&packed).unwrap().unwrap(), packed)
    }

    #[test]
    fn records_with_a_key_keep_their_offsets_in_all_codecs() {
        for codec in 0..=4 {
            let (header, batch) = keyed(6, &[1, 4], codec);
            let (cleaned, bytes) = drop_keyless(header, batch).unwrap();
            assert_eq!(verify(&bytes), Ok(()));
            assert_eq!(first(&bytes), Ok(Some(cleaned)));
            assert_eq!((cleaned.end(), cleaned.count, cleaned.attributes), (6, 2, codec));
            let offsets: Vec<_> =
                positioned(&cleaned, &bytes.freeze()).unwrap().iter().map(|r| r.offset).collect();
            assert_eq!(offsets, [1, 4]);
        }
    }

    #[test]
    fn a_batch_may_lose_nothing_or_all() {
        let (header, batch) = keyed(2, &[0, 1], 1);
        assert_eq!(drop_keyless(header, batch.clone()), Ok((header, batch)));
        let (header, batch) = keyed(2, &[], 1);
        let (cleaned, bytes) = drop_keyless(header, batch).unwrap();
        assert_eq!((cleaned.end(), cleaned.count, verify(&bytes)), (2, 0, Ok(())));
    }

    proptest! {
        #[test]
        fn no_bytes_cause_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200), count in 0..9_i32) {
            let header = Header { count, ..keyed(1, &[], 0).0 };
            let _ = drop_keyless(header, BytesMut::from(&bytes[..]));
        }
    }
}
