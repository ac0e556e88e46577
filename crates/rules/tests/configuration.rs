//! Groups that cannot work are refused with the key, the reason and the remedy. The state does not change.

use crate::common;
use crate::common::RedisKeys;
use primacy_core::state::apply::{Unlisted, check_groups};
use primacy_core::{
    Acknowledgements, Block, BlockReason, Command, Durability, Event, FailoverMode, FencePolicy, GroupKind,
    GroupName, GroupSpec, Lineage, MemberName, MemberSpec, MirrorSpec, Phase, Position, Probe, Rejected,
    SiteName, StartTransition, State, WallTime,
};

fn member(name: &str, site: &str, address: &str, probe: Probe) -> MemberSpec {
    MemberSpec {
        name: MemberName::new(name).unwrap(),
        site: SiteName::new(site).unwrap(),
        address: address.parse().unwrap(),
        priority: 100,
        probe,
    }
}

fn group(name: &str, kind: GroupKind, members: Vec<MemberSpec>) -> GroupSpec {
    common::group(GroupName::new(name).unwrap(), kind, members)
}

fn redis() -> GroupSpec {
    let at = |name: &str, port: u16| member(name, name, &format!("10.0.0.1:{port}"), Probe::Native);
    group("features", common::redis(), vec![at("east", 1), at("west", 2)])
}

fn endpoint() -> GroupSpec {
    let at = |name: &str, port: u16| member(name, name, &format!("10.0.0.2:{port}"), Probe::Tcp);
    let members = vec![at("north", 1), at("south", 2)];
    group("model", GroupKind::Endpoint, members)
}

fn kafka() -> GroupSpec {
    let at = |name: &str, port: u16| {
        let address = format!("10.0.0.3:{port}");
        let bootstrap = vec![address.parse().unwrap()];
        member(name, name, &address, Probe::Cluster { bootstrap })
    };
    let mut spec = group("events", common::kafka(), vec![at("dallas", 1), at("oslo", 2)]);
    spec.failover = FailoverMode::Manual;
    spec.mirror_mut().unwrap().entrance = primacy_core::Entrance::Direct;
    spec
}

/// The refusal, as text.
fn refusal(state: &State, groups: &[GroupSpec]) -> String {
    match check_groups(state, groups, Unlisted::Kept) {
        Err(Rejected::InvalidGroup { key, reason, remedy }) => format!("{key}: {reason}; {remedy}"),
        other => format!("{other:?}"),
    }
}

/// Checks that `of` is accepted. After `change` it is refused, and the refusal begins with `key` and contains
/// these words.
fn refused(of: GroupSpec, change: impl FnOnce(&mut GroupSpec), key: &str, words: &str) {
    assert_eq!(check_groups(&State::default(), std::slice::from_ref(&of), Unlisted::Kept), Ok(()));
    let mut changed = of;
    change(&mut changed);
    let said = refusal(&State::default(), &[changed]);
    assert!(said.starts_with(&format!("{key}: ")) && said.contains(words), "{said}");
}

#[test]
fn a_group_needs_two_members_with_unique_names_and_a_candidate() {
    refused(redis(), |g| g.members.truncate(1), "redis.features.member", "1 member(s)");
    refused(
        redis(),
        |g| g.members[1].name = g.members[0].name.clone(),
        "redis.features.member",
        "named twice",
    );
    let all_at_zero = |g: &mut GroupSpec| g.members.iter_mut().for_each(|m| m.priority = 0);
    refused(redis(), all_at_zero, "redis.features.member", "priority 0");
    let mut one = redis();
    one.members[0].priority = 0;
    assert_eq!(check_groups(&State::default(), &[one], Unlisted::Kept), Ok(()));
    refused(redis(), |g| g.down_after_ms = 0, "redis.features.down_after", "zero");
}

#[test]
fn redis_groups_refuse_settings_that_a_witness_cannot_serve() {
    refused(redis(), |g| g.members[1].probe = Probe::Tcp, "redis.features.member.west.probe", "own protocol");
    refused(redis(), |g| g.keys().tail_max_bytes = (64 << 10) - 1, "redis.features.tail_max", "out of range");
    refused(redis(), |g| g.keys().tail_max_bytes = (16 << 30) + 1, "redis.features.tail_max", "16 GiB");
    refused(redis(), |g| g.keys().fence = FencePolicy::None, "redis.features.durability", "local");
    let mut stock = redis();
    stock.keys().fence = FencePolicy::None;
    stock.keys().durability = Durability::Async;
    assert_eq!(check_groups(&State::default(), std::slice::from_ref(&stock), Unlisted::Kept), Ok(()));

    let one_site = |g: &mut GroupSpec| g.members[1].site = g.members[0].site.clone();
    refused(redis(), one_site, "redis.features.member", "all members are at site east");
    let mut stock_at_one_site = stock;
    one_site(&mut stock_at_one_site);
    assert_eq!(check_groups(&State::default(), &[stock_at_one_site], Unlisted::Kept), Ok(()));
}

#[test]
fn a_name_for_clients_of_sentinel_leads_to_one_group() {
    let named = |name: &str| {
        let mut other = GroupSpec { name: GroupName::new("other").unwrap(), ..redis() };
        other.members.iter_mut().for_each(|m| m.address.port += 10);
        other.keys().sentinel_name = Some(name.to_owned());
        other
    };
    let mut state = State::default();
    let groups = vec![redis(), endpoint()];
    state
        .apply(1, &Command::ConfigureGroups { groups, prune: true, by: "t".into(), at: WallTime(1) })
        .unwrap();
    for name in ["shop:cache/ü 1", "Features", "model", "other"] {
        assert_eq!(check_groups(&state, &[named(name)], Unlisted::Kept), Ok(()), "{name}");
    }
    for (name, words) in [("features", "get group features as well"), ("", "empty"), ("a\r\nb", "control")] {
        let said = refusal(&state, &[named(name)]);
        assert!(said.starts_with("redis.other.sentinel_name: ") && said.contains(words), "{said}");
    }
    assert_eq!(check_groups(&state, &[named("features")], Unlisted::Pruned), Ok(()));
}

#[test]
fn endpoint_groups_refuse_bad_probes_and_redis_settings() {
    let probe = |probe: Probe| move |g: &mut GroupSpec| g.members[0].probe = probe;
    let http = |path: &str| probe(Probe::Http { path: path.to_owned() });
    let key = "endpoint.model.member.north.probe";
    refused(endpoint(), probe(Probe::Native), key, "by TCP or HTTP");
    refused(endpoint(), http("healthz"), key, "slash");
    for (path, named) in [("/a b", "' '"), ("/a\u{7}", "\\u{7}"), ("/ä", "'ä'")] {
        refused(endpoint(), http(path), key, named);
    }
    let mut sound = endpoint();
    http("/healthz?deep=1")(&mut sound);
    assert_eq!(check_groups(&State::default(), &[sound], Unlisted::Kept), Ok(()));

    refused(endpoint(), |g| g.members[1].address.tls = true, "endpoint.model.member.south.address", "TLS");
}

#[test]
fn kafka_groups_need_brokers_and_topics() {
    let key = "kafka.events.member.dallas.bootstrap";
    refused(kafka(), |g| g.members[0].probe = Probe::Native, key, "names no broker");
    let tls = |g: &mut GroupSpec| {
        g.members[0].address.tls = true;
        g.members[0].probe = Probe::Cluster { bootstrap: vec![g.members[0].address.clone()] };
    };
    refused(kafka(), tls, key, "no address of a broker");
    let automatic = |g: &mut GroupSpec| g.failover = FailoverMode::Automatic;
    refused(kafka(), automatic, "kafka.events.failover", "direct clients");
    refused(
        kafka(),
        |g| {
            g.kind = GroupKind::Kafka(primacy_core::KafkaSpec {
                durability: Durability::Site,
                ..g.kafka().unwrap().clone()
            });
        },
        "kafka.events.entrance",
        "only gates can wait",
    );
    let mirror = |change: fn(&mut MirrorSpec)| move |g: &mut GroupSpec| change(g.mirror_mut().unwrap());
    refused(kafka(), mirror(|m| m.topics.clear()), "kafka.events.topics", "no topic");
    refused(kafka(), mirror(|m| m.rate_max_bytes = Some(0)), "kafka.events.mirror_rate", "ever be copied");
}

#[test]
fn names_and_addresses_are_unique() {
    let said = refusal(&State::default(), &[redis(), redis()]);
    assert!(said.starts_with("redis.features: the group is named twice"), "{said}");

    let mut other = endpoint();
    other.members[0].address = "10.0.0.1:2".parse().unwrap();
    let said = refusal(&State::default(), &[redis(), other.clone()]);
    assert!(
        said.starts_with(
            "endpoint.model.member.north.address: 10.0.0.1:2 is the address of west in group features"
        ),
        "{said}"
    );
    // Groups that are not in the request count too, unless `prune` removes them.
    let state = configured(&[redis()]);
    assert!(refusal(&state, std::slice::from_ref(&other)).contains("as well"));
    assert_eq!(check_groups(&state, &[other], Unlisted::Pruned), Ok(()));
    // A group does not conflict with itself.
    assert_eq!(check_groups(&state, &[redis()], Unlisted::Kept), Ok(()));
}

fn configured(groups: &[GroupSpec]) -> State {
    let mut state = State::default();
    let by = "ops".to_owned();
    let command = Command::ConfigureGroups { groups: groups.to_vec(), prune: false, by, at: WallTime(0) };
    state.apply(1, &command).unwrap();
    state
}

/// A state in which a transition to the first member of `of` has reached that phase.
fn with_primary(of: &GroupSpec, phase: Phase) -> State {
    let mut state = configured(std::slice::from_ref(of));
    let start = StartTransition::first(of.name.clone(), of.members[0].name.clone(), None, WallTime(0));
    state.apply(2, &Command::StartTransition(Box::new(start))).unwrap();
    if phase != Phase::Promote {
        let start = Position { replid: "r".to_owned(), offset_bytes: 0 };
        let promoted = Command::ConfirmPromotion {
            group: of.name.clone(),
            epoch: state.groups[&of.name].epoch_last(),
            lineage: Lineage { run_id: "p".to_owned(), start, previous: None },
            fence: primacy_core::FenceQuorum::at_first([of.members[1].name.clone()].into(), true),
            witness: None,
            at: WallTime(0),
        };
        state.apply(3, &promoted).unwrap();
    }
    if phase == Phase::Settle {
        let epoch = state.groups[&of.name].epoch_last();
        let opened = Command::ConfirmOpen {
            group: of.name.clone(),
            epoch,
            acknowledgements: Acknowledgements::AtOpen,
            at: WallTime(0),
        };
        state.apply(4, &opened).unwrap();
    }
    assert_eq!(state.groups[&of.name].transition.as_ref().unwrap().phase, phase);
    state
}

#[test]
fn the_primary_and_the_members_of_a_transition_cannot_be_changed() {
    let slower = GroupSpec { down_after_ms: 2_000, ..redis() };
    let busy =
        check_groups(&with_primary(&redis(), Phase::Promote), std::slice::from_ref(&slower), Unlisted::Kept);
    assert!(matches!(busy, Err(Rejected::TransitionInProgress { .. })), "{busy:?}");
    assert_eq!(
        check_groups(&with_primary(&redis(), Phase::Promote), &[redis()], Unlisted::Kept),
        Ok(()),
        "nothing changes"
    );
    let gone = check_groups(&with_primary(&redis(), Phase::Promote), &[], Unlisted::Pruned);
    assert!(matches!(gone, Err(Rejected::TransitionInProgress { .. })), "{gone:?}");

    let state = with_primary(&redis(), Phase::Settle);
    assert_eq!(check_groups(&state, &[slower], Unlisted::Kept), Ok(()));
    let mut moved = redis();
    moved.members[0].address = "10.0.0.9:1".parse().unwrap();
    let said = refusal(&state, &[moved]);
    assert!(said.contains("east is the primary and its address differs"), "{said}");
    let mut moved = redis();
    moved.members[1].address = "10.0.0.9:1".parse().unwrap();
    let said = refusal(&state, &[moved]);
    assert!(said.contains("give the server at the new address a name of its own"), "{said}");
    // Brokers may move: the cluster is known by its cluster id.
    let mut moved = kafka();
    moved.members[0].address = "10.0.0.9:1".parse().unwrap();
    moved.members[0].probe = Probe::Cluster { bootstrap: vec![moved.members[0].address.clone()] };
    assert_eq!(check_groups(&with_primary(&kafka(), Phase::Settle), &[moved], Unlisted::Kept), Ok(()));
    let mut without = redis();
    without.members[0] = member("south", "south", "10.0.0.9:1", Probe::Native);
    let said = refusal(&state, &[without]);
    assert!(said.contains("east is the primary and is missing; move the primary first"), "{said}");
    let kind = GroupSpec { name: redis().name, ..endpoint() };
    assert!(refusal(&state, &[kind]).contains("of kind redis, which never changes"));
}

/// A new member that accepts writes follows the primary at once, and the primary may already admit it.
#[test]
fn a_new_member_joins_the_fence_quorum() {
    let mut state = with_primary(&redis(), Phase::Settle);
    let mut wider = redis();
    wider.members.push(member("south", "south", "10.0.0.9:1", Probe::Native));
    let command =
        Command::ConfigureGroups { groups: vec![wider], prune: false, by: "ops".to_owned(), at: WallTime(0) };
    let events = state.apply(5, &command).unwrap();
    assert!(matches!(events[..], [Event::FenceChanged { .. }, Event::GroupConfigured { .. }]), "{events:?}");
    let fence = &state.groups[&redis().name].primary.as_ref().unwrap().fence;
    assert!(fence.replicas.contains(&MemberName::new("south").unwrap()), "{fence:?}");
}

/// The first primary opens only when every other member was seen fenced, and one of them may be gone for
/// good.
#[test]
fn a_member_that_keeps_the_first_primary_fenced_can_be_replaced() {
    let state = with_primary(&redis(), Phase::Redirect);
    let mut other = redis();
    other.members[1] = member("south", "south", "10.0.0.9:1", Probe::Native);
    assert_eq!(check_groups(&state, &[other], Unlisted::Kept), Ok(()));
    assert_eq!(check_groups(&state, &[], Unlisted::Pruned), Ok(()), "the group can be removed");
    let mut moved = redis();
    moved.members[0].address = "10.0.0.9:1".parse().unwrap();
    let said = refusal(&state, &[moved]);
    assert!(said.contains("east is the primary and its address differs"), "{said}");

    // The address of a later primary is fixed too, if a member that no leader can fence keeps that primary fenced.
    let mut later = state.clone();
    let group = later.groups.get_mut(&redis().name).unwrap();
    group.transition.as_mut().unwrap().from = Some(redis().members[1].name.clone());
    let mut other = redis();
    other.members[1] = member("south", "south", "10.0.0.9:1", Probe::Native);
    assert!(refusal(&later, std::slice::from_ref(&other)).contains("TransitionInProgress"));
    let reason = BlockReason::FenceUnproven { member: redis().members[1].name.clone() };
    let group = later.groups.get_mut(&redis().name).unwrap();
    group.blocked = Some(Block { reason, since: WallTime(0) });
    assert_eq!(check_groups(&later, &[other], Unlisted::Kept), Ok(()));

    // The first member has replaced this one. The fence is proven for the server at the old address.
    let mut state = state;
    let group = state.groups.get_mut(&redis().name).unwrap();
    group.history.extend(group.transition.clone());
    group.transition.as_mut().unwrap().from = Some(redis().members[1].name.clone());
    let mut moved = redis();
    moved.members[1].address = "10.0.0.9:1".parse().unwrap();
    let said = refusal(&state, &[moved]);
    assert!(said.contains("west was primary until now and its address differs"), "{said}");
}
