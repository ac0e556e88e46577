//! A gate that reads the commands of Redis (ADR 0066, ADR 0084, ADR 0106, ADR 0110, ADR 0122).
//!
//! The problem: a relay of bytes cannot tell a read from a write, nor which request a reply belongs to. So it must
//! send everything to the primary, ask for the offset after the reply, and close each connection in a switch. The idea:
//! frame requests and replies, keep each request until its reply has passed, and keep a record of each session. Then a
//! read can go to a standby, the question for the offset can follow the write, and a session can move to another server.
//!
//! This crate must not know who decides about the primary, or what makes a write safe.
//!
//! What must hold, whatever the machine does: a client gets what one server could have given it, or an error, or a closed
//! connection. No held reply passes before its writes are durable.

mod blocking;
mod buffer;
mod client_stream;
mod clients;
mod cluster;
mod commands;
mod connection;
mod defect;
mod departures;
mod durability;
mod gate;
mod handles;
mod link;
mod primary;
mod reader;
mod reply;
mod request;
mod rights;
mod route;
mod scripts;
mod session;
mod settings;
mod shared;
mod sharing;
#[cfg(test)]
mod sim;
mod sockets;
mod standby;
mod standby_commands;
mod threads;
mod tracker;
mod traffic;
mod view;

pub use clients::{ClientLink, GateClient};
pub use cluster::{ClusterGate, ClusterGateOptions, GateAddress, PeerGates};
pub use gate::RedisGate;
pub use reader::frame_requests;
pub use route::{GateTls, LocalReads, MissedMessages, RedisGateOptions, Route, Sharing, Stage};
pub use shared::ReadReason;
pub use sharing::SharedCount;
pub use tracker::{DurabilityTracker, EXPECT_EVERY, StreamEnd};
pub use traffic::Traffic;
