//! Generates any value of core's types for property tests. Strategies that are used often are boxed: their
//! types contain the types of all their parts, and the stack of a test thread is small.

mod admin;
mod command;
mod seen;

pub(crate) use command::command;
pub(crate) use seen::{gate_report, observation, witness_report};

use primacy_core::state::apply::Leadership;
use primacy_core::{LostSites, SiteWaiver, *};
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;

/// Small numbers, large numbers, and the limits.
fn number() -> BoxedStrategy<u64> {
    prop_oneof![Just(0), Just(1), Just(u64::MAX), 0..100_000u64, any::<u64>()].boxed()
}

fn text() -> BoxedStrategy<String> {
    prop_oneof![Just(String::new()), "[ -~]{0,40}", ".{0,20}"].boxed()
}

macro_rules! name {
    ($fn:ident, $type:ty) => {
        pub(crate) fn $fn() -> BoxedStrategy<$type> {
            "[a-zA-Z0-9][a-zA-Z0-9._-]{0,62}".prop_map(|s| <$type>::new(s).unwrap()).boxed()
        }
    };
}
name!(site_name, SiteName);
name!(group_name, GroupName);
name!(member_name, MemberName);

pub(crate) fn address() -> impl Strategy<Value = Address> {
    let host = prop_oneof![
        "[a-z0-9][a-z0-9.-]{0,30}",
        any::<std::net::Ipv4Addr>().prop_map(|ip| ip.to_string()),
        any::<std::net::Ipv6Addr>().prop_map(|ip| ip.to_string()),
    ];
    (host, 1..=u16::MAX, any::<bool>()).prop_map(|(host, port, tls)| Address { host, port, tls })
}

fn wall() -> impl Strategy<Value = WallTime> {
    number().prop_map(WallTime)
}

fn epoch() -> impl Strategy<Value = Epoch> {
    number().prop_map(Epoch)
}

fn loss() -> impl Strategy<Value = Loss> {
    prop_oneof![
        number().prop_map(Loss::Exact),
        number().prop_map(Loss::Measured),
        number().prop_map(Loss::AboutBytes),
        number().prop_map(Loss::Records),
        number().prop_map(Loss::AboutRecords),
        Just(Loss::Unknown)
    ]
}

fn budget() -> impl Strategy<Value = LossBudget> {
    prop_oneof![number().prop_map(LossBudget::Bytes), Just(LossBudget::Any)]
}

fn max_loss() -> impl Strategy<Value = MaxLoss> {
    prop_oneof![
        Just(MaxLoss::Auto),
        number().prop_map(MaxLoss::Ms),
        number().prop_map(MaxLoss::Bytes),
        Just(MaxLoss::Any)
    ]
}

fn lost_time(lost: Loss) -> Option<LossTime> {
    lost.bytes().map(|bytes| LossTime {
        lag_ms: bytes / 2,
        window_ms: bytes,
        gates_lose_nothing: bytes % 2 == 0,
        has_only_gate_clients: bytes % 3 == 0,
    })
}

fn position() -> impl Strategy<Value = Position> {
    (text(), number()).prop_map(|(replid, offset_bytes)| Position { replid, offset_bytes })
}

fn lineage() -> impl Strategy<Value = Lineage> {
    (text(), position(), option::of(text())).prop_map(|(run_id, start, previous)| Lineage {
        run_id,
        start,
        previous,
    })
}

fn finding() -> impl Strategy<Value = Finding> {
    prop_oneof![
        Just(Finding::EndedByEof),
        Just(Finding::EndedByReset),
        Just(Finding::ConnectRefused),
        any::<u32>().prop_map(|pid| Finding::ProcessExited { pid }),
        number().prop_map(|ms| Finding::Silent { ms }),
        Just(Finding::ReplicaLinkDown),
        text().prop_map(|run_id| Finding::Restarted { run_id }),
        prop_oneof![Just(Finding::NotPrimary), Just(Finding::HostIsOff)],
        number().prop_map(|ms| Finding::TakenAway { ms }),
        number().prop_map(|ms| Finding::LeaseOver { ms }),
        text().prop_map(|code| Finding::WriteRefused { code }),
    ]
}

fn evidence() -> impl Strategy<Value = Evidence> {
    let observer = option::of((number().prop_map(NodeId), site_name()));
    (observer, member_name(), finding()).prop_map(|(observer, member, finding)| Evidence {
        observer,
        member,
        finding,
    })
}

fn proof() -> impl Strategy<Value = Proof> {
    prop_oneof![
        text().prop_map(|code| Proof::Acknowledged { code }),
        vec(evidence(), 0..3).prop_map(|evidence| Proof::ProcessDead { evidence }),
        (vec(evidence(), 0..3), number(), number()).prop_map(|(evidence, min_replicas, undetached)| {
            Proof::Expired { evidence, min_replicas, undetached }
        }),
        (vec(evidence(), 0..3), number().prop_map(NodeId), number())
            .prop_map(|(evidence, copy_node, end_bytes)| Proof::Sealed { evidence, copy_node, end_bytes }),
        Just(Proof::Vacant),
        Just(Proof::Waived),
    ]
}

fn cause() -> impl Strategy<Value = Cause> {
    proptest::sample::select(vec![
        Cause::Initial,
        Cause::Death,
        Cause::Silence,
        Cause::Demotion,
        Cause::Operator,
        Cause::Failback,
        Cause::Refusal,
    ])
}

fn phase() -> impl Strategy<Value = Phase> {
    proptest::sample::select(vec![
        Phase::Fence,
        Phase::Rescue,
        Phase::Promote,
        Phase::Redirect,
        Phase::Settle,
        Phase::RollBack,
    ])
}

fn outcome() -> impl Strategy<Value = TransitionOutcome> {
    prop_oneof![Just(TransitionOutcome::Settled), Just(TransitionOutcome::RolledBack)]
}

fn phase_record() -> impl Strategy<Value = PhaseRecord> {
    (phase(), wall(), number(), text()).prop_map(|(phase, started_at, us, note)| PhaseRecord {
        phase,
        started_at,
        us,
        note,
    })
}

prop_compose! {
    fn transition()(
        (group, epoch, from, to, cause, planned) in
            (group_name(), epoch(), option::of(member_name()), member_name(), cause(), any::<bool>()),
        (requested_by, reason, evidence, proof, expected, end) in
            (option::of(text()), option::of(text()), vec(evidence(), 0..3), option::of(proof()),
             option::of(text()), option::of(position())),
        (phase, phase_since, phases, detected_at, started_at, acknowledgements) in
            (phase(), wall(), vec(phase_record(), 0..3), wall(), wall(), acknowledgements()),
        (closed_at, opened_at, lost, outcome, failure) in
            (option::of(wall()), option::of(wall()), loss(), option::of(outcome()), option::of(text())),
        (replaced, slots, rewinds) in (option::of(lineage()), seen::slot_record(), vec(rewind(), 0..2)),
        (rescue, rescued_bytes, orphaned_bytes, loss_accepted, to_run_id) in
            (node(), number(), option::of(number()), any::<bool>(), option::of(text())),
    ) -> Transition {
        Transition {
            aborted_transactions: to_run_id.clone().map(|id| vec![id]),
            group, epoch, from, to, cause, planned, requested_by, reason, evidence, proof, expected, end, rescue, replaced, slots, rewinds,
            rescued_bytes, orphaned_bytes, phase, phase_since, phases, detected_at, started_at, closed_at, opened_at, lost, outcome,
            acknowledgements, failure, loss_accepted, to_run_id, lost_time: lost_time(lost), orphaned_partitions: orphaned_partitions(orphaned_bytes),
        }
    }
}

fn probe() -> impl Strategy<Value = Probe> {
    prop_oneof![
        Just(Probe::Native),
        Just(Probe::Tcp),
        text().prop_map(|path| Probe::Http { path }),
        vec(address(), 0..3).prop_map(|bootstrap| Probe::Cluster { bootstrap }),
    ]
}

fn member_spec() -> impl Strategy<Value = MemberSpec> {
    (member_name(), site_name(), address(), any::<u32>(), probe()).prop_map(
        |(name, site, address, priority, probe)| MemberSpec { name, site, address, priority, probe },
    )
}

fn fence_quorum() -> BoxedStrategy<FenceQuorum> {
    (number(), btree_set(member_name(), 0..3))
        .prop_map(|(min_replicas, replicas)| FenceQuorum { min_replicas, replicas })
        .boxed()
}

fn rewind() -> BoxedStrategy<primacy_core::Rewind> {
    use primacy_core::{Rewind, RewindEnd};
    let done = (number(), number()).prop_map(|(keys, bytes)| RewindEnd::Done { keys, bytes });
    (
        member_name(),
        node(),
        option::of(prop_oneof![
            done,
            Just(RewindEnd::DoneWithoutReport),
            text().prop_map(RewindEnd::GivenUp)
        ]),
        wall(),
    )
        .prop_map(|(member, node, end, started_at)| Rewind { member, node, end, started_at })
        .boxed()
}

fn node() -> BoxedStrategy<Option<NodeId>> {
    option::of(number().prop_map(NodeId)).boxed()
}

fn acknowledgements() -> impl Strategy<Value = Acknowledgements> {
    prop_oneof![
        Just(Acknowledgements::AtOpen),
        Just(Acknowledgements::Held),
        wall().prop_map(Acknowledgements::Since)
    ]
}

fn orphaned_partitions(records: Option<u64>) -> Vec<primacy_core::OrphanedPartition> {
    let one = |records| primacy_core::OrphanedPartition {
        topic: "orders".into(),
        partition: 1,
        offset: 2,
        records,
    };
    records.into_iter().map(one).collect()
}

fn durability() -> impl Strategy<Value = Durability> {
    proptest::sample::select(vec![Durability::Async, Durability::Local, Durability::Site])
}

fn lag_budget() -> impl Strategy<Value = LagBudget> {
    prop_oneof![
        number().prop_map(LagBudget::Records),
        number().prop_map(LagBudget::Ms),
        Just(LagBudget::Any),
        Just(LagBudget::Auto)
    ]
}

prop_compose! {
    fn mirror_spec()(
        builtin in any::<bool>(),
        gaps in prop_oneof![Just(GapPolicy::Translate), Just(GapPolicy::Refuse), Just(GapPolicy::Fill)],
        (topics, groups) in (vec(text(), 0..3), vec(text(), 0..3)),
        rate_max_bytes in option::of(number()),
        max_lag in lag_budget(),
        entrance in prop_oneof![Just(primacy_core::Entrance::Gate), Just(primacy_core::Entrance::Direct)],
    ) -> MirrorSpec {
        MirrorSpec {
            engine: if builtin { MirrorEngine::Builtin } else { MirrorEngine::External },
            exclude_topics: groups.clone(),
            topics,
            groups,
            rate_max_bytes,
            gaps,
            delete_after_ms: rate_max_bytes.unwrap_or(MirrorSpec::DELETE_AFTER_MS),
            max_lag,
            entrance,
            rejoin: if builtin { primacy_core::Rejoin::Recent } else { primacy_core::Rejoin::Whole },
        }
    }
}

prop_compose! {
    pub(crate) fn group_spec()(
        name in group_name(),
        automatic in any::<bool>(),
        down_after_ms in number(),
        max_loss in max_loss(),
        fenced in any::<bool>(),
        (endpoint, tail_max_bytes, may_kill, busy_max_ms, durability, degrade) in
            (any::<bool>(), number(), any::<bool>(), number(), durability(), any::<bool>()),
        members in vec(member_spec(), 0..3),
        mirror in option::of(mirror_spec()),
    ) -> GroupSpec {
        GroupSpec {
            name: name.clone(),
            kind: match (mirror, endpoint) {
                (Some(mirror), _) => GroupKind::Kafka(primacy_core::KafkaSpec {
                    durability,
                    on_no_site: if degrade { OnNoSite::Degrade } else { OnNoSite::Refuse },
                    site_topics: mirror.groups.clone(),
                    enforce_lag: may_kill,
                    transaction_wait_ms: mirror.rate_max_bytes.unwrap_or(primacy_core::KafkaSpec::TRANSACTION_WAIT_MS),
                    drain_timeout_ms: if degrade { mirror.delete_after_ms } else { primacy_core::KafkaSpec::DRAIN_TIMEOUT_MS },
                    mirror,
                }),
                (None, true) => GroupKind::Endpoint,
                (None, false) => GroupKind::Redis(primacy_core::RedisSpec {
                    max_loss,
                    fence: if fenced { FencePolicy::Witness } else { FencePolicy::None },
                    tail_max_bytes,
                    may_kill,
                    rewinds: degrade,
                    busy_max_ms,
                    durability,
                    on_no_site: if degrade { OnNoSite::Degrade } else { OnNoSite::Refuse },
                    entrance: if may_kill { primacy_core::Entrance::Gate } else { primacy_core::Entrance::Direct },
                    announced: members.iter().take(1).map(|m| (m.name.clone(), m.address.clone())).collect(),
                    shard: may_kill.then(|| primacy_core::Shard { cluster: name.clone(), number: 7 }),
                    sentinel_name: degrade.then(|| "shop:cache".to_owned()),
                    users: if automatic { primacy_core::UserPolicy::Copy } else { primacy_core::UserPolicy::Compare },
                    backup: degrade.then(|| primacy_core::BackupSpec { store: "vault".to_owned(), key: "main".to_owned(), retention_ms: 9_000, test_every_ms: automatic.then_some(7_000) }),
                }),
            },
            failover: if automatic { FailoverMode::Automatic } else { FailoverMode::Manual },
            down_after_ms,
            members,
            policy: primacy_core::Policy::default(),
        }
    }
}

fn new_members() -> impl Strategy<Value = std::collections::BTreeMap<MemberName, Revision>> {
    proptest::collection::btree_map(member_name(), any::<u64>().prop_map(Revision), 0..3)
}

fn sync_standby() -> impl Strategy<Value = Option<primacy_core::SyncStandby>> {
    use primacy_core::{SyncStage, SyncStandby};
    let stage = prop_oneof![Just(SyncStage::Appointed), Just(SyncStage::Awaited), Just(SyncStage::Complete)];
    let released = proptest::collection::btree_set("[a-z]{1,4}", 0..3);
    let parts = (member_name(), any::<u64>().prop_map(Revision), stage, "[a-z]{0,4}", released);
    proptest::option::of(parts.prop_map(|(member, since, stage, cluster_id, released)| SyncStandby {
        member,
        since,
        stage,
        cluster_id,
        released,
    }))
}

fn lease_stage() -> impl Strategy<Value = primacy_core::LeaseStage> {
    prop_oneof![Just(primacy_core::LeaseStage::Announced), Just(primacy_core::LeaseStage::InForce)]
}

fn primary() -> impl Strategy<Value = Primary> {
    let nodes = (node(), node(), any::<bool>(), new_members(), sync_standby(), option::of(lease_stage()));
    (member_name(), epoch(), lineage(), wall(), fence_quorum(), nodes).prop_map(
        |(
            member,
            epoch,
            lineage,
            since,
            fence,
            (witness, copy_node, degraded, new_members, sync_standby, stage),
        )| Primary {
            short_leases: stage.map(|stage| primacy_core::ShortLeases { since: Revision(epoch.0), stage }),
            sync_standby,
            member,
            epoch,
            lineage,
            since,
            fence,
            witness,
            copy_node,
            degraded,
            was_async: new_members.is_empty(),
            alone_since: degraded.then_some(since),
            new_members,
        },
    )
}

fn pause() -> impl Strategy<Value = Pause> {
    (text(), option::of(text()), wall()).prop_map(|(by, reason, at)| Pause { by, reason, at })
}

fn standby_lag() -> impl Strategy<Value = StandbyLag> {
    (member_name(), number(), number()).prop_map(|(member, records, sample_age_ms)| StandbyLag {
        member,
        records,
        sample_age_ms,
    })
}

fn access() -> impl Strategy<Value = AccessFailure> {
    proptest::sample::select(vec![
        AccessFailure::Login,
        AccessFailure::Permission,
        AccessFailure::TooManyClients,
        AccessFailure::Tls,
        AccessFailure::ProtectedMode,
    ])
}

fn obstacle() -> impl Strategy<Value = WriteObstacle> {
    proptest::sample::select(vec![
        WriteObstacle::SnapshotFailed,
        WriteObstacle::LogFailed,
        WriteObstacle::MemoryFull,
        WriteObstacle::TooFewReplicas,
    ])
}

fn hindrance() -> impl Strategy<Value = Hindrance> {
    prop_oneof![
        number().prop_map(|ms| Hindrance::Busy { ms }),
        obstacle().prop_map(Hindrance::RefusesWrites),
        access().prop_map(Hindrance::RefusesNodes),
    ]
}

fn block_reason() -> impl Strategy<Value = BlockReason> {
    prop_oneof![
        member_name().prop_map(|member| BlockReason::FenceUnproven { member }),
        (loss(), budget()).prop_map(|(loss, budget)| BlockReason::LossOverBudget { loss, budget }),
        text().prop_map(|detail| BlockReason::NoCandidate { detail }),
        member_name().prop_map(|member| BlockReason::ManualFailover { member }),
        text().prop_map(|detail| BlockReason::NoFirstPrimary { detail }),
        (member_name(), hindrance())
            .prop_map(|(member, hindrance)| BlockReason::PrimaryHindered { member, hindrance }),
        (member_name(), vec(standby_lag(), 0..3)).prop_map(|(member, standbys)| BlockReason::ClusterDown {
            is_reset: standbys.len() == 1,
            member,
            standbys
        }),
    ]
}

fn blocked() -> impl Strategy<Value = Block> {
    (block_reason(), wall()).prop_map(|(reason, since)| Block { reason, since })
}

prop_compose! {
    fn group()(
        spec in group_spec(),
        primary in option::of(primary()),
        transition in option::of(transition()),
        paused in option::of(pause()),
        blocked in option::of(blocked()),
        history in vec(transition(), 0..3),
        revision in number(),
        (lost, waiver) in (0..3_usize, prop_oneof![
            Just(SiteWaiver::NotGiven), Just(SiteWaiver::InForce), number().prop_map(|n| SiteWaiver::Ended(Epoch(n)))
        ]),
    ) -> Group {
        let lost_sites = LostSites { members: spec.members.iter().take(lost).map(|m| m.name.clone()).collect(), waiver };
        Group { spec, primary, transition, paused, blocked, lost_sites, history: history.into(), revision: Revision(revision) }
    }
}

pub(crate) fn event() -> impl Strategy<Value = Event> {
    let previous = option::of((member_name(), address()));
    prop_oneof![
        (number(), number())
            .prop_map(|(node, term)| Event::LeadershipAssumed { node: NodeId(node), term: Term(term) }),
        group_name().prop_map(|group| Event::GroupConfigured { group }),
        group_name().prop_map(|group| Event::GroupRemoved { group }),
        (group_name(), epoch(), option::of(member_name()), member_name(), cause()).prop_map(
            |(group, epoch, from, to, cause)| Event::TransitionStarted { group, epoch, from, to, cause }
        ),
        (group_name(), epoch(), phase(), number(), text()).prop_map(|(group, epoch, phase, us, note)| {
            Event::PhasePassed { group, epoch, phase, us, note }
        }),
        (group_name(), epoch(), member_name(), site_name(), address(), previous).prop_map(
            |(group, epoch, member, site, address, previous)| Event::PrimaryChanged {
                group,
                epoch,
                member,
                site,
                address,
                previous
            }
        ),
        (group_name(), epoch(), fence_quorum()).prop_map(|(group, epoch, fence)| Event::FenceChanged {
            group,
            epoch,
            fence
        }),
        (group_name(), epoch(), node()).prop_map(|(group, epoch, node)| Event::WitnessAppointed {
            group,
            epoch,
            node
        }),
        (group_name(), epoch(), node(), any::<bool>()).prop_map(|(group, epoch, node, degraded)| {
            Event::HolderAppointed { group, epoch, node, degraded }
        }),
        (group_name(), epoch(), member_name(), number())
            .prop_map(|(group, epoch, member, bytes)| Event::OrphanedFound { group, epoch, member, bytes }),
        (group_name(), epoch(), outcome(), loss(), option::of(text())).prop_map(
            |(group, epoch, outcome, lost, failure)| Event::TransitionEnded {
                group,
                epoch,
                outcome,
                lost,
                failure
            }
        ),
        (group_name(), text()).prop_map(|(group, by)| Event::GroupPaused { group, by }),
        (group_name(), text()).prop_map(|(group, by)| Event::GroupResumed { group, by }),
        (group_name(), block_reason()).prop_map(|(group, reason)| Event::GroupBlocked { group, reason }),
        group_name().prop_map(|group| Event::GroupUnblocked { group }),
    ]
}

/// A state as `apply` makes it: each group has the name of its spec, and the revisions of the batches rise.
pub(crate) fn state() -> impl Strategy<Value = State> {
    let leadership = option::of((number(), number(), number(), number()));
    let batches = btree_map(1..u64::MAX, (wall(), vec(event(), 1..3)), 0..4);
    let parts = (vec(group(), 0..3), leadership, batches, admin::admin(), 6..9_u32);
    parts.prop_map(|(groups, leadership, batches, admin, minor)| State {
        version: primacy_core::Version { major: 0, minor },
        groups: groups.into_iter().map(|g| (g.spec.name.clone(), g)).collect(),
        leadership: leadership.map(|(node, term, revision, lease_ttl_us)| Leadership {
            node: NodeId(node),
            term: Term(term),
            revision: Revision(revision),
            lease_ttl_us,
        }),
        revision: Revision(batches.keys().next_back().copied().unwrap_or(7)),
        compacted: Revision(batches.keys().next().map_or(7, |first| first - 1)),
        events: batches
            .into_iter()
            .map(|(revision, (at, events))| EventBatch { revision: Revision(revision), at, events })
            .collect(),
        admin,
        refounding: None,
    })
}
