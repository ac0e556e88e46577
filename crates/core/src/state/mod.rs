//! What is committed, and how a command changes it.
//!
//! This layer must not know what the nodes observe.

pub mod apply;
pub mod evacuated;
pub mod findings;
pub mod shared_clusters;
pub mod types;
mod weakening;
