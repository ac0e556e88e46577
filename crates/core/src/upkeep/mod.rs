//! What keeps a group fit: users, addresses, backups and the archive.
//!
//! No choice of a primary depends on this layer.

pub mod address_book;
pub mod archive;
pub mod backup;
pub mod restore;
pub mod sentinel_gate;
pub mod stray_writers;
pub mod tables;
pub mod users;
