//! Who may write: verdicts, plans, checks and leases. These rules guard the one writer.
//!
//! This layer must not know backups, users, or what people are told.

pub mod approval;
pub mod check;
pub mod detect;
pub mod hindrances;
pub mod lease;
pub mod lost_sites;
pub mod placement;
pub mod plan;
pub mod shards;
pub mod short_leases;
pub mod stale_replicas;
pub mod standby_confirmation;
pub mod sync_standby;
pub mod transaction_boundary;
pub mod writes;
