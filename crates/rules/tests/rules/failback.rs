//! `failback`: a group returns to its home when that has been healthy for long enough.

use crate::common;
use crate::rules::scene::{NOW, Scene, WALL, ago, gate_report, member, of, replica_of};
use primacy_core::state::apply::{Unlisted, check_groups};
use primacy_core::view::{Facts, MemberStatus, MirrorMode, MirrorReport};
use primacy_core::{
    Block, BlockReason, Cause, Command, Draft, Entrance, Epoch, GroupKind, MirrorEngine, Moment, NodeId,
    Pause, Phase, Rejected, Run, RunKind, RunRequest, State, TransitionOutcome,
};
use primacy_rules::decide::check::{Request, switchover};
use primacy_rules::decide::plan::{Failback, away};
use primacy_rules::report::run::{self, Runner};
use std::time::Duration;

const RETURN: [&str; 1] = ["start east -> north (failback)"];

/// `east` is the primary, `north` the home, and `failback` is 20 s.
fn away_from_north(kind: GroupKind) -> Scene {
    let mut scene = of(kind);
    scene.group.spec.members[1].priority = 200;
    scene.group.spec.policy.failback_ms = Some(20_000);
    scene
}

/// The scene of `away_from_north` for Redis, in which `north` has been healthy for `ms`.
fn healthy_for(ms: u64) -> Scene {
    let mut scene = away_from_north(common::redis());
    scene.healthy_since(ms);
    scene
}

impl Scene {
    /// Every node reports at that time, and `north` answers.
    fn home_answers(&mut self, at: Moment, change: impl FnOnce(&mut MemberStatus)) {
        self.view.heard.values_mut().for_each(|heard| *heard = at);
        self.answers("north", at, change);
    }

    fn healthy_since(&mut self, ago_ms: u64) {
        self.home_answers(ago(ago_ms), |_| {});
        self.home_answers(NOW, |_| {});
    }

    fn failback_in(&self, state: &State) -> String {
        let facts = Facts { state, view: &self.view, now: NOW, wall: WALL };
        match away(&facts, &self.group).map(|away| away.failback) {
            None => "at home".to_owned(),
            Some(Failback::Off) => "off".to_owned(),
            Some(Failback::Waits(why)) => why,
            Some(Failback::At(at)) => format!("in {} s", at.since(NOW).as_secs()),
            Some(Failback::Now(_)) => "now".to_owned(),
        }
    }

    fn failback(&self) -> String {
        self.failback_in(&self.state())
    }

    /// Adds a finished transition to the history. Only an operator's has a requester.
    fn had(&mut self, cause: Cause, outcome: TransitionOutcome, began_ago_s: u64) {
        let epoch = Epoch(self.group.epoch_last().0 + 1);
        let mut t = self.in_phase(Phase::Settle, cause).clone();
        self.group.transition = None;
        (t.epoch, t.outcome) = (epoch, Some(outcome));
        t.started_at = WALL.after(Duration::from_hours(1)).before(Duration::from_secs(began_ago_s));
        t.requested_by = (cause == Cause::Operator).then(|| "ann".to_owned());
        self.group.history.push_back(t);
    }
}

#[test]
fn a_group_returns_by_a_switchover_when_its_home_has_been_healthy_for_long_enough() {
    let early = healthy_for(19_900);
    assert_eq!(early.steps(), [""; 0]);
    assert_eq!(early.plan().wake_at, Some(NOW.after(Duration::from_millis(100))));
    assert_eq!(early.plan().wait, None, "that is no trouble");
    let due = healthy_for(20_000);
    assert_eq!(due.steps(), RETURN);
    let Command::StartTransition(start) = due.proposed() else { panic!("it starts a transition") };
    assert_eq!((start.planned, start.loss_accepted, &start.requested_by), (true, false, &None));
    assert_eq!(start.reason.unwrap(), "automatic failback: north has been healthy for 20 s");
}

#[test]
fn without_the_key_no_return_is_suggested_that_would_be_refused() {
    let mut scene = healthy_for(50_000);
    scene.group.spec.policy.failback_ms = None;
    scene.dead("north", ago(900));
    assert_eq!(scene.failback(), "north is dead");
    scene.group.blocked =
        Some(Block { reason: BlockReason::FenceUnproven { member: member("east") }, since: WALL });
    assert_eq!(scene.failback(), "the group is blocked");
}

#[test]
fn the_command_moves_a_group_with_a_dead_home_only_to_a_higher_priority() {
    let target = |priority_of_west| {
        let mut scene = healthy_for(50_000);
        scene.dead("north", ago(900));
        scene.answers("west", NOW, |_| {});
        let members = &mut scene.group.spec.members;
        (members[0].priority, members[2].priority) = (50, priority_of_west);
        members.swap(0, 2);
        let request = Request { cause: Cause::Failback, ..scene.request(None, false) };
        let checked = switchover(&scene.state(), &scene.view, &request, NOW, WALL).unwrap();
        checked.start.map(|start| start.to).map_err(|refusal| refusal.code.word())
    };
    assert_eq!((target(50), target(51)), (Err("already_primary"), Ok(member("west"))));
}

#[test]
fn without_the_key_a_group_stays_and_is_away_only_from_a_higher_priority() {
    let mut scene = healthy_for(50_000);
    scene.group.spec.policy.failback_ms = None;
    assert_eq!((scene.failback(), scene.steps()), ("off".to_owned(), vec![]));
    scene.group.spec.members[0].priority = 200;
    scene.group.spec.members.swap(0, 1);
    assert_eq!(scene.failback(), "at home");
    scene.group.spec.policy.failback_ms = Some(20_000);
    assert_eq!(scene.steps(), RETURN, "the first among equals, as for `primacy failback`");
}

#[test]
fn a_lost_link_or_a_restart_begins_the_time_anew() {
    let unlinked: fn(&mut MemberStatus) = |s| s.role = replica_of("10.0.0.1", 6379, false, 5_000);
    for fault in [unlinked, |s| s.condition.syncing = true, |s| s.run_id = "other".to_owned()] {
        let mut scene = away_from_north(common::redis());
        scene.home_answers(ago(50_000), |_| {});
        scene.home_answers(ago(5_100), fault);
        scene.healthy_since(5_000);
        assert_eq!(scene.failback(), "in 15 s");
    }
    let mut scene = healthy_for(50_000);
    scene.home_answers(NOW, unlinked);
    assert_eq!(scene.failback(), "north is not in sync: it does not replicate from the primary");
}

#[test]
fn silence_is_a_break_only_after_down_after() {
    for (silent_ms, expected) in [(900, "now"), (1_000, "in 15 s")] {
        let mut scene = away_from_north(common::redis());
        scene.home_answers(ago(50_000), |_| {});
        // Only the old answer is known at that time.
        scene.view.heard.values_mut().for_each(|heard| *heard = ago(5_000 + silent_ms));
        scene.answers("north", ago(5_600 + silent_ms), |_| {});
        scene.healthy_since(5_000);
        assert_eq!(scene.failback(), expected);
    }
}

#[test]
fn a_group_waits_for_the_node_at_its_home_and_for_the_checks_of_a_switchover() {
    let mut scene = healthy_for(50_000);
    scene.misses(2, "north", 100);
    assert_eq!(scene.failback(), "no node at north reaches north");
    let mut scene = healthy_for(50_000);
    scene.answers("east", NOW, |s| s.offset_bytes = 100 << 20);
    assert!(scene.failback().contains("bytes behind"), "{}", scene.failback());
    assert!(!scene.steps().iter().any(|step| step.starts_with("start")));
}

#[test]
fn a_paused_or_blocked_group_stays() {
    let mut scene = healthy_for(50_000);
    let start = scene.proposed();
    scene.group.paused = Some(Pause { by: "ann".to_owned(), reason: None, at: WALL });
    assert_eq!(scene.steps(), [""; 0]);
    assert_eq!(scene.failback(), "the group is paused; end that with `primacy resume features`");
    assert!(matches!(scene.state().apply(20, &start), Err(Rejected::Paused { .. })), "the pause came first");
    scene.group.paused = None;
    assert!(scene.state().apply(20, &start).is_ok());
    let reason = BlockReason::ManualFailover { member: member("east") };
    scene.group.blocked = Some(Block { reason, since: WALL });
    assert_eq!(scene.failback(), "the group is blocked");
}

#[test]
fn a_group_stays_away_during_a_run_and_until_its_evacuated_site_has_returned() {
    let scene = healthy_for(50_000);
    let mut state = scene.state();
    let plan = |state: &State, kind| -> Run {
        let facts = Facts { state, view: &scene.view, now: NOW, wall: WALL };
        run::plan(&facts, RunRequest::new(kind, "north", "ann"), Duration::ZERO).unwrap()
    };
    let (evacuation, mut draft) = (plan(&state, RunKind::Evacuation), Draft::new(&state.admin.journal, WALL));
    assert!(evacuation.steps.is_empty(), "the group has left that site already");
    run::start(evacuation, &mut draft).unwrap();
    state.admin.journal.progress = draft.progress.clone().into();
    assert_eq!(scene.failback_in(&state), "evacuation 1 is under way");
    Runner::default().advance(&Facts { state: &state, view: &scene.view, now: NOW, wall: WALL }, &mut draft);
    state.admin.journal.progress = draft.progress.clone().into();
    assert_eq!(scene.failback_in(&state), "north is evacuated; end that with `primacy return north`");
    assert_eq!(plan(&state, RunKind::Return).steps[0].to, Some(member("north")));
}

#[test]
fn each_transition_begins_the_time_anew_and_each_failed_return_doubles_it() {
    use TransitionOutcome::{RolledBack, Settled};
    let after = |history: &[(Cause, TransitionOutcome, u64)]| {
        let mut scene = healthy_for(50_000);
        for (cause, outcome, began_ago_s) in history {
            scene.had(*cause, *outcome, *began_ago_s);
        }
        scene.home_answers(NOW, |_| {});
        scene.failback()
    };
    let rolled_back = (Cause::Failback, RolledBack, 100);
    assert_eq!(after(&[(Cause::Death, Settled, 100)]), "in 20 s");
    assert_eq!(after(&[rolled_back]), "in 40 s");
    assert_eq!(after(&[rolled_back; 2]), "in 80 s");
    assert_eq!(after(&[rolled_back; 50]), "in 640 s");
    assert_eq!(after(&[rolled_back, (Cause::Operator, Settled, 50)]), "in 20 s");
    assert_eq!(after(&[(Cause::Failback, Settled, 600), (Cause::Death, Settled, 1)]), "in 40 s");
    assert_eq!(after(&[(Cause::Failback, Settled, 601), (Cause::Death, Settled, 1)]), "in 20 s");
}

#[test]
fn an_endpoint_returns() {
    let mut scene = away_from_north(GroupKind::Endpoint);
    scene.healthy_since(20_000);
    assert_eq!(scene.steps(), RETURN);
}

#[test]
fn a_kafka_group_returns_while_a_mirror_copies_to_its_home() {
    let mut scene = away_from_north(common::kafka());
    let epoch = scene.group.epoch_last();
    for node in (1..=3).map(NodeId) {
        scene.view.granted.insert((scene.name(), node), ago(1_500));
        scene.view.gates.insert((scene.name(), node), gate_report(epoch, true));
    }
    scene.healthy_since(20_000);
    assert_eq!(scene.failback(), "no node mirrors to north");
    let mut report = MirrorReport::nothing(NOW, epoch);
    (report.running, report.mode, report.sampled_at) = (true, MirrorMode::Live, Some(ago(100)));
    scene.view.mirrors.insert((scene.name(), member("north")), [(NodeId(2), report)].into());
    scene.healthy_since(20_000);
    assert_eq!(scene.steps(), RETURN);
}

#[test]
fn a_kafka_group_that_cannot_switch_over_has_no_failback() {
    for (entrance, engine) in
        [(Entrance::Direct, MirrorEngine::Builtin), (Entrance::Gate, MirrorEngine::External)]
    {
        let mut spec = away_from_north(common::kafka()).group.spec;
        for m in &mut spec.members {
            m.probe = primacy_core::Probe::Cluster { bootstrap: vec![m.address.clone()] };
        }
        spec.failover = primacy_core::FailoverMode::Manual;
        assert_eq!(check_groups(&State::default(), std::slice::from_ref(&spec), Unlisted::Kept), Ok(()));
        let mirror = spec.mirror_mut().unwrap();
        (mirror.entrance, mirror.engine) = (entrance, engine);
        let refused = check_groups(&State::default(), &[spec], Unlisted::Kept).unwrap_err().to_string();
        assert!(refused.contains("kafka.features.failback"), "{refused}");
    }
}
