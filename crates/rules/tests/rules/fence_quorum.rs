//! The witness and the fence quorum follow what the nodes see.

use crate::common::RedisKeys;
use crate::rules::scene::{EPOCH, NOW, Scene, WALL, WEST, ago, member, redis, replica_of, without, witness};
use primacy_core::ActionVerb;
use primacy_core::view::{Failure, MemberRole, MemberStatus};
use primacy_core::{
    ActionKey, Cause, Durability, FencePolicy, NodeId, OnNoSite, Pause, Phase, SiteName, TransitionOutcome,
};

impl Scene {
    fn primary_action_key(&self, verb: ActionVerb) -> ActionKey {
        ActionKey { group: self.name(), epoch: EPOCH, member: member("east"), verb }
    }
}

const NORTH: &str = "10.0.0.2";

#[test]
fn a_silent_witness_is_replaced_by_another_node_at_its_site() {
    let mut scene = redis();
    scene.view.heard.insert(NodeId(1), ago(2_001));
    assert_eq!(scene.steps(), ["n2 is the witness"], "no other node is at its site");
    scene.view.nodes.insert(NodeId(4), SiteName::new("east").unwrap());
    scene.view.heard.insert(NodeId(4), NOW);
    assert_eq!(scene.steps(), ["n4 is the witness"]);
    scene.view.heard.insert(NodeId(1), ago(2_000));
    assert_eq!(scene.steps(), [""; 0]);
}

#[test]
fn a_node_at_another_site_is_the_witness_while_none_is_at_the_primarys_site() {
    let mut scene = redis();
    scene.view.heard.insert(NodeId(1), ago(2_001));
    scene.primary().copy_node = Some(NodeId(2));
    assert_eq!(scene.steps()[0], "n3 is the witness", "n2 has a copy already");
    scene.primary().copy_node = None;
    scene.primary().witness = Some(NodeId(3));
    assert!(scene.steps().is_empty(), "it stays");
    let unseen = scene.view.seen.clone();
    scene.misses(3, "east", 0);
    assert!(scene.steps().is_empty(), "the answer to n2 is older, and the primary may have died since");
    scene.misses(3, "east", 100);
    assert_eq!(scene.steps(), ["n2 is the witness"], "n3 does not reach the primary");
    scene.view.seen = unseen;
    scene.view.heard.insert(NodeId(1), NOW);
    assert_eq!(scene.steps(), ["n1 is the witness"], "it is at the primary's site");
}

#[test]
fn a_primary_without_a_fence_needs_no_replicas() {
    let mut scene = redis();
    scene.group.spec.keys().fence = FencePolicy::None;
    (scene.group.spec.keys().durability, scene.primary().witness) = (Durability::Async, None);
    scene.primary().fence.replicas = [member("north")].into();
    assert_eq!(scene.steps(), ["fence: 0 of witness and north, west"]);
    scene.primary().fence.min_replicas = 0;
    scene.primary().fence.replicas = [member("north"), member("west")].into();
    assert_eq!(scene.steps(), ["set_fence east to 0"]);
    scene.answers("east", NOW, |s| s.min_replicas = 0);
    assert_eq!(scene.steps(), [""; 0]);
    scene.answers("east", ago(300), |s| {
        without(WEST)(s);
        s.min_replicas = 0;
    });
    assert_eq!(scene.steps(), ["set_fence east to 0"], "west may still be refused");
}

/// The standbys are gone, so the primary would refuse writes. The leader prevents that, unless an operator
/// fenced it.
#[test]
fn a_paused_primary_is_kept_open_unless_an_operator_fenced_it() {
    let alone = || {
        let mut scene = redis();
        scene.group.paused = Some(Pause { by: "ann".to_owned(), reason: None, at: WALL });
        scene.silent("north", ago(3_000));
        scene.silent("west", ago(3_000));
        scene.answers("east", ago(2_000), |s| s.role = MemberRole::Primary { replicas: vec![] });
        scene.answers("east", NOW, |s| s.role = MemberRole::Primary { replicas: vec![] });
        scene
    };
    assert_eq!(alone().steps(), ["set_fence east to 2, without north, west"]);
    let mut scene = alone();
    scene.answers("north", NOW, |s| s.role = MemberRole::Primary { replicas: vec![] });
    assert!(scene.steps().is_empty(), "north was made primary");
    let mut scene = alone();
    scene.answers("east", NOW, |s| {
        (s.role, s.min_replicas) = (MemberRole::Primary { replicas: vec![] }, 100);
    });
    assert!(scene.steps().is_empty(), "it was fenced");
}

#[test]
fn standbys_that_a_failover_has_detached_stay_in_the_quorum_after_its_rollback() {
    let mut scene = redis();
    scene.in_phase(Phase::RollBack, Cause::Silence).outcome = Some(TransitionOutcome::RolledBack);
    scene.group.history.extend(scene.group.transition.take());
    for at in [ago(2_000), NOW] {
        scene.answers("east", at, |s| s.role = MemberRole::Primary { replicas: vec![] });
    }
    assert_eq!(scene.steps(), ["set_fence east to 2, without north, west"], "they have had a second");
    scene.view.phase_since.insert(scene.name(), ago(999));
    assert_eq!(scene.steps(), ["set_fence east to 2"]);
}

/// `west` was replaced by `west2` in groups.toml while the group was paused.
#[test]
fn a_removed_member_leaves_the_fence_quorum() {
    let mut scene = redis();
    scene.answers("west", NOW, |_| {});
    scene.group.spec.members[2].name = member("west2");
    scene.answers("west2", NOW, |_| {});
    // `west` counts until the primary refuses it. A server without users for its replicas never does.
    assert_eq!(scene.steps(), ["fence: 2 of witness and north, west, west2"]);
    let command = scene.proposed();
    let mut state = scene.state();
    state.apply(100, &command).unwrap();
    scene.group = state.groups[&scene.name()].clone();
    assert_eq!(scene.steps(), ["set_fence east to 2, without west"]);

    // `west` has no user of its own. All other settings are still corrected.
    let failure = Failure { count: 3, at: ago(2_000), message: "no user".to_owned(), permanent: true };
    scene.view.failures.insert(scene.primary_action_key(ActionVerb::SetFence), failure);
    scene.answers("east", NOW, |s| s.min_replicas = 1);
    assert_eq!(scene.steps(), ["set_fence east to 2"]);
    scene.answers("east", NOW, |_| {});
    assert_eq!(scene.steps(), ["set_fence east to 2, without west"]);

    scene.primary().fence.replicas = [member("north"), member("west2")].into();
    assert!(scene.state().apply(101, &command).is_err(), "it does not come back");
}

#[test]
fn a_changed_min_replicas_is_set_again() {
    let mut scene = redis();
    let lower = |s: &mut MemberStatus| s.min_replicas = 1;
    scene.answers("east", ago(500), lower);
    assert_eq!(scene.steps(), ["set_fence east to 2"]);
    scene.view.running.insert(scene.primary_action_key(ActionVerb::Open));
    assert!(scene.steps().is_empty(), "it is being opened with the right number");

    let mut scene = redis();
    scene.view.seen.clear();
    scene.answers("east", ago(501), lower);
    assert!(scene.steps().is_empty(), "that was a while ago");
}

#[test]
fn a_primary_is_not_opened_while_its_fence_is_being_set() {
    let mut scene = redis();
    scene.answers("east", NOW, |s| s.min_replicas = 1_000_000);
    assert_eq!(scene.steps(), ["open east to 2"]);
    scene.view.running.insert(scene.primary_action_key(ActionVerb::SetFence));
    assert_eq!(scene.steps(), [""; 0]);
}

#[test]
fn min_replicas_rises_when_enough_replicas_are_attached() {
    let mut scene = redis();
    scene.primary().fence.min_replicas = 1;
    let mut steps = |witness_ms: u64, node_ms: u64| {
        scene.view.heard.insert(NodeId(1), ago(node_ms));
        scene.answers("east", NOW, |s| {
            without(WEST)(s);
            s.min_replicas = 1;
        });
        let mut report = witness();
        report.at = ago(witness_ms);
        scene.view.witnesses.insert((scene.name(), NodeId(1)), report);
        scene.steps()
    };
    assert_eq!(steps(500, 501), ["set_fence east to 2, to commit it"], "north and the witness");
    assert!(steps(501, 501).is_empty(), "the witness was attached a while ago");
    assert_eq!(steps(1_500, 0), ["set_fence east to 2, to commit it"], "its node would report a change");
    assert!(steps(1_501, 0).is_empty(), "its node would have repeated the report");
}

#[test]
fn a_detached_member_of_the_quorum_is_admitted_again() {
    let mut scene = redis();
    scene.answers("east", ago(400), without(NORTH));
    scene.answers("east", NOW, without(NORTH));
    scene.view.done.insert(scene.primary_action_key(ActionVerb::SetFence), ago(2_999));
    assert!(scene.steps().is_empty(), "it takes its time to attach");
    scene.view.done.insert(scene.primary_action_key(ActionVerb::SetFence), ago(3_000));
    assert_eq!(scene.steps(), ["set_fence east to 2"]);
}

#[test]
fn a_witness_that_misses_the_primary_while_others_reach_it_is_replaced() {
    let mut scene = redis();
    scene.misses(1, "east", 2_000);
    assert_eq!(scene.steps(), [""; 0]);
    scene.misses(1, "east", 2_001);
    assert_eq!(scene.steps(), ["n2 is the witness"]);
    scene.misses(2, "east", 2_001);
    scene.misses(3, "east", 2_001);
    assert!(!scene.steps().contains(&"n2 is the witness".to_owned()), "it answers no node");
}

#[test]
fn the_remote_copy_is_at_another_site_than_the_primary() {
    let mut scene = redis();
    scene.group.spec.keys().durability = Durability::Site;
    assert_eq!(scene.steps(), ["n2 is the copy node"]);
    scene.primary().copy_node = Some(NodeId(1));
    assert_eq!(scene.steps(), ["n2 is the copy node"], "n1 is lost with the site");
    scene.primary().copy_node = Some(NodeId(3));
    scene.copies(3, 2_000, 5_000);
    assert_eq!(scene.steps(), [""; 0]);
}

#[test]
fn a_new_leader_takes_no_node_for_silent() {
    let steps = |site: &str, copy_node: u64, leads_for_ms: u64| {
        let mut scene = redis();
        scene.group.spec.keys().durability = Durability::Site;
        scene.primary().copy_node = Some(NodeId(copy_node));
        scene.view.nodes.insert(NodeId(4), SiteName::new(site).unwrap());
        scene.view.heard = [(NodeId(2), NOW), (NodeId(4), NOW)].into();
        scene.view.witnesses.clear();
        scene.view.leading_since = ago(leads_for_ms);
        scene.view.copy_node_since.insert(scene.name(), ago(leads_for_ms));
        scene.steps()
    };
    assert!(steps("west", 3, 1_499).is_empty(), "replies wait for the present remote copy");
    assert_eq!(steps("west", 3, 1_500), ["no copy node"]);
    assert!(steps("east", 3, 1_000).is_empty(), "n1 is the witness still");
}

#[test]
fn gates_go_on_without_a_remote_copy_after_down_after() {
    let mut scene = redis();
    (scene.group.spec.keys().durability, scene.group.spec.keys().on_no_site) =
        (Durability::Site, OnNoSite::Degrade);
    scene.primary().copy_node = Some(NodeId(3));
    let mut unable_for = |ms: u64| {
        scene.view.copy_node_since.insert(scene.name(), ago(ms));
        scene.steps()
    };
    assert_eq!(unable_for(999), [""; 0]);
    assert_eq!(unable_for(1_000), ["n3 is the copy node, and gates go on without one"]);
    assert_eq!(unable_for(1_500), ["n2 is the copy node"], "another node gets the stream");
}

/// `west` receives a full copy from the primary. The primary does not count it until the copy is complete.
fn copying(status: &mut MemberStatus) {
    status.condition.syncing = true;
    if let MemberRole::Replica { link_up, .. } = &mut status.role {
        *link_up = false;
    }
}

#[test]
fn a_member_that_receives_a_full_copy_stays_in_the_quorum() {
    let after = |silent_ms: u64, change: fn(&mut MemberStatus)| {
        let mut scene = redis();
        scene.answers("east", ago(50_000), without(WEST));
        scene.answers("east", NOW, without(WEST));
        scene.answers("west", ago(silent_ms), change);
        if silent_ms > 0 {
            scene.silent("west", ago(silent_ms));
        }
        scene.steps()
    };
    assert!(after(0, copying).is_empty(), "it receives the copy");
    assert!(after(0, |s| (copying(s), s.loading = true).0).is_empty(), "it loads the copy");
    assert!(after(12_000, copying).is_empty(), "it drops its old data and answers no node meanwhile");
    assert_eq!(after(30_001, copying), ["set_fence east to 2, without west"]);
    let loads_its_own = |s: &mut MemberStatus| {
        (s.loading, s.role) = (true, replica_of("127.0.0.1", 1, false, 0));
    };
    assert!(after(0, loads_its_own).contains(&"set_fence east to 2, without west".to_owned()));
}

#[test]
fn a_full_copy_goes_on_while_the_primary_lacks_replicas() {
    let mut scene = redis();
    let witness_only = |s: &mut MemberStatus| (without(WEST)(s), without(NORTH)(s)).0;
    scene.answers("east", ago(1_000), witness_only);
    scene.answers("east", NOW, witness_only);
    scene.silent("north", ago(1_000));
    scene.answers("west", NOW, copying);
    assert_eq!(scene.steps(), ["set_fence east to 2, without north"]);
    scene.primary().fence.replicas = [member("west")].into();
    assert_eq!(scene.steps(), ["fence: 1 of witness and west"]);

    // Another standby is attached, and the witness is not.
    let mut scene = redis();
    let north_only = |s: &mut MemberStatus| {
        let MemberRole::Primary { replicas } = &mut s.role else { panic!("the role differs") };
        replicas.retain(|r| r.host == NORTH);
    };
    scene.answers("east", ago(1_000), north_only);
    scene.answers("east", NOW, north_only);
    scene.answers("west", NOW, copying);
    scene.view.witnesses.clear();
    assert_eq!(scene.steps(), ["fence: 1 of witness and north, west"]);
    scene.primary().fence.min_replicas = 1;
    scene.answers("east", NOW, |s| (north_only(s), s.min_replicas = 1).0);
    assert!(scene.steps().is_empty(), "the number rises again once two are attached");
}

#[test]
fn dead_standbys_are_refused_at_once_if_the_primary_refuses_writes_without_them() {
    let without_standbys = |down: fn(&mut Scene, &str, primacy_core::Moment)| {
        let mut scene = redis();
        for name in ["north", "west"] {
            down(&mut scene, name, ago(20));
        }
        scene.answers("east", NOW, |status| {
            without(NORTH)(status);
            without(WEST)(status);
        });
        scene.steps()
    };
    assert_eq!(without_standbys(Scene::dead), ["set_fence east to 2, without north, west"]);
    assert!(without_standbys(Scene::silent).is_empty(), "they may be back within down_after");
}
