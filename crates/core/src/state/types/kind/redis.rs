//! The keys of a Redis group.

use crate::{Address, BackupSpec, Entrance, GroupName, MaxLoss, MemberName};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The keys of `[[redis]]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RedisSpec {
    /// The largest loss that an automatic failover may cause.
    pub max_loss: MaxLoss,
    /// What must be proven before a promotion.
    pub fence: FencePolicy,
    /// How many bytes of the replication stream a witness keeps.
    pub tail_max_bytes: u64,
    /// Whether a node may kill a primary on its own host that does not answer.
    pub may_kill: bool,
    /// Whether a member that has diverged is repaired, instead of taking a full copy.
    pub rewinds: bool,
    /// Milliseconds that one command of a primary may take before the leader acts.
    pub busy_max_ms: u64,
    /// When gates pass on the replies to writes.
    pub durability: Durability,
    /// What gates do while no other site can keep the stream.
    pub on_no_site: OnNoSite,
    /// Whether all its clients use gates: see `primacy_rules::decide::short_leases`.
    pub entrance: Entrance,
    /// The addresses that clients of Sentinel are told, where those differ from the members' own.
    pub announced: BTreeMap<MemberName, Address>,
    /// The name that clients of Sentinel ask for, where it is not the name of the group.
    pub sentinel_name: Option<String>,
    /// What the leader does about the users of applications.
    pub users: UserPolicy,
    /// The backup of the group, if it has one.
    pub backup: Option<BackupSpec>,
    /// Set if the members are one shard of a Redis Cluster: see `primacy_rules::decide::shards`.
    pub shard: Option<Shard>,
}

/// The place of a group in a Redis Cluster. The name of the group is `CLUSTER-NUMBER`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shard {
    /// The name of the Redis Cluster. No group has it.
    pub cluster: GroupName,
    /// Gates derive the shard's port from it.
    pub number: u16,
}

impl Shard {
    /// The numbers that a shard may have.
    pub const NUMBERS: RangeInclusive<u16> = 1..=1_024;

    /// The Redis Cluster of which a group with this name would be a shard.
    pub fn cluster_in(group: &GroupName) -> Option<GroupName> {
        let (cluster, number) = group.as_str().rsplit_once('-')?;
        number.parse().ok().filter(|number| Self::NUMBERS.contains(number)).and(cluster.parse().ok())
    }
}

/// The defaults of groups.toml. `rewinds` and `durability` yield to the keys that exclude them.
impl Default for RedisSpec {
    fn default() -> RedisSpec {
        RedisSpec {
            max_loss: MaxLoss::Auto,
            fence: FencePolicy::Witness,
            tail_max_bytes: 64 << 20,
            may_kill: false,
            rewinds: true,
            busy_max_ms: 10_000,
            durability: Durability::Site,
            on_no_site: OnNoSite::Refuse,
            entrance: Entrance::Direct,
            announced: BTreeMap::new(),
            sentinel_name: None,
            users: UserPolicy::Copy,
            backup: None,
            shard: None,
        }
    }
}

/// What the leader does about the users of applications, which Redis does not replicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserPolicy {
    /// The leader reports where the users of the members differ.
    Compare,
    /// The leader also keeps the users equal to those of the primary: see [`crate::servers::users`].
    Copy,
}

impl UserPolicy {
    /// The word in configuration files.
    pub fn word(self) -> &'static str {
        match self {
            UserPolicy::Compare => "compare",
            UserPolicy::Copy => "copy",
        }
    }
}

/// What must be proven before another member is promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FencePolicy {
    /// A proof that the old primary accepts no more writes.
    Witness,
    /// Nothing: a silent primary is replaced, as Sentinel does. Then two members may accept writes.
    None,
}

/// When a gate passes on the reply to a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// At once.
    Async,
    /// When the witness has the stream that covers it.
    Local,
    /// When a node at another site has it too.
    Site,
}

impl Durability {
    /// The word in configuration files and JSON.
    pub fn word(self) -> &'static str {
        match self {
            Durability::Async => "async",
            Durability::Local => "local",
            Durability::Site => "site",
        }
    }
}

/// What a gate with `durability = "site"` does while no other site can keep the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnNoSite {
    /// Replies wait, then the gate closes.
    Refuse,
    /// The gate goes on as with `durability = "local"`, and the status reports that.
    Degrade,
}
