//! The witness with real servers: when it counts, what it keeps, how it ends, and which replicas may read its
//! tail.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

#[path = "../common/mod.rs"]
mod common;
mod copy;
mod history;
mod parts;
mod rescue;
mod tls;
mod write_access;
