//! What differs in a shard of a Redis Cluster. `slot_moves.rs` has what a change of primary does about moving slots.

use crate::common::RedisKeys;
use crate::rules::scene::{EPOCH, NOW, Scene, WALL, ago, member, redis, replica_of};
use primacy_core::state::apply::{Unlisted, check_groups};
use primacy_core::state::findings::FindingKind;
use primacy_core::state::findings::Rule;
use primacy_core::view::{Facts, MemberRole, ReplicationLogin, ShardStatus, SlotOwner, WrongSetting};
use primacy_core::{
    ActionKey, ActionVerb, Cause, Draft, FailoverMode, FencePolicy, GroupSpec, Loss, Moment, MoveDirection,
    MoveMethod, Phase, Proof, RunKind, RunRequest, Shard, SlotMove, Slots, State, StepState,
};
use primacy_rules::decide::check::{self, Request};
use primacy_rules::decide::detect;
use primacy_rules::report::run::{self, Runner};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

pub(super) const RESHARD: &str = "primacy reshard shop --password-file admin.password";

pub(super) fn slots(range: RangeInclusive<u16>) -> Slots {
    Slots::from_iter([range])
}

/// `shop-1` has the slots up to 99, and `shop-2` the rest. Their primaries have last answered at `at`.
pub(super) fn cluster(at: Moment) -> Scene {
    let mut scene = redis();
    for number in [2, 1] {
        scene.others = vec![scene.group.clone()];
        scene.group.spec.name = format!("shop-{number}").parse().unwrap();
        scene.group.spec.keys().shard = Some(Shard { cluster: "shop".parse().unwrap(), number });
        for (name, at) in [("east", at), ("north", NOW), ("west", NOW)] {
            scene.reports(name, at, |_| {});
        }
    }
    scene
}

pub(super) fn opens(
    direction: MoveDirection,
    peer_id: &str,
    method: MoveMethod,
) -> impl FnOnce(&mut ShardStatus) {
    move |status| {
        status.moves =
            vec![SlotMove { slots: slots(99..=99), direction, peer_id: peer_id.to_owned(), method }];
    }
}

impl Scene {
    fn table(&self, name: &str) -> ShardStatus {
        let (number, is_primary) = (self.group.spec.shard().unwrap().number, name == "east");
        let other = SlotOwner {
            id: format!("east-{}", 3 - number),
            slots: slots(if number == 1 { 100..=16_383 } else { 0..=99 }),
        };
        ShardStatus {
            owners: is_primary.then_some(other).into_iter().collect(),
            id: format!("{name}-{number}"),
            primary_id: (!is_primary).then(|| format!("east-{number}")),
            slots: slots(if number == 1 { 0..=99 } else { 100..=16_383 }),
            assigned: Slots::all(),
            known_nodes: 6,
            login: if is_primary { ReplicationLogin::None } else { ReplicationLogin::ForSource },
            is_promoted: is_primary,
            ..ShardStatus::default()
        }
    }

    pub(super) fn reports(&mut self, name: &str, at: Moment, change: impl FnOnce(&mut ShardStatus)) {
        let mut table = self.table(name);
        change(&mut table);
        self.answers(name, at, |status| status.condition.shard = Some(Arc::new(table)));
    }

    pub(super) fn other_primary_reports(&mut self, change: impl FnOnce(&mut ShardStatus)) {
        std::mem::swap(&mut self.group, &mut self.others[0]);
        self.reports("east", NOW, change);
        std::mem::swap(&mut self.group, &mut self.others[0]);
    }

    /// The losses of a switchover to `north`, and of a failover that accepts any.
    fn moves_to_north(&self) -> [Result<Loss, Rule>; 2] {
        let request = Request {
            group: self.name(),
            to: Some(member("north")),
            requested_by: "ann".to_owned(),
            reason: None,
            allow_data_loss: true,
            allow_differences: true,
            cause: Cause::Operator,
        };
        [check::switchover, check::failover].map(|check| {
            let start = check(&self.state(), &self.view, &request, NOW, WALL).unwrap().start;
            start.map(|start| start.lost).map_err(|refusal| refusal.code)
        })
    }
}

#[test]
fn a_move_that_either_side_has_seen_stops_switchovers_and_needs_consent_to_replace_the_receiver() {
    let signs: [fn(&mut Scene); 3] = [
        |scene| scene.reports("east", NOW, opens(MoveDirection::In, "east-2", MoveMethod::Keys)),
        |scene| scene.other_primary_reports(opens(MoveDirection::Out, "east-1", MoveMethod::Keys)),
        |scene| scene.reports("east", NOW, |status| status.slots = slots(0..=100)),
    ];
    for sign in signs {
        let mut scene = cluster(NOW);
        assert_eq!(scene.moves_to_north()[0], Ok(Loss::Exact(0)));
        sign(&mut scene);
        assert_eq!(scene.moves_to_north(), [Err(Rule::Slots); 2]);
        let assessed = scene.assessed();
        assert!(assessed.has(FindingKind::SlotsMoving) && assessed.has(FindingKind::WouldBlock));
        assert!(!assessed.has(FindingKind::SlotsUnserved) && !assessed.has(FindingKind::SlotsUnmanaged));
        scene.dead("east", NOW);
        assert!(scene.steps()[0].starts_with("block: failover would lose an unknown amount"));
        assert_eq!(scene.moves_to_north()[1], Ok(Loss::Unknown));
    }
}

#[test]
fn a_shard_switches_again_two_seconds_after_its_last_move() {
    let switches = |ms| {
        let mut scene = cluster(ago(9_000));
        scene.reports("east", ago(8_000), opens(MoveDirection::Out, "east-2", MoveMethod::Keys));
        scene.reports("east", ago(ms), |_| {});
        scene.reports("east", NOW, |_| {});
        scene.moves_to_north()[0].is_ok()
    };
    assert_eq!([1_999, 2_000].map(switches), [false, true]);
}

#[test]
fn no_consent_promotes_a_member_that_would_harm_another_shard() {
    let tables: [fn(&mut ShardStatus); 5] = [
        |status| (status.primary_id, status.slots) = (None, Slots::default()),
        |status| status.slots = slots(0..=100),
        |status| status.primary_id = Some("east-2".to_owned()),
        |status| status.known_nodes = 1,
        |status| status.slots = slots(0..=98),
    ];
    let forced = tables.map(|table| {
        let mut scene = cluster(NOW);
        scene.reports("north", NOW, table);
        scene.dead("east", NOW);
        let candidates = detect::candidates(&scene.group, &scene.view, NOW);
        assert_eq!(candidates.iter().map(|one| one.member.name.as_str()).collect::<Vec<_>>(), ["west"]);
        let forced = scene.moves_to_north()[1].is_ok();
        scene.in_phase(Phase::Promote, Cause::Death);
        assert!(scene.steps().is_empty(), "the table may change after the intent");
        scene.reports("north", NOW, |_| {});
        assert!(scene.steps()[0].starts_with("promote north"));
        forced
    });
    assert_eq!(forced, [false, false, false, false, true]);
}

#[test]
fn a_primary_that_gossip_has_demoted_is_promoted_again() {
    let demoted = (replica_of("127.0.0.1", 1, false, 5_000), "h1");
    let promoted_without_commit = (MemberRole::Primary { replicas: vec![] }, "h2");
    for (role, replid) in [demoted, promoted_without_commit] {
        let mut scene = cluster(NOW);
        scene.group.spec.failover = FailoverMode::Manual;
        let table = Some(Arc::new(scene.table("east")));
        scene.answers("east", NOW, |s| {
            (s.role, s.replid, s.condition.shard) = (role, replid.to_owned(), table);
        });
        assert_eq!(scene.steps(), ["start east -> east (demotion)"]);
        assert_eq!((scene.intent().lost, scene.intent().rescue), (Loss::Exact(0), None));
    }
}

#[test]
fn a_primary_gets_a_higher_epoch_than_a_candidate_that_is_away_after_its_rollback() {
    let mut scene = cluster(NOW);
    scene.in_phase(Phase::RollBack, Cause::Operator).proof =
        Some(Proof::Acknowledged { code: "NOREPLICAS".to_owned() });
    scene.group.history.extend(scene.group.transition.take());
    let is_open = |scene: &Scene| {
        [scene.steps() == ["raise_epoch east"], scene.assessed().has(FindingKind::TakeoverOpen)]
    };
    assert_eq!(is_open(&scene), [false; 2]);
    scene.silent("north", ago(900));
    let key = ActionKey { epoch: EPOCH, ..scene.key("east", ActionVerb::RaiseEpoch) };
    scene.view.done.insert(key.clone(), ago(5_000));
    assert_eq!(is_open(&scene), [true; 2], "that was before this rollback");
    scene.view.done.insert(key, ago(600));
    assert_eq!(is_open(&scene), [false; 2]);
}

#[test]
fn no_member_gets_a_copy_of_a_primary_that_gossip_has_emptied() {
    let follows = |config_epoch| {
        let mut scene = cluster(NOW);
        scene.reports("east", NOW, |status| (status.slots, status.config_epoch) = (Slots::default(), 5));
        scene.reports("west", NOW, |status| {
            (status.primary_id, status.login, status.config_epoch) =
                (None, ReplicationLogin::None, config_epoch);
        });
        scene.plan().rule == "follow"
    };
    assert_eq!([4, 6].map(follows), [true, false]);
}

#[test]
fn a_move_that_ended_after_the_last_answer_of_a_primary_leaves_its_standbys_candidates() {
    for (last, step) in [(97, "start east -> north"), (101, "block: failover would lose an unknown amount")] {
        let mut scene = cluster(ago(9_000));
        std::mem::swap(&mut scene.group, &mut scene.others[0]);
        for at in [ago(5_000), NOW] {
            scene.reports("east", at, |status| {
                (status.slots, status.config_epoch) = (slots(last + 1..=16_383), 1);
            });
        }
        std::mem::swap(&mut scene.group, &mut scene.others[0]);
        scene.reports("north", NOW, |status| status.slots = slots(0..=last));
        scene.dead("east", ago(9_000));
        assert_eq!(detect::why_not(&scene.group, &member("north"), &scene.view, NOW), None);
        assert!(scene.steps()[0].starts_with(step), "{:?}", scene.steps());
        assert!(!scene.assessed().has(FindingKind::SlotsUnmanaged));
    }
}

#[test]
fn a_shard_that_follows_the_receiver_of_its_last_slot_has_no_outage() {
    let found = |of_receiver| {
        let mut scene = cluster(NOW);
        let table =
            ShardStatus { primary_id: Some("east-2".to_owned()), slots: of_receiver, ..scene.table("east") };
        scene.answers("east", NOW, |s| {
            (s.role, s.condition.shard) = (replica_of("127.0.0.1", 1, false, 5_000), Some(Arc::new(table)));
        });
        let assessed = scene.assessed();
        (assessed.findings[0].kind, assessed.shard.unwrap().slots.unwrap().count(), scene.steps().len())
    };
    assert_eq!(found(Slots::all()), (FindingKind::ShardDissolved, 0, 0));
    assert_eq!(found(slots(100..=16_383)), (FindingKind::NoWrites, 100, 1));
}

#[test]
fn a_slot_that_no_primary_claims_is_unserved_unless_a_server_in_no_group_has_it() {
    let found = |assigned: Slots, west: fn(&mut ShardStatus)| {
        let mut scene = cluster(ago(9_000));
        for at in [ago(5_000), NOW] {
            scene.reports("east", at, |status| {
                (status.slots, status.assigned) = (slots(1..=99), assigned.clone());
            });
        }
        scene.reports("west", NOW, west);
        [FindingKind::SlotsUnserved, FindingKind::SlotsUnmanaged].map(|kind| scene.assessed().has(kind))
    };
    assert_eq!(found(slots(1..=16_383), |_| {}), [true, false]);
    assert_eq!(found(Slots::all(), |former| former.primary_id = None), [true, false]);
    assert_eq!(found(Slots::all(), |_| {}), [false, true]);
}

#[test]
fn the_assessment_names_moves_settings_and_versions() {
    let mut scene = cluster(ago(60_000));
    scene.other_primary_reports(|_| {});
    for at in [ago(60_000), NOW] {
        scene.reports("east", at, opens(MoveDirection::Out, "east-2", MoveMethod::Keys));
    }
    assert!(scene.findings(FindingKind::SlotMoveAbandoned)[0].ends_with(RESHARD));
    assert_eq!(scene.assessed().shard.unwrap().moves[0].peer, "shop-2".parse().ok());
    let kinds = [FindingKind::UnsafeMigration, FindingKind::ClusterSetting, FindingKind::UntestedVersion];
    assert_eq!(kinds.map(|kind| scene.assessed().has(kind)), [false; 3]);
    scene.reports("east", NOW, opens(MoveDirection::Out, "east-2", MoveMethod::UnsafeAtomic));
    let wrong = WrongSetting { name: "cluster-replica-no-failover".to_owned(), wanted: "yes".to_owned() };
    scene.reports("west", NOW, |status| (status.wrong_settings, status.untested) = (vec![wrong], true));
    assert_eq!(kinds.map(|kind| scene.assessed().has(kind)), [true; 3]);
    scene.other_primary_reports(|status| {
        (status.slots, status.assigned) = (slots(100..=9_999), slots(0..=9_999));
    });
    scene.dead("east", NOW);
    assert!(scene.findings(FindingKind::SlotsUnserved)[0].contains("First let shop-1 serve again"));
}

#[test]
fn the_assessment_names_stranded_keys_and_users_that_may_migrate() {
    let mut scene = cluster(NOW);
    scene.reports("east", NOW, |status| {
        (status.stranded, status.migration_users) = (slots(100..=100), vec!["admin".to_owned()]);
    });
    assert!(scene.findings(FindingKind::KeysStranded)[0].ends_with(RESHARD));
    assert!(scene.assessed().has(FindingKind::SlotsUnserved));
    assert!(scene.findings(FindingKind::MigrationAllowed)[0].contains("SETUSER admin -cluster|migration"));
}

#[test]
fn an_evacuation_moves_all_shards_of_a_cluster_as_one() {
    let mut scene = cluster(NOW);
    scene.others.push(redis().group);
    scene.group.spec.policy.priority = 1_000;
    let state = scene.state();
    let facts = Facts { state: &state, view: &scene.view, now: NOW, wall: WALL };
    let request = RunRequest { at_once: 1, ..RunRequest::new(RunKind::Evacuation, "east", "ann") };
    let mut draft = Draft::new(&state.admin.journal, WALL);
    run::start(run::plan(&facts, request, Duration::ZERO).unwrap(), &mut draft).unwrap();
    Runner::default().advance(&facts, &mut draft);
    let steps = draft.progress.run.unwrap().steps;
    let moving = steps.iter().filter(|step| step.state == StepState::Moving).map(|step| step.group.as_str());
    assert_eq!((moving.collect::<Vec<_>>(), steps.len()), (vec!["shop-1", "shop-2"], 3));
}

#[test]
fn a_shard_keeps_its_name_its_fence_and_its_cluster() {
    let mut scene = cluster(NOW);
    scene.others.clear();
    let refusal = |state: &State, change: fn(&mut GroupSpec)| {
        let mut spec = scene.group.spec.clone();
        change(&mut spec);
        check_groups(state, &[spec], Unlisted::Kept).err().map_or_default(|why| why.to_string())
    };
    let (empty, known) = (State::default(), scene.state());
    assert_eq!(refusal(&known, |_| {}), "");
    assert!(refusal(&known, |spec| spec.keys().shard = None).contains("cease to be one"));
    assert!(refusal(&empty, |spec| spec.name = "shop-3".parse().unwrap()).contains("cannot be shard 1"));
    assert!(refusal(&empty, |spec| spec.keys().fence = FencePolicy::None).contains("gossip would decide"));
    let named_like_the_cluster = |spec: &mut GroupSpec| {
        spec.name = "shop".parse().unwrap();
        spec.keys().shard = None;
        spec.members.iter_mut().for_each(|member| member.address.port += 1);
    };
    assert!(refusal(&known, named_like_the_cluster).contains("a group has the same name"));
}

#[test]
fn a_standby_that_the_primary_has_forgotten_is_told_to_follow_again_and_is_not_promoted() {
    let mut scene = cluster(NOW);
    let is_told =
        |scene: &Scene| scene.steps().iter().any(|step| step.contains("follow") && step.contains("north"));
    assert!(!is_told(&scene) && scene.moves_to_north()[0].is_ok());
    scene.reports("east", NOW, |status| status.forgotten_ids = vec!["north-1".to_owned()]);
    assert!(is_told(&scene), "{:?}", scene.steps());
    assert!(scene.moves_to_north()[0].is_err());
    scene.dead("east", NOW);
    assert!(scene.moves_to_north()[1].is_err());
}
