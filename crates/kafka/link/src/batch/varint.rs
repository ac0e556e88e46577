//! Variable-length integers as records have them: zigzag, 7 bits a byte.

use super::BadBatch;
use bytes::{Buf, BufMut, BytesMut};

/// The longest encoding of a 64-bit integer.
const BYTES_MAX: usize = 10;

/// An encoded integer on the stack, for callers that need its length first.
pub(super) struct Varint {
    bytes: [u8; BYTES_MAX],
    length: usize,
}

impl Varint {
    pub(super) fn new(value: i64) -> Varint {
        let mut rest = ((value << 1) ^ (value >> 63)).cast_unsigned();
        let (mut bytes, mut length) = ([0; BYTES_MAX], 0);
        for byte in &mut bytes {
            length += 1;
            *byte = (rest & 0x7f) as u8;
            rest >>= 7;
            if rest == 0 {
                break;
            }
            *byte |= 0x80;
        }
        Varint { bytes, length }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        self.bytes.get(..self.length).unwrap_or_default()
    }
}

pub(super) fn put_varint(bytes: &mut BytesMut, value: i64) {
    bytes.put_slice(Varint::new(value).bytes());
}

pub(super) fn get_varint(bytes: &mut impl Buf) -> Result<i64, BadBatch> {
    let mut value = 0_u64;
    for index in 0..BYTES_MAX {
        let byte = bytes.try_get_u8().map_err(|_| BadBatch::Malformed)?;
        value |= u64::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            return Ok((value >> 1).cast_signed() ^ -(value & 1).cast_signed());
        }
    }
    Err(BadBatch::Malformed)
}
