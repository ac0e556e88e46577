//! Helpers that several tests share.

use primacy_core::{
    Entrance, FailoverMode, GapPolicy, GroupKind, GroupName, GroupSpec, KafkaSpec, LagBudget, MaxLoss,
    MemberSpec, MirrorEngine, MirrorSpec, Policy, RedisSpec, Rejoin,
};

/// A group with the defaults of a configuration.
pub(crate) fn group(name: GroupName, kind: GroupKind, members: Vec<MemberSpec>) -> GroupSpec {
    GroupSpec {
        name,
        kind,
        failover: FailoverMode::Automatic,
        down_after_ms: 1_000,
        members,
        policy: Policy::default(),
    }
}

/// With a budget in bytes.
pub(crate) fn redis() -> GroupKind {
    // Each test switches on the rules that it is about.
    GroupKind::Redis(RedisSpec {
        max_loss: MaxLoss::Bytes(1 << 20),
        durability: primacy_core::Durability::Local,
        users: primacy_core::UserPolicy::Compare,
        rewinds: false,
        ..RedisSpec::default()
    })
}

/// Behind gates. A failover may lose ten records.
pub(crate) fn kafka() -> GroupKind {
    let mirror = MirrorSpec {
        engine: MirrorEngine::Builtin,
        topics: vec![".*".to_owned()],
        groups: vec![".*".to_owned()],
        rate_max_bytes: None,
        gaps: GapPolicy::Translate,
        exclude_topics: vec![],
        delete_after_ms: MirrorSpec::DELETE_AFTER_MS,
        max_lag: LagBudget::Records(10),
        entrance: Entrance::Gate,
        rejoin: Rejoin::Whole,
    };
    GroupKind::Kafka(KafkaSpec::local(mirror))
}

/// The keys of a Redis group.
pub(crate) trait RedisKeys {
    fn keys(&mut self) -> &mut RedisSpec;
}

impl RedisKeys for GroupSpec {
    fn keys(&mut self) -> &mut RedisSpec {
        self.redis_mut().unwrap()
    }
}
