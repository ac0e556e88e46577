//! Nodes in one process.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod archive;
mod cluster;
mod directory;
mod support;
