//! The types that the rules share with the crates for IO: names, times, addresses, identities and losses.
//!
//! The state in `primacy-core` changes often, and every crate above them is then built again. A crate that needs only
//! these types depends on this one instead. `primacy-core` exports them too.
//!
//! This crate must not know the state of a cluster, IO, clocks or randomness.

mod access;
mod address;
mod execution;
mod hex;
mod kafka;
mod lineage;
mod loss;
mod max_loss;
mod name;
mod ordered;
mod slots;
pub mod text;
mod time;

pub use access::{AccessRole, Grant, GroupPattern, GroupPatternError, Identity, IdentityError, Scope, Token};
pub use address::{Address, AddressError, HostPort};
pub use execution::Execution;
pub use hex::{hex, sha256_hex};
pub use kafka::*;
pub use lineage::{Lineage, Position};
pub use loss::{Loss, LossBudget, LossBudgetError, Precision};
pub use max_loss::{Estimate, LossTime, MaxLoss, MaxLossError};
pub use name::{Epoch, GroupName, MemberName, NameError, NodeId, Revision, SiteName, Term};
pub use ordered::{CollectOrdered, Ordered};
pub use slots::Slots;
pub use time::{Moment, WallTime};
