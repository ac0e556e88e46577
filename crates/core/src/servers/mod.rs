//! What the nodes keep right on each Redis server: its settings, its users, and the addresses that it knows.
//!
//! `primacy-redis` reads and writes these. No choice of a primary depends on this layer.

pub mod address_book;
pub mod stray_writers;
pub mod tables;
pub mod tuning;
pub mod users;
