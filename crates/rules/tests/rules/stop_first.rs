//! In a switchover from `east` to `north`, the gate of node 3 stops before the fence.

use crate::rules::scene::{EPOCH, NEXT, NOW, Scene, WALL, ago, gate_report, redis};
use primacy_core::view::GateRequests::{self, Stopped, UnderWay, Untracked};
use primacy_core::view::{FENCED_MIN_REPLICAS, Failure, GateReport};
use primacy_core::{Action, ActionKind, ActionVerb, Cause, Command, Epoch, NodeId, Outcome, Phase, Position};
use primacy_rules::decide::plan::{StepKind, conclude};
use std::time::Duration;

impl Scene {
    pub(crate) fn reports_requests(&mut self, epoch: Epoch, requests: GateRequests) {
        let report = GateReport { requests, ..gate_report(epoch, false) };
        self.view.gates.insert((self.name(), NodeId(3)), report);
    }

    fn action_after(&mut self, ms: u64) -> Option<Action> {
        self.view.phase_since.insert(self.name(), ago(ms));
        match self.plan().steps.pop()?.kind {
            StepKind::Perform(action) => Some(action),
            StepKind::Propose(command) => panic!("{command:?}"),
        }
    }

    fn fences_after(&mut self, ms: u64) -> bool {
        self.action_after(ms).is_some_and(|action| matches!(action.kind, ActionKind::Fence { .. }))
    }
}

fn switching(epoch: Epoch, requests: GateRequests) -> Scene {
    let mut scene = redis();
    scene.view.times.rtt = Duration::from_millis(50);
    scene.in_phase(Phase::Fence, Cause::Operator).planned = true;
    scene.reports_requests(epoch, requests);
    scene
}

#[test]
fn only_gates_that_read_commands_are_waited_for_and_only_in_a_switchover() {
    assert!(switching(NEXT, Stopped).fences_after(0));
    assert!(switching(EPOCH, Untracked).fences_after(0));
    assert!(!switching(EPOCH, Stopped).fences_after(0), "it may have opened since");
    let mut failover = switching(NEXT, UnderWay);
    failover.transition().planned = false;
    assert!(failover.fences_after(0));
}

#[test]
fn a_node_that_does_not_report_delays_the_fence_shortly() {
    let mut scene = switching(EPOCH, UnderWay);
    assert!(!scene.fences_after(399));
    assert_eq!(scene.plan().wake_at, Some(NOW.after(Duration::from_millis(1))));
    assert!(scene.fences_after(400));
    scene.view.heard.insert(NodeId(3), ago(600));
    assert!(scene.fences_after(0));
}

#[test]
fn a_new_leader_waits_for_the_first_reports() {
    let mut scene = switching(NEXT, Stopped);
    scene.view.leading_since = ago(100);
    scene.view.heard.remove(&NodeId(2));
    assert!(!scene.fences_after(100));
    assert_eq!(
        scene.plan().wait.unwrap().reason,
        "the gates of node 1 and node 2 must report that they have stopped"
    );
}

#[test]
fn requests_that_do_not_end_roll_back_unless_the_primary_refuses_writes() {
    let mut scene = switching(NEXT, UnderWay);
    assert!(!scene.fences_after(1_149));
    let steps = scene.in_it_for(1_150);
    assert!(
        steps[0].starts_with("roll back: the gates of node 3 still waited for replies of east"),
        "{steps:?}"
    );
    scene.transition().cause = Cause::Refusal;
    assert!(scene.fences_after(1_150));
}

#[test]
fn the_wait_ends_with_the_first_fence_and_leaves_it_time() {
    assert!(switching(NEXT, Stopped).fences_after(1_600));
    let mut scene = switching(NEXT, UnderWay);
    let failure = Failure { count: 1, at: ago(50), message: "reset".to_owned(), permanent: false };
    scene.view.failures.insert(scene.key("east", ActionVerb::Fence), failure);
    assert!(scene.fences_after(500) && scene.fences_after(1_200));
    scene.view.failures.clear();
    scene.answers("east", NOW, |status| status.min_replicas = FENCED_MIN_REPLICAS);
    assert!(scene.fences_after(100), "an earlier leader has fenced it");
}

#[test]
fn the_outage_of_a_group_with_gates_includes_the_wait() {
    let mut scene = switching(NEXT, Stopped);
    let started_at = WALL.before(Duration::from_millis(700));
    scene.transition().started_at = started_at;
    let (action, mut state) = (scene.action_after(700).unwrap(), scene.state());
    let end = Position { replid: "h1".to_owned(), offset_bytes: 5_000 };
    let fenced = Outcome::Fenced {
        code: "NOREPLICAS".to_owned(),
        run_id: "run-east".to_owned(),
        end,
        drained_us: Some(1),
    };
    let closed_at = |state: &_| match conclude(state, &action, &fenced, WALL, WALL).remove(0) {
        Command::ConfirmFence { closed_at, .. } => closed_at,
        other => panic!("{other:?}"),
    };
    assert_eq!(closed_at(&state), WALL);
    std::sync::Arc::make_mut(&mut state.admin.journal.progress)
        .gate_nodes
        .insert(scene.name(), [NodeId(3)].into());
    assert_eq!(closed_at(&state), started_at);
}
