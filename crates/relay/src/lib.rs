//! A TCP relay that leads to the primary and to no other member.
//!
//! The problem: a client that connects to a member directly may write to a primary that has been replaced.
//! The idea: a relay at each site with one [`Upstream`], which says where the relay leads and until when. The
//! relay closes by itself when its lease ends, and cuts every connection through it. That fences the old
//! primary, evicts its clients and redirects them in one step, for any client and any protocol over TCP. If
//! the upstream has a [`DurabilityTracker`], the gate holds each reply until the writes that it acknowledges
//! are safe.
//!
//! This crate must not know which protocol the connections carry, who decides about the upstream, or what
//! makes a write safe.
//!
//! What must hold, whatever the machine does: the gate passes on no byte, in either direction, at or after
//! [`Upstream::until`], and no client receives a held reply whose writes are not durable.

mod accept;
mod connection;
mod drain;
mod gate;
mod held_replies;
mod port;
mod proxy_protocol;
mod queue;
mod relay;
mod scanner;
mod session;
mod stats;
mod upstream;

pub use gate::{Gate, GateOptions};
pub use port::Port;
pub use scanner::{Findings, NewScanner, ReplyScanner};
pub use stats::{ConnectionSlot, Counters, GateStats, add};
pub use upstream::{DurabilityTracker, EVERYTHING, EXPECT_EVERY, RelayMode, StreamEnd, Upstream};
