//! A silent primary refuses writes once too few of its fence quorum can still be attached. Here it needs two
//! of these: the standbys `north` and `west`, and the witness.

use crate::common::RedisKeys;
use crate::rules::scene::{
    EPOCH, NOW, Scene, WALL, WEST, ago, member, reads_to, redis, replica_of, without, witness,
};
use primacy_core::view::{
    AttachedReplica, MemberRole, MemberStatus, Observation, Reach, WitnessGrant, WitnessReport,
};
use primacy_core::{
    Action, ActionKind, ActionVerb, Block, BlockReason, Cause, Epoch, FencePolicy, Finding, GroupName, Loss,
    LossBudget, MaxLoss, Moment, NodeId, Phase, Proof, WallTime,
};
use primacy_rules::decide::detect::observe;
use primacy_rules::decide::detect::{
    Until, can_be_waited_out, candidates, expected_loss, expired, expires_at, present_block, to_take_away,
};
use primacy_rules::decide::placement::in_its_place;
use primacy_rules::decide::plan::StepKind;
use std::time::Duration;

/// The length of a lease, with its margin.
const LEASE_MS: u64 = 3_130;
/// After this time a primary has noticed that its replicas are gone.
const NOTICED_MS: u64 = 3_200;

/// The primary has been silent for a second.
fn silent_primary() -> Scene {
    let mut scene = redis();
    scene.silent("east", ago(1_000));
    scene
}

impl Scene {
    /// Changes the last answer of the primary.
    fn primary_said(&mut self, change: impl FnOnce(&mut MemberStatus)) {
        self.view.last_of_primary.clear();
        self.answers("east", ago(1_000), change);
        self.silent("east", ago(1_000));
    }

    fn waits(&self) -> bool {
        can_be_waited_out(&self.group, &self.view, NOW)
    }
}

fn counts_an_unmanaged_replica(status: &mut MemberStatus) {
    let MemberRole::Primary { replicas } = &mut status.role else { panic!("the role differs") };
    replicas.push(AttachedReplica { host: "10.9.9.9".into(), port: 6379, online: true, offset_bytes: 4_000 });
}

#[test]
fn waiting_proves_the_fence_if_enough_replicas_can_be_detached() {
    let mut scene = silent_primary();
    assert!(scene.waits());
    scene.silent("west", ago(1_000));
    assert!(scene.waits(), "west alone does not keep it open");
    scene.primary_said(counts_an_unmanaged_replica);
    assert!(!scene.waits(), "west and the foreign replica do");
    scene.primary_said(|_| {});
    scene.silent("north", ago(1_000));
    assert!(!scene.waits(), "west and north do");

    let mut scene = silent_primary();
    scene.silent("west", ago(1_000));
    (scene.primary().fence.min_replicas, scene.primary().fence.replicas) = (1, [member("north")].into());
    assert!(!scene.waits(), "west has only just become a member, and was attached before");
    scene.primary_said(without(WEST));
    assert!(scene.waits(), "west is refused by it");
}

#[test]
fn a_leader_that_cannot_detach_a_standby_hands_over_or_names_the_line() {
    let mut scene = silent_primary();
    scene.in_phase(Phase::Fence, Cause::Silence);
    scene.misses(scene.view.me.0, "west", 3_000);
    scene.view.done.insert(scene.key("north", ActionVerb::Detach), ago(500));
    assert_eq!(in_its_place(&scene.state(), &scene.view, NOW), None, "west alone does not keep it open");
    scene.primary().fence.min_replicas = 1;
    assert!(in_its_place(&scene.state(), &scene.view, NOW).is_some());
    scene.answers("west", NOW, |s| s.role = replica_of("10.0.0.1", 6379, false, 5_000));
    scene.misses(scene.view.me.0, "west", 3_000);
    assert!(in_its_place(&scene.state(), &scene.view, NOW).is_some(), "without a link it could attach again");

    scene.view.phase_since.insert(scene.name(), ago(15_000));
    scene.view.done.insert(scene.key("north", ActionVerb::Detach), ago(14_000));
    let outage = scene.outage().unwrap();
    assert!(outage.contains(", and waits: east does not answer"), "{outage}");
}

/// The promotion of `north` was not committed. As a replica it would forget which lineage it continued.
#[test]
fn a_promoted_member_stays_a_primary_when_it_is_detached() {
    let mut scene = silent_primary();
    scene.in_phase(Phase::Fence, Cause::Silence);
    scene.answers("north", NOW, |s| {
        (s.role, s.replid2) = (MemberRole::Primary { replicas: vec![] }, Some("h1".to_owned()));
    });
    let taken = scene.plan().steps.into_iter().filter_map(|step| match step.kind {
        StepKind::Perform(Action { kind: ActionKind::Detach { promoted }, member, .. }) => {
            Some((member, promoted))
        }
        _ => None,
    });
    assert_eq!(taken.collect::<Vec<_>>(), [(member("north"), true), (member("west"), false)]);
}

/// `west` was removed from groups.toml a moment ago, and the primary may not refuse it yet.
#[test]
fn a_removed_member_keeps_the_primary_open_until_it_is_refused() {
    let mut scene = silent_primary();
    scene.primary_said(without(WEST));
    scene.primary().fence.min_replicas = 1;
    scene.group.spec.members.remove(2);
    assert!(!scene.waits());
    scene.primary().fence.replicas.remove(&member("west"));
    assert!(scene.waits());
}

#[test]
fn waiting_proves_nothing_if_the_primary_would_stay_open() {
    let mut scene = silent_primary();
    scene.primary_said(|s| s.min_replicas = 1);
    assert!(!scene.waits(), "an operator has set a lower number");
    scene.primary_said(|s| s.notices_silence = false);
    assert!(!scene.waits());
    scene.primary_said(|_| {});
    assert!(scene.waits());
    scene.group.spec.keys().fence = FencePolicy::None;
    assert!(!scene.waits());
}

#[test]
fn a_node_that_reported_itself_as_the_witness_may_be_attached() {
    let mut scene = silent_primary();
    scene.silent("west", ago(1_000));
    let report = witness();
    scene.view.witnesses.clear();
    assert!(scene.waits(), "the appointed node is silent");

    scene.primary().witness = None;
    assert!(!scene.waits(), "it counts a foreign replica");
    let mut said = |name: GroupName, report: WitnessReport| {
        scene.view.witnesses = [((name, NodeId(3)), report)].into();
        scene.waits()
    };
    let name = || GroupName::new("features").unwrap();
    assert!(said(name(), report.clone()));
    assert!(!said(name(), WitnessReport { epoch: Epoch(EPOCH.0 - 1), ..report.clone() }));
    assert!(!said(name(), WitnessReport { attached: false, ..report.clone() }));
    assert!(!said(GroupName::new("another").unwrap(), report));
}

#[test]
fn standbys_that_answer_and_may_be_attached_are_detached() {
    let mut scene = silent_primary();
    let t = scene.in_phase(Phase::Fence, Cause::Silence).clone();
    let take = |scene: &Scene| {
        to_take_away(&scene.group, &t, &scene.view, NOW).map(|m| m.name.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(take(&scene), ["north", "west"]);
    scene.view.done.insert(scene.key("north", ActionVerb::Detach), NOW);
    assert_eq!(take(&scene), ["west"], "north is gone already");
    scene.silent("west", ago(1_000));
    assert_eq!(take(&scene), [""; 0]);

    let mut scene = silent_primary();
    scene.primary().fence.replicas = [member("north")].into();
    assert_eq!(take(&scene), ["north", "west"], "west is attached, member of the quorum or not");
    scene.primary_said(without(WEST));
    assert_eq!(take(&scene), ["north"]);
    scene.primary().fence.min_replicas = 0;
    assert!(take(&scene).is_empty(), "it stays open without them");
}

/// The proof, if `north` was detached and the last lease was granted this many milliseconds ago.
fn proof(taken_ms: u64, granted_ms: u64) -> Option<Proof> {
    let mut scene = silent_primary();
    let t = scene.in_phase(Phase::Fence, Cause::Silence).clone();
    scene.view.done.insert(scene.key("north", ActionVerb::Detach), ago(taken_ms));
    scene.view.granted.insert((scene.name(), NodeId(1)), ago(granted_ms));
    expired(&scene.group, &t, &scene.view, NOW)
}

#[test]
fn the_fence_is_proven_after_the_last_lease_and_the_passive_bound() {
    let Some(Proof::Expired { evidence, min_replicas, undetached }) = proof(NOTICED_MS, LEASE_MS) else {
        panic!("that is enough");
    };
    assert_eq!((min_replicas, undetached), (2, 1));
    let findings: Vec<_> = evidence.into_iter().map(|e| (e.member.to_string(), e.finding)).collect();
    let expected = [("east", Finding::LeaseOver { ms: 0 }), ("north", Finding::TakenAway { ms: NOTICED_MS })];
    assert_eq!(findings, expected.map(|(name, finding)| (name.to_owned(), finding)));
    assert_eq!(proof(NOTICED_MS - 1, LEASE_MS), None, "it may count north still");
    assert_eq!(proof(NOTICED_MS, LEASE_MS - 1), None, "a gate may lead to it still");
}

#[test]
fn the_fence_expires_with_the_lease_or_the_passive_bound() {
    let mut scene = silent_primary();
    let t = scene.in_phase(Phase::Fence, Cause::Silence).clone();
    let after = |at: Moment, ms: u64| Moment(at.0 + ms * 1_000);
    scene.view.granted.insert((scene.name(), NodeId(1)), ago(1_000));
    assert_eq!(expires_at(&scene.group, &t, &scene.view), after(ago(1_000), LEASE_MS));
    scene.view.done.insert(scene.key("north", ActionVerb::Detach), ago(900));
    assert_eq!(expires_at(&scene.group, &t, &scene.view), after(ago(900), NOTICED_MS));
}

fn lost(scene: &Scene) -> Loss {
    let candidates = candidates(&scene.group, &scene.view, NOW);
    expected_loss(&scene.group, &scene.view, &candidates[0], Until::Notices, NOW).lost
}

#[test]
fn a_block_shows_the_present_estimate_until_a_transition_has_its_own() {
    let mut scene = redis();
    scene.silent("east", ago(2_000));
    let over = |loss| BlockReason::LossOverBudget { loss, budget: LossBudget::Bytes(0) };
    scene.group.blocked = Some(Block { reason: over(Loss::AboutBytes(1)), since: WALL });
    assert_ne!(lost(&scene), Loss::AboutBytes(1));
    assert_eq!(present_block(&scene.group, &scene.view, NOW), Some(over(lost(&scene))));
    scene.in_phase(Phase::Rescue, Cause::Silence);
    assert_eq!(present_block(&scene.group, &scene.view, NOW), Some(over(Loss::AboutBytes(1))));
}

#[test]
fn a_primary_of_unknown_rate_is_taken_to_write_like_the_previous_one() {
    let mut scene = silent_primary();
    let grant = WitnessGrant { epoch: EPOCH, at: ago(1_000), closed_before: Moment(0) };
    scene.view.grant_witness(&scene.name(), NodeId(1), grant);
    let watched = lost(&scene);
    let start = scene.view.last_of_primary[&scene.name()].1.offset_bytes;
    scene.group.primary.as_mut().unwrap().lineage.start.offset_bytes = start;
    for rate in scene.view.rates.values_mut().flatten() {
        rate.run_id = "the one before".to_owned();
    }
    assert_eq!((lost(&scene), watched.bytes().is_some()), (watched, true));
    scene.view.rates.clear();
    assert_eq!(lost(&scene), Loss::Unknown);
}

/// The member was idle until it became the group's first primary, and fell silent a moment later.
#[test]
fn the_loss_of_a_first_primary_is_unknown_in_its_first_second() {
    let mut scene = silent_primary();
    let mut first = scene.in_phase(Phase::Settle, Cause::Initial).clone();
    (first.from, first.epoch) = (None, EPOCH);
    scene.group.transition = None;
    scene.group.history = [first].into();
    // The primary's last answer came a second ago.
    let mut promoted = |ms_before: u64| {
        scene.view.primary_since.insert(scene.name(), ago(1_000 + ms_before));
        lost(&scene)
    };
    assert!(promoted(1_000).bytes().is_some());
    assert_eq!(promoted(999), Loss::Unknown);

    // A later leader uses the recorded time, by the clock of the earlier leader.
    let mut recorded = |led_for_ms, clock: WallTime, ms_before: u64| {
        scene.view.leading_since = ago(led_for_ms);
        scene.view.leading_since_wall = clock.before(Duration::from_millis(led_for_ms));
        scene.group.history[0].opened_at = Some(WALL.before(Duration::from_millis(1_000 + ms_before)));
        lost(&scene)
    };
    for led_for_ms in [500, 1_500] {
        assert!(recorded(led_for_ms, WALL, 1_000).bytes().is_some());
        assert_eq!(recorded(led_for_ms, WALL, 999), Loss::Unknown);
    }
    assert!(recorded(500, WallTime(WALL.0 - 20_000_000), 999).bytes().is_some(), "the clocks do not agree");
}

/// The nodes that watched the primary lost it before its clients came, and another node reached it only for a
/// moment.
#[test]
fn the_average_since_a_primary_opened_counts_as_a_rate() {
    let mut scene = silent_primary();
    let mut double = silent_primary();
    double.view.rates.values_mut().flatten().for_each(|rate| rate.peak_bytes *= 2);
    let [watched, twice] = [lost(&scene), lost(&double)];
    assert_ne!(watched, twice);

    scene.in_phase(Phase::Settle, Cause::Death).epoch = EPOCH;
    let last = scene.view.last_of_primary[&scene.name()].1.offset_bytes;
    let mut wrote = |bytes: u64, for_ms: u64| {
        scene.group.primary.as_mut().unwrap().lineage.start.offset_bytes = last - bytes;
        scene.view.primary_since.insert(scene.name(), ago(1_000 + for_ms));
        lost(&scene)
    };
    assert_eq!(wrote(4_000, 2_000), twice);
    assert_eq!(wrote(1_000, 2_000), watched, "the peak is higher");
    assert_eq!(wrote(4_000, 999), watched, "too short to say");
    assert_eq!(wrote(4_000, 10_001), watched, "too long ago");
}

#[test]
fn the_loss_covers_the_time_until_the_primary_refuses_writes() {
    // Twice the 1000 bytes that it wrote a second, since its last answer; and 20 for a turn of its event
    // loop.
    let mut scene = silent_primary();
    let grant = WitnessGrant { epoch: EPOCH, at: ago(1_000), closed_before: Moment(0) };
    scene.view.grant_witness(&scene.name(), NodeId(1), grant);
    let without_standbys = Loss::AboutBytes(2 * (1_000 + 500 + NOTICED_MS) + 20);
    assert_eq!(lost(&scene), without_standbys);
    scene.silent("west", ago(1_000));
    let without_witness = Loss::AboutBytes(2 * (LEASE_MS + NOTICED_MS) + 20);
    assert_eq!(lost(&scene), without_witness, "west and the witness keep it open");
}

/// A replica that is not a member kept it open, or its machine had been paused.
#[test]
fn an_old_primary_that_accepts_writes_after_all_stays_the_primary() {
    for phase in [Phase::Rescue, Phase::Promote] {
        let mut scene = silent_primary();
        let t = scene.in_phase(phase, Cause::Silence);
        t.rescue = Some(NodeId(1));
        t.proof = Some(Proof::Expired { evidence: vec![], min_replicas: 2, undetached: 1 });
        assert!(!scene.steps()[0].starts_with("roll back"), "{:?}", scene.steps());
        scene.answers("east", ago(100), |s| s.min_replicas = 9);
        assert!(!scene.steps()[0].starts_with("roll back"), "it is back, and fenced: {:?}", scene.steps());
        scene.answers("east", ago(100), |_| {});
        assert_eq!(scene.steps(), ["roll back: east accepts writes after all"]);
        scene.group.transition.as_mut().unwrap().proof = Some(Proof::ProcessDead { evidence: vec![] });
        assert!(!scene.steps()[0].starts_with("roll back"), "that answer may be older than the proof");
    }
}

/// The old primary is dead, and n1 has the tail for `north`.
fn candidate_silent_for(ms: u64) -> Scene {
    let mut scene = silent_primary();
    scene.in_phase(Phase::Fence, Cause::Silence).rescue = Some(NodeId(1));
    scene.dead("east", ago(100));
    scene.silent("north", ago(ms));
    scene
}

/// Nothing shows what a silent candidate holds, and whether a tail joins that.
#[test]
fn the_leader_waits_three_seconds_for_a_silent_candidate() {
    assert_eq!(candidate_silent_for(2_999).steps(), [""; 0]);
    assert_eq!(candidate_silent_for(3_000).steps(), ["roll back: north has not answered for 3 s"]);
}

/// The candidate answers now and then, and too slowly to be promoted. That does no harm while others are
/// waited for.
#[test]
fn a_slow_candidate_is_given_up_if_the_transition_waits_only_for_it() {
    let slow = || candidate_silent_for(600);
    assert_eq!(slow().in_it_for(19_999), [""; 0]);
    assert_eq!(slow().in_it_for(20_000), ["roll back: north has not answered for 0 s"]);
    let mut scene = slow();
    scene.view.granted.insert((scene.name(), NodeId(1)), ago(LEASE_MS));
    assert!(scene.in_it_for(20_000).is_empty(), "the last lease was over just now");
    let mut scene = slow();
    let reason = BlockReason::LossOverBudget { loss: Loss::AboutBytes(9), budget: LossBudget::Bytes(1) };
    scene.group.blocked = Some(Block { reason, since: WALL });
    assert!(scene.in_it_for(20_000).is_empty(), "it waited for an operator");
}

/// `west` could not be detached from the old primary, and has read more.
#[test]
fn another_candidate_is_chosen_if_only_that_one_is_within_the_budget() {
    let mut scene = silent_primary();
    scene.in_phase(Phase::Fence, Cause::Silence);
    scene.view.witnesses.clear();
    scene.dead("east", ago(100));
    scene.group.spec.keys().max_loss = MaxLoss::Bytes(1_000);
    scene.answers("north", NOW, reads_to(3_000));
    assert_eq!(scene.steps(), ["roll back: west holds more than north"]);
    let mut before = scene.transition().clone();
    before.failure = Some("west holds more than north".to_owned());
    scene.group.history.push_back(before);
    assert!(scene.steps()[0].starts_with("block: "), "it was of no use: {:?}", scene.steps());
    scene.group.history.clear();
    scene.transition().cause = Cause::Operator;
    assert!(scene.steps()[0].starts_with("block: "), "an operator chose north: {:?}", scene.steps());
    scene.transition().cause = Cause::Silence;
    scene.answers("west", NOW, reads_to(3_000));
    assert!(scene.steps()[0].starts_with("block: "), "{:?}", scene.steps());
}

/// The node with the tail has not reported to this leader yet.
#[test]
fn a_tail_is_not_given_up_before_its_node_could_report() {
    let led_for = |ms: u64| {
        let mut scene = silent_primary();
        scene.in_phase(Phase::Fence, Cause::Silence).rescue = Some(NodeId(1));
        scene.dead("east", ago(100));
        scene.view.heard.remove(&NodeId(1));
        scene.view.witnesses.clear();
        scene.view.leading_since = ago(ms);
        scene.steps()
    };
    assert_eq!(led_for(100), [""; 0]);
    assert_eq!(led_for(2_000), [""; 0]);
    assert!(led_for(2_001)[0].starts_with("fence passed: detached"), "{:?}", led_for(2_001));
}

#[test]
fn the_rates_of_former_primaries_are_remembered() {
    let mut scene = silent_primary();
    let mut was_primary = |rate_peak_bytes| {
        let reach = Reach::Up(scene.status("north").into());
        let seen = Observation { rate_peak_bytes, ..Observation::new(NOW, reach) };
        observe(&mut scene.view, &scene.group, &member("north"), NodeId(2), seen);
        scene.view.rate_of_any_primary(&scene.group)
    };
    assert_eq!(was_primary(Some(0)), Some(1_000), "no client wrote to it");
    assert_eq!(was_primary(Some(9_000)), Some(9_000));
}

/// The group waited for an operator for an hour, and no client has written to the present primary yet.
#[test]
fn the_rate_of_the_previous_primary_counts_at_any_age() {
    let mut scene = redis();
    scene.taken_over(Phase::Settle);
    let late = NOW.after(Duration::from_hours(1));
    let reach = Reach::Up(scene.status("north").into());
    let seen = Observation { rate_peak_bytes: Some(0), ..Observation::new(late, reach) };
    observe(&mut scene.view, &scene.group, &member("north"), NodeId(2), seen);
    assert_eq!(scene.view.rate_of_any_primary(&scene.group), Some(1_000));
}
