//! What `status` says that a fault would cost.

use crate::common::RedisKeys;
use crate::rules::scene::{NOW, Scene, WALL, WEST, ago, reads_to, redis, without};
use primacy_core::state::findings::Remedy;
use primacy_core::view::Facts;
use primacy_core::{MaxLoss, NodeId, Pause, Profile, Timings, WriteObstacle};
use primacy_rules::report::record::{ClusterTimes, Outlook, Trends};
use std::time::Duration;

pub(super) fn outlook(scene: &Scene) -> Outlook {
    let facts = Facts { state: &scene.state(), view: &scene.view, now: NOW, wall: WALL };
    let times =
        ClusterTimes { timings: Timings::of(Profile::Lan), site: "north".parse().unwrap(), delays: vec![] };
    Outlook::of(&facts, &scene.group, &times, &Trends::new(), None).unwrap()
}

#[test]
fn a_link_is_up_during_the_pause_between_two_probes_of_an_idle_standby() {
    let links_up = |answered_ms| {
        let mut scene = redis();
        scene.answers("west", ago(answered_ms), |_| {});
        let seen = scene.view.seen.values_mut().flat_map(|by_node| by_node.values_mut());
        seen.for_each(|seen| seen.pause = Duration::from_millis(4_900));
        outlook(&scene).links.iter().filter(|link| link.processing.is_some()).count()
    };
    assert_eq!([4_900, 5_401].map(links_up), [2, 1]);
}

#[test]
fn with_one_standby_a_silent_primary_is_replaced_only_after_the_lease_of_its_witness() {
    let frozen_and_lost = |scene: &Scene| [1, 2].map(|fault| outlook(scene).forecasts[fault].ms.unwrap());
    let mut scene = redis();
    assert_eq!(frozen_and_lost(&scene), [4_450, 4_450]);
    scene.silent("west", ago(20_000));
    assert_eq!(frozen_and_lost(&scene), [7_580, 6_580]);

    let mut scene = redis();
    scene.primary().fence.min_replicas = 1;
    assert_eq!(frozen_and_lost(&scene), [7_580, 6_580], "the witness alone keeps it open, whatever follows");
}

fn times(scene: &Scene) -> Vec<Option<u64>> {
    outlook(scene).forecasts.iter().map(|forecast| forecast.ms).collect()
}

#[test]
fn a_standby_that_is_far_behind_takes_over_from_a_process_if_a_node_can_bring_it_the_tail() {
    let mut scene = redis();
    scene.silent("west", ago(20_000));
    scene.group.spec.keys().max_loss = MaxLoss::Auto;
    scene.answers("north", NOW, reads_to(3_000));
    scene.view.cut_lines.insert((NodeId(2), NodeId(1)));
    scene.misses(1, "north", 9_000);
    assert_eq!(times(&scene), [Some(250), Some(7_580), None]);
    scene.view.arbiters.insert(NodeId(3));
    assert_eq!(times(&scene), [None; 3]);
}

#[test]
fn a_link_that_only_the_standby_still_has_delays_the_proof_of_a_death() {
    let mut scene = redis();
    scene.answers("east", NOW, without(WEST));
    assert_eq!(times(&scene)[0], Some(1_250));
}

#[test]
fn writes_stop_if_the_next_primary_would_refuse_them() {
    let mut scene = redis();
    for (name, stops) in [("north", false), ("west", true)] {
        scene.answers(name, NOW, |status| status.condition.obstacle = Some(WriteObstacle::LogFailed));
        assert_eq!(times(&scene) == [None; 3], stops);
    }
}

#[test]
fn every_fault_of_a_paused_group_waits_for_an_operator() {
    let mut scene = redis();
    scene.group.paused = Some(Pause { by: "operator".to_owned(), reason: None, at: WALL });
    let forecasts: Vec<_> = outlook(&scene).forecasts.into_iter().map(|f| (f.ms, f.remedies)).collect();
    assert_eq!(
        forecasts,
        vec![(None, vec![Remedy::run("", format!("resume {}", scene.group.spec.name))]); 3]
    );
}
