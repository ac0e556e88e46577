//! Endpoints: no action is performed on them, and gates lead to the primary.

use crate::rules::scene::{EPOCH, NOW, ago, gate_report, of};
use primacy_core::{Cause, Epoch, GroupKind, NodeId, Phase};
use primacy_rules::decide::detect::nothing_leads;

#[test]
fn the_first_primary_is_the_preferred_endpoint_that_answers() {
    let mut scene = of(GroupKind::Endpoint);
    scene.group.primary = None;
    assert_eq!(scene.steps(), ["start none -> east (initial)"]);
    scene.silent("east", ago(2_000));
    assert_eq!(scene.steps(), ["start none -> north (initial)"]);
    scene.group.spec.members[1].priority = 0;
    scene.silent("west", ago(2_000));
    assert_eq!(scene.steps(), ["block: no member is primary yet: east, west cannot be reached"]);
}

#[test]
fn a_group_gets_its_first_primary_when_no_gate_is_open() {
    let mut scene = of(GroupKind::Endpoint);
    scene.view.granted.insert((scene.name(), NodeId(1)), ago(1_000));
    let mut said = |epoch: Epoch, open: bool| {
        scene.view.gates.insert((scene.name(), NodeId(1)), gate_report(epoch, open));
        nothing_leads(&scene.group, &scene.view, NOW)
    };
    assert!(said(EPOCH, false));
    assert!(!said(EPOCH, true));
    assert!(!said(Epoch(EPOCH.0 - 1), false), "it may not know the last epoch");
}

#[test]
fn a_candidate_without_a_recent_answer_is_given_up() {
    let mut scene = of(GroupKind::Endpoint);
    scene.group.spec.down_after_ms = 5_000;
    scene.in_phase(Phase::Promote, Cause::Silence);
    scene.view.seen.clear();
    // No node finds it down yet, but its answer is too old to lead clients to it.
    scene.answers("north", ago(1_001), |_| {});
    let mut after = |ms: u64| {
        scene.view.phase_since.insert(scene.name(), ago(ms));
        scene.steps()
    };
    assert_eq!(after(2_999), [""; 0]);
    assert_eq!(after(3_000), ["roll back: north does not answer"]);
}
