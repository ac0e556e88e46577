//! Switchover and failover of a Redis group by an operator.

mod differences;
mod failover;
mod shard;
mod switchover;

pub(crate) use failover::failover;
pub(crate) use switchover::switchover;
