//! The program, without a deployment.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod backup;
mod certificates;
mod help;
mod live;
mod reference;
mod usage;
