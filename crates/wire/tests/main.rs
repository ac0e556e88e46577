//! The conversions between messages and core's types.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod journal;
mod malformed;
mod refusals;
mod round_trip;
mod strategy;
