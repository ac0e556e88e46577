//! The pause after automatic failovers that follow each other closely, and the choice after a failed promotion.

use crate::common;
use crate::rules::scene::{NEXT, NOW, Scene, WALL, ago, of, reads_to, redis};
use primacy_core::view::Failure;
use primacy_core::{
    ActionKey, ActionVerb, Block, BlockReason, Cause, Command, Epoch, GroupKind, Phase, TransitionOutcome,
};
use primacy_rules::decide::plan::failover_pause;
use std::time::Duration;

/// Gives the group a history of these causes, `apart_s` seconds apart. Its primary has served for `served_ms`.
fn after(mut scene: Scene, causes: &[Cause], apart_s: u64, served_ms: u64) -> Scene {
    for (back, cause) in (0..causes.len() as u64).rev().zip(causes) {
        let mut t = scene.in_phase(Phase::Settle, *cause).clone();
        t.started_at =
            primacy_core::WallTime(WALL.0 + 3_600_000_000).before(Duration::from_secs(back * apart_s));
        t.outcome = Some(TransitionOutcome::Settled);
        scene.group.history.push_back(t);
    }
    scene.group.transition = None;
    scene.view.primary_since.insert(scene.name(), ago(served_ms));
    scene
}

fn pause_s(causes: &[Cause], apart_s: u64) -> u64 {
    let scene = after(redis(), causes, apart_s, 0);
    failover_pause(&scene.group, &scene.view, NOW).map_or(0, |pause| pause.until.since(NOW).as_secs())
}

#[test]
fn the_pause_doubles_up_to_a_limit() {
    let pauses = [2, 3, 4, 5, 6, 7, 100].map(|failovers| pause_s(&vec![Cause::Death; failovers], 10));
    assert_eq!(pauses, [0, 2, 4, 8, 16, 30, 30]);
}

#[test]
fn an_operator_and_a_primary_that_serves_for_long_end_the_row() {
    use Cause::{Death, Initial, Operator, Silence};
    assert_eq!(pause_s(&[Death, Death, Death, Operator, Silence, Death], 10), 0);
    assert_eq!(pause_s(&[Initial, Death, Death], 10), 0);
    assert_eq!([119, 120].map(|apart_s| pause_s(&[Death, Silence, Death], apart_s)), [2, 0]);
}

#[test]
fn a_dead_primary_is_replaced_when_the_pause_is_over() {
    for kind in [common::redis(), GroupKind::Endpoint] {
        let served_for = |ms| {
            let mut scene = after(of(kind.clone()), &[Cause::Death; 4], 10, ms);
            scene.dead("east", ago(1_100));
            scene.plan()
        };
        let waits = served_for(3_999);
        assert!(waits.steps.is_empty(), "{waits:?}");
        let wait = waits.wait.unwrap();
        assert_eq!(wait.reason, "the group has failed over 4 times in a row, so the next failover pauses");
        assert_eq!(wait.until, Some(NOW.after(Duration::from_millis(1))));
        assert_eq!(served_for(4_000).rule, "fail_over");
    }
}

#[test]
fn a_block_ends_when_only_the_pause_delays_the_failover() {
    for kind in [common::redis(), GroupKind::Endpoint] {
        let mut scene = after(of(kind), &[Cause::Death; 4], 10, 2_000);
        scene.dead("east", ago(1_100));
        let reason = BlockReason::NoCandidate { detail: "north does not answer".to_owned() };
        scene.group.blocked = Some(Block { reason, since: WALL });
        assert!(matches!(scene.proposed(), Command::Unblock { .. }));
    }
}

#[test]
fn a_silent_primary_is_fenced_during_the_pause() {
    let mut scene = after(redis(), &[Cause::Silence; 7], 10, 10_000);
    scene.silent("east", ago(9_000));
    assert_eq!(scene.steps(), ["start east -> north (silence)"]);
    scene.in_phase(Phase::Fence, Cause::Silence);
    for name in ["north", "west"] {
        scene.view.done.insert(scene.key(name, ActionVerb::Detach), ago(8_000));
    }
    assert_eq!(scene.steps(), [""; 0]);
    scene.view.primary_since.insert(scene.name(), ago(30_000));
    assert!(matches!(scene.proposed(), Command::ConfirmFence { .. }));
}

/// `east` is dead, and the promotion of `north` has failed at these times. Each transition was rolled back.
fn after_failed_promotions(ago_ms: &[u64]) -> Scene {
    let mut scene = redis();
    for (number, ms) in (0..).zip(ago_ms) {
        let mut t = scene.in_phase(Phase::RollBack, Cause::Death).clone();
        (t.epoch, t.outcome) = (Epoch(NEXT.0 + number), Some(TransitionOutcome::RolledBack));
        let key = ActionKey { epoch: t.epoch, ..scene.key("north", ActionVerb::Promote) };
        let failure = Failure { count: 1, at: ago(*ms), message: "NOPERM".to_owned(), permanent: true };
        scene.view.failures.insert(key, failure);
        scene.group.history.push_back(t);
    }
    scene.group.transition = None;
    scene.view.forget_old_actions(&scene.group);
    scene.dead("east", ago(1_100));
    scene
}

fn successor(scene: &Scene) -> String {
    let Command::StartTransition(start) = scene.proposed() else { panic!("{:?}", scene.steps()) };
    start.to.to_string()
}

#[test]
fn after_a_failed_promotion_a_standby_with_as_much_data_takes_over() {
    let chosen = [&[][..], &[100], &[61_000]].map(|ago_ms| successor(&after_failed_promotions(ago_ms)));
    assert_eq!(chosen, ["north", "west", "north"]);
    let mut was_slow = after_failed_promotions(&[100]);
    was_slow.view.failures.values_mut().for_each(|failure| failure.permanent = false);
    assert_eq!(successor(&was_slow), "north");
}

#[test]
fn the_only_standby_with_all_data_is_tried_again_after_a_block_that_names_the_failure() {
    let ahead = |ago_ms| {
        let mut scene = after_failed_promotions(ago_ms);
        scene.view.witnesses.clear();
        scene.answers("west", NOW, reads_to(10));
        scene
    };
    assert_eq!([&[100][..], &[5_100, 5_000]].map(|ago_ms| successor(&ahead(ago_ms))), ["north"; 2]);
    let Command::Block { reason, .. } = ahead(&[200, 100]).proposed() else { panic!("it is not blocked") };
    assert!(
        reason.to_string().ends_with("north is next, and its promotion keeps failing: NOPERM"),
        "{reason}"
    );
}
