//! Which node records the backup of a group, from which standby, and how well that goes.
//!
//! The problem: a backup must outlive its node, its standby and the leader. The idea: each node that has the store reports
//! to the leader, and gets an [`Order`] in return. Two recorders do no harm, so a node records until it is told to
//! stop. Only the node with the lease deletes objects and runs tests.
//!
//! No rule about the primary may depend on this module.

mod clock;
mod lease;
mod record;
mod source;
mod status;

pub(crate) use clock::CLOCK_OFF_MS;
pub use clock::clock_ahead_ms;
pub use lease::{Order, order};
pub(crate) use record::record;
pub use source::{lineages, sources};
pub use status::{BackupStatus, is_test_due, last_test, may_prune};
pub(crate) use status::{GroupBackup, Pace};
