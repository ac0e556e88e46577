//! The functions that get hostile input: every parser and listener that reads from a network or a file.
//!
//! `cargo test` calls each with hundreds of damaged inputs or more. `cargo fuzz` (in `fuzzer/`, started by
//! hand) searches for worse ones without a time limit. Parsers that are private to their crate have property
//! tests there.

mod backup;
mod configuration;
mod kafka;
mod messages;
mod records;
mod redis;
mod redis_gate;
mod resp;
mod sentinel;

pub use backup::backup;
pub use configuration::configuration;
pub use kafka::{kafka_batch, kafka_gate};
pub use messages::messages;
pub use records::records;
pub use redis::redis;
pub use redis_gate::redis_gate;
pub use resp::resp;
pub use sentinel::sentinel;
