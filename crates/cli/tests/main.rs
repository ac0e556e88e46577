//! The program, without a deployment.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod backup;
mod certificates;
mod dry_run;
mod help;
mod live;
mod manual;
mod reference;
mod usage;
