//! The leader's part of a node: it observes, plans and acts.
//!
//! The problem: decisions must be fast, and an action must never run before the decision that permits it is
//! committed, even if the leader dies or sleeps between the two. The idea: one loop, woken by news and never
//! by polling. It plans each group from scratch, proposes the commands and performs the actions. An action
//! runs only while the leader holds its quorum lease and the committed state permits the action's epoch.
//!
//! This module must not contain rules: those are in `primacy_core::plan`.

mod actions;
mod backlog;
mod cluster_view;
pub(crate) mod fault;
mod journal;
mod placement;
mod round;
mod starts;
mod verdicts;

pub(crate) use cluster_view::{ClusterView, Granted, LeaseAsk};

pub(crate) use placement::place_leader;
pub(crate) use round::{Lead, voters};
