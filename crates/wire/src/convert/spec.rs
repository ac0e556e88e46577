//! Converts the configuration of a group.
//!
//! The message has the keys of all kinds. Those that a kind lacks have fixed values.

use super::{chosen, each, each_parsed, mirror, optional, parsed, required, texts};
use crate::{WireError, v1};
use primacy_core::{
    CanaryMode, Durability, Entrance, FailoverMode, FencePolicy, GapPolicy, GroupKind, GroupSpec, KafkaSpec,
    LagBudget, LossBudget, MaxLoss, MemberSpec, MirrorEngine, MirrorSpec, OnNoSite, Policy, Probe, RedisSpec,
    Rejoin, UserPolicy,
};

/// The values of unset fields in records of earlier versions.
const TAIL_MAX_BYTES: u64 = 64 << 20;
const BUSY_MAX_MS: u64 = 10_000;

mirror!(MirrorEngine { Builtin, External });
mirror!(GapPolicy { Refuse, Fill, Translate });
mirror!(FailoverMode { Automatic, Manual });
mirror!(FencePolicy { Witness, None });
mirror!(Durability { Async, Local, Site });
mirror!(OnNoSite { Refuse, Degrade });
mirror!(CanaryMode { Off, Drills, Always });

/// A key that the kind of the group does not have, and that is set to something else than its fixed value. The
/// conversion drops such a key, so a request with one must be refused before.
pub fn foreign_key(spec: &v1::GroupSpec) -> Option<v1::Problem> {
    const NO_MEANING: &str = "it has no meaning for an endpoint";
    let (key, reason) = match spec.kind() {
        v1::GroupKind::Endpoint if spec.fence() != v1::FencePolicy::Witness => {
            ("fence", "gates always lead to an endpoint under a lease")
        }
        v1::GroupKind::Endpoint if spec.durability() != v1::Durability::Async => ("durability", NO_MEANING),
        v1::GroupKind::Endpoint if spec.may_kill => ("may_kill", NO_MEANING),
        v1::GroupKind::Endpoint | v1::GroupKind::Kafka if spec.backup.is_some() => {
            ("backup_store", "only Redis has backups")
        }
        v1::GroupKind::Endpoint | v1::GroupKind::Kafka if spec.shard.is_some() => {
            ("shard", "only Redis has shards")
        }
        v1::GroupKind::Endpoint
        | v1::GroupKind::Redis
        | v1::GroupKind::Kafka
        | v1::GroupKind::Unspecified => {
            return None;
        }
    };
    let kind = if spec.kind() == v1::GroupKind::Kafka { "kafka" } else { "endpoint" };
    let key = format!("{kind}.{}.{key}", spec.name);
    Some(v1::Problem { key, reason: reason.to_owned(), remedy: "remove the key".to_owned() })
}

impl From<&GroupKind> for v1::GroupKind {
    fn from(kind: &GroupKind) -> Self {
        match kind {
            GroupKind::Redis(_) => Self::Redis,
            GroupKind::Endpoint => Self::Endpoint,
            GroupKind::Kafka(_) => Self::Kafka,
        }
    }
}

impl From<&GroupSpec> for v1::GroupSpec {
    fn from(spec: &GroupSpec) -> Self {
        let former = |is_zero| LossBudget::Bytes(if is_zero { 0 } else { MaxLoss::FORMER_DEFAULT_BYTES });
        let (max_loss, max_loss_time) = match spec.max_loss() {
            MaxLoss::Auto => (former(false), Some(v1::TimeBudget { ms: None })),
            MaxLoss::Ms(ms) => (former(ms == 0), Some(v1::TimeBudget { ms: Some(ms) })),
            MaxLoss::Bytes(_) | MaxLoss::Any => (spec.max_loss().in_bytes(), None),
        };
        let redis = spec.redis();
        let announced = redis.into_iter().flat_map(|redis| &redis.announced);
        let announced = announced
            .map(|(member, at)| v1::Announced { member: member.to_string(), address: at.to_string() });
        let policy = v1::Policy {
            announced: announced.collect(),
            sentinel_name: redis.and_then(|redis| redis.sentinel_name.clone()),
            ..(&spec.policy).into()
        };
        Self {
            name: spec.name.as_str().to_owned(),
            kind: v1::GroupKind::from(&spec.kind).into(),
            failover: v1::FailoverMode::from(spec.failover).into(),
            down_after_ms: spec.down_after_ms,
            max_loss: Some((&max_loss).into()),
            max_loss_time,
            fence: v1::FencePolicy::from(spec.fence()).into(),
            tail_max_bytes: Some(spec.tail_max_bytes()),
            may_kill: spec.may_kill(),
            rewinds: spec.rewinds(),
            only_gate_clients: spec.has_only_gate_clients(),
            copies_users: spec.copies_users(),
            backup: spec.backup().cloned().map(Into::into),
            shard: spec.shard().map(Into::into),
            busy_max_ms: Some(redis.map_or(BUSY_MAX_MS, |redis| redis.busy_max_ms)),
            durability: Some(v1::Durability::from(spec.durability()).into()),
            on_no_site: Some(
                if spec.may_degrade() { v1::OnNoSite::Degrade } else { v1::OnNoSite::Refuse }.into(),
            ),
            members: spec.members.iter().map(Into::into).collect(),
            mirror: spec.kafka().map(Into::into),
            policy: Some(policy).filter(|policy| *policy != v1::Policy::default()),
        }
    }
}

impl TryFrom<v1::GroupSpec> for GroupSpec {
    type Error = WireError;

    fn try_from(spec: v1::GroupSpec) -> Result<Self, WireError> {
        let name = parsed(&spec.name, "name")?;
        let unknown =
            |_| WireError::new("kind", format!("{} is no value that this version knows", spec.kind));
        let kind = match v1::GroupKind::try_from(spec.kind).map_err(unknown)? {
            v1::GroupKind::Unspecified => return Err(WireError::missing("kind")),
            v1::GroupKind::Redis => GroupKind::Redis(redis(&spec)?),
            v1::GroupKind::Endpoint => GroupKind::Endpoint,
            v1::GroupKind::Kafka => GroupKind::Kafka(KafkaSpec {
                durability: durability(&spec)?.unwrap_or(Durability::Local),
                on_no_site: on_no_site(&spec)?,
                site_topics: spec.mirror.as_ref().map_or_default(|mirror| mirror.site_topics.clone()),
                enforce_lag: spec.mirror.as_ref().is_some_and(|mirror| mirror.enforce_lag),
                transaction_wait_ms: (spec.mirror.as_ref())
                    .and_then(|mirror| mirror.transaction_wait_ms)
                    .unwrap_or(KafkaSpec::TRANSACTION_WAIT_MS),
                drain_timeout_ms: (spec.mirror.as_ref())
                    .and_then(|mirror| mirror.drain_timeout_ms)
                    .unwrap_or(KafkaSpec::DRAIN_TIMEOUT_MS),
                mirror: required(spec.mirror, "mirror")?,
            }),
        };
        Ok(Self {
            name,
            kind,
            failover: chosen::<v1::FailoverMode, _>(spec.failover, "failover")?,
            down_after_ms: spec.down_after_ms,
            members: each(spec.members, "members")?,
            policy: optional(spec.policy, "policy")?.unwrap_or_default(),
        })
    }
}

fn redis(spec: &v1::GroupSpec) -> Result<RedisSpec, WireError> {
    let fence = chosen::<v1::FencePolicy, _>(spec.fence, "fence")?;
    let announced = spec.policy.iter().flat_map(|policy| &policy.announced);
    let announced = announced
        .map(|one| Ok((parsed(&one.member, "policy.member")?, parsed(&one.address, "policy.address")?)));
    Ok(RedisSpec {
        max_loss: match (spec.max_loss_time, required(spec.max_loss, "max_loss")?) {
            (Some(time), _) => time.ms.map_or(MaxLoss::Auto, MaxLoss::Ms),
            (None, LossBudget::Bytes(bytes)) => MaxLoss::Bytes(bytes),
            (None, LossBudget::Any) => MaxLoss::Any,
        },
        fence,
        tail_max_bytes: spec.tail_max_bytes.unwrap_or(TAIL_MAX_BYTES),
        may_kill: spec.may_kill,
        rewinds: spec.rewinds,
        entrance: if spec.only_gate_clients { Entrance::Gate } else { Entrance::Direct },
        users: if spec.copies_users { UserPolicy::Copy } else { UserPolicy::Compare },
        backup: spec.backup.clone().map(Into::into),
        shard: optional(spec.shard.clone(), "shard")?,
        busy_max_ms: spec.busy_max_ms.unwrap_or(BUSY_MAX_MS),
        durability: durability(spec)?.unwrap_or(match fence {
            FencePolicy::Witness => Durability::Local,
            FencePolicy::None => Durability::Async,
        }),
        on_no_site: on_no_site(spec)?,
        announced: announced.collect::<Result<_, WireError>>()?,
        sentinel_name: spec.policy.as_ref().and_then(|policy| policy.sentinel_name.clone()),
    })
}

fn on_no_site(spec: &v1::GroupSpec) -> Result<OnNoSite, WireError> {
    spec.on_no_site.map_or(Ok(OnNoSite::Refuse), |answer| chosen::<v1::OnNoSite, _>(answer, "on_no_site"))
}

fn durability(spec: &v1::GroupSpec) -> Result<Option<Durability>, WireError> {
    spec.durability.map(|durability| chosen::<v1::Durability, _>(durability, "durability")).transpose()
}

impl From<&Policy> for v1::Policy {
    fn from(policy: &Policy) -> Self {
        Self {
            needs_approval: policy.needs_approval,
            rto_ms: policy.rto_ms,
            rpo: policy.rpo.map(|rpo| rpo.to_string()),
            after: texts(&policy.after),
            priority: policy.priority,
            failback_ms: policy.failback_ms,
            canary: (policy.canary != CanaryMode::Off).then(|| v1::CanaryMode::from(policy.canary).into()),
            ..Self::default()
        }
    }
}

impl TryFrom<v1::Policy> for Policy {
    type Error = WireError;

    fn try_from(policy: v1::Policy) -> Result<Self, WireError> {
        Ok(Self {
            needs_approval: policy.needs_approval,
            rto_ms: policy.rto_ms,
            rpo: policy.rpo.map(|rpo| parsed(&rpo, "rpo")).transpose()?,
            after: each_parsed(&policy.after, "after")?,
            priority: policy.priority,
            failback_ms: policy.failback_ms,
            canary: policy
                .canary
                .map_or(Ok(CanaryMode::Off), |mode| chosen::<v1::CanaryMode, _>(mode, "canary"))?,
        })
    }
}

impl From<&Probe> for v1::Probe {
    fn from(probe: &Probe) -> Self {
        use v1::probe::{Cluster, Http, Kind};
        let kind = match probe {
            Probe::Native => Kind::Native(v1::Nothing {}),
            Probe::Tcp => Kind::Tcp(v1::Nothing {}),
            Probe::Http { path } => Kind::Http(Http { path: path.clone() }),
            Probe::Cluster { bootstrap } => {
                Kind::Cluster(Cluster { bootstrap: bootstrap.iter().map(ToString::to_string).collect() })
            }
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<v1::Probe> for Probe {
    type Error = WireError;

    fn try_from(probe: v1::Probe) -> Result<Self, WireError> {
        use v1::probe::Kind;
        Ok(match probe.kind.ok_or_else(|| WireError::missing("kind"))? {
            Kind::Native(v1::Nothing {}) => Probe::Native,
            Kind::Tcp(v1::Nothing {}) => Probe::Tcp,
            Kind::Http(http) => Probe::Http { path: http.path },
            Kind::Cluster(cluster) => {
                let all = cluster.bootstrap.iter().enumerate();
                let bootstrap = all.map(|(i, a)| parsed(a, &format!("cluster.bootstrap[{i}]")));
                Probe::Cluster { bootstrap: bootstrap.collect::<Result<_, _>>()? }
            }
        })
    }
}

impl From<&MemberSpec> for v1::MemberSpec {
    fn from(member: &MemberSpec) -> Self {
        Self {
            name: member.name.as_str().to_owned(),
            site: member.site.as_str().to_owned(),
            address: member.address.to_string(),
            priority: member.priority,
            probe: Some((&member.probe).into()),
        }
    }
}

impl TryFrom<v1::MemberSpec> for MemberSpec {
    type Error = WireError;

    fn try_from(member: v1::MemberSpec) -> Result<Self, WireError> {
        Ok(Self {
            name: parsed(&member.name, "name")?,
            site: parsed(&member.site, "site")?,
            address: parsed(&member.address, "address")?,
            priority: member.priority,
            probe: optional(member.probe, "probe")?.unwrap_or(Probe::Native),
        })
    }
}

impl From<&KafkaSpec> for v1::MirrorSpec {
    fn from(
        KafkaSpec { mirror, site_topics, enforce_lag, transaction_wait_ms, drain_timeout_ms, .. }: &KafkaSpec,
    ) -> Self {
        Self {
            site_topics: site_topics.clone(),
            enforce_lag: *enforce_lag,
            engine: v1::MirrorEngine::from(mirror.engine).into(),
            transaction_wait_ms: Some(*transaction_wait_ms)
                .filter(|ms| *ms != KafkaSpec::TRANSACTION_WAIT_MS),
            drain_timeout_ms: Some(*drain_timeout_ms).filter(|ms| *ms != KafkaSpec::DRAIN_TIMEOUT_MS),
            topics: mirror.topics.clone(),
            exclude_topics: mirror.exclude_topics.clone(),
            groups: mirror.groups.clone(),
            rate_max_bytes: mirror.rate_max_bytes,
            gaps: v1::GapPolicy::from(mirror.gaps).into(),
            max_lag: Some(mirror.max_lag.into()),
            direct: mirror.entrance == Entrance::Direct,
            rejoin_recent: mirror.rejoin == Rejoin::Recent,
            delete_after_ms: Some(mirror.delete_after_ms).filter(|ms| *ms != MirrorSpec::DELETE_AFTER_MS),
        }
    }
}

impl TryFrom<v1::MirrorSpec> for MirrorSpec {
    type Error = WireError;

    fn try_from(mirror: v1::MirrorSpec) -> Result<Self, WireError> {
        Ok(Self {
            engine: chosen::<v1::MirrorEngine, _>(mirror.engine, "engine")?,
            topics: mirror.topics,
            exclude_topics: mirror.exclude_topics,
            groups: mirror.groups,
            rate_max_bytes: mirror.rate_max_bytes,
            gaps: chosen::<v1::GapPolicy, _>(mirror.gaps, "gaps")?,
            max_lag: required(mirror.max_lag, "max_lag")?,
            entrance: if mirror.direct { Entrance::Direct } else { Entrance::Gate },
            rejoin: if mirror.rejoin_recent { Rejoin::Recent } else { Rejoin::Whole },
            delete_after_ms: mirror.delete_after_ms.unwrap_or(MirrorSpec::DELETE_AFTER_MS),
        })
    }
}

impl From<LagBudget> for v1::LagBudget {
    fn from(budget: LagBudget) -> Self {
        use v1::lag_budget::Bound;
        let bound = match budget {
            LagBudget::Auto => Bound::Records(0),
            LagBudget::Records(n) => Bound::Records(n),
            LagBudget::Ms(ms) => Bound::Ms(ms),
            LagBudget::Any => Bound::Any(v1::Nothing {}),
        };
        Self { bound: Some(bound), auto: budget == LagBudget::Auto }
    }
}

impl TryFrom<v1::LagBudget> for LagBudget {
    type Error = WireError;

    fn try_from(budget: v1::LagBudget) -> Result<Self, WireError> {
        use v1::lag_budget::Bound;
        Ok(match budget.bound.ok_or_else(|| WireError::missing("bound"))? {
            _ if budget.auto => LagBudget::Auto,
            Bound::Records(n) => LagBudget::Records(n),
            Bound::Ms(ms) => LagBudget::Ms(ms),
            Bound::Any(v1::Nothing {}) => LagBudget::Any,
        })
    }
}
