//! The leader's part of a node: it observes, plans and acts.
//!
//! The problem: decisions must be fast, and an action must never run before the decision that permits it is
//! committed, even if the leader dies or sleeps between the two. The idea: one loop, woken by news and never
//! by polling. It plans each group from scratch, proposes the commands and performs the actions. An action
//! runs only while the leader holds its quorum lease and the committed state permits the action's epoch.
//!
//! This module must not contain rules: those are in `plan`, `run` and `record` of `primacy_core`.

mod actions;
mod backlog;
mod event_log;
pub mod fault;
mod losses;
mod placement;
mod recovery;
mod round;
mod series;
mod starts;
pub(crate) mod stray_writers;
pub(crate) mod tables;
mod verdicts;

pub(crate) use placement::place_leader;
pub use recovery::Recovery;
pub(crate) use round::Lead;
