//! When the cluster version rises.

use crate::rules::scene::{NOW, Scene, WALL, ago, redis};
use primacy_core::view::Facts;
use primacy_core::{AdminCommand, NodeId, SiteName, State, Version};
use primacy_rules::upkeep::cluster_version;

const OLD: Version = Version { major: 0, minor: 6 };
const NEW: Version = Version { major: 0, minor: 7 };

/// The leader n2 and both other nodes run the new version.
fn upgraded() -> Scene {
    let mut scene = redis();
    scene.view.versions = [(NodeId(1), NEW), (NodeId(3), NEW)].into();
    scene
}

fn next(scene: &Scene, state: &State) -> Option<Version> {
    cluster_version::next(&Facts { state, view: &scene.view, now: NOW, wall: WALL }, NEW)
}

#[test]
fn it_rises_once_and_never_falls() {
    let scene = upgraded();
    let mut state = scene.state();
    assert_eq!((state.version, next(&scene, &state)), (OLD, Some(NEW)));
    for (index, version) in [(20, NEW), (21, OLD)] {
        state.apply(index, &AdminCommand::RaiseVersion(version).into()).unwrap();
        assert_eq!((state.version, next(&scene, &state)), (NEW, None));
    }
}

#[test]
fn it_waits_for_a_node_that_is_old_or_may_be() {
    let doubts: [fn(&mut Scene); 5] = [
        |scene| scene.view.nodes.clear(),
        |scene| _ = scene.view.versions.insert(NodeId(3), OLD),
        |scene| _ = scene.view.versions.remove(&NodeId(3)),
        |scene| _ = scene.view.heard.insert(NodeId(3), ago(60_000)),
        |scene| _ = scene.view.learners.insert(NodeId(4), SiteName::new("south").unwrap()),
    ];
    for (number, doubt) in doubts.into_iter().enumerate() {
        let mut scene = upgraded();
        doubt(&mut scene);
        assert_eq!(next(&scene, &scene.state()), None, "doubt {number}");
    }
}
