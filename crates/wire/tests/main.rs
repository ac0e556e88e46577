//! The conversions between messages and core's types.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod malformed;
mod refusals;
mod round_trip;
mod strategy;
