//! The runtime seam: the one interface between Primacy and its environment. It covers clocks, tasks, timers,
//! random numbers and the network.
//!
//! The problem: the control loop and consensus must run on tokio in production, and unchanged in a simulation
//! that controls time, the order of tasks and random numbers. The idea: free functions that call the
//! [`Backend`] installed on this thread, or tokio when there is none. Code above this crate calls these
//! functions and never tokio's clock, timers, `spawn` or sockets. Its `select!`s are `biased`, and it shares
//! changing values through [`watch`], which wakes tasks in a fixed order.
//!
//! This crate must not know what runs on it: no Raft, no gRPC, no Redis.

mod backend;
mod backoff;
mod disk;
mod inbox;
mod listener;
pub mod names;
mod network;
mod socket;
mod task;
mod time;
pub mod watch;

pub use backend::{Backend, Installed, Job, install};
pub use backoff::Backoff;
pub use disk::free_disk_bytes;
pub use inbox::Inbox;
pub use listener::{BackendListener, Listener, listen};
pub use names::addresses_of;
pub use network::{Stream, connect, connect_with_inbox, open_socket};
pub use socket::{BackendSocket, DetachedSocket, ReadHalf, Socket, Unsent, WriteHalf};
pub use task::{Cancelled, Task, blocking, cores, is_simulated, spawn, yield_now};
pub use time::{
    Elapsed, FIRST_MOMENT, Interval, SLOT, Sleep, Timeout, interval, now, sleep, sleep_until, slot_within,
    tick_of, timeout, timeout_at, wall,
};

/// 64 random bits. In a simulation they come from its seed.
pub fn random_u64() -> u64 {
    backend::with(|installed| installed.map_or_else(rand::random, Backend::random_u64))
}
