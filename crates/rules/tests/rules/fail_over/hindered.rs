//! A primary that runs and does not serve, or that refuses the nodes.

use crate::common::RedisKeys;
use crate::rules::scene::{NOW, Scene, WALL, ago, member, reads_to, redis, replica_of};
use primacy_core::view::{MemberRole, Reach};
use primacy_core::{AccessFailure, Cause, FailoverMode, Hindrance, MaxLoss, NodeId, Phase, WriteObstacle};
use primacy_rules::decide::detect::observe;
use primacy_rules::decide::detect::{Health, candidates, verdict};
use primacy_rules::decide::hindrances;

const FULL: Option<WriteObstacle> = Some(WriteObstacle::SnapshotFailed);
const NOTHING: [&str; 0] = [];

impl Scene {
    /// The member reports this obstacle to every node.
    fn says(&mut self, name: &str, obstacle: Option<WriteObstacle>) {
        self.answers(name, NOW, |s| s.condition.obstacle = obstacle);
    }

    /// The member refuses every node for this reason.
    fn refuses_nodes(&mut self, name: &str, why: AccessFailure) {
        self.silent(name, ago(5_000));
        let seen = self.view.seen.get_mut(&(self.name(), member(name))).unwrap();
        for observation in seen.values_mut() {
            if let Reach::Down { access, .. } = &mut observation.reach {
                *access = Some(why);
            }
        }
    }

    fn hindrance(&self) -> Option<Hindrance> {
        hindrances::hindrance(&self.group, &self.view, NOW)
    }
}

#[test]
fn a_primary_that_refuses_writes_is_replaced_as_in_a_switchover() {
    let mut scene = redis();
    scene.group.spec.members[1].priority = 50;
    scene.says("east", FULL);
    let start = scene.intent();
    assert_eq!((&start.to, start.cause, start.planned), (&member("west"), Cause::Refusal, true));
    assert_eq!((start.proof, start.requested_by), (None, None));
    let reason = "east refuses writes: its last snapshot could not be saved (MISCONF)";
    assert_eq!(start.reason.as_deref(), Some(reason));

    // The preferred member would refuse writes too.
    scene.says("west", FULL);
    assert_eq!(scene.intent().to, member("north"));
    scene.group.spec.failover = FailoverMode::Manual;
    assert_eq!(scene.steps(), NOTHING);
}

#[test]
fn a_group_in_which_no_member_accepts_writes_keeps_its_primary() {
    let mut scene = redis();
    for name in ["east", "north", "west"] {
        scene.says(name, FULL);
    }
    assert_eq!(scene.steps(), NOTHING);
    assert_eq!(scene.hindrance(), Some(Hindrance::RefusesWrites(WriteObstacle::SnapshotFailed)));
    scene.says("east", None);
    assert_eq!((scene.steps(), scene.hindrance()), (vec![], None));
}

#[test]
fn a_primary_that_lacks_replicas_does_not_serve_and_stays() {
    let mut scene = redis();
    scene.answers("east", NOW, |s| (s.role, s.min_replicas) = (MemberRole::Primary { replicas: vec![] }, 1));
    assert_eq!(scene.hindrance(), Some(Hindrance::RefusesWrites(WriteObstacle::TooFewReplicas)));
    assert!(!scene.steps().iter().any(|step| step.starts_with("start")), "{:?}", scene.steps());
}

#[test]
fn the_group_does_not_return_to_a_member_that_it_has_just_left() {
    let mut scene = redis();
    let mut left = scene.in_phase(Phase::Settle, Cause::Refusal).clone();
    scene.group.transition = None;
    (left.from, left.to, left.started_at) = (Some(member("north")), member("east"), WALL);
    scene.group.history.push_back(left);
    scene.says("east", FULL);
    assert_eq!(scene.intent().to, member("west"));
    scene.says("west", FULL);
    assert_eq!(scene.steps(), NOTHING);
    scene.group.history[0].cause = Cause::Operator;
    assert_eq!(scene.intent().to, member("north"), "it was left for another reason");
}

#[test]
fn a_primary_that_refuses_the_nodes_stays_while_it_may_serve() {
    let mut scene = redis();
    scene.refuses_nodes("east", AccessFailure::Login);
    let health = |scene: &Scene| verdict(&scene.group, &member("east"), &scene.view, NOW).health;
    assert_eq!((scene.steps(), health(&scene)), (vec![], Health::Suspected));
    assert_eq!(scene.hindrance(), Some(Hindrance::RefusesNodes(AccessFailure::Login)));

    // The primary freezes: a quorum of sites has no answer at all.
    for node in [1, 2] {
        scene.misses(node, "east", 5_000);
    }
    assert_eq!(
        (scene.steps().remove(0), scene.hindrance()),
        ("start east -> north (silence)".to_owned(), None)
    );

    // The primary was restarted, and has lost its standbys and its witness: it serves no client.
    scene.refuses_nodes("east", AccessFailure::Login);
    assert_eq!(scene.steps(), NOTHING);
    for name in ["north", "west"] {
        scene.answers(name, NOW, |s| s.role = replica_of("10.0.0.1", 6379, false, 5_000));
    }
    assert_eq!(scene.steps(), ["start east -> north (silence)"]);
}

/// As when two nodes have restarted since the password was changed, or `maxclients` has room for one node.
#[test]
fn a_primary_that_answers_one_node_and_refuses_the_others_stays() {
    let mut scene = redis();
    let key = (scene.name(), member("east"));
    let answer = scene.view.seen[&key][&NodeId(2)].clone();
    scene.refuses_nodes("east", AccessFailure::Login);
    observe(&mut scene.view, &scene.group, &member("east"), NodeId(2), answer);
    assert_eq!(verdict(&scene.group, &member("east"), &scene.view, NOW).health, Health::Up);
    assert!(!scene.steps().iter().any(|step| step.starts_with("start")), "{:?}", scene.steps());

    for node in [1, 3] {
        scene.misses(node, "east", 5_000);
    }
    assert_eq!(verdict(&scene.group, &member("east"), &scene.view, NOW).health, Health::Silent);
}

#[test]
fn a_candidate_that_would_refuse_writes_comes_last() {
    let mut scene = redis();
    scene.says("north", FULL);
    scene.dead("east", ago(300));
    assert_eq!(scene.intent().to, member("west"));
    scene.says("west", FULL);
    assert_eq!(scene.intent().to, member("north"));

    // A candidate that would refuse writes comes first if the others would lose more than the budget.
    let first = |scene: &Scene| candidates(&scene.group, &scene.view, NOW)[0].member.name.clone();
    scene.answers("west", NOW, reads_to(1_500));
    scene.group.spec.keys().max_loss = MaxLoss::Bytes(100);
    assert_eq!(first(&scene), member("north"));
    scene.group.spec.keys().max_loss = MaxLoss::Bytes(10_000);
    assert_eq!(first(&scene), member("west"));
}
