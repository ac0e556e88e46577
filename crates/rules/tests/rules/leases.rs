//! Which nodes may rely on a lease on the primary, and until when.

use crate::common::RedisKeys;
use crate::rules::scene::{EPOCH, NEXT, NOW, Scene, ago, gate_report, redis};
use primacy_core::{
    ActionVerb, Block, BlockReason, Cause, Epoch, FencePolicy, GroupName, Moment, NodeId, Phase, SiteName,
    WallTime,
};
use primacy_rules::decide::lease::{
    NoLease, gates_over_at, gates_shut, leased_nodes, may_come, may_witness, over_at,
};

/// The length of a lease, with its margin.
const LEASE_MS: u64 = 3_130;

fn over(granted: Moment) -> Moment {
    Moment(granted.0 + LEASE_MS * 1_000)
}

impl Scene {
    fn granted(&mut self, node: u64, at: Moment) {
        self.view.granted.insert((self.name(), NodeId(node)), at);
    }
}

#[test]
fn a_lease_on_the_next_primary_may_come_until_its_promotion() {
    let mut scene = redis();
    assert!(!may_come(&scene.group, NEXT), "nothing is under way");
    let phases =
        [Phase::Fence, Phase::Rescue, Phase::Promote, Phase::Redirect, Phase::Settle, Phase::RollBack];
    let comes = phases.map(|phase| {
        scene.in_phase(phase, Cause::Death);
        assert!(!may_come(&scene.group, EPOCH), "east is replaced");
        may_come(&scene.group, NEXT)
    });
    assert_eq!(comes, [true, true, true, false, false, false]);

    scene.in_phase(Phase::Fence, Cause::Death);
    let reason = BlockReason::NoCandidate { detail: String::new() };
    scene.group.blocked = Some(Block { reason, since: WallTime(0) });
    assert!(!may_come(&scene.group, NEXT), "an operator may take long");
}

#[test]
fn only_the_appointed_node_gets_the_lease_of_the_witness() {
    let mut scene = redis();
    let may = |scene: &Scene, node| may_witness(&scene.group, NodeId(node), &scene.view, NOW);
    assert_eq!(may(&scene, 1), Ok(()));
    assert_eq!(may(&scene, 2), Err(NoLease::NotWitness));
    scene.group.spec.keys().fence = FencePolicy::None;
    assert_eq!(may(&scene, 1), Err(NoLease::NotWitness), "without a fence there is no witness");
}

#[test]
fn a_new_leader_grants_the_witness_of_its_own_promotion_a_lease_at_once() {
    let mut scene = redis();
    scene.taken_over(Phase::Settle);
    scene.view.leading_since = ago(1_000);
    let may = |scene: &Scene| may_witness(&scene.group, NodeId(2), &scene.view, NOW);
    scene.view.done.insert(scene.key("north", ActionVerb::Open), ago(100));
    assert_eq!(may(&scene), Err(NoLease::NotWitness), "an earlier leader has promoted it");
    scene.view.done.insert(scene.key("north", ActionVerb::Promote), ago(200));
    assert_eq!(may(&scene), Ok(()));
}

#[test]
fn a_new_leader_waits_before_it_grants_a_lease_to_a_detached_witness() {
    let mut scene = redis();
    scene.view.leading_since = ago(1_000);
    let may = |scene: &Scene| may_witness(&scene.group, NodeId(1), &scene.view, NOW);
    assert_eq!(may(&scene), Ok(()), "it is attached, so it has the lease");
    scene.view.witnesses.clear();
    assert_eq!(may(&scene), Err(NoLease::NotWitness), "another node may have it");
    scene.in_phase(Phase::Redirect, Cause::Death);
    assert_eq!(may(&scene), Ok(()), "a primary that is not open yet had no witness");
    scene.in_phase(Phase::Settle, Cause::Death);
    assert_eq!(may(&scene), Err(NoLease::NotWitness));
    scene.view.leading_since = ago(LEASE_MS);
    assert_eq!(may(&scene), Ok(()), "every lease of the leader before is over");
}

#[test]
fn gates_that_closed_for_a_transition_rely_on_no_lease() {
    let mut scene = redis();
    scene.granted(1, ago(1_000));
    scene.granted(3, ago(2_000));
    scene.view.granted.insert((GroupName::new("another").unwrap(), NodeId(1)), NOW);
    let t = scene.in_phase(Phase::Fence, Cause::Silence).clone();
    assert_eq!(over_at(&scene.group, &scene.view), over(ago(1_000)));

    let mut says = |epoch: Epoch, open: bool| {
        scene.view.gates.insert((t.group.clone(), NodeId(1)), gate_report(epoch, open));
        (gates_shut(&scene.group, &t, &scene.view, NodeId(1)), gates_over_at(&scene.group, &t, &scene.view))
    };
    assert_eq!(
        says(EPOCH, false),
        (false, over(ago(1_000))),
        "it may open them again: it knows of no intent"
    );
    assert_eq!(says(NEXT, true), (false, over(ago(1_000))));
    assert_eq!(says(NEXT, false), (true, over(ago(2_000))));
}

#[test]
fn a_node_may_rely_on_its_lease_until_it_is_over() {
    let mut scene = redis();
    scene.granted(1, ago(LEASE_MS));
    scene.granted(3, ago(LEASE_MS - 1));
    scene.view.granted.insert((GroupName::new("another").unwrap(), NodeId(2)), NOW);
    scene.view.learners.insert(NodeId(4), SiteName::new("west").unwrap());
    let hold = |scene: &Scene| leased_nodes(&scene.group, &scene.view, NOW);
    assert_eq!(hold(&scene), [NodeId(3)].into());
    scene.view.leading_since = ago(LEASE_MS - 1);
    assert_eq!(hold(&scene), (1..=4).map(NodeId).collect(), "the leader before may have granted any");
    scene.view.leading_since = ago(LEASE_MS);
    assert_eq!(hold(&scene), [NodeId(3)].into());
}
