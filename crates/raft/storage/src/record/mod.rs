//! The format of a record on disk: a format byte, a CRC-32 over format, key and content, then the content.
//!
//! The checksum covers the key, so that a valid record in the wrong place is refused.

mod convert;
mod key;

pub(crate) use convert::{
    Batch, ChainedEntry, SnapshotHead, State, decode_batch, decode_entry, decode_identity, decode_snapshot,
    decode_state, encode_batch, encode_entry, encode_identity, encode_snapshot,
};
pub(crate) use key::Key;

use crate::StorageError;
use bytes::Bytes;
use std::path::Path;

/// The version of the layout on disk. Raise it with each change that older code cannot read.
pub(crate) const SCHEMA_VERSION: u32 = 2;

/// The only format of a framed record.
const FORMAT: u8 = 1;

/// The size of the frame.
const HEAD: usize = 5;

/// A record that differs from what was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    /// The name of the record.
    pub(crate) key: String,
    /// What is wrong with it.
    pub(crate) reason: String,
}

impl Fault {
    pub(crate) fn new(key: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { key: key.into(), reason: reason.into() }
    }
}

impl Fault {
    /// The fault of a record in the file `path`.
    pub(crate) fn at(self, path: &Path) -> StorageError {
        StorageError::Corrupt { path: path.to_owned(), key: self.key, reason: self.reason }
    }
}

fn checksum(key: &[u8], body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&[FORMAT]);
    hasher.update(key);
    hasher.update(body);
    hasher.finalize()
}

/// Adds the frame to `body`.
pub(crate) fn frame(key: &[u8], body: &[u8]) -> Vec<u8> {
    let mut value = Vec::with_capacity(HEAD + body.len());
    value.push(FORMAT);
    value.extend_from_slice(&checksum(key, body).to_le_bytes());
    value.extend_from_slice(body);
    value
}

/// Checks the frame and returns the content. A fault names the record `name`.
pub(crate) fn unframe(name: impl Into<String>, key: &[u8], value: &[u8]) -> Result<Bytes, Fault> {
    let Some((&[format, a, b, c, d], body)) = value.split_first_chunk::<HEAD>() else {
        return Err(Fault::new(name, format!("{} bytes are too few for a record", value.len())));
    };
    if format != FORMAT {
        return Err(Fault::new(name, format!("format {format} is not known to this version")));
    }
    let (stored, computed) = (u32::from_le_bytes([a, b, c, d]), checksum(key, body));
    if stored != computed {
        return Err(Fault::new(name, format!("CRC mismatch: stored {stored:08x}, computed {computed:08x}")));
    }
    Ok(Bytes::copy_from_slice(body))
}

/// Decodes arbitrary bytes as each kind of record, for tests with hostile input here and in `tests/fuzz`.
#[doc(hidden)]
pub fn read_as_every_record(body: &[u8]) {
    let bytes = Bytes::copy_from_slice(body);
    let _ = Key::parse(body);
    let _ = decode_state(bytes.clone());
    let _ = decode_entry(7, bytes.clone());
    let _ = decode_batch(bytes.clone());
    let _ = decode_snapshot("snapshot", bytes.clone());
    let _ = decode_identity("identity", bytes);
}

#[cfg(test)]
mod hostile;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_framed_record_survives_a_round_trip() {
        assert_eq!(unframe("r", b"key", &frame(b"key", b"body")).unwrap(), "body");
    }

    #[test]
    fn each_flipped_bit_is_detected() {
        let good = frame(b"key", b"body");
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(unframe("r", b"key", &bad).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn a_record_under_another_key_is_refused() {
        assert!(unframe("r", b"other", &frame(b"key", b"body")).unwrap_err().reason.contains("CRC mismatch"));
    }
}
