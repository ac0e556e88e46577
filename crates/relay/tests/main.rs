//! The gate, on real sockets.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod common;
mod frozen;
mod held;
mod idle;
mod redis;
mod relay;
mod switch;
mod upstream;
