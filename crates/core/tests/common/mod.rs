//! Helpers that several tests share.

use primacy_core::{
    Durability, FailoverMode, FencePolicy, GroupKind, GroupName, GroupSpec, MaxLoss, MemberSpec, OnNoSite,
};

/// A group with the defaults of a configuration.
pub(crate) fn group(name: GroupName, kind: GroupKind, members: Vec<MemberSpec>) -> GroupSpec {
    GroupSpec {
        name,
        kind,
        failover: FailoverMode::Automatic,
        down_after_ms: 1_000,
        max_loss: MaxLoss::Bytes(1 << 20),
        fence: FencePolicy::Witness,
        tail_max_bytes: 64 << 20,
        may_kill: false,
        busy_max_ms: GroupSpec::BUSY_MAX_MS,
        durability: Durability::Local,
        on_no_site: OnNoSite::Refuse,
        mirror: None,
        members,
        policy: primacy_core::Policy::default(),
    }
}
