//! The testbed itself.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod deployment;
mod kafka;
mod load;
mod process;
mod redis_server;
