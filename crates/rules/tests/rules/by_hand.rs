//! The checks before a failover or a switchover by an operator.

use crate::common;
use crate::common::RedisKeys;
use crate::rules::scene::{NOW, Scene, WALL, ago, member, of, redis, replica_of};
use primacy_core::view::{FENCED_MIN_REPLICAS, MemberRole, MemberStatus};
use primacy_core::{
    Block, BlockReason, Cause, FencePolicy, GroupKind, Loss, LossBudget, Phase, WriteObstacle,
};
use primacy_rules::decide::check::{CheckResults, Request, failover, switchover};

impl Scene {
    pub(crate) fn request(&self, to: Option<&str>, allow_data_loss: bool) -> Request {
        let (requested_by, reason) = ("ops".to_owned(), None);
        let to = to.map(member);
        Request {
            group: self.name(),
            to,
            requested_by,
            reason,
            allow_data_loss,
            allow_differences: false,
            cause: Cause::Operator,
        }
    }

    pub(crate) fn failover(&self, to: Option<&str>, allow_data_loss: bool) -> CheckResults {
        failover(&self.state(), &self.view, &self.request(to, allow_data_loss), NOW, WALL).unwrap()
    }

    pub(crate) fn switchover(&self, to: &str) -> CheckResults {
        switchover(&self.state(), &self.view, &self.request(Some(to), false), NOW, WALL).unwrap()
    }
}

/// The candidate, or the reason for the refusal.
fn outcome(checked: CheckResults) -> String {
    checked.start.map_or_else(|refusal| refusal.message, |start| format!("to {}", start.to))
}

#[test]
fn a_failover_needs_a_fence_unless_the_group_asks_for_none() {
    let mut scene = redis();
    scene.silent("east", ago(1_500));
    let fence = |scene: &Scene| {
        let checked = scene.failover(None, true);
        let fence = checked.checks.into_iter().find(|c| c.name.word() == "fence_unproven").unwrap();
        let proof = checked.start.ok().and_then(|start| start.proof).map(|p| p.word());
        (fence.passed, fence.detail, proof)
    };
    assert_eq!(
        fence(&scene),
        (true, "east does not answer; the failover waits until it must refuse writes".to_owned(), None)
    );
    scene.primary().fence.min_replicas = 0;
    let (passed, detail, _) = fence(&scene);
    assert!(!passed && detail.contains("nothing proves that it accepts no writes"), "{detail}");
    scene.group.spec.keys().fence = FencePolicy::None;
    let waived = "east does not answer; the group says fence = \"none\"";
    assert_eq!(fence(&scene), (true, waived.to_owned(), Some("waived")));
}

#[test]
fn a_failover_promotes_the_member_that_the_operator_names() {
    let mut scene = redis();
    scene.dead("east", ago(1_000));
    assert_eq!(outcome(scene.failover(None, false)), "to north");
    assert_eq!(outcome(scene.failover(Some("west"), false)), "to west");
}

#[test]
fn a_switchover_goes_to_a_member_that_accepts_writes() {
    let mut scene = redis();
    let full = |s: &mut MemberStatus| s.condition.obstacle = Some(WriteObstacle::SnapshotFailed);
    scene.group.spec.members[2].priority = 50;
    scene.answers("north", NOW, full);
    let unnamed = switchover(&scene.state(), &scene.view, &scene.request(None, false), NOW, WALL).unwrap();
    assert_eq!(outcome(unnamed), "to west");
    let refusal = outcome(scene.switchover("north"));
    assert!(refusal.starts_with("north would refuse writes: its last snapshot"), "{refusal}");
    scene.answers("east", NOW, full);
    assert_eq!(outcome(scene.switchover("north")), "to north", "east would refuse them too");
}

#[test]
fn a_member_of_any_lineage_is_promoted_if_the_loss_is_accepted() {
    let mut scene = redis();
    let why = "north has no complete copy of the primary's data";
    scene.answers("north", NOW, |s| s.replid = "h9".to_owned());
    assert_eq!(outcome(scene.failover(Some("north"), false)), why);
    assert_eq!(outcome(scene.failover(Some("north"), true)), "to north");
    assert_eq!(outcome(scene.failover(Some("east"), true)), "east is the primary");
    scene.answers("east", NOW, |s| s.run_id = "another".to_owned());
    assert_eq!(
        outcome(scene.failover(Some("east"), true)),
        "to east",
        "it is another process, with the data that it has"
    );

    scene.answers("north", NOW, |s| (s.replid, s.loading) = ("h9".to_owned(), true));
    assert_eq!(outcome(scene.failover(Some("north"), true)), "north is loading its data");
    scene.silent("north", ago(501));
    assert_eq!(outcome(scene.failover(Some("north"), true)), "north does not answer");
    scene.answers("north", NOW, |s| s.replid = "h9".to_owned());
    scene.group.spec.members[1].priority = 0;
    assert_eq!(outcome(scene.failover(Some("north"), true)), "north has priority 0");
}

/// No transition has fenced `west`, so it may have accepted writes all the time.
#[test]
fn a_first_primary_is_refused_while_another_member_cannot_be_fenced() {
    let mut scene = redis();
    scene.group.primary = None;
    assert_eq!(outcome(scene.failover(Some("north"), true)), "to north");
    scene.silent("west", ago(501));
    let refused = outcome(scene.failover(Some("north"), true));
    assert!(refused.starts_with("west does not answer and may accept writes"), "{refused}");
    scene.group.spec.keys().fence = FencePolicy::None;
    assert_eq!(outcome(scene.failover(Some("north"), true)), "to north");
}

/// The first primary died before it accepted writes, and `west` was never fenced.
#[test]
fn a_failover_is_refused_while_a_member_was_never_fenced() {
    let mut scene = redis();
    scene.in_phase(Phase::Redirect, Cause::Initial).from = None;
    scene.dead("east", ago(1_000));
    assert_eq!(outcome(scene.failover(Some("north"), true)), "to north");
    scene.view.seen.remove(&(scene.name(), member("west")));
    let refused = outcome(scene.failover(Some("north"), true));
    assert!(refused.starts_with("west does not answer and may accept writes"), "{refused}");

    // The next transition stopped because its loss was over budget. It goes on to the phase that waits for
    // `west`.
    let first = scene.group.transition.clone();
    scene.group.history.extend(first);
    scene.in_phase(Phase::Rescue, Cause::Death);
    let reason = BlockReason::LossOverBudget { loss: Loss::Unknown, budget: LossBudget::Bytes(0) };
    scene.group.blocked = Some(Block { reason, since: WALL });
    assert_eq!(outcome(scene.failover(Some("north"), true)), "to north");
}

/// The answer to its promotion was lost, and the transition was given up.
#[test]
fn a_member_whose_promotion_was_given_up_stays_a_candidate() {
    let mut scene = redis();
    scene.dead("east", ago(1_000));
    let promoted = |min_replicas| {
        move |s: &mut MemberStatus| {
            s.role = MemberRole::Primary { replicas: vec![] };
            (s.replid, s.replid2, s.second_offset_bytes) = ("h2".to_owned(), Some("h1".to_owned()), 5_001);
            s.min_replicas = min_replicas;
        }
    };
    scene.silent("west", ago(1_000));
    scene.answers("north", NOW, promoted(0));
    assert!(outcome(scene.failover(None, false)).contains("north is a primary of its own"));
    scene.answers("north", NOW, promoted(FENCED_MIN_REPLICAS));
    assert_eq!(outcome(scene.failover(None, false)), "to north");
}

#[test]
fn a_switchover_needs_a_member_that_follows_the_primary() {
    let mut scene = redis();
    assert_eq!(outcome(scene.switchover("north")), "to north");
    let link = |up| replica_of("10.0.0.1", 6379, up, 1_000);
    scene.answers("north", NOW, |s| s.role = link(false));
    let down = "replication link of north is down; wait until it has synchronised";
    assert_eq!(outcome(scene.switchover("north")), down);
    scene.group.paused =
        Some(primacy_core::Pause { by: "operator".to_owned(), reason: None, at: primacy_core::WallTime(1) });
    assert!(outcome(scene.switchover("north")).contains("the group is paused; run `primacy resume "));
    // `north` has all that the primary took over, and nothing that the primary has written since.
    scene.answers("north", NOW, |s| {
        (s.replid, s.offset_bytes, s.role) = ("h0".to_owned(), 1_000, link(true));
    });
    assert_eq!(scene.switchover("north").start.unwrap_err().code.word(), "link_up");
}

#[test]
fn a_failback_says_why_it_passes_over_a_preferred_member() {
    for kind in [common::redis(), GroupKind::Endpoint] {
        let mut scene = of(kind);
        scene.silent("north", ago(2_000));
        scene.group.spec.members[1].priority = 300;
        let failback = |scene: &Scene| {
            let request = Request { cause: Cause::Failback, ..scene.request(None, false) };
            switchover(&scene.state(), &scene.view, &request, NOW, WALL).unwrap()
        };
        let why = "north is preferred, but does not answer";
        assert_eq!(outcome(failback(&scene)), format!("east is the primary already; {why}"));
        scene.group.spec.members[2].priority = 200;
        let checked = failback(&scene);
        let said = checked.checks.iter().find(|check| check.name.word() == "preferred").unwrap();
        assert_eq!((said.passed, said.detail.as_str()), (true, why));
        assert_eq!(outcome(checked), "to west");
    }
}

#[test]
fn an_operator_is_told_why_no_endpoint_can_be_promoted() {
    let mut scene = of(GroupKind::Endpoint);
    scene.silent("north", ago(2_000));
    scene.group.spec.members[2].priority = 0;
    let refused = "name a member that answers with --to; north does not answer; west has priority 0";
    assert_eq!(outcome(scene.failover(None, false)), refused);
}

#[test]
fn a_switchover_waits_for_a_named_member_that_is_silent_but_not_for_one_that_may_never_lead() {
    let mut scene = redis();
    scene.silent("north", ago(400));
    assert!(scene.switchover("north").may_pass());
    let mut scene = redis();
    scene.group.spec.members[1].priority = 0;
    let checked = scene.switchover("north");
    assert!(checked.start.is_err() && !checked.may_pass());
}
