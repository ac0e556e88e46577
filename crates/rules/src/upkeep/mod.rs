//! What keeps a group fit: backups, restores, the tables of a Redis Cluster, and the archive.
//!
//! No choice of a primary depends on this layer.

pub mod archive;
pub mod backup;
pub mod restore;
pub mod sentinel_gate;
pub mod tables;
