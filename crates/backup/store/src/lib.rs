//! The backup of a Redis group in a directory or a bucket (ADR 0102).
//!
//! The problem: a store may be immutable, two nodes may write at once, and any object may be lost or changed. The idea:
//! each object is written once, under a name that says which bytes of which replication stream it holds. So the names
//! alone give the [`Catalogue`]. The encryption covers the name, so an object that opens is what its name says.
//!
//! This crate must not know servers, nodes or the state of a cluster.

mod backup;
mod catalogue;
mod commands;
mod continuation;
mod damage;
mod error;
mod family;
mod find;
mod format;
mod keys;
mod moment;
mod prune;
mod read;
mod routes;
mod store;
mod verify;
mod write;

use commands::{Command, Visitor};
use format::names::Chain;

pub use backup::{Backup, Objects};
pub use catalogue::{Branch, Catalogue, Window};
pub use commands::{Commands, Malformed};
pub use continuation::Stretch;
pub use damage::Damage;
pub use error::{Error, Fault, Result};
pub use family::{FamilyKey, OtherHistory};
pub use find::{EMPTY_DUMP_BYTES, Found, Matches, Search, Subject};
pub use format::{
    Base, BaseInfo, Mark, OBJECT_BYTES_MAX, PAYLOAD_BYTES_MAX, Segment, ServerVersion, ShardSlots, SlotLog,
    Timing, buffer_capacity,
};
pub use keys::{KeyId, Keys};
pub use moment::Point;
pub use prune::Pruned;
pub use read::{Pieces, Provenance, SLOTS_KNOWN_AFTER};
pub use routes::Plan;
pub use store::{
    Entry, Location, Medium, MediumResult, Memory, PATIENCE, Passing, SHARING_HINT, Store, Versions,
    inherit_rights,
};
pub use verify::Verified;
pub use write::{BaseWriter, ChainWriter, Cut, Sealed, stamp};
