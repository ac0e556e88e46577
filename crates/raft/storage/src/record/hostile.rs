//! Arbitrary and damaged records. Each must decode or be a fault; none may cause a panic.

#![allow(clippy::unwrap_used)]

use super::convert::{Batch, State, encode_batch, encode_entry, encode_identity, encode_snapshot};
use super::{frame, read_as_every_record, unframe};
use crate::{Entry, Payload, SnapshotMeta, StoredMembership, Vote, log_id};
use primacy_wire::v1::StoredIdentity;
use proptest::collection::vec;
use proptest::prelude::*;

/// One valid record of each kind.
fn good(term: u64, index: u64, data: &[u8]) -> Vec<Vec<u8>> {
    let id = log_id(term, index);
    let state = State { vote: Some(Vote::new(term, 1)), last: Some(id), ..State::default() };
    let meta = SnapshotMeta { last_log_id: Some(id), last_membership: StoredMembership::default() };
    let entry = encode_entry(&Entry { log_id: id, payload: Payload::Blank }, 9).0;
    let identity = StoredIdentity { schema: 2, cluster: "prod".to_owned(), node: 1, store_id: term };
    vec![
        encode_batch(Batch { state, first: index, entries: vec![entry.clone()] }),
        entry.into(),
        encode_snapshot(&meta, data),
        encode_identity(&identity),
    ]
}

proptest! {
    #[test]
    fn arbitrary_bytes_decode_or_are_refused(body in vec(any::<u8>(), 0..400)) {
        read_as_every_record(&body);
        prop_assert!(unframe("r", b"key", &body).is_err(), "a checksum by chance");
    }

    #[test]
    fn damaged_records_decode_or_are_refused(
        (term, index) in (1_u64..1_000, 1_u64..1_000),
        data in vec(any::<u8>(), 0..40),
        which in 0_usize..4,
        at in any::<prop::sample::Index>(),
        byte in any::<u8>(),
        cut in any::<bool>(),
    ) {
        let mut body = good(term, index, &data).swap_remove(which);
        let at = at.index(body.len());
        if cut { body.truncate(at) } else { body[at] = byte }
        read_as_every_record(&body);
    }

    #[test]
    fn a_damaged_frame_is_refused(
        body in vec(any::<u8>(), 0..100),
        at in any::<prop::sample::Index>(),
        flip in 1_u8..,
    ) {
        let mut value = frame(b"key", &body);
        prop_assert_eq!(unframe("r", b"key", &value).unwrap(), body);
        let at = at.index(value.len());
        value[at] ^= flip;
        prop_assert!(unframe("r", b"key", &value).is_err());
    }
}
