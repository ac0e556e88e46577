//! The rules, in the simulator.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod defects;
mod seeds;
