//! Removes records without a key from a batch, as Kafka's cleaner does.
//!
//! The problem: a topic may hold such records from before it was compacted. The source keeps them until its
//! cleaner gets there, and a standby that compacts the topic refuses the whole batch. The idea: read the batch
//! as the cleaner will leave it. Its gaps are then like any others.

use super::compression::decompress;
use super::rebuild::finish;
use super::varint::get_varint;
use super::{BadBatch, COUNT, HEADER_BYTES, Header, pack, put, seal};
use bytes::{Buf, BufMut, Bytes, BytesMut};

/// The same batch if all its records have a key. Otherwise a copy without those that have none. The other
/// records keep their offsets.
pub(crate) fn drop_keyless(header: Header, batch: BytesMut) -> Result<(Header, BytesMut), BadBatch> {
    let (head, records) = batch.split_at_checked(HEADER_BYTES).ok_or(BadBatch::Malformed)?;
    let mut rest = decompress(header.attributes, Bytes::copy_from_slice(records))?;
    let mut kept = BytesMut::from(head);
    let mut count = 0;
    for _ in 0..header.count {
        let whole = rest.clone();
        let length = usize::try_from(get_varint(&mut rest)?).map_err(|_| BadBatch::Malformed)?;
        let size = whole.len() - rest.len() + length;
        if rest.len() < length {
            return Err(BadBatch::Malformed);
        }
        if has_key(rest.split_to(length))? {
            kept.put_slice(&whole[..size]);
            count += 1;
        }
    }
    if count == header.count {
        return Ok((header, batch));
    }
    finish(&mut kept, header.last_offset_delta)?;
    put(&mut kept, COUNT, count.to_be_bytes());
    seal(&mut kept);
    let packed = pack(&header, kept)?;
    Ok((Header { size: packed.len(), count, ..header }, packed))
}

/// Whether a record has a key. Attributes, timestamp and offset come before it.
fn has_key(mut record: Bytes) -> Result<bool, BadBatch> {
    record.try_get_u8().map_err(|_| BadBatch::Malformed)?;
    get_varint(&mut record)?;
    get_varint(&mut record)?;
    Ok(get_varint(&mut record)? >= 0)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::super::filler::put_filler;
    use super::super::{FILLER_KEY, filler, first, placed, verify};
    use super::*;
    use proptest::prelude::*;

    /// A batch in which only the records at these offsets have a key.
    fn keyed(count: i32, offsets: &[i64], codec: i16) -> (Header, BytesMut) {
        let mut batch = BytesMut::from(&filler(0, count, None, 5)[..HEADER_BYTES]);
        for offset in 0..i64::from(count) {
            put_filler(&mut batch, offset, offsets.contains(&offset).then_some(FILLER_KEY));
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
                placed(&cleaned, &bytes.freeze()).unwrap().iter().map(|r| r.offset).collect();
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
