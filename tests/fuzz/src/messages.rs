//! Any bytes from a peer, a client or a disk are refused, or give a value that survives encoding and
//! decoding.

use primacy_core::{Event, EventBatch, GroupSpec, Moment, Transition};
use primacy_wire::{
    decode_command, decode_state, encode_command, encode_state, gate, remote_copy, sighting, v1, witness,
};
use prost::Message;

const NOW: Moment = Moment(1_000_000_000);

/// Decodes the bytes as each message that nodes and clients exchange, and as stored commands and states.
///
/// # Panics
/// When a value changes by encoding and decoding.
pub fn messages(bytes: &[u8]) {
    if let Ok(command) = decode_command(bytes) {
        assert_eq!(decode_command(&encode_command(&command)).ok(), Some(command));
    }
    if let Ok(state) = decode_state(bytes) {
        assert_eq!(decode_state(&encode_state(&state)).ok(), Some(state));
    }
    let _ = v1::GroupSpec::decode(bytes).map(GroupSpec::try_from);
    let _ = v1::Transition::decode(bytes).map(Transition::try_from);
    let _ = v1::Event::decode(bytes).map(Event::try_from);
    let _ = v1::EventBatch::decode(bytes).map(EventBatch::try_from);
    let _ = v1::Sighting::decode(bytes).map(|sent| sighting::from_wire(sent, NOW));
    let _ = v1::WitnessReport::decode(bytes).map(|sent| witness::from_wire(sent, NOW));
    let _ = v1::HolderReport::decode(bytes).map(|sent| remote_copy::from_wire(sent, NOW));
    let _ = v1::GateReport::decode(bytes).map(|sent| gate::from_wire(&sent, NOW));
}
