//! Kafka: connections to brokers, the requests that Primacy sends, and record batches as bytes.
//!
//! The problem: client libraries hide batches, producer ids and single brokers, but mirrors, gates and probes
//! need them. The idea: speak the protocol directly, with a deadline for each request and a limit for each response.
//!
//! An `async fn` is compiled again in each crate that awaits it. So large functions return boxed futures, unless they
//! run for each batch.
//!
//! This crate must not know which cluster should be active, nor how records are copied.

mod access;
pub mod batch;
pub mod calls;
pub mod handover;
pub mod hold;
pub mod link;
mod pattern;
pub mod probe;
pub mod progress;
pub mod wire;

pub use access::{ClusterAccess, Mechanism, Sasl, Security};
pub use batch::{MARK_BYTES, hide_fillers, may_have_fillers};
pub use link::{ActiveCluster, Cluster, Continuity, LinkError};
pub use pattern::{OWN_PREFIX, PatternError, Patterns, common_name, is_internal};
pub use probe::{ClusterAnswer, ClusterProbe};
