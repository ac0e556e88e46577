//! When a leader plans again although no node reports anything. Some conditions change by time alone.

use crate::rules::scene::{EPOCH, NOW, Scene, ago, member, redis};
use primacy_core::ActionVerb;
use primacy_core::view::{Failure, LinkEnd, Observation, Reach};
use primacy_core::{ActionKey, Cause, GroupName, NodeId, Phase};
use primacy_rules::decide::detect::observe;

impl Scene {
    /// Milliseconds until the leader plans again.
    fn wakes_in(&self) -> u128 {
        self.plan().wake_at.unwrap().since(NOW).as_millis()
    }

    /// An action failed for the first time this many milliseconds ago. It is tried again after 20 ms.
    fn failed(&mut self, group: &str, verb: ActionVerb, ms: u64) {
        let key =
            ActionKey { group: GroupName::new(group).unwrap(), epoch: EPOCH, member: member("east"), verb };
        let failure = Failure { count: 1, at: ago(ms), message: String::new(), permanent: false };
        self.view.failures.insert(key, failure);
    }
}

#[test]
fn the_leader_plans_twice_a_second_and_more_often_in_trouble() {
    let mut scene = redis();
    assert_eq!((scene.plan().rule, scene.wakes_in()), ("steady", 500));

    let reach = Reach::Down {
        since: ago(100),
        ended: Some(LinkEnd::Reset),
        connect: None,
        exited_pid: None,
        access: None,
        busy_since: None,
        detail: String::new(),
    };
    let seen = Observation::new(NOW, reach);
    observe(&mut scene.view, &scene.group, &member("east"), NodeId(3), seen);
    assert_eq!(scene.wakes_in(), 50, "n3 doubts the primary");

    let mut scene = redis();
    scene.in_phase(Phase::Settle, Cause::Death);
    assert_eq!(scene.wakes_in(), 50, "a transition is not over");
    let mut scene = redis();
    scene.group.primary = None;
    assert_eq!(scene.wakes_in(), 50, "there is no primary");
}

#[test]
fn the_leader_plans_when_a_failed_action_may_be_tried_again() {
    let mut scene = redis();
    scene.failed("another", ActionVerb::Open, 15);
    assert_eq!(scene.wakes_in(), 500);
    scene.failed("features", ActionVerb::Open, 10);
    assert_eq!(scene.wakes_in(), 10);
    scene.failed("features", ActionVerb::Fence, 20);
    scene.failed("features", ActionVerb::Follow, 30);
    assert_eq!(scene.wakes_in(), 10, "the others may be tried now");
}

#[test]
fn the_leader_plans_when_the_fence_of_a_silent_primary_may_be_proven() {
    let mut scene = redis();
    scene.in_phase(Phase::Fence, Cause::Silence);
    // A lease holds for 3130 ms.
    let mut granted = |ms: u64| {
        scene.view.granted.insert((scene.name(), NodeId(1)), ago(ms));
        scene.wakes_in()
    };
    assert_eq!([3_120, 3_130, 3_140].map(&mut granted), [10, 50, 50]);
    granted(3_120);
    scene.in_phase(Phase::Rescue, Cause::Silence);
    assert_eq!(scene.wakes_in(), 50, "it is fenced");
    scene.in_phase(Phase::Fence, Cause::Operator).planned = true;
    assert_eq!(scene.wakes_in(), 50, "a switchover does not wait");
}
