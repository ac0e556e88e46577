//! What a group waits for, in the words that `status` and the log have.

use crate::rules::scene::{NOW, Scene, WALL, ago, member, redis};
use primacy_core::{Cause, Moment, NodeId, Phase};
use primacy_rules::decide::plan::{Wait, failover_delay, wait};

fn waits(scene: &Scene) -> Option<(String, Moment)> {
    let told = wait(&scene.group, &scene.view, NOW, WALL);
    assert_eq!(scene.plan().wait, told, "status and plan say the same");
    told.map(|Wait { reason, since, .. }| (reason, since))
}

#[test]
fn a_healthy_group_waits_for_nothing() {
    assert_eq!(waits(&redis()), None);
}

#[test]
fn a_failover_that_has_no_turn_yet_says_so() {
    let mut scene = redis();
    scene.dead("east", ago(900));
    scene.view.queued.insert(scene.name(), ago(800));
    let Wait { reason, since, .. } = wait(&scene.group, &scene.view, NOW, WALL).unwrap();
    assert_eq!((reason.as_str(), since), ("the transitions of other groups come first", ago(800)));
}

#[test]
fn a_queued_group_is_down_only_if_its_primary_is() {
    let mut scene = redis();
    let delay = |scene: &Scene| failover_delay(&scene.group, &scene.view, NOW);
    scene.view.queued.insert(scene.name(), ago(800));
    assert_eq!(delay(&scene), None, "a switchover may be queued too");
    let queued = "east is down, and the transitions of other groups come first";
    scene.silent("east", ago(1_500));
    assert_eq!(delay(&scene).unwrap(), queued);
    scene.dead("east", ago(900));
    assert_eq!(delay(&scene).unwrap(), queued);
    scene.view.queued.clear();
    assert_eq!(delay(&scene), None);
}

#[test]
fn a_primary_that_one_site_misses_is_left_to_a_quorum() {
    let mut scene = redis();
    let reports = scene.view.seen.get_mut(&(scene.group.spec.name.clone(), member("east"))).unwrap();
    reports.retain(|node, _| *node == NodeId(3));
    scene.misses(3, "east", 1_500);
    let (reason, _) = waits(&scene).unwrap();
    assert_eq!(reason, "east does not answer, and a quorum of sites has not confirmed that yet");
}

#[test]
fn a_silent_primary_is_waited_for_until_the_passive_bound() {
    let mut scene = redis();
    scene.silent("east", ago(1_500));
    scene.in_phase(Phase::Fence, Cause::Silence);
    let told = wait(&scene.group, &scene.view, NOW, WALL).unwrap();
    assert_eq!(
        told.reason,
        "east does not answer, and may accept writes until it notices that its replicas are gone"
    );
    assert_eq!(told.since, ago(1_000));
    assert_eq!(told.until, None, "its replicas are not detached yet");
}
