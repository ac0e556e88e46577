//! Any bytes from a damaged disk whose checksum matches are a record or an error.

use primacy_storage::read_as_every_record;

/// Parses the bytes as each kind of record.
pub fn records(body: &[u8]) {
    read_as_every_record(body);
}
