//! The client, against mock nodes.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod calls;
mod mock;
mod watches;
mod writes;
