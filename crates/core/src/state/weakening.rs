//! Which changes of a group's keys protect its data less.

use crate::{
    BackupSpec, Durability, Entrance, FailoverMode, FencePolicy, GroupKind, GroupSpec, KafkaSpec, LagBudget,
    MemberSpec, MirrorEngine, MirrorSpec, OnNoSite, RedisSpec, Rejoin,
};

impl GroupSpec {
    /// The keys by which `next` protects the data less than this configuration.
    pub fn weakened_by(&self, next: &GroupSpec) -> Vec<&'static str> {
        let stays = |m: &MemberSpec| {
            next.member(&m.name).is_some_and(|n| {
                (n.addresses(), &n.site) == (m.addresses(), &m.site) && (n.priority > 0 || m.priority == 0)
            })
        };
        let mut keys = vec![
            ("approvals", self.policy.needs_approval && !next.policy.needs_approval),
            ("failover", (self.failover, next.failover) == (FailoverMode::Manual, FailoverMode::Automatic)),
            ("down_after", next.down_after_ms < self.down_after_ms),
        ];
        let members = ("member", !self.members.iter().all(stays));
        match &self.kind {
            GroupKind::Redis(redis) => {
                keys.extend(next.redis().into_iter().flat_map(|next| redis.weakened_by(next)));
                keys.extend([("sentinel_name", self.sentinel_name() != next.sentinel_name()), members]);
                keys.extend(backup_keys(self.backup(), next.backup()));
            }
            GroupKind::Endpoint => keys.push(members),
            GroupKind::Kafka(kafka) => {
                keys.extend([("durability", reach(next.durability()) < reach(kafka.durability)), members]);
                keys.extend(next.kafka().into_iter().flat_map(|next| kafka.weakened_by(next)));
                keys.extend(
                    next.mirror().into_iter().flat_map(|next| weaker_mirror_keys(&kafka.mirror, next)),
                );
            }
        }
        keys.into_iter().filter_map(|(key, is_weaker)| is_weaker.then_some(key)).collect()
    }
}

fn reach(durability: Durability) -> u8 {
    match durability {
        Durability::Async => 0,
        Durability::Local => 1,
        Durability::Site => 2,
    }
}

/// A new store or key lets other people read the data. A longer retention keeps data that had to be deleted.
fn backup_keys(present: Option<&BackupSpec>, next: Option<&BackupSpec>) -> Vec<(&'static str, bool)> {
    let Some((present, next)) = present.zip(next) else { return vec![("backup_store", present != next)] };
    let pause_ms = |spec: &BackupSpec| spec.test_every_ms.unwrap_or(u64::MAX);
    vec![
        ("backup_store", present.store != next.store),
        ("backup_key", present.key != next.key),
        ("backup_retention", present.retention_ms != next.retention_ms),
        ("backup_test", pause_ms(next) > pause_ms(present)),
    ]
}

impl RedisSpec {
    fn weakened_by(&self, next: &RedisSpec) -> [(&'static str, bool); 9] {
        [
            ("entrance", (self.entrance, next.entrance) == (Entrance::Direct, Entrance::Gate)),
            ("max_loss", !next.max_loss.is_within(self.max_loss)),
            ("fence", (self.fence, next.fence) == (FencePolicy::Witness, FencePolicy::None)),
            ("tail_max", next.tail_max_bytes < self.tail_max_bytes),
            ("may_kill", next.may_kill && !self.may_kill),
            ("busy_max", next.busy_max_ms < self.busy_max_ms),
            ("durability", reach(next.durability) < reach(self.durability)),
            ("on_no_site", (self.on_no_site, next.on_no_site) == (OnNoSite::Refuse, OnNoSite::Degrade)),
            ("announce", self.announced != next.announced),
        ]
    }
}

impl KafkaSpec {
    fn weakened_by(&self, next: &KafkaSpec) -> [(&'static str, bool); 3] {
        let has_fewer =
            self.holds_every_record() || !self.site_topics.iter().all(|p| next.site_topics.contains(p));
        let waits = self.durability == Durability::Site || self.enforce_lag;
        [
            ("site_topics", has_fewer && !next.site_topics.is_empty()),
            (
                "on_no_site",
                waits && (self.on_no_site, next.on_no_site) == (OnNoSite::Refuse, OnNoSite::Degrade),
            ),
            ("enforce_lag", self.enforce_lag && !next.enforce_lag && !next.holds_every_record()),
        ]
    }
}

fn weaker_mirror_keys(present: &MirrorSpec, next: &MirrorSpec) -> [(&'static str, bool); 8] {
    let is_within = match (present.max_lag, next.max_lag) {
        (LagBudget::Any, _) | (_, LagBudget::Records(0)) | (LagBudget::Auto, LagBudget::Auto) => true,
        (LagBudget::Records(a), LagBudget::Records(b)) | (LagBudget::Ms(a), LagBudget::Ms(b)) => b <= a,
        (LagBudget::Auto | LagBudget::Records(_) | LagBudget::Ms(_), _) => false,
    };
    let rate = |mirror: &MirrorSpec| mirror.rate_max_bytes.unwrap_or(u64::MAX);
    [
        ("max_lag", !is_within),
        ("mirror", (present.engine, next.engine) == (MirrorEngine::Builtin, MirrorEngine::External)),
        ("mirror_rate", rate(next) < rate(present)),
        ("topics", !present.topics.iter().all(|pattern| next.topics.contains(pattern))),
        (
            "exclude_topics",
            !next.exclude_topics.iter().all(|pattern| present.exclude_topics.contains(pattern)),
        ),
        ("groups", !present.groups.iter().all(|pattern| next.groups.contains(pattern))),
        ("entrance", (present.entrance, next.entrance) == (Entrance::Gate, Entrance::Direct)),
        ("rejoin", (present.rejoin, next.rejoin) == (Rejoin::Whole, Rejoin::Recent)),
    ]
}
