//! The testbed itself.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod kafka;
mod load;
mod redis_server;
