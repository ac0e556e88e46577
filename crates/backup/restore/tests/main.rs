//! Restores of what real servers have written: Redis 7.0, Redis 8 and Valkey 9.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stderr, unreachable_pub)]

mod common;
mod in_place;
mod into;
mod large;
mod slow_store;
mod traps;
