//! The state of Primacy: which member of a group is primary, under which epoch, and what the nodes observe.
//!
//! The problem: several nodes must reach the same state from the same log. The idea: everything here is a pure
//! function. The leader's rules are in `primacy-rules`, above this crate, so a change of a rule rebuilds little.
//!
//! Each layer imports only from those above it:
//!
//! | layer | content |
//! |---|---|
//! | [`state`] | what is committed, and how a command changes it |
//! | [`view`] | what the nodes observe |
//! | [`servers`] | what the nodes keep right on each Redis server |
//!
//! This crate must not know IO, clocks, randomness or async. Time is an argument, maps are ordered.

pub mod servers;
pub mod state;
pub mod view;

pub use state::apply::{Rejected, State};
pub use state::types::*;
