//! A Kafka switchover waits for long transactions.

use crate::rules::kafka::kafka;
use crate::rules::scene::{NOW, Scene, WALL};
use primacy_core::view::Facts;
use primacy_core::{
    Cause, Draft, LagBudget, Moment, OpenTransaction, RunKind, RunRequest, StartTransition, StepState,
    WallTime,
};
use primacy_rules::decide::plan;
use primacy_rules::decide::transaction_boundary::{self, Boundary};
use primacy_rules::report::run::{self, Effect, Runner};
use std::time::Duration;

fn after(ms: u64) -> Moment {
    NOW.after(Duration::from_millis(ms))
}

/// Lists these ids and start times at `at`, and asks for the boundary then.
fn look(scene: &mut Scene, start: &StartTransition, open: &[(&str, u64)], at: Moment) -> Boundary {
    let open = open.iter().map(|&(id, at)| OpenTransaction { id: id.to_owned(), started_at: WallTime(at) });
    transaction_boundary::note_listing(&mut scene.view, &scene.group, Ok(open.collect()), at);
    transaction_boundary::ask(&mut scene.view, &scene.group, start, at)
}

fn scene_and_start() -> (Scene, StartTransition) {
    let scene = kafka(LagBudget::Any);
    let start = scene.switchover("north").start.unwrap();
    (scene, start)
}

#[test]
fn a_switchover_waits_for_a_long_transaction_and_not_for_short_ones() {
    let (mut scene, start) = scene_and_start();
    assert_eq!(transaction_boundary::ask(&mut scene.view, &scene.group, &start, NOW), Boundary::Unlisted);
    let mut awaited = |ms, open: &[(&str, u64)]| match look(&mut scene, &start, open, after(ms)) {
        Boundary::Awaited { reason, .. } => reason.split(": ").last().unwrap().to_owned(),
        other => format!("{other:?}"),
    };
    assert_eq!(awaited(0, &[("flink-1", 0), ("streams", 0)]), "flink-1, streams");
    assert_eq!(awaited(100, &[("flink-1", 0), ("streams", 1)]), "flink-1, streams");
    assert_eq!(awaited(200, &[("flink-1", 0), ("streams", 2)]), "flink-1");
    assert_eq!(awaited(300, &[("flink-2", 3), ("streams", 2)]), "flink-2", "it may be long, too");
    assert_eq!(awaited(599, &[("streams", 2)]), "Reached");
    assert_eq!(awaited(600, &[("streams", 2)]), "streams");
    assert_eq!(awaited(700, &[]), "Reached");
    assert!(transaction_boundary::is_awaited(&scene.group, &scene.view, after(1_699)));
    assert!(
        !transaction_boundary::is_awaited(&scene.group, &scene.view, after(1_700)),
        "the requester has left"
    );
    assert_eq!(
        transaction_boundary::ask(&mut scene.view, &scene.group, &start, after(1_201)),
        Boundary::Unlisted
    );
}

#[test]
fn the_drain_decides_if_the_leader_cannot_list_and_an_abort_needs_no_wait() {
    let (mut scene, start) = scene_and_start();
    let aborting = StartTransition { loss_accepted: true, ..start.clone() };
    assert_eq!(look(&mut scene, &aborting, &[("job", 0)], NOW), Boundary::Reached);
    let listed = scene.switchover("north").checks.pop().unwrap().detail;
    assert!(
        listed.starts_with("it waits up to 60 s for these transactions to end: job (open for"),
        "{listed}"
    );
    let is_reached = [0, 3_000, 3_001].map(|ms| {
        transaction_boundary::note_listing(
            &mut scene.view,
            &scene.group,
            Err("no answer".to_owned()),
            after(ms),
        );
        transaction_boundary::ask(&mut scene.view, &scene.group, &start, after(ms)) == Boundary::Reached
    });
    assert_eq!(is_reached, [false, false, true]);
}

#[test]
fn a_switchover_of_many_topics_waits_until_their_settings_are_compared() {
    for loss_accepted in [false, true] {
        let (mut scene, start) = scene_and_start();
        let start = StartTransition { loss_accepted, ..start };
        let mut is_reached = |compared_at, changed_at, ms| {
            scene.report().settings_compared_at = Some(compared_at);
            scene.view.gates.values_mut().next().unwrap().settings_changed_at = changed_at;
            look(&mut scene, &start, &[], after(ms)) == Boundary::Reached
        };
        assert!(!is_reached(NOW.before(Duration::from_millis(1)), None, 0));
        assert!(is_reached(NOW, None, 100));
        assert!(
            !is_reached(after(1_199), Some(after(200)), 1_500),
            "a broker may have told the former value"
        );
        assert!(is_reached(after(1_200), Some(after(200)), 1_600));
    }
}

#[test]
fn a_rule_gives_up_after_a_minute_and_leaves_the_producers_alone_for_five() {
    let (mut scene, start) = scene_and_start();
    let start = StartTransition { cause: Cause::Failback, requested_by: None, ..start };
    let holds = [0, 59, 60, 358, 359].map(|seconds| {
        let at = after(seconds * 1_000);
        look(&mut scene, &start, &[("job", 0)], at);
        let said = plan::wait(&scene.group, &scene.view, at, WALL).unwrap().reason;
        (
            transaction_boundary::is_awaited(&scene.group, &scene.view, at),
            said.contains("raise transaction_wait"),
        )
    });
    assert_eq!(holds, [(true, false), (true, false), (false, true), (false, true), (true, false)]);
}

#[test]
fn a_requester_gets_its_own_wait_when_that_of_another_has_just_been_given_up() {
    let (mut scene, start) = scene_and_start();
    for seconds in [0, 30, 60] {
        look(&mut scene, &start, &[("job", 0)], after(seconds * 1_000));
    }
    assert!(matches!(look(&mut scene, &start, &[("job", 0)], after(60_001)), Boundary::Missed(_)));
    let drill = StartTransition { reason: Some("drill 1, step 1".to_owned()), ..start };
    assert!(matches!(look(&mut scene, &drill, &[("job", 0)], after(60_002)), Boundary::Awaited { .. }));
}

#[test]
fn only_an_ungraceful_evacuation_aborts_when_its_wait_is_over() {
    let end_of = |request: RunRequest| {
        let mut scene = kafka(LagBudget::Any);
        let state = scene.state();
        let facts = Facts { state: &state, view: &scene.view, now: NOW, wall: WALL };
        let (mut runner, mut draft) = (Runner::default(), Draft::new(&state.admin.journal, WALL));
        let mut run = run::plan(&facts, request, Duration::ZERO).unwrap();
        run.steps[0].state = StepState::Moving;
        draft.progress.run = Some(run);
        let Some(Effect::Start(start)) = runner.advance(&facts, &mut draft).pop() else { panic!("no start") };
        for seconds in (0..=60).rev() {
            look(&mut scene, &start, &[("job", 0)], NOW.before(Duration::from_secs(seconds)));
        }
        let effects =
            runner.advance(&Facts { state: &state, view: &scene.view, now: NOW, wall: WALL }, &mut draft);
        let aborts =
            effects.iter().any(|effect| matches!(effect, Effect::Start(start) if start.loss_accepted));
        (aborts, draft.progress.run.is_some())
    };
    let evacuation = RunRequest::new(RunKind::Evacuation, "east", "ann");
    assert_eq!(
        end_of(RunRequest::new(RunKind::Drill, kafka(LagBudget::Any).name().as_str(), "ann")),
        (false, false)
    );
    assert_eq!(end_of(evacuation.clone()), (false, false));
    assert_eq!(end_of(RunRequest { ungraceful: true, ..evacuation }), (true, true));
}
