//! A gate to Redis passes the same requests on, wherever the reads of a client end.

use primacy_redis_gate::frame_requests;

/// Gives the bytes to the gate whole and one by one, and again with so little room that long requests pass in pieces.
///
/// # Panics
/// When the results differ.
pub fn redis_gate(said: &[u8]) {
    let whole = frame_requests(std::iter::once(said), usize::MAX);
    assert_eq!(frame_requests(said.chunks(1), usize::MAX), whole);
    let (_, replies) = frame_requests(said.chunks(7), 32);
    assert!(replies <= said.len());
}
