//! The stored bytes, as `deploy/manual/backup-format.md` describes them. Every later version must read them.

pub(crate) mod content;
pub(crate) mod envelope;
pub(crate) mod names;

pub use content::{BaseInfo, Mark, Timing};
pub use names::{Base, Segment};

use crate::{Error, Result};
use ring::rand::{SecureRandom, SystemRandom};

/// How much of a stream or a base one object holds.
pub const PAYLOAD_BYTES_MAX: usize = 4 << 20;
/// The limit for an object with its header, compressed or not.
pub const OBJECT_BYTES_MAX: usize = 5 << 20;

/// The capacity to ask for, so that a large buffer goes back to the system when it is dropped.
///
/// glibc keeps freed blocks of up to 32 MiB for each thread. Pages that are never touched take no memory.
pub fn buffer_capacity(bytes: usize) -> usize {
    if bytes < 512 << 10 { bytes } else { bytes.max(33 << 20) }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}

pub(crate) fn random<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    SystemRandom::new()
        .fill(&mut bytes)
        .map_err(|_| Error::Config("the system gives no random numbers".into()))?;
    Ok(bytes)
}
