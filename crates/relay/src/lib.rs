//! A TCP relay that leads to the primary and to no other member.
//!
//! The problem: a client that connects to a member directly may write to a primary that has been replaced.
//! The idea: a relay at each site with one [`Upstream`], which says where the relay leads and until when. The
//! relay closes by itself when its lease ends, and cuts every connection through it. That fences the old
//! primary, evicts its clients and redirects them in one step, for any client and any protocol over TCP. The
//! gates to endpoints are such relays. The other gates share its port and its counters.
//!
//! This crate must not know which protocol the connections carry, or who decides about the upstream.
//!
//! What must hold, whatever the machine does: the gate passes on no byte, in either direction, at or after
//! [`Upstream::until`].

mod accept;
mod connection;
mod drain;
mod gate;
mod port;
mod proxy_protocol;
mod relay;
mod session;
mod stats;
mod upstream;

pub use gate::{Gate, GateOptions};
pub use port::Port;
pub use stats::{ConnectionSlot, Counters, GateStats, add};
pub use upstream::Upstream;
