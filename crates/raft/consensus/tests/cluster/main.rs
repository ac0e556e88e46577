//! Whole nodes on this machine, connected by gRPC over loopback or by a network in memory that can be cut.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::unnecessary_wraps)]

mod copies;
mod founding;
mod leadership;
mod membership;
mod mesh;
mod partitions;
mod refound;
mod restart;
mod slow_line;
mod succession;
mod support;
mod versions;
mod wire;
