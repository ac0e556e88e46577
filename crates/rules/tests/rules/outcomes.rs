//! What is committed after the old primary has acknowledged the fence.

use crate::rules::scene::{NEXT, Scene, WALL, member, redis};
use crate::rules::words;
use primacy_core::{
    Action, ActionKind, Cause, Command, Loss, LossTime, NodeId, Outcome, Phase, Position, Proof,
};
use primacy_rules::decide::plan::conclude;
use std::time::Duration;

/// `north` did not catch up with a primary that most sites find silent.
#[test]
fn a_candidate_that_did_not_catch_up_reads_the_tail_from_the_witness() {
    let mut scene: Scene = redis();
    scene.in_phase(Phase::Fence, Cause::Silence).rescue = Some(NodeId(1));
    let [east, north, _] = scene.group.spec.members.as_slice() else { panic!("three") };
    let drain = Some((north.name.clone(), north.address.clone()));
    let kind = ActionKind::Fence { drain, within: Duration::from_secs(1) };
    let (member, address) = (east.name.clone(), east.address.clone());
    let action = Action { group: scene.name(), epoch: NEXT, member, address, kind };
    let fenced = |drained_us| {
        let end = Position { replid: "h1".to_owned(), offset_bytes: 5_000 };
        let (code, run_id) = ("NOREPLICAS".to_owned(), "run-east".to_owned());
        let outcome = Outcome::Fenced { code, run_id, end, drained_us };
        match conclude(&scene.state(), &action, &outcome, WALL, WALL).remove(0) {
            Command::ConfirmFence { rescue, .. } => rescue,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(fenced(None), Some(NodeId(1)));
    assert_eq!(fenced(Some(300)), None, "north has all data");
}

/// The commands after a fence in a transition with this cause. With `drains`, the fence waited for `north` to
/// catch up.
fn fenced(cause: Cause, drains: bool, run_id: &str, history: &str) -> Vec<Command> {
    let mut scene: Scene = redis();
    scene.in_phase(Phase::Fence, cause);
    let address = scene.group.spec.members[0].address.clone();
    let drain = drains.then(|| (member("north"), scene.group.spec.members[1].address.clone()));
    let kind = ActionKind::Fence { drain, within: Duration::from_secs(1) };
    let action = Action { group: scene.name(), epoch: NEXT, member: member("east"), address, kind };
    let outcome = Outcome::Fenced {
        code: "NOREPLICAS".to_owned(),
        run_id: run_id.to_owned(),
        end: Position { replid: history.to_owned(), offset_bytes: 5_000 },
        drained_us: drains.then_some(300),
    };
    conclude(&scene.state(), &action, &outcome, WALL, WALL)
}

#[test]
fn the_end_of_the_stream_counts_only_in_the_primarys_lineage() {
    let end = |run_id, history| match fenced(Cause::Death, false, run_id, history).remove(0) {
        Command::ConfirmFence { end, .. } => end.map(|end| end.offset_bytes),
        other => panic!("{other:?}"),
    };
    assert_eq!(end("run-east", "h1"), Some(5_000));
    assert_eq!(end("run-east", "h0"), Some(5_000), "it has the previous replication id");
    assert_eq!(end("run-east", "h9"), None);
    assert_eq!(end("another", "h1"), None, "it loaded a snapshot");
    assert_eq!(end("another", "h0"), None);
}

/// The primary has not reported its offset since the intent, and no node can read what it wrote in that time.
#[test]
fn the_loss_includes_writes_after_the_intent() {
    let mut scene: Scene = redis();
    let t = scene.in_phase(Phase::Fence, Cause::Operator);
    t.lost = Loss::AboutBytes(30);
    let mut known_to = |offset_bytes, drained_us| {
        let end = |offset_bytes| Position { replid: "h1".to_owned(), offset_bytes };
        scene.group.transition.as_mut().unwrap().end = Some(end(offset_bytes));
        let address = scene.group.spec.members[0].address.clone();
        let kind = ActionKind::Fence { drain: None, within: Duration::from_secs(1) };
        let action = Action { group: scene.name(), epoch: NEXT, member: member("east"), address, kind };
        let (code, run_id) = ("NOREPLICAS".to_owned(), "run-east".to_owned());
        let outcome = Outcome::Fenced { code, run_id, end: end(5_000), drained_us };
        match conclude(&scene.state(), &action, &outcome, WALL, WALL).remove(0) {
            Command::ConfirmFence { lost, .. } => lost,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(known_to(4_000, None), Some(Loss::AboutBytes(1_030)));
    assert_eq!(known_to(5_000, None), None);
    assert_eq!(known_to(4_000, Some(300)), None, "the candidate has all");
}

#[test]
fn the_fence_of_a_restarted_primary_proves_no_window() {
    let is_proven = |cause| {
        let mut scene: Scene = redis();
        let t = scene.in_phase(Phase::Promote, cause);
        t.proof = Some(Proof::Acknowledged { code: "NOREPLICAS".to_owned() });
        (t.lost, t.lost_time) =
            (Loss::AboutBytes(30), Some(LossTime { lag_ms: 5, window_ms: 10, ..LossTime::default() }));
        t.proven_lost_time().is_some()
    };
    assert_eq!([Cause::Death, Cause::Operator].map(is_proven), [false, true]);
}

#[test]
fn a_transition_is_rolled_back_if_another_process_is_fenced() {
    let said = |cause, drains, run_id| words::propose(&fenced(cause, drains, run_id, "h1")[0]);
    let passed = "fence passed: acknowledged, as expected";
    let other = "roll back: east is another process now";
    assert_eq!(said(Cause::Operator, true, "run-east"), passed);
    assert_eq!(said(Cause::Operator, true, "another"), other);
    assert_eq!(said(Cause::Operator, false, "another"), other, "it may have written on before it ended");
    assert_eq!(said(Cause::Death, false, "another"), passed, "its data is not needed");
    assert_eq!(said(Cause::Silence, false, "another"), other);
    assert_eq!(said(Cause::Silence, false, "run-east"), "roll back: east answers again");
}
