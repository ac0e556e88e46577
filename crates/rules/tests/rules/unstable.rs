//! What counts as a site or a member that keeps failing, and for how long.

use crate::rules::scene::{NOW, Scene, WALL, ago, member, redis};
use primacy_core::view::failing_sites::{ROW_ENDS_AFTER, SiteWatch};
use primacy_core::{Cause, FailoverMode, Moment, NodeId, Phase, SiteName, TransitionOutcome};
use primacy_rules::decide::detect;
use std::time::Duration;

const LEAVES: [&str; 1] = ["start east -> north (silence)"];

/// In the last minute the nodes at these sites did not report for `down_ms` of every 20 s. `fail` hit their members.
fn after_three_failures(sites: &[&str], down_ms: u64, fail: fn(&mut Scene, &str, Moment)) -> Scene {
    let mut scene = redis();
    scene.view.site_watch = SiteWatch::default();
    scene.view.heard.clear();
    for name in ["east", "north", "west"] {
        scene.answers(name, Moment(0), |_| {});
    }
    for ms in (0..=60_000).step_by(100) {
        let (at, is_down) = (Moment(ms * 1_000), (5_000..5_000 + down_ms).contains(&(ms % 20_000)));
        for (node, site) in (1..).zip(["east", "north", "west"]) {
            if !is_down || !sites.contains(&site) {
                scene.view.hear(NodeId(node), at);
            } else if ms % 20_000 == 5_000 {
                fail(&mut scene, site, at);
            }
        }
    }
    for name in ["east", "north", "west"] {
        scene.answers(name, NOW, |_| {});
    }
    scene
}

fn avoided(scene: &Scene) -> Vec<&str> {
    scene.view.nodes.values().filter(|site| scene.view.avoids(site)).map(SiteName::as_str).collect()
}

#[test]
fn a_site_keeps_failing_only_if_its_members_fall_silent_with_its_nodes_for_long() {
    assert!(avoided(&after_three_failures(&["east"], 2_500, |_, _, _| {})).is_empty(), "a node alone");
    assert!(avoided(&after_three_failures(&["east"], 2_500, Scene::dead)).is_empty(), "orderly restarts");
    assert!(avoided(&after_three_failures(&["east"], 700, Scene::silent)).is_empty(), "a few lost packets");
    let mut scene = after_three_failures(&["east"], 2_500, Scene::silent);
    assert_eq!(avoided(&scene), ["east"]);
    scene.view.hear(NodeId(2), NOW.after(ROW_ENDS_AFTER));
    assert_eq!(avoided(&scene), [""; 0]);
}

#[test]
fn one_failing_link_and_an_overloaded_leader_are_no_failures_of_a_site() {
    let answers_others = |scene: &mut Scene, name: &str, at: Moment| {
        scene.silent(name, at);
        scene.answers(name, at.after(Duration::from_secs(1)), |_| {});
    };
    assert_eq!(avoided(&after_three_failures(&["east"], 4_000, answers_others)), [""; 0]);
    let misses_its_own_too = |scene: &mut Scene, name: &str, at: Moment| {
        scene.silent(name, at);
        scene.silent("north", at);
    };
    assert_eq!(avoided(&after_three_failures(&["east", "west"], 4_000, misses_its_own_too)), [""; 0]);
}

#[test]
fn a_leader_that_loses_all_other_sites_at_once_avoids_its_own() {
    let scene = after_three_failures(&["east", "west"], 2_500, Scene::silent);
    assert_eq!(avoided(&scene), ["north"]);
    assert_eq!(detect::candidates(&scene.group, &scene.view, NOW)[0].member.name, member("west"));
}

#[test]
fn a_group_leaves_a_failing_site_unless_an_operator_decides() {
    let mut scene = after_three_failures(&["east"], 2_500, Scene::silent);
    assert_eq!(scene.steps(), LEAVES);
    assert!(scene.intent().planned);
    scene.group.spec.failover = FailoverMode::Manual;
    assert_eq!(scene.steps(), [""; 0]);
    (scene.group.spec.failover, scene.primary().since) = (FailoverMode::Automatic, WALL);
    assert!(scene.steps().is_empty(), "it was promoted after the last failure");
}

#[test]
fn a_primary_that_keeps_falling_silent_is_left_and_at_last_its_answer_ends_no_failover() {
    let mut scene = redis();
    for rollbacks in 1..=5 {
        let at = WALL.before(Duration::from_secs(60 - 6 * rollbacks));
        let mut ended = scene.in_phase(Phase::RollBack, Cause::Silence).clone();
        (ended.detected_at, ended.started_at, ended.outcome) = (at, at, Some(TransitionOutcome::RolledBack));
        // The second attempt is for the same silence.
        scene.group.history.extend([ended.clone(), ended]);
        scene.group.transition = None;
        scene.view.phase_since.insert(scene.name(), ago(20_000));
        assert_eq!(scene.steps() == LEAVES, rollbacks >= 3, "{rollbacks}");
        scene.in_phase(Phase::Fence, Cause::Silence);
        assert_eq!(scene.plan().rule == "wait_out", rollbacks == 5, "{:?}", scene.steps());
    }
}
