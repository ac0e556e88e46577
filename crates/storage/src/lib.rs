//! Stores the Raft log, the votes and the snapshots of one node durably.
//!
//! The problem: everything that this node has acknowledged must survive any crash, and a damaged log must
//! never pass for a complete one. The idea: openraft's storage traits on append-only files, with one
//! fdatasync before each acknowledgement. Each entry names the checksum of the entry before it, and the state
//! that is written with the entries names both ends. A watermark file holds the number of the last
//! acknowledged batch. sled holds a copy of the entries by index, for followers that lag; the copy is built
//! again at each start. A simulation replaces the files by its own [`Disk`].
//!
//! This crate must not know what commands mean: it stores them as bytes. Start with [`open`].

mod database;
mod disk;
mod engine;
mod error;
mod files;
mod format_1;
mod log;
mod open;
mod owner;
#[cfg(test)]
mod power_cut;
mod proposal;
mod record;
mod seam;
mod segments;
mod snapshot;
mod type_config;

pub use disk::{Disk, DiskReader, Found, MountedDisk, SnapshotDisk, Wait, open_on};
pub use error::StorageError;
pub use log::{LogReader, LogStore};
pub use open::{Store, open};
pub use owner::{node_of, renumber};
pub use proposal::{EncodedCommand, Proposal};
pub use record::read_as_every_record;
pub use seam::{SeamInstant, SeamRng, SeamRuntime, SeamWatch, SeamWatchReceiver, SeamWatchSender};
pub use snapshot::SnapshotStore;
pub use type_config::{
    ApplyResult, Entry, LogId, Membership, NodeInfo, Payload, SnapshotMeta, StoredMembership, TypeConfig,
    Vote, log_id,
};
