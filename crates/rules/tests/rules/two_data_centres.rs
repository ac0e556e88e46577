//! Two data centres, with an arbiter at a third site.

use crate::common::RedisKeys;
use crate::rules::scene::{NOW, Scene, ago, member, reads_to, redis};
use primacy_core::{Durability, NodeId, OnNoSite};
use primacy_rules::decide::{check, detect};

/// As `redis`, but the member `west` is a second server at the site of the primary.
fn with_second_server() -> Scene {
    let mut scene = redis();
    scene.group.spec.members[2].site = "east".parse().unwrap();
    scene
}

fn best(scene: &Scene) -> String {
    detect::candidates(&scene.group, &scene.view, NOW)[0].member.name.to_string()
}

#[test]
fn an_arbiter_gets_neither_the_stream_nor_a_copy() {
    let mut scene = redis();
    scene.view.arbiters.insert(NodeId(2));
    scene.view.heard.insert(NodeId(1), ago(2_001));
    assert_eq!(scene.steps(), ["n3 is the witness"]);
    scene.view.heard.insert(NodeId(1), NOW);
    scene.group.spec.keys().durability = Durability::Site;
    assert_eq!(scene.steps(), ["n3 is the copy node"]);
    scene.view.heard.insert(NodeId(3), ago(9_000));
    assert!(scene.steps().is_empty(), "replies wait, although the arbiter answers");
}

#[test]
fn gates_wait_for_no_copy_when_every_member_elsewhere_is_down() {
    let mut scene = with_second_server();
    (scene.group.spec.keys().durability, scene.group.spec.keys().on_no_site) =
        (Durability::Site, OnNoSite::Degrade);
    scene.primary().copy_node = Some(NodeId(2));
    scene.view.copy_node_since.insert(scene.name(), ago(100));
    let degrades = |scene: &Scene| scene.steps().iter().any(|step| step.ends_with("gates go on without one"));
    assert!(!degrades(&scene));
    scene.silent("north", ago(2_000));
    assert!(degrades(&scene), "{:?}", scene.steps());
}

#[test]
fn a_dead_primary_is_replaced_at_its_site_unless_that_loses_data_or_priority() {
    let mut scene = with_second_server();
    assert_eq!(best(&scene), "north", "a switchover goes by the order of the file");
    scene.dead("east", ago(100));
    assert_eq!(best(&scene), "west");
    scene.group.spec.members[1].priority = 101;
    assert_eq!(best(&scene), "north");
    scene.group.spec.members[1].priority = 100;
    scene.view.witnesses.clear();
    scene.answers("west", NOW, reads_to(4_000));
    assert_eq!(best(&scene), "north");
}

#[test]
fn a_server_beside_a_silent_primary_counts_only_with_a_later_answer() {
    let after_answer_at = |ms| {
        let mut scene = with_second_server();
        scene.view.seen.remove(&(scene.name(), member("west")));
        scene.answers("west", ago(ms), |_| {});
        scene.silent("east", ago(1_001));
        best(&scene)
    };
    assert_eq!([0, 600].map(after_answer_at), ["west", "north"]);
}

#[test]
fn a_group_that_needs_both_of_its_sites_gets_a_finding_with_two_remedies() {
    let remedies = |mut scene: Scene, on_no_site| {
        (scene.group.spec.keys().durability, scene.group.spec.keys().on_no_site) =
            (Durability::Site, on_no_site);
        check::stops_with_one_site(&scene.group.spec).map(|finding| finding.remedies.len())
    };
    assert_eq!(remedies(with_second_server(), OnNoSite::Refuse), Some(2));
    assert_eq!(remedies(with_second_server(), OnNoSite::Degrade), None);
    assert_eq!(remedies(redis(), OnNoSite::Refuse), None);
    let mut scene = redis();
    scene.group.spec.members[2].priority = 0;
    scene.group.spec.keys().durability = Durability::Site;
    let finding = check::stops_with_one_site(&scene.group.spec).unwrap();
    assert!(finding.detail.ends_with("west has priority 0, so it does not count"), "{finding:?}");
    assert_eq!(remedies(scene, OnNoSite::Refuse), Some(2), "no failover could go to the third site");
}

#[test]
fn the_other_sites_tell_of_a_closed_port_where_the_node_beside_a_standby_is_silent() {
    let mut scene = redis();
    scene.view.seen.get_mut(&(scene.name(), member("north"))).unwrap().remove(&NodeId(3));
    assert_eq!(best(&scene), "north");
    scene.misses(1, "north", 9_000);
    assert_eq!(best(&scene), "west");
}

#[test]
fn a_node_that_could_keep_no_remote_copy_stands_in_as_the_witness() {
    let mut scene = redis();
    scene.view.heard.insert(NodeId(1), ago(2_001));
    assert_eq!(scene.steps(), ["n2 is the witness"]);
    scene.misses(3, "north", 9_000);
    scene.misses(3, "west", 9_000);
    assert_eq!(scene.steps(), ["n3 is the witness"]);
}
