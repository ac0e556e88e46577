//! Servers in cluster mode, whose group is one shard of a Redis Cluster (ADR 0109).
//!
//! The problem: gossip gives such a server its role and its upstream, whichever server has the data. The idea: gossip may point a
//! server anywhere, but data flows only with a login that an action has given, and that is valid at one member.

pub(crate) mod bus;
mod reading;
mod shards;
mod topology;

pub(crate) use reading::TableReading;
pub(crate) use shards::{ShardMember, Shards};
pub use topology::{ClusterNode, Topology};

use crate::link::logins::{DEFAULT_DENIED, PROBE_KEY, SHARD_DENIED, join_user};
use crate::link::reply::{self, Refusal};
use primacy_core::{GroupSpec, MemberName, REPLICATION_USER_PREFIX};
use redis::Value;

/// How the members of a group run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Plain,
    Cluster,
}

impl Mode {
    pub(crate) fn of(spec: &GroupSpec) -> Mode {
        if spec.shard().is_some() { Mode::Cluster } else { Mode::Plain }
    }

    /// The name of a user on the member `at`. The rules know each user by one name for all members.
    pub(crate) fn user_at(self, name: &str, at: &MemberName) -> String {
        match self {
            Mode::Cluster if name.starts_with(REPLICATION_USER_PREFIX) => join_user(name, at),
            Mode::Cluster | Mode::Plain => name.to_owned(),
        }
    }

    /// The rules for a user of applications that has all rights, from Redis 7.0 on.
    pub(crate) fn denied(self) -> String {
        match self {
            Mode::Plain => DEFAULT_DENIED.to_owned(),
            Mode::Cluster => format!("{DEFAULT_DENIED} {SHARD_DENIED}"),
        }
    }

    /// A write that changes nothing and is not replicated. In cluster mode a key might belong to another shard.
    pub(crate) fn probe_write(self) -> &'static [&'static str] {
        match self {
            Mode::Plain => &["DEL", PROBE_KEY],
            // No library can have this name.
            Mode::Cluster => &["FUNCTION", "DELETE", PROBE_KEY],
        }
    }
}

/// Whether a server with this `redis_version` has `CLUSTER MIGRATION`. Valkey reports 7.2 there.
pub(crate) fn has_atomic_migration(redis_version: &str) -> bool {
    redis_version.split('.').map(|number| number.parse().unwrap_or(0_u32)).ge([8, 4])
}

/// Why a server has not run [`Mode::probe_write`].
pub(crate) fn write_refusal(answer: &Value) -> Option<Refusal> {
    reply::refusal(answer).filter(|refused| refused.line != "ERR Library not found")
}
