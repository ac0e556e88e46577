//! How a transition from `east` to `north` continues in each phase, or is rolled back.

use crate::common::RedisKeys;
use crate::rules::scene::{EPOCH, NOW, Scene, WALL, ago, member, reads_to, redis, replica_of, witness};
use primacy_core::view::{AttachedReplica, FENCED_MIN_REPLICAS, Failure, LinkEnd, MemberRole, MemberStatus};
use primacy_core::{
    ActionKind, ActionVerb, Block, BlockReason, Cause, Command, Epoch, FencePolicy, Loss, LossBudget,
    MaxLoss, NodeId, Pause, Phase, Position, Proof, TransitionOutcome, WallTime,
};
use primacy_rules::decide::plan::{Step, StepKind};
use std::time::Duration;

impl Scene {
    pub(crate) fn in_it_for(&mut self, ms: u64) -> Vec<String> {
        self.view.phase_since.insert(self.name(), ago(ms));
        self.steps()
    }

    pub(crate) fn transition(&mut self) -> &mut primacy_core::Transition {
        self.group.transition.as_mut().unwrap()
    }

    /// The member was never fenced, and does not answer any more.
    fn cut_off_open(&mut self, name: &str) {
        self.answers(name, ago(600), |s| {
            (s.role, s.min_replicas) = (MemberRole::Primary { replicas: vec![] }, 0);
        });
        self.silent(name, ago(600));
    }

    fn rescue_failed(&mut self, ms: u64) {
        let failure = Failure { count: 5, at: ago(ms), message: "refused".to_owned(), permanent: false };
        self.view.failures.insert(self.key("north", ActionVerb::Rescue), failure);
    }
}

#[test]
fn a_primary_that_dies_needs_no_fence() {
    let mut scene = redis();
    scene.dead("east", ago(1_000));
    scene.in_phase(Phase::Fence, Cause::Death);
    assert_eq!(scene.steps(), ["fence passed: detached, an estimated 20 bytes lost"]);
    scene.in_phase(Phase::Fence, Cause::Silence);
    // The primary was silent before, and clients behind a firewall may have used it until now.
    assert_eq!(scene.steps(), ["fence passed: detached, an estimated 2020 bytes lost"]);
    scene.in_phase(Phase::Fence, Cause::Operator).planned = true;
    assert_eq!(scene.steps(), ["roll back: east died during the switchover"]);
}

/// All members answered when an operator named `north`. `west` accepted writes, and is cut off before it can
/// be fenced.
#[test]
fn the_first_primary_opens_when_every_other_member_was_seen_fenced() {
    let mut scene = redis();
    scene.taken_over(Phase::Redirect);
    scene.transition().from = None;
    scene.cut_off_open("west");
    let waits = "block: no member is primary yet: west does not answer and may accept writes";
    assert_eq!(scene.steps(), [waits]);
    scene.group.paused = Some(Pause { by: "ann".to_owned(), reason: None, at: WALL });
    assert_eq!(scene.steps(), [waits], "an operator is told all the same");
    scene.group.paused = None;
    scene.group.blocked = Some(Block { reason: not_seen_shut(), since: WALL });
    assert_eq!(scene.steps(), [""; 0]);
    scene.answers("west", NOW, |_| {});
    assert_eq!(scene.steps(), ["unblock"]);
    scene.group.blocked = None;
    assert_eq!(scene.steps(), ["open north to 2"]);
    scene.silent("west", ago(600));
    assert_eq!(scene.steps(), ["open north to 2"], "it was fenced");
    scene.cut_off_open("west");
    scene.dead("west", ago(600));
    assert_eq!(scene.steps(), ["open north to 2"]);
}

/// `west` accepted writes when it was cut off, before the group's first primary did. That primary is
/// replaced, or it stays. In both cases `west` was never fenced.
#[test]
fn the_next_primary_waits_for_a_member_that_was_never_fenced() {
    let waits = "block: no member is primary yet: west does not answer and may accept writes";
    let mut scene = redis();
    scene.taken_over(Phase::Redirect);
    let mut first = scene.transition().clone();
    (first.from, first.epoch, first.outcome) = (None, EPOCH, Some(TransitionOutcome::RolledBack));
    scene.group.history.push_back(first);
    scene.cut_off_open("west");
    assert_eq!(scene.steps(), [waits], "north replaced the first");

    scene.transition().phase = Phase::RollBack;
    scene.transition().from = Some(member("north"));
    assert_eq!(scene.steps(), ["rolled back"], "north stays");
    scene.group.transition = None;
    scene.answers("north", NOW, |s| s.min_replicas = FENCED_MIN_REPLICAS);
    assert_eq!(scene.steps(), [waits]);
    scene.group.blocked = Some(Block { reason: not_seen_shut(), since: WALL });
    assert_eq!(scene.steps(), [""; 0]);
    scene.answers("west", NOW, |_| {});
    scene.group.blocked = None;
    assert_eq!(scene.steps(), ["open north to 2"]);

    scene.cut_off_open("west");
    scene.group.history[0].phase = Phase::Settle;
    assert_eq!(scene.steps(), ["open north to 2"], "a primary was open, so west was fenced");
}

/// `west` replaced `east`, and `north` replaced `west` before `east` was back.
#[test]
fn orphaned_bytes_of_an_earlier_primary_are_recorded() {
    let mut scene = redis();
    scene.taken_over(Phase::Settle);
    let mut before = scene.transition().clone();
    (before.epoch, before.end) = (Epoch(3), Some(Position { replid: "h0".to_owned(), offset_bytes: 4_000 }));
    scene.group.history.push_back(before);
    scene.transition().from = Some(member("west"));
    scene.view.primary_since.insert(scene.name(), ago(1_000));
    scene.answers("east", NOW, |s| {
        (s.role, s.replid, s.offset_bytes) =
            (MemberRole::Primary { replicas: vec![] }, "h0".to_owned(), 4_300);
    });
    assert_eq!(scene.steps(), ["follow east", "east has 300 bytes of its own"]);
    let Some(StepKind::Propose(command)) = scene.plan().steps.pop().map(|step| step.kind) else { panic!() };
    assert!(matches!(command, Command::RecordOrphaned { epoch: Epoch(3), .. }), "{command:?}");
}

/// The transition to the first primary was given up, and so was the next one. `north` stays the primary, and accepts
/// writes at last.
#[test]
fn a_first_primary_that_opens_late_is_recorded_as_open() {
    let mut scene = redis();
    scene.taken_over(Phase::Redirect);
    let mut first = scene.group.transition.take().unwrap();
    (first.from, first.outcome) = (None, Some(TransitionOutcome::RolledBack));
    scene.group.history.push_back(first);
    scene.answers("north", ago(1_000), |_| {});
    assert!(scene.steps().is_empty(), "that was before the transition was over");
    scene.answers("north", NOW, |_| {});
    let command = scene.proposed();
    assert!(matches!(command, Command::ConfirmOpen { .. }), "{command:?}");
    let mut state = scene.state();
    assert_eq!(state.apply(100, &command).unwrap().len(), 1);
    scene.group = state.groups[&scene.name()].clone();
    assert!(!scene.group.was_never_open());
    assert_eq!(scene.group.history[0].outcome, Some(TransitionOutcome::Settled));
    assert!(state.apply(101, &command).is_err(), "once");
}

/// The leader that opened it is gone. So is `west`, which that leader had seen fenced.
#[test]
fn a_first_primary_that_an_earlier_leader_opened_stays_open() {
    let mut scene = redis();
    scene.taken_over(Phase::Redirect);
    scene.transition().from = None;
    scene.cut_off_open("west");
    scene.answers("north", NOW, |_| {});
    assert!(matches!(scene.proposed(), Command::ConfirmOpen { .. }));
}

/// The passive bound of `east` expired, but a replica that is not a member keeps it open, and the leader
/// cannot fence it. A later transition began because `north` was silent for a moment, and has ended.
#[test]
fn a_new_primary_stays_fenced_while_another_member_accepts_writes() {
    let mut scene = redis();
    scene.taken_over(Phase::Redirect);
    let open = |s: &mut MemberStatus| {
        (s.role, s.min_replicas) = (MemberRole::Primary { replicas: vec![] }, 0);
    };
    scene.transition().proof = Some(Proof::Expired { evidence: vec![], min_replicas: 2, undetached: 1 });
    scene.answers("east", NOW, open);
    assert_eq!(scene.steps(), ["follow east"]);

    let mut first = scene.group.transition.take().unwrap();
    first.outcome = Some(TransitionOutcome::RolledBack);
    scene.group.history.push_back(first);
    assert_eq!(scene.steps(), ["follow east"], "north stays, and is fenced");
    scene.view.phase_since.insert(scene.name(), ago(5_000));
    let told = "block: east does not answer, and nothing proves that it accepts no writes";
    assert_eq!(scene.steps(), [told]);
    scene.answers("east", NOW, |_| {});
    assert_eq!(scene.steps(), ["open north to 2"]);
    scene.answers("east", NOW, open);
    scene.group.history[0].phase = Phase::Settle;
    assert_eq!(scene.steps(), ["follow east", "open north to 2"], "it was open, so east was fenced");
}

/// `east` reported a moment ago that it accepts writes, and is silent again. A replica that is not a member
/// may keep it open for any length of time.
#[test]
fn a_silent_old_primary_that_may_accept_writes_keeps_the_new_one_fenced() {
    let last_said = |unmanaged: bool, ms: u64| -> Scene {
        let mut scene = redis();
        scene.taken_over(Phase::Redirect);
        scene.transition().proof = Some(Proof::Expired { evidence: vec![], min_replicas: 2, undetached: 1 });
        scene.transition().started_at = WALL.before(Duration::from_secs(10));
        scene.view.primary_since.insert(scene.name(), ago(4_000));
        // A witness acknowledges no data.
        let offset_bytes = u64::from(unmanaged);
        let replica = AttachedReplica { host: "10.9.9.9".into(), port: 1, online: true, offset_bytes };
        scene.answers("east", ago(ms), |s| {
            (s.role, s.min_replicas) = (MemberRole::Primary { replicas: vec![replica] }, 1);
        });
        scene.silent("east", ago(ms));
        scene
    };
    assert_eq!(last_said(true, 9_000).steps(), [""; 0]);
    assert!(last_said(false, 3_100).steps().is_empty(), "east may still count its replicas");
    assert_eq!(last_said(false, 3_200).steps(), ["open north to 2"]);
    assert_eq!(last_said(true, 10_000).steps(), ["open north to 2"], "that was before the fence");
    let mut dead = last_said(true, 3_900);
    dead.dead("east", ago(3_900));
    assert_eq!(dead.steps(), ["open north to 2"]);

    let mut scene = last_said(false, 4_001);
    scene.view.leading_since = ago(499);
    assert_eq!(scene.steps(), ["open north to 2"]);
    scene.view.heard.remove(&NodeId(3));
    assert!(scene.steps().is_empty(), "n3 has not reported to this leader yet");
}

/// `east` was replaced. A later primary, `west`, died before it accepted writes, and `north` takes over from
/// it.
#[test]
fn an_old_primary_that_may_accept_writes_keeps_each_later_one_fenced() {
    let mut scene = redis();
    scene.taken_over(Phase::Redirect);
    let mut before = scene.transition().clone();
    before.started_at = WALL.before(Duration::from_secs(10));
    (before.epoch, before.proof) =
        (EPOCH, Some(Proof::Expired { evidence: vec![], min_replicas: 2, undetached: 1 }));
    scene.group.history.push_back(before);
    (scene.transition().from, scene.transition().proof) =
        (Some(member("west")), Some(Proof::ProcessDead { evidence: vec![] }));
    scene.answers("east", ago(9_000), |s| {
        let replica = AttachedReplica { host: "10.9.9.9".into(), port: 1, online: true, offset_bytes: 9 };
        (s.role, s.min_replicas) = (MemberRole::Primary { replicas: vec![replica] }, 1);
    });
    scene.silent("east", ago(9_000));
    assert_eq!(scene.steps(), [""; 0]);
    scene.group.history[0].proof = Some(Proof::ProcessDead { evidence: vec![] });
    assert_eq!(scene.steps(), ["open north to 2"]);
}

fn not_seen_shut() -> BlockReason {
    BlockReason::NoFirstPrimary { detail: "west does not answer and may accept writes".to_owned() }
}

/// `west` has no replica at the moment, and may have one in the next.
#[test]
fn a_member_that_only_lacks_replicas_is_not_fenced() {
    let mut scene = redis();
    scene.taken_over(Phase::Redirect);
    scene.primary().fence.replicas = [member("east")].into();
    let short = |s: &mut MemberStatus| {
        (s.role, s.min_replicas) = (MemberRole::Primary { replicas: vec![] }, 1);
    };
    scene.answers("west", NOW, short);
    assert_eq!(scene.steps(), ["follow west", "open north to 2"], "but it was fenced when it was replaced");
    scene.transition().from = None;
    assert_eq!(scene.steps(), ["follow west"], "before the first primary none was");
    scene.answers("west", ago(600), short);
    scene.silent("west", ago(600));
    scene.group.blocked = Some(Block { reason: not_seen_shut(), since: WALL });
    assert_eq!(scene.steps(), [""; 0]);
}

#[test]
fn silence_is_enough_without_a_fence() {
    let mut scene = redis();
    scene.group.spec.keys().fence = FencePolicy::None;
    scene.silent("east", ago(2_000));
    scene.in_phase(Phase::Fence, Cause::Silence);
    assert!(scene.steps()[0].starts_with("fence passed: waived"));
    scene.in_phase(Phase::Fence, Cause::Operator).planned = true;
    assert_eq!(scene.steps(), ["fence east, and north catches up"], "a switchover loses nothing");
}

#[test]
fn a_leader_that_never_reached_the_primary_uses_the_committed_loss() {
    let mut scene = redis();
    scene.view.seen.clear();
    scene.dead("east", ago(1_000));
    scene.answers("north", NOW, reads_to(3_000));
    scene.answers("west", NOW, |_| {});
    let t = scene.in_phase(Phase::Fence, Cause::Death);
    t.end = Some(Position { replid: "h1".to_owned(), offset_bytes: 5_000 });
    t.lost = Loss::AboutBytes(100);
    assert_eq!(scene.steps(), ["fence passed: detached, an estimated 100 bytes lost"]);
    scene.view.heard.remove(&NodeId(1));
    assert_eq!(
        scene.steps(),
        ["fence passed: detached, an estimated 2100 bytes lost"],
        "the tail is gone now"
    );
}

#[test]
fn a_transition_is_given_up_if_too_few_standbys_can_be_detached() {
    let mut scene = redis();
    scene.silent("east", ago(15_000));
    scene.in_phase(Phase::Fence, Cause::Silence);
    assert_eq!(scene.in_it_for(10_000), ["detach north", "detach west", "fence east"]);
    scene.silent("north", ago(15_000));
    scene.silent("west", ago(15_000));
    assert_eq!(scene.in_it_for(9_999), ["fence east"], "they may come back");
    let failure = "roll back: east does not answer, and too few of its standbys do";
    assert_eq!(scene.in_it_for(10_000), [failure]);
}

/// `north` has read up to 3000, and must read the rest from n1.
fn rescuing() -> Scene {
    let mut scene = redis();
    scene.dead("east", ago(1_000));
    scene.answers("north", NOW, reads_to(3_000));
    let t = scene.in_phase(Phase::Rescue, Cause::Death);
    (t.rescue, t.lost, t.closed_at) =
        (Some(NodeId(1)), Loss::AboutBytes(100), Some(WALL.before(Duration::from_secs(1))));
    t.proof = Some(Proof::ProcessDead { evidence: vec![] });
    scene
}

#[test]
fn the_tail_is_read_from_the_committed_node_while_it_reports() {
    let mut scene = rescuing();
    scene.copies(3, 2_000, 5_000);
    scene.view.heard.insert(NodeId(1), ago(500));
    assert_eq!(
        scene.steps(),
        ["rescue north from n1: an estimated 100 bytes lost, or else an estimated 100 bytes lost"]
    );
    scene.view.heard.insert(NodeId(1), ago(501));
    assert_eq!(
        scene.steps(),
        ["rescue north from n3: an estimated 100 bytes lost, or else an estimated 100 bytes lost"]
    );
}

#[test]
fn a_node_at_the_candidates_site_that_reports_serves_the_tail() {
    let mut scene = rescuing();
    assert_eq!(asked_to_serve(&scene), Some(NodeId(2)));
    scene.view.me = NodeId(3);
    scene.view.heard.insert(NodeId(2), ago(501));
    assert_eq!(asked_to_serve(&scene), None, "the leader does it");
    scene.view.heard.remove(&NodeId(2));
    scene.view.leading_since = ago(500);
    assert_eq!(asked_to_serve(&scene), None, "n2 has not reported to this leader yet, and may be frozen");
    scene.view.learners.insert(NodeId(1), scene.view.nodes.remove(&NodeId(2)).unwrap());
    assert_eq!(asked_to_serve(&scene), Some(NodeId(1)), "a learner can do it");
}

#[test]
fn a_tail_is_read_from_another_node_before_it_is_given_up() {
    let mut scene = rescuing();
    scene.copies(3, 2_000, 5_000);
    scene.view.phase_since.insert(scene.name(), ago(8_000));
    let mut failed = |count, ms: u64| {
        let message = "no answer in time".to_owned();
        let failure = Failure { count, at: ago(ms), message, permanent: false };
        scene.view.failures.insert(scene.key("north", ActionVerb::Rescue), failure);
        scene.steps()
    };
    let from = |node: u64| {
        format!("rescue north from n{node}: an estimated 100 bytes lost, or else an estimated 100 bytes lost")
    };
    assert_eq!(failed(1, 5_000), [from(1)], "however long the first took");
    assert_eq!(failed(2, 5_000), [from(3)]);
    assert_eq!(
        failed(3, 1_000),
        [from(3)],
        "the candidate has answered since, and may have been frozen before"
    );
    assert!(failed(3, 0)[0].starts_with("rescue passed: the tail of n3 could not be read"));
}

#[test]
fn a_candidate_that_reads_the_tail_slowly_gets_more_and_longer_attempts() {
    let mut scene = rescuing();
    scene.view.phase_since.insert(scene.name(), ago(8_000));
    let mut after = |link_up, count, failed_ms| {
        scene.answers("north", NOW, |s| s.role = replica_of("10.0.0.2", 7102, link_up, 3_000));
        let failure = Failure { count, at: ago(failed_ms), message: "late".to_owned(), permanent: false };
        scene.view.failures.insert(scene.key("north", ActionVerb::Rescue), failure);
        scene.plan().steps
    };
    for (link_up, count, is_given_up) in
        [(false, 2, true), (true, 2, false), (true, 4, false), (true, 5, true)]
    {
        let steps = after(link_up, count, 0);
        let gives_up = |step: &Step| matches!(step.kind, StepKind::Propose(Command::ConfirmRescue { .. }));
        assert_eq!(steps.iter().any(gives_up), is_given_up, "{steps:?}");
    }
    for (count, seconds) in [(1, 2), (2, 4), (3, 8), (4, 10)] {
        let steps = after(true, count, 5_000);
        let [Step { kind: StepKind::Perform(action), .. }] = steps.as_slice() else { panic!("{steps:?}") };
        assert!(matches!(action.kind, ActionKind::RecoverTail { within, .. } if within.as_secs() == seconds));
    }
}

/// The node reported when the candidate asked it, but did not answer.
#[test]
fn a_tail_is_read_from_another_node_if_the_first_one_is_gone() {
    let mut scene = rescuing();
    scene.copies(3, 2_000, 5_000);
    scene.view.phase_since.insert(scene.name(), ago(8_000));
    scene.view.heard.insert(NodeId(1), ago(4_000));
    let message = "no answer in time".to_owned();
    let failure = Failure { count: 2, at: ago(100), message, permanent: false };
    scene.view.failures.insert(scene.key("north", ActionVerb::Rescue), failure);
    scene.answers("north", ago(200), reads_to(3_000));
    let from_other = "rescue north from n3: an estimated 100 bytes lost, or else an estimated 100 bytes lost";
    assert_eq!(scene.steps(), [from_other]);
}

fn asked_to_serve(scene: &Scene) -> Option<NodeId> {
    let steps = scene.plan().steps;
    let [Step { kind: StepKind::Perform(action), .. }] = steps.as_slice() else { panic!("{steps:?}") };
    let ActionKind::RecoverTail { by, .. } = &action.kind else { panic!("{action:?}") };
    *by
}

#[test]
fn a_complete_tail_loses_only_what_was_never_sent() {
    let mut scene = rescuing();
    let mut report = witness();
    report.ended = Some(LinkEnd::Eof);
    scene.view.witnesses.insert((scene.name(), NodeId(1)), report);
    assert_eq!(
        scene.steps(),
        ["rescue north from n1: an estimated 20 bytes lost, or else an estimated 100 bytes lost"]
    );
}

#[test]
fn a_tail_that_cannot_be_read_is_given_up_within_the_loss_budget() {
    let mut scene = rescuing();
    scene.rescue_failed(0);
    // A dead primary writes nothing more.
    let lost = "rescue passed: the tail of n1 could not be read: refused, an estimated 2020 bytes lost";
    assert_eq!(scene.steps(), [lost]);
    scene.transition().proof = Some(Proof::Acknowledged { code: "NOREPLICAS".to_owned() });
    let lost = "rescue passed: the tail of n1 could not be read: refused, an estimated 4020 bytes lost";
    assert_eq!(scene.steps(), [lost], "east may have written until now");

    scene.group.spec.keys().max_loss = MaxLoss::Bytes(1_000);
    let over = "block: failover would lose an estimated 4020 bytes (budget 1000 bytes)";
    assert_eq!(scene.steps(), [over]);
    let reason =
        BlockReason::LossOverBudget { loss: Loss::AboutBytes(4_020), budget: LossBudget::Bytes(1_000) };
    scene.group.blocked = Some(Block { reason, since: WallTime(0) });
    scene.rescue_failed(5_000);
    assert_eq!(
        scene.steps(),
        ["rescue north from n1: an estimated 100 bytes lost, or else an estimated 100 bytes lost"]
    );
    scene.rescue_failed(4_999);
    assert!(scene.steps().is_empty(), "it is tried again every five seconds");

    // The candidate was frozen, and the loss was unknown. It is small, and the candidate answers again.
    scene.group.spec.keys().max_loss = MaxLoss::Bytes(10_000);
    let rescue = "rescue north from n1: an estimated 100 bytes lost, or else an estimated 100 bytes lost";
    assert_eq!(scene.steps(), [rescue], "once more before the tail is given up");
    scene.rescue_failed(0);
    assert_eq!(scene.steps(), [lost]);
}

#[test]
fn a_rescue_over_budget_is_rolled_back_if_the_old_primary_restarts_and_its_tail_is_gone() {
    let mut scene = rescuing();
    scene.answers("west", NOW, reads_to(3_000));
    scene.group.spec.keys().max_loss = MaxLoss::Bytes(1_000);
    scene.rescue_failed(0);
    scene.answers("east", NOW, |s| s.run_id = "another".to_owned());
    scene.view.forget_tails(NodeId(1), |_| true);
    scene.view.forget_tails(NodeId(3), |_| false);
    assert!(matches!(scene.proposed(), Command::Block { .. }), "n1 still has the tail");
    scene.view.forget_tails(NodeId(1), |_| false);
    assert_eq!(scene.steps(), ["roll back: east has restarted, and may hold more than north"]);
}

#[test]
fn an_outage_includes_the_silence_that_an_earlier_leader_has_recorded() {
    let mut scene = redis();
    scene.group.spec.keys().fence = FencePolicy::None;
    scene.silent("east", ago(2_000));
    scene.in_phase(Phase::Fence, Cause::Operator);
    let recorded = WALL.before(Duration::from_secs(40));
    scene.view.earlier_outages.insert(scene.name(), recorded);
    let Command::ConfirmFence { closed_at, .. } = scene.proposed() else { panic!("{:?}", scene.steps()) };
    assert_eq!(closed_at, recorded);
}

#[test]
fn a_promotion_over_budget_is_rolled_back_if_the_old_primary_answers() {
    let mut scene = redis();
    scene.in_phase(Phase::Promote, Cause::Death).lost = Loss::Unknown;
    assert_eq!(scene.steps(), ["roll back: east answers again"]);
    let over = "block: failover would lose an unknown amount (budget 1 MiB)";
    scene.answers("east", NOW, |s| s.run_id = "another".to_owned());
    assert_eq!(scene.steps(), [over], "another process may hold less");
    scene.answers("east", NOW, |s| s.role = replica_of("10.9.9.9", 6379, true, 5_000));
    assert_eq!(scene.steps(), [over], "it is no primary any more");
}

#[test]
fn a_switchover_is_rolled_back_if_its_candidate_has_begun_to_refuse_writes() {
    let full =
        |s: &mut MemberStatus| s.condition.obstacle = Some(primacy_core::WriteObstacle::SnapshotFailed);
    let rolls_back = |cause, planned, refusing: &[&str]| {
        let mut scene = redis();
        scene.in_phase(Phase::Promote, cause).planned = planned;
        for name in refusing {
            scene.answers(name, NOW, full);
        }
        scene.steps().concat().starts_with("roll back: north would refuse writes")
    };
    assert!(rolls_back(Cause::Failback, true, &["north"]));
    assert!(rolls_back(Cause::Refusal, true, &["north", "east"]));
    assert!(!rolls_back(Cause::Failback, true, &["north", "east"]), "the move does no harm");
    assert!(!rolls_back(Cause::Death, false, &["north"]), "there is no way back");
}

#[test]
fn the_new_primary_opens_when_no_other_member_accepts_writes() {
    let mut scene = redis();
    scene.taken_over(Phase::Redirect);
    assert_eq!(scene.steps(), ["open north to 2"]);
    scene.answers("west", NOW, |s| {
        let MemberRole::Replica { read_only, .. } = &mut s.role else { panic!("the role differs") };
        *read_only = false;
    });
    assert_eq!(scene.steps(), ["follow west"]);
}

#[test]
fn a_transition_is_settled_when_all_follow_or_after_five_seconds() {
    let mut scene = redis();
    scene.taken_over(Phase::Settle);
    assert_eq!(scene.steps(), ["settle: every member follows"]);
    scene.answers("west", NOW, |s| {
        let MemberRole::Replica { link_up, .. } = &mut s.role else { panic!("the role differs") };
        *link_up = false;
    });
    assert_eq!(scene.in_it_for(4_999), [""; 0]);
    assert_eq!(scene.in_it_for(5_000), ["settle: west not back yet"]);
    scene.answers("west", NOW, |s| s.replid = "h1".to_owned());
    assert_eq!(scene.in_it_for(5_000), ["settle: west not back yet"], "its link carries nothing yet");
    scene.answers("west", ago(501), |_| {});
    assert_eq!(scene.in_it_for(5_000), ["settle: west not back yet"]);
}

#[test]
fn orphaned_bytes_are_recorded_before_they_are_dropped() {
    let mut scene = redis();
    scene.taken_over(Phase::Settle);
    let mut back = |name: &str, history: &str, offset_bytes: u64, replaced_at| {
        scene.view.primary_since.insert(scene.name(), replaced_at);
        scene.answers(name, NOW, |s| {
            (s.replid, s.role) = (history.to_owned(), MemberRole::Primary { replicas: vec![] });
            s.offset_bytes = offset_bytes;
        });
        let steps = scene.steps();
        scene.answers(name, NOW, |_| {});
        steps
    };
    // `north` took over at offset 5000.
    assert_eq!(back("east", "h1", 5_200, ago(1_000)), ["follow east", "east has 200 bytes of its own"]);
    assert_eq!(back("east", "h1", 5_000, ago(1_000)), ["follow east"]);
    assert_eq!(back("east", "h1", 5_200, NOW), ["follow east"], "the answer is too old");
    assert_eq!(back("east", "h9", 5_200, ago(1_000)), ["follow east"], "the lineages differ");
    assert_eq!(back("west", "h1", 5_200, ago(1_000)), ["follow west"], "it was no primary");

    scene.transition().orphaned_bytes = Some(200);
    for (offset_bytes, steps) in [(5_200, 1), (5_201, 2)] {
        scene.answers("east", NOW, |s| {
            (s.replid, s.role) = ("h1".to_owned(), MemberRole::Primary { replicas: vec![] });
            s.offset_bytes = offset_bytes;
        });
        scene.view.primary_since.insert(scene.name(), ago(1_000));
        assert_eq!(scene.steps().len(), steps, "only a higher number is recorded");
    }
}

#[test]
fn a_rollback_ends_although_the_old_primary_stays_silent() {
    let mut scene = redis();
    scene.in_phase(Phase::RollBack, Cause::Silence);
    assert_eq!(scene.in_it_for(3_000), ["lift east to 2"]);
    scene.silent("east", ago(5_000));
    assert_eq!(scene.in_it_for(2_999), ["lift east to 2"]);
    assert_eq!(scene.in_it_for(3_000), ["rolled back"]);
}
