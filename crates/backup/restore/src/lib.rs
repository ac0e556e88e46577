//! Restores the backup of a Redis group: into a server, as files, or in place (ADR 0104).
//!
//! The problem: a primary that runs old commands judges their keys by today's clock, and builds other data. The idea: only
//! a replica, or a server that loads its append-only file, ever runs the stream. A server that must stay primary gets
//! copies of the finished keys from a scratch server.
//!
//! This crate must not know the state of a cluster, or who may restore.

mod batches;
mod commands;
mod compare;
mod connection;
mod copy;
mod error;
mod feed;
mod files;
mod fit;
mod in_place;
mod into_server;
mod keyspace;
mod large;
mod later;
mod marks;
mod moment;
mod progress;
mod proof;
mod recipe;
mod scratch;
mod shard;

pub use connection::Endpoint;
pub use copy::{KeyCount, Selection};
pub use error::{Check, Error};
pub use files::{check_directory, into_files, write_slots};
pub use in_place::{Cluster, InPlace, Members, RestoreId, RestoreOutcome, Undo, abandon, forget};
pub use into_server::{IntoOptions, into_server, rehearse_into};
pub use later::{LaterWrites, later_writes, set_aside, shared_database};
pub use moment::Moment;
pub use progress::{Phase, Progress, Step};
pub use proof::{Proof, prove};
pub use recipe::Recipe;
pub use scratch::{Scratch, rehearse};
pub use shard::has_later_imports;

/// What a restore does with data that is in its way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Existing {
    /// The restore is refused, and the data stays.
    #[default]
    Keep,
    /// The restore replaces the data.
    Overwrite,
}

/// The name of each connection, and of the user that writes to a member.
const NAME: &str = "primacy-restore";

/// 40 random hexadecimal digits: a password, or a replication id.
fn random_id() -> String {
    let [a, b, c] = [(); 3].map(|()| primacy_runtime::random_u64());
    format!("{a:016x}{b:016x}{:08x}", c as u32)
}
