//! Compresses and decompresses the records of a batch.
//!
//! A few kilobytes can decompress to gigabytes, so any producer of a mirrored topic could exhaust the memory
//! of the nodes. Decompression therefore stops at a limit.

use super::BadBatch;
use bytes::{BufMut, Bytes, BytesMut};
use flate2::read::MultiGzDecoder;
use kafka_protocol::compression::{Compressor, Decompressor, Gzip, Lz4, Snappy, Zstd};
use std::io::Read;

/// The bits of a batch's attributes that name its codec.
pub(super) const COMPRESSION: i16 = 0x07;

/// The largest request that a broker accepts by default. No batch can be longer.
pub(super) const BATCH_BYTES_MAX: usize = 100 << 20;

/// The start of a Snappy stream in Java's format. Its blocks follow the header, each after its length.
const SNAPPY_STREAM: &[u8] = b"\x82SNAPPY\0";
const SNAPPY_HEADER_BYTES: usize = 16;

/// Decompresses records in the codec that `attributes` name.
pub(super) fn decompress(attributes: i16, records: Bytes) -> Result<Bytes, BadBatch> {
    up_to(BATCH_BYTES_MAX, attributes, records)
}

/// Appends records to `out`, compressed in the codec that `attributes` name.
pub(super) fn compress(attributes: i16, records: &[u8], out: &mut BytesMut) -> Result<(), BadBatch> {
    let write = |into: &mut BytesMut| {
        into.put_slice(records);
        Ok(())
    };
    let written = match attributes & COMPRESSION {
        0 => write(out),
        1 => Gzip::compress(out, write),
        2 => Snappy::compress(out, write),
        3 => Lz4::compress(out, write),
        4 => Zstd::compress(out, write),
        _ => return Err(BadBatch::Malformed),
    };
    written.map_err(|_| BadBatch::Corrupt)
}

pub(super) fn up_to(max: usize, attributes: i16, records: Bytes) -> Result<Bytes, BadBatch> {
    match attributes & COMPRESSION {
        0 => Ok(records),
        1 => read(max, MultiGzDecoder::new(&*records)),
        2 => read_snappy(max, records),
        3 => read(max, lz4::Decoder::new(&*records).map_err(|_| BadBatch::Corrupt)?),
        4 => read(max, zstd::Decoder::new(&*records).map_err(|_| BadBatch::Corrupt)?),
        _ => Err(BadBatch::Malformed),
    }
}

fn read(max: usize, codec: impl Read) -> Result<Bytes, BadBatch> {
    let mut plain = Vec::new();
    codec.take(max as u64 + 1).read_to_end(&mut plain).map_err(|_| BadBatch::Corrupt)?;
    if plain.len() > max { Err(BadBatch::TooLarge) } else { Ok(plain.into()) }
}

/// Snappy states the decompressed size in advance, so this checks it first.
fn read_snappy(max: usize, mut records: Bytes) -> Result<Bytes, BadBatch> {
    if snappy_bytes(&records).ok_or(BadBatch::Corrupt)? > max {
        return Err(BadBatch::TooLarge);
    }
    Snappy::decompress(&mut records, |plain| Ok(plain.clone())).map_err(|_| BadBatch::Corrupt)
}

fn snappy_bytes(records: &[u8]) -> Option<usize> {
    if !records.starts_with(SNAPPY_STREAM) {
        return snap::raw::decompress_len(records).ok();
    }
    let (mut bytes, mut blocks) = (0_usize, records.get(SNAPPY_HEADER_BYTES..)?);
    while !blocks.is_empty() {
        let (length, rest) = blocks.split_first_chunk()?;
        let (block, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        bytes = bytes.checked_add(snap::raw::decompress_len(block).ok()?)?;
        blocks = rest;
    }
    Some(bytes)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// This many zeros compressed in each codec, with the number of the codec.
    fn packed(zeros: usize) -> [(i16, Bytes); 4] {
        [1, 2, 3, 4].map(|codec| {
            let mut out = BytesMut::new();
            compress(codec, &vec![0; zeros], &mut out).unwrap();
            (codec, out.freeze())
        })
    }

    #[test]
    fn gzip_may_have_several_members() {
        let mut out = BytesMut::new();
        compress(1, b"one and ", &mut out).unwrap();
        compress(1, b"the other", &mut out).unwrap();
        assert_eq!(decompress(1, out.freeze()), Ok(Bytes::from_static(b"one and the other")));
    }

    #[test]
    fn records_that_decompress_beyond_the_limit_are_refused() {
        let max = 1 << 20;
        for (codec, bytes) in packed(max) {
            assert_eq!(up_to(max, codec, bytes).map(|plain| plain.len()), Ok(max), "codec {codec}");
        }
        for (codec, bytes) in packed(max + 1) {
            assert_eq!(up_to(max, codec, bytes), Err(BadBatch::TooLarge), "codec {codec}");
        }
        // Five bytes that announce 4 GB.
        let announced = Bytes::from_static(&[0xff, 0xff, 0xff, 0xff, 0x0f]);
        assert_eq!(decompress(2, announced), Err(BadBatch::TooLarge));
    }

    proptest! {
        #[test]
        fn no_bytes_cause_a_panic(codec in 0..8_i16, bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let framed = [SNAPPY_STREAM, &[0; 9], &bytes].concat();
            for bytes in [bytes, framed] {
                let _ = decompress(codec, bytes.into());
            }
        }
    }
}
