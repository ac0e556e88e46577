//! The gate that reads commands, before real servers. The tests take the steps of the leader.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod client;
mod cluster;
mod departed;
mod failover;
mod handles;
mod held;
mod memory;
mod reads;
mod resend;
mod same_bytes;
mod scene;
mod server_rules;
mod sharing;
mod subscribers;
mod switchover;
