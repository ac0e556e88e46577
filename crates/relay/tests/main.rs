//! The gate, on real sockets.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod common;
mod frozen;
mod idle;
mod relay;
mod upstream;
