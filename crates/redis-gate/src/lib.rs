//! A gate that reads the commands of Redis (ADR 0066).
//!
//! The problem: a relay of bytes cannot tell a read from a write, nor which request a reply belongs to. So it must
//! send everything to the primary, ask for the offset after the reply, and close each connection in a switch. The idea:
//! frame requests and replies, keep each request until its reply has passed, and keep a record of each session. Then a
//! read can go to a standby, the question for the offset can follow the write, and a session can move to another server.
//!
//! This crate must not know who decides about the primary, or what makes a write safe.
//!
//! What must hold, whatever the machine does: no request that may have had an effect is sent twice, and no held reply
//! passes before its writes are durable.

mod buffer;
mod commands;
mod connection;
mod durability;
mod gate;
mod link;
mod primary;
mod reply;
mod request;
mod route;
mod scripts;
mod session;
mod shared;
mod standby;
mod timeouts;

pub use gate::RedisGate;
pub use request::frame_requests;
pub use route::{GateTls, LocalReads, RedisGateOptions, Route, Stage};
pub use shared::ReadReason;
