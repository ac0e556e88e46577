//! An idle group: the nodes pause between their probes, and their observations count for that much longer.

use crate::rules::scene::{NOW, Scene, ago, member, redis};
use primacy_core::view::{LinkEnd, Reach};
use primacy_core::{Cause, NodeId, Phase};
use primacy_rules::decide::detect::{Health, candidates, verdict};
use std::time::Duration;

/// The standbys answered that long ago. Each node announced its pauses.
fn idle(standbys_ms: u64) -> Scene {
    let mut scene = redis();
    for name in ["north", "west"] {
        scene.answers(name, ago(standbys_ms), |_| {});
    }
    for ((_, name), seen) in &mut scene.view.seen {
        let pause = Duration::from_millis(if name.as_str() == "east" { 150 } else { 900 });
        for seen in seen.values_mut() {
            seen.pause = pause;
        }
    }
    scene
}

fn health(scene: &Scene, name: &str) -> Health {
    verdict(&scene.group, &member(name), &scene.view, NOW).health
}

fn eligible(scene: &Scene) -> usize {
    candidates(&scene.group, &scene.view, NOW).len()
}

#[test]
fn an_answer_counts_during_the_pause_and_no_longer() {
    assert_eq!((health(&idle(1_400), "north"), eligible(&idle(1_400))), (Health::Up, 2));
    assert_eq!((health(&idle(1_401), "north"), eligible(&idle(1_401))), (Health::Suspected, 0));
}

#[test]
fn a_pause_counts_only_while_its_node_reports() {
    let mut scene = idle(900);
    scene.view.heard.extend([1, 3].map(|node| (NodeId(node), ago(501))));
    let nodes = scene.view.current(&scene.name(), &member("north"), NOW).map(|(node, ..)| node.0);
    assert_eq!(nodes.collect::<Vec<_>>(), [2]);
}

#[test]
fn a_primary_is_not_dead_before_a_standby_was_asked_again() {
    let mut scene = idle(900);
    let before = scene.view.seen[&(scene.name(), member("west"))].clone();
    scene.dead("east", ago(5));
    assert_eq!(health(&scene, "east"), Health::Dead);
    scene.view.seen.insert((scene.name(), member("west")), before);
    assert_eq!(health(&scene, "east"), Health::Suspected, "its last answer has the link");
}

#[test]
fn the_pause_delays_the_silence_of_a_standby_and_not_that_of_a_primary() {
    let silent = |name: &str, end, answered_ms, asked_ms| {
        let mut scene = idle(0);
        scene.silent(name, ago(answered_ms));
        for seen in scene.view.seen.get_mut(&(scene.name(), member(name))).unwrap().values_mut() {
            let Reach::Down { since, ended, .. } = &mut seen.reach else { panic!("{seen:?}") };
            (*since, *ended) = (ago(asked_ms), Some(end));
        }
        health(&scene, name) == Health::Silent
    };
    // A promotion resets the connections of the other nodes to the candidate.
    for end in [LinkEnd::Unanswered, LinkEnd::Reset] {
        assert_eq!([silent("east", end, 1_000, 750), silent("east", end, 1_001, 751)], [false, true]);
        assert_eq!([silent("west", end, 1_900, 900), silent("west", end, 1_901, 901)], [false, true]);
    }
}

#[test]
fn an_idle_group_is_planned_seldom_while_every_node_reports() {
    let wakes_in = |scene: &Scene| scene.plan().wake_at.unwrap().since(NOW).as_millis();
    let mut scene = idle(900);
    assert_eq!((scene.steps(), wakes_in(&scene)), (vec![], 5_000));
    scene.view.heard.insert(NodeId(3), ago(501));
    assert_eq!(wakes_in(&scene), 500);
}

#[test]
fn the_lag_of_a_standby_is_that_at_its_answer() {
    let mut scene = redis();
    scene.view.growth.clear();
    for (ms, offset_bytes) in [(900, 5_000), (700, 6_000), (0, 9_000)] {
        scene.answers("east", ago(ms), |status| status.offset_bytes = offset_bytes);
    }
    let beside = |ms| scene.view.offset_beside(&scene.name(), ago(ms), 9_000);
    assert_eq!([beside(850), beside(50)], [6_000, 9_000]);
}

#[test]
fn a_group_serves_while_its_open_primary_answers_every_node_and_accepts_writes() {
    let serves = |change: fn(&mut Scene)| {
        let mut scene = redis();
        change(&mut scene);
        scene.view.serves(&scene.group, NOW)
    };
    assert!(serves(|_| {}));
    assert!(serves(|scene| scene.dead("west", ago(100))));
    assert!(!serves(|scene| scene.misses(3, "east", 100)));
    assert!(!serves(|scene| scene.answers("east", NOW, |status| status.min_replicas = 9)));
    assert!(!serves(|scene| _ = scene.in_phase(Phase::Fence, Cause::Silence)));
}
