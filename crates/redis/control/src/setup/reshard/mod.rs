//! Moves slots and their keys between the primaries of a Redis Cluster, and mends what an interrupted move has left.
//!
//! The problem: `redis-cli --cluster` asks every server that gossip names. So it waits for lost servers, and believes
//! former primaries. The idea: speak only to the committed primaries, over connections that are never opened again.
//! The [`Plan`] follows from their tables alone, so a new run goes on where an interrupted one has ended.
//!
//! This module must not know the nodes. The caller names the primaries, and stops when one of them is replaced.

mod keys;
mod plan;
mod primary;
mod slots;

pub use keys::{OnConflict, Transfer};
pub use plan::{Goal, Plan, ShardSlots, Step, Work};
pub use primary::ShardPrimary;

use primacy_core::Slots;

/// Why a resharding stops. No key is lost by that, but slots may stay open.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReshardError {
    /// A primary does not accept the operator's login.
    #[error("{0}")]
    Login(String),
    /// A primary does not answer, or refuses a command.
    #[error("{0}")]
    Server(String),
    /// `MIGRATE` has had no answer from its target.
    #[error("{0}")]
    Target(String),
    /// Two shards have different values for these keys.
    #[error("{0}")]
    Conflict(String),
}

fn numbers(slots: &Slots) -> impl Iterator<Item = u16> + '_ {
    slots.ranges().flatten()
}

fn set_of(numbers: impl IntoIterator<Item = u16>) -> Slots {
    numbers.into_iter().map(|slot| slot..=slot).collect()
}
