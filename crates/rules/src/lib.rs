//! The rules of Primacy: what must happen next in a group, and what people are told about it.
//!
//! The problem: a leader that dies half-way must be replaced by one that goes on where it stopped. The idea: each
//! rule is a pure function of the state and the view of `primacy-core`. The node runs these functions, and performs
//! what they return.
//!
//! Each layer imports only from those above it:
//!
//! | layer | content |
//! |---|---|
//! | [`decide`] | who may write |
//! | [`upkeep`] | what keeps a group fit |
//! | [`report`] | what people are told |
//!
//! This crate must not know IO, clocks, randomness or async. Time is an argument, maps are ordered.

pub mod decide;
pub mod report;
pub mod upkeep;
