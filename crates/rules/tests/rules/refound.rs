//! The state of a survivor becomes that of a new cluster.

use crate::common;
use crate::rules::scene::{EPOCH, NEXT, NOW, Scene, WALL, ago, member, of, redis, replica_of};
use primacy_core::state::apply::{NamingError, RefoundRequest};
use primacy_core::view::MemberRole;
use primacy_core::{
    Acknowledgements, Cause, Command, Epoch, Group, GroupKind, Pause, Phase, Revision, Run, RunKind,
    RunRequest, RunStep, StartTransition, State, StepState, TransitionOutcome, WallTime,
};
use primacy_rules::decide::check::{self, Request};
use std::sync::Arc;

fn request(primaries: &[(&str, &str)]) -> RefoundRequest {
    let primaries = primaries.iter().map(|(group, name)| (group.parse().unwrap(), member(name))).collect();
    RefoundRequest { primaries, lost: None, by: "root@west".to_owned(), reason: None, at: WALL }
}

/// Applies a command after the first index of the new cluster, and shows the result to the leader.
fn commit(scene: &mut Scene, state: &mut State, command: &Command) {
    state.apply(state.revision.0 + 1, command).unwrap();
    scene.group = state.groups[&scene.name()].clone();
}

fn refound(scene: &mut Scene, primaries: &[(&str, &str)]) -> State {
    let mut state = scene.state();
    state.refound(20, vec![], &request(primaries)).unwrap();
    scene.group = state.groups[&scene.name()].clone();
    state
}

#[test]
fn a_redis_primary_is_adopted_as_found_and_waits_for_every_member() {
    let mut scene = redis();
    scene.in_phase(Phase::Settle, Cause::Death);
    let mut state = refound(&mut scene, &[]);
    assert_eq!(scene.group.history.back().unwrap().outcome, Some(TransitionOutcome::Settled));
    // The old cluster has gone on to `west`, which the survivor has missed.
    scene.answers("west", NOW, |s| s.role = MemberRole::Primary { replicas: vec![] });
    for name in ["east", "north"] {
        scene.answers(name, NOW, |s| s.role = replica_of("10.0.0.3", 6379, true, 5_000));
    }
    assert_eq!(scene.steps(), ["start none -> west (initial)"]);
    let start = scene.proposed();
    scene.silent("east", ago(5_000));
    assert_eq!(scene.steps(), ["block: no member is primary yet: east cannot be reached"]);
    commit(&mut scene, &mut state, &start);
    assert!(scene.group.was_never_open(), "the fences of the old cluster prove nothing");
    assert!(scene.group.epoch_last().0 > 1_000_000_000_000);
}

#[test]
fn replicas_of_a_primary_that_the_survivor_does_not_know_stay_replicas_and_that_is_an_outage() {
    let mut scene = redis();
    scene.in_phase(Phase::Settle, Cause::Death);
    refound(&mut scene, &[]);
    for name in ["east", "north", "west"] {
        scene.answers(name, NOW, |s| s.role = replica_of("10.0.0.9", 6379, true, 5_000));
    }
    let why = "east follows 10.0.0.9:6379, which is no member; add that server to groups.toml";
    assert_eq!(scene.steps(), [format!("block: no member is primary yet: {why}")]);
    assert_eq!(
        scene.outage().unwrap(),
        "all: the group has had no primary since the cluster was founded anew"
    );
}

#[test]
fn the_first_transition_of_the_new_cluster_outlasts_a_full_history() {
    let mut scene = redis();
    scene.in_phase(Phase::Settle, Cause::Death);
    let mut state = refound(&mut scene, &[]);
    let (group, at) = (scene.name(), WALL);
    for _ in 0..=Group::HISTORY_MAX {
        let start = StartTransition::first(group.clone(), member("west"), None, at);
        commit(&mut scene, &mut state, &Command::StartTransition(Box::new(start)));
        let epoch = scene.group.epoch_last();
        commit(
            &mut scene,
            &mut state,
            &Command::RollBack { group: group.clone(), epoch, failure: "no".into(), at },
        );
        commit(
            &mut scene,
            &mut state,
            &Command::ConfirmRollBack {
                group: group.clone(),
                epoch,
                acknowledgements: Acknowledgements::AtOpen,
                at,
            },
        );
    }
    assert_eq!(scene.group.history[0].epoch, Epoch(state.refounding_index() + 1));
}

#[test]
fn no_rule_replaces_the_member_that_the_operator_has_named() {
    for kind in [GroupKind::Endpoint, common::kafka()] {
        let mut scene = of(kind);
        let mut state = refound(&mut scene, &[("features", "west")]);
        scene.silent("west", ago(20_000));
        for _ in ["roll back", "confirm"] {
            let command = scene.proposed();
            commit(&mut scene, &mut state, &command);
        }
        assert_eq!(scene.steps(), ["block: no member is primary yet: west cannot be reached"]);
        let other = Request {
            group: scene.name(),
            to: Some(member("north")),
            requested_by: "alice".to_owned(),
            reason: None,
            allow_data_loss: true,
            allow_differences: false,
            cause: Cause::Operator,
        };
        let checked = check::failover(&scene.state(), &scene.view, &other, NOW, WALL).unwrap();
        assert_eq!(checked.start.unwrap().to, member("north"));
        scene.answers("west", NOW, |_| {});
        assert_eq!(scene.steps(), ["start none -> west (initial)"]);
    }
}

#[test]
fn each_group_that_shows_no_primary_must_be_named() {
    let error = |scene: Scene, primaries: &[(&str, &str)]| {
        let mut state = scene.state();
        let error = state.refound(20, vec![], &request(primaries)).unwrap_err();
        assert_eq!(state, scene.state());
        error
    };
    let name = redis().name();
    assert_eq!(error(of(common::kafka()), &[]), NamingError::Unnamed(vec![name.clone()]));
    assert_eq!(error(redis(), &[("features", "east")]), NamingError::Redis(name.clone()));
    assert_eq!(error(redis(), &[("other", "east")]), NamingError::UnknownGroup("other".parse().unwrap()));
    let south = error(of(GroupKind::Endpoint), &[("features", "south")]);
    assert_eq!(south, NamingError::NoCandidate(name, member("south")));
}

#[test]
fn pauses_and_history_stay_and_work_under_way_ends() {
    let mut scene = of(GroupKind::Endpoint);
    scene.in_phase(Phase::Promote, Cause::Silence);
    scene.group.paused = Some(Pause { by: "alice".to_owned(), reason: None, at: WALL });
    let mut state = scene.state();
    let mut second = scene.group.clone();
    second.spec.name = "second".parse().unwrap();
    state.groups.insert(second.spec.name.clone(), second);
    Arc::make_mut(&mut state.admin.journal.progress).run = Some(Run {
        id: 1,
        request: RunRequest::new(RunKind::Drill, "features", "alice"),
        started_at: WALL,
        ended_at: None,
        steps: vec![RunStep::new(scene.name(), None, None, 0, None)],
        checks: vec![],
        passed: false,
    });
    let named = request(&[("features", "west"), ("second", "east")]);
    let last = state.refound(20, vec![], &named).unwrap();

    let epochs: Vec<u64> = state.groups.values().map(|group| group.epoch_last().0).collect();
    assert_eq!(epochs, [last - 1, last], "each has its own key in the journal");
    let group = &state.groups[&scene.name()];
    assert!(group.paused.is_some() && !group.authorises(EPOCH) && !group.authorises(NEXT));
    assert!(group.history[0].failure.as_ref().unwrap().contains("unknown"));
    assert_eq!(state.admin.journal.progress.run.as_ref().unwrap().count(StepState::Skipped), 1);
    assert!(state.events_after(Revision(1_000_000)).is_err(), "a watcher of the old cluster lists again");
    let act = &state.admin.audit.entries()[0].act;
    assert_eq!((act.action.as_str(), act.by.as_str()), ("cluster refound", "root@west"));
    assert!(act.detail.contains("west is primary of features"), "{}", act.detail);
}

#[test]
fn a_survivor_that_is_used_later_has_higher_epochs_also_with_a_shorter_log() {
    let first_index = |last_index, seconds: u64| {
        let mut state = redis().state();
        let request = RefoundRequest { at: WallTime(seconds * 1_000_000), ..request(&[]) };
        state.refound(last_index, vec![], &request).unwrap()
    };
    assert!(first_index(20, 1_800_003_600) > first_index(100_000, 1_800_000_000) + 1_000_000);
}
