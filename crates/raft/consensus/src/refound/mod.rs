//! Founds a cluster anew from one survivor, and keeps the former nodes out of it (ADR 0072).
//!
//! The problem: without a majority Raft commits nothing, not even a smaller membership. And the lost nodes may come
//! back with their logs and their votes. The idea: the stopped survivor gets a snapshot in which it is the only voter.
//! Each request between nodes names the log index of that snapshot, so that two foundings never mix.

pub(crate) mod shut_out;
mod survey;
mod survivor;

pub use survey::{NodeFinding, SurveyedNode};
pub use survivor::{RefoundError, Survivor};
