//! What keeps a group fit: backups, restores, the tables of a Redis Cluster, the archive and the cluster version.
//!
//! No choice of a primary depends on this layer.

pub mod archive;
pub mod backup;
pub mod cluster_version;
pub mod restore;
pub mod sentinel_gate;
pub mod tables;
