//! Kafka: connections to brokers, and the mirror that copies the active cluster to a standby.
//!
//! The problem: a failover of Kafka is worthless when the standby lacks records or numbers them differently.
//! The idea: a mirror copies whole record batches from the active cluster to a standby. It checks the offset
//! of every acknowledgement, so that each record has the same offset on both clusters. It also copies topics,
//! their configurations and the offsets of consumer groups. Its lag says at every moment what a failover
//! would lose.
//!
//! This crate must not know which cluster should be active, nor how that is decided. A node gives it source
//! and target, and it asks before each write whether it still may write.

mod access;
mod batch;
mod calls;
pub mod export;
pub mod external;
pub mod handover;
pub mod hold;
pub mod link;
pub mod mirror;
mod pattern;
pub mod probe;
mod rate;
mod wire;

pub use access::{ClusterAccess, Mechanism, Sasl, Security};
pub use batch::{MARK_BYTES, hide_fillers, may_have_fillers};
pub use link::{ActiveCluster, Cluster, Continuity, LinkError};
pub use mirror::{Authority, Deletions, Exports, Gaps, Mirror, MirrorPlan, MirrorStatus};
pub use pattern::{PatternError, Patterns, common_name, is_internal};
pub use probe::{ClusterAnswer, ClusterProbe};
pub use rate::RateLimit;
